/* Repeats a client's CONFIG SET notify-keyspace-events on the other nodes, so that it survives a change of primary.
 *
 * Each node process is sent the setting once, on a connection of its own with that client's login, so a later change
 * on the node stays. The router forgets the setting when a primary that had it shows another one. */
#ifndef DW_ROUTER_EVENT_SETTING_H
#define DW_ROUTER_EVENT_SETTING_H

#include "replication/client/reply_scan.h"
#include "replication/router/balance.h"
#include "replication/router/wire.h"

struct cmd;
struct router;

struct event_target {
  struct wire wire;
  struct reply_scan scan;
  unsigned awaited;                                         /* replies */
  bool sets;                                                /* CONFIG SET has been sent */
  bool outdated;                                            /* the attempt is for an earlier setting or process */
  enum { TARGET_LACKS, TARGET_ACCEPTED, TARGET_HAS } state; /* the last: a probe need not be awaited */
  unsigned failures;
  uint32_t own_classes; /* when the router first saw the node */
  uint64_t process, not_before_ms, accepted_us;
};

struct event_setting { /* starts zeroed */
  bool exists;
  uint32_t classes; /* enum event_class */
  struct buf login; /* the client's command; empty if it had not logged in */
  struct event_target targets[ROUTER_NODES];
};

bool event_setting_parse(const struct cmd *, uint32_t *classes); /* true if the command sets it */
void event_setting_note(struct router *, int node, uint32_t classes,
                        const struct buf *login);                                    /* `node` has accepted it */
void event_setting_copy(struct event_setting *zeroed, const struct event_setting *); /* for a new shard */
void event_setting_probed(struct router *, int node);
void event_setting_run(struct router *);
/* True while the node is about to get the setting. Its writes would have no events. */
bool event_setting_pending(const struct router *, int node);
void event_setting_free(struct event_setting *);

#endif
