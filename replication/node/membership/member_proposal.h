/* Builds the record that a primary writes next, from what its node knows. Loop thread only. */
#ifndef DW_NODE_MEMBER_PROPOSAL_H
#define DW_NODE_MEMBER_PROPOSAL_H

#include "replication/membership/member_change.h"

struct node;

/* Builds the record for an operator's change, and on a primary checks that the connected voters can commit it.
 * Sets *needed to false if the change is already in effect. Errors: those of dw_member_add after which nothing has
 * changed. */
int member_proposal_for(struct node *, const struct member_change *, struct member_record *out, bool *needed);

/* Returns the record for a change that the primary should make by itself now, and that its voters can commit, or
 * NULL. The caller frees it. `what` gets a description. There must be a committed record. */
#define MEMBER_PROPOSAL_TEXT_BYTES 200u
struct member_record *member_proposal_automatic(struct node *, char what[MEMBER_PROPOSAL_TEXT_BYTES]);

#endif
