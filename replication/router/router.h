/* The state of dabbawal-router. One event loop thread owns all of it, except what `shared_lock` guards. See
 * docs/guides/router.md. */
#ifndef DW_ROUTER_ROUTER_H
#define DW_ROUTER_ROUTER_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>

#include "engine/shard/shard_map.h"
#include "replication/client/node_info.h"
#include "replication/client/reply_scan.h"
#include "replication/router/balance.h"
#include "replication/router/pubsub/event_setting.h"
#include "replication/router/pubsub/publishes.h"
#include "replication/router/repeats/epoch_starts.h"
#include "replication/router/read_point.h"
#include "replication/router/restore.h"
#include "replication/router/retry.h"
#include "replication/router/scan_positions.h"
#include "replication/router/scripts.h"
#include "replication/router/wire.h"
#include "replication/server/process/log.h"
#include "replication/util/address.h"
#include "wal/base/minmax.h"

/* A client's memory limit bounds the size of its replies. */
static const struct reply_limits node_replies = {
    .dialect = REPLY_ROUTED, .line_bytes = SIZE_MAX, .length = 9999999999, .reply_bytes = UINT64_MAX};

/* Whether the normal end of a connection to a node proves that all has arrived. A proxy can turn a reset into one. */
enum trust_eof { TRUST_EOF_AUTO, TRUST_EOF_ALWAYS, TRUST_EOF_NEVER };

struct router_options {
  const char *nodes, *region;
  const char *user, *password; /* for probes only; a NULL password means no login */
  uint64_t timeout_ms, read_timeout_ms, client_memory, memory, max_clients;
  bool tokens;
  enum trust_eof trust_eof;
  struct tls_context *node_tls, *client_tls; /* NULL: plain text */
};

/* What the last probe of a node found, and the node's counters. */
struct node_facts {
  char address[ADDRESS_BYTES]; /* "": the slot is free */
  char region[DW_REGION_BYTES];
  bool up, is_primary, delayed, overloaded;
  bool checks_gaps;     /* its release takes GAP in DW.ROUTED, and refuses what follows a refused MULTI */
  bool has_read_point;  /* its release has DW.READPOINT */
  bool takes_listeners; /* its release takes ID, LISTENS and PROBES in DW.ROUTED */
  bool takes_resumes;   /* its release takes RESUMES and EXEC in DW.ROUTED */
  bool reports_gaps;    /* its release takes RESUMES GAPS */
  bool tells_addresses; /* its release takes ADDRESSES in DW.ROUTED */
  bool takes_attempt;   /* its release takes a 17th byte in the token of DW.ONCE */
  bool has_scan_after;  /* its release has SCAN AFTER and SCRIPT SHOW */
  bool takes_groups;    /* it accepts DW.GROUP at present */
  bool is_shard;
  uint64_t shard_changes; /* changes with its shard map */
  bool listed;            /* the primary had it among its nodes at the last probe */
  bool removed;           /* it has left that list, and no node has named it since */
  uint64_t id;            /* 0 if its release does not report it */
  uint64_t process;       /* changes when it restarts; 0 if its release reports neither this nor the next two */
  uint32_t event_classes; /* its notify-keyspace-events */
  uint64_t events_from;   /* up to this position (message_id.h), it may have had fewer classes */
  uint64_t epoch, gap_epoch, applied_lsn;
  uint64_t reads, failures;
};

struct probe {
  struct router *router;
  struct wire wire;
  struct reply_scan scan;
  bool seed, has_news;
  bool declared;              /* the node knows that this connection is a probe */
  char complaint[200];        /* the failure that was logged last; "" after a success */
  unsigned awaited;           /* replies */
  unsigned points;            /* replies to DW.READPOINT, which are not among those */
  uint64_t point_number;      /* of the last of these requests */
  uint64_t sent_us, acks;     /* `acks`: see mark_primary_seen */
  uint64_t named_ms;          /* when the node last answered, or another node named it */
  uint64_t goal_lsn, goal_ms; /* a position of the primary, and when it was noted; the lag is measured against it */
};

/* The part of the state that /status and /metrics show. */
struct router_view {
  struct node_facts nodes[ROUTER_NODES];
  struct candidate candidates[ROUTER_NODES];
  size_t node_count;
  int primary; /* the node with the highest epoch that claimed the role, or NO_NODE */
  struct session_mark mark;
  struct read_point point;
  uint64_t now_ms, clients, memory_bytes;
  uint64_t reads, weakened_reads, session_reads, writes, retries, timeouts, in_doubt, primary_changes, memory_closes;
  uint64_t subscriber_closes, redirects;
  char shard[SHARD_NAME_BYTES]; /* "" unless the cluster is a shard */
  bool is_removed;              /* from the deployment */
  uint64_t slots;               /* that the router sends to it */
};

struct client;
struct shard_table;
/* Serves one cluster. With shards, the process has one for each, and the first also has the clients' connections. */
struct router {
  struct router *next;        /* `shared_lock` guards changes */
  struct shard_table *shards; /* NULL until the cluster has been a shard */
  bool is_sharded;            /* in the first: its clients must become fronts (shards/front.h) */
  struct router_options opt;
  struct logger *log;
  struct transport *transport;
  struct router_view v;
  struct probe probes[ROUTER_NODES];
  struct restore_watch restore;
  /* Increases when the primary changes or may have restarted. It may then lack the earlier scripts and cursors. */
  uint64_t primary_term;
  uint64_t primary_process; /* the primary's `process` in that term */
  struct known_scripts scripts;
  struct scan_positions scans;
  struct publishers publishers;
  struct event_setting event_setting;
  struct {
    uint64_t version; /* increases when clients must load their policies again */
    uint64_t lsn;     /* a follower that has applied this LSN knows the current policies */
    uint64_t changes; /* the primary's counter at its last probe */
    bool just_changed;
  } policies;
  char cluster_id[DW_CLUSTER_ID_BYTES];
  uint64_t id_time_offset_ms; /* the primary's time for tokens minus v.now_ms, or 0 if its release does not report it */
  uint64_t token_reach_ms;    /* the age at which the primary forgets tokens, or 0 likewise */
  struct epoch_starts epoch_starts;
  dw_token token;    /* the last one that was made */
  uint64_t token_ms; /* when */
  uint64_t now_us, next_tick_ms, next_trim_ms, random;
  uint64_t last_client_id;
  LIST_HEAD(, client) clients;
  LIST_HEAD(, client) readers; /* those that wait for a read point */
  struct client *dirty;        /* the clients that have something to do */
  bool probe_news;
  atomic_bool stop;
  atomic_bool accepts_restore;  /* the main thread has got SIGUSR2 */
  pthread_mutex_t *shared_lock; /* guards `report`, and the text of opt.password, which the main thread reloads */
  struct router_view report;    /* a recent copy of `v` for the HTTP thread */
};

/* members.c: finds the nodes and probes them */
void members_start(struct router *);
void members_run(struct router *); /* reads the replies to probes */
void members_tick(struct router *);
void members_accept_restore(struct router *);
void members_ask_read_point(struct router *); /* if reads wait for one */
void members_stop(struct router *);
/* Connects, and logs in as for a probe. Returns the number of replies to expect. */
unsigned members_dial(struct router *, struct wire *, const char *address);
void members_set_seeds(struct router *, const char *addresses); /* the nodes that are never forgotten */
void members_replace(struct router *, const char *cluster_id);  /* forgets all nodes, and accepts only that cluster */
static inline bool primary_is_up(const struct router_view *v) {
  return v->primary != NO_NODE && v->nodes[v->primary].up && v->nodes[v->primary].is_primary;
}

/* True if the primary's release cannot move subscriptions and tracking to another node. */
static inline bool primary_needs_pinning(const struct router_view *v) {
  return primary_is_up(v) && !v->nodes[v->primary].takes_listeners;
}

static inline size_t script_cache_bytes(const struct router *r) {
  const uint64_t by_total = r->opt.memory / 32, by_client = r->opt.client_memory / 8; /* a client may load them all */
  return least(least(by_total, by_client), ROUTER_SCRIPT_BYTES);
}

static inline bool primary_is_overloaded(const struct router_view *v) {
  return primary_is_up(v) && v->nodes[v->primary].overloaded;
}

/* client.c */
void client_accept(void *router, struct tp_conn *, const char *peer);
void clients_run(struct router *);  /* serves the dirty clients */
void clients_tick(struct router *); /* makes clients check their deadlines and the primary */
void clients_wake_all(struct router *);
void clients_stop(struct router *);
void clients_forget_cluster(struct router *); /* call before the router switches to a restored cluster */

/* reads.c */
void clients_wake_readers(struct router *);

/* report.c: the HTTP server */
struct http_acceptor;
int report_start(struct router *, const char *address, struct http_acceptor **, uint16_t *port);

#endif
