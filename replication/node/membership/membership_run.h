/* Drives membership in a node: follows the engine's newest record, and carries out changes on a primary.
 * engine/membership/README.md explains the rules. Everything runs in the loop thread unless stated otherwise. */
#ifndef DW_NODE_MEMBERSHIP_RUN_H
#define DW_NODE_MEMBERSHIP_RUN_H

#include <pthread.h>

#include "engine/membership/membership.h"
#include "replication/membership/member_change.h"
#include "wal/base/status.h"

/* How long a membership change waits for followers after a promotion, or after an unidentified one has connected. */
#define FOLLOWERS_DUE_NS 1000000000ull

struct audit;
struct node;

/* An operator's change. It belongs to the caller, and must stay in place from member_request_begin to
 * member_request_end. The node's role_mu guards the fields after `timeout_ms`. */
struct member_request {
  struct member_change change;
  uint32_t timeout_ms; /* 0 selects the default */
  bool done;
  bool needs_switchover; /* it failed because it asks a follower to remove the primary */
  int rc;
  struct dw_message why;
  uint64_t deadline_ns;
  pthread_cond_t cond;
};

struct node_membership {
  struct member_record *record;       /* the newest record, or NULL */
  uint64_t changes;                   /* engine_quorum_changes when `record` was copied */
  dw_lsn pending_lsn;                 /* the LSN of the record until it is known to be committed, then 0 */
  bool outdated;                      /* the node's peers do not match the record yet */
  unsigned views;                     /* counts how often the peers were replaced */
  char own_address[DW_ADDRESS_BYTES]; /* the address at which a follower reaches this node, if `listen` cannot tell */

  unsigned removal_views; /* removal.c: `views` when it last acted on the record */

  /* members.c */
  unsigned listed_views; /* `views` when the list of connected nodes was last renewed */
  bool logged_override;  /* the log has said that the record overrides options */

  /* member_request.c */
  _Atomic(struct member_request *) request; /* changes under role_mu */
  bool writing;                             /* the engine is writing a record */
  bool for_request;                         /* that record is the change of `request` */
  uint64_t retry_ns;                        /* no automatic change starts before this time */
  uint64_t followers_due_ns;                /* until then, a change waits for followers to be identified */
  _Atomic(struct audit *) audit;            /* receives the automatic changes; may be NULL */
};

/* membership_run.c. Takes over the engine's newest record if it has changed; cheap otherwise. Returns DW_NO_MEMORY if
 * it could not, and then the caller must not count acknowledgements or promises. */
int membership_refresh(struct node *);
/* Returns this node's entry, which may be a removed one. Returns NULL if there is no record or no such entry. */
const struct member_entry *membership_self(const struct node *);

/* member_proposal.c. Returns true if `own_address` is needed and not known yet. */
bool membership_needs_own_address(const struct node *);

/* member_request.c. Carries out an operator's change, and the primary's own: it gives a vote to a learner that has
 * caught up, and records a node that has replaced a voter. */
void member_request_pump(struct node *, uint64_t now_ns, bool tick);
/* Sets the audit log for the primary's own changes. It must outlive the engine. Any thread. */
void membership_audit(dw_engine *, struct audit *);
/* Any thread. member_request_begin returns DW_LOCKED while another request is in progress. Otherwise poll until the
 * result is true, and then end the request. A failed request sets the polling thread's error message. */
int member_request_begin(struct node *, struct member_request *);
bool member_request_poll(struct node *, struct member_request *, int *rc);
void member_request_end(struct node *, struct member_request *);

#endif
