/* Computes the next membership record from the current one and a change. No I/O. */
#ifndef DW_MEMBERSHIP_MEMBER_CHANGE_H
#define DW_MEMBERSHIP_MEMBER_CHANGE_H

#include "engine/membership/member_record.h"
#include "replication/protocol/message.h"

enum member_change_kind {
  MEMBER_ADD,    /* `member` is an address */
  MEMBER_REMOVE, /* `member` is a name, an address or a node id */
  MEMBER_SET,    /* likewise, with `name` and `value` */
  CLUSTER_SET    /* `name` and `value` */
};

struct member_change {
  enum member_change_kind kind;
  bool force;
  char member[DW_ADDRESS_BYTES], name[DW_NAME_BYTES], value[DW_ADDRESS_BYTES];
};

/* Turns a copy of the current record into the next version, with nothing changed yet. */
void member_change_begin(struct member_record *, dw_mode mode, bool force);

/* Applies an operator's change. Sets *changed to false if the change is already in effect.
 * Errors: DW_INVALID, DW_NOT_FOUND; discard the record after an error. */
int member_change_apply(struct member_record *, const struct member_change *, bool *changed);

bool member_change_sets_region(const struct member_change *); /* "region" or "confirmed-region" */

/* Records which node answers at the address of a learner. Does nothing if the node is a removed one or another member
 * has its id. */
void member_change_identify(struct member_record *, const char *address, uint64_t node_id,
                            const struct hash128 *incarnation);

/* Makes the node at `address` a voter. It takes the place of a learner, or of a voter whose address it now has; that
 * voter is removed. Returns false, and changes nothing, if the node votes already, is a removed one, or has the id of
 * another member. */
bool member_change_give_vote(struct member_record *, const char *address, uint64_t node_id,
                             const struct hash128 *incarnation);

/* Copies the names, client addresses, priorities and first regions that the members report into the record. */
void member_change_describe(struct member_record *, const struct msg_members *known);

/* Returns the mode for the next record. It is async only if all voters were started in async mode, or if it was async
 * and no voter reports another mode. */
dw_mode member_change_mode(const struct member_record *, const struct msg_members *known);

/* Finds the member that `text` names by name, address or decimal node id. Errors: DW_NOT_FOUND, and DW_INVALID if
 * several members match. */
int member_lookup(const struct member_record *, const char *text, uint32_t *index);

#endif
