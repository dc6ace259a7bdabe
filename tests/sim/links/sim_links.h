/* Simulates three linked clusters that all take writes. tests/sim/README.md lists the faults and the
 * invariants.
 *
 * The engines and the links' sources and pullers are production code. Within a cluster, this simulation copies log
 * blocks to the follower by hand, because the other seeds already cover the replication protocol. */
#ifndef DW_SIM_LINKS_H
#define DW_SIM_LINKS_H

#include "engine/merge/exchange.h"
#include "engine/merge/rules/rules.h"
#include "replication/links/link_puller.h"
#include "replication/links/link_source.h"
#include "tests/sim/sim.h"
#include "wal/base/minmax.h"

#define LINKS_FIRST_SEED 70000000u
#define LINKS_SEEDS 10000000u

#define CLUSTERS 3u
#define MAX_LINKS 12u
#define DAY (24 * 3600 * SEC)

/* A key is "k", its group's letter, its rule's letter and a digit. A link carries one group of keys, or both. */
#define GROUPS 2u
#define BOTH_GROUPS 3u
#define KEY_BYTES 4u
#define ITEMS_PER_GROUP 13u
#define ITEMS (GROUPS * ITEMS_PER_GROUP)
#define BALLAST_KEYS 300u     /* more than one range of a snapshot */
#define REQUEST_KEY "request" /* is not linked; each client's commit puts the number of its request there */

/* What has one merge record: a string, a field of a hash or a member of a set. */
struct item {
  char key[KEY_BYTES + 1], field; /* `field` is 0 for a string */
  unsigned group;
  enum merge_rule_kind rule;
  bool resets;  /* a counter that is also set and deleted */
  bool expires; /* a counter with TTLs. The model does not predict its value, but all clusters must agree on it */
};

/* A set of one item's writes, by index. */
typedef unsigned __int128 write_set;
#define MAX_WRITES 128u

enum write_kind {
  PUT,
  DELETE,
  REMOVE, /* a delete that loses to any concurrent write: an expiry, or the removal of a member */
  INCREMENT,
  SET_TTL, /* of a counter */
  DELETE_RANGE,
  DELETE_COLLECTION
};

struct change {
  enum write_kind kind;
  unsigned item;
  int64_t number; /* a unique value, or the increment */
  uint64_t ttl_ms;
};

struct model_write {
  enum write_kind kind;
  unsigned cluster;
  int64_t number;
  uint64_t deadline_ms;
  uint64_t earliest_ms, latest_ms; /* the bounds of its hybrid time */
  write_set past;                  /* the writes that its cluster had when it made this one */
  bool logged;                     /* as a conflict, in any cluster */
  bool promised;                   /* an acknowledged sale, which only a restore may lose */
};

#define MAX_CHANGES 3u
struct request {
  struct linked_world *w;
  unsigned cluster, n;
  struct change changes[MAX_CHANGES];
  struct model_write *sales[MAX_CHANGES];
};

/* The writes that a cluster must have after one of its commits. */
struct commit {
  struct commit *parent;
  struct commit *older; /* of the same cluster, in any history */
  uint64_t epoch;
  dw_lsn lsn;
  write_set has[ITEMS];
};

#define BACKUP_FILES 8u
struct backup {
  struct wal_pos pos;
  struct commit *commit; /* NULL: there is no backup */
  size_t n;
  struct {
    char name[64];
    uint8_t *bytes;
    size_t size;
  } files[BACKUP_FILES];
};

struct machine {
  struct cluster *cluster;
  struct sim_disk *disk;
  dw_engine *e; /* NULL: it is down */
  uint64_t id, mono_base;
  dw_history_gap gap; /* for its next start */
};

struct cluster {
  struct linked_world *w;
  unsigned index;
  char name[2];
  unsigned groups, writes; /* masks of the groups that it links, and of those that it writes */
  int64_t clock_offset_ns;
  struct machine machines[2], *primary, *follower;
  bool has_follower;
  uint64_t down_until, follower_stalled_until;
  struct backup backup;

  struct commit *head, *newest; /* of its log, and of all its histories */
  uint32_t unprinted;           /* the items whose new records the trace has not shown yet */
  dw_lsn checked_lsn;
  uint64_t next_conflict;
};

struct message {
  struct message *next;
  uint64_t arrives;
  struct buf bytes;
};

struct linked_link {
  bool is_partial; /* the rules differ, so `snapshot` is the position of the last message */
  struct cluster *from, *to;
  unsigned groups;
  char name[4];
  uint64_t bytes_per_s, delay_ns;
  uint64_t cut_until, retry_at;
  struct link_change *change; /* of its settings, while that is in progress */
  struct link_report report;
  struct link_puller *puller;
  struct link_source *source;
  bool answering;
  struct message *requests, *answers;
  struct commit *snapshot; /* the source's commit at its last snapshot */
};

#define MAX_REQUESTS 2048u
struct linked_world {
  uint64_t seed, now, hash;
  bool trace;
  struct sim_stats *stats;
  struct rng r_plan, r_schedule, r_work, r_fault;

  const char *topology;
  dw_options options;
  unsigned steps, write_ppm, fault_ppm, collect_ppm, value_bytes, filler_bytes, busy_items;
  bool cuts, restarts, lost_tails, restores, absence, late_join, ballast;

  struct cluster clusters[CLUSTERS];
  struct linked_link links[MAX_LINKS];
  unsigned links_n;
  uint64_t machines;

  struct item items[ITEMS];
  struct model_write writes[ITEMS][MAX_WRITES];
  unsigned writes_n[ITEMS];
  struct request requests[MAX_REQUESTS];
  unsigned requests_n, home_moves;
  int64_t last_value;
  uint64_t latest_ms, commits;
  bool linked, removed_link;
  /* A cluster may have written without something that another had already collected as garbage. The winner of a
   * conflict can then differ from the rule's. */
  bool collected_early;
};

static inline bool links_change_rules(const struct linked_world *w) {
  return w->seed >= 75000000;
}

static inline bool links_send_time(const struct linked_world *w) {
  return w->seed % 2 == 0 || links_change_rules(w);
}

/* sim_links_world.c */
uint64_t links_run(uint64_t seed, bool trace, struct sim_stats *); /* returns a hash of all that happened */
void links_trace(struct linked_world *, const struct cluster *, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
_Noreturn void links_violation(struct linked_world *, const struct cluster *, const char *invariant, const char *fmt,
                               ...) __attribute__((format(printf, 4, 5)));
#define MUST(c, call)                                                                                                  \
  ((call) == DW_OK ? (void)0 : links_violation((c)->w, c, "no unexpected error", "%s: %s", #call, dw_last_error()))

/* sim_links_cluster.c */
void cluster_create(struct cluster *);
void cluster_destroy(struct cluster *);
static inline dw_engine *cluster_engine(const struct cluster *c) {
  return c->primary->e;
}
uint64_t cluster_mono_ns(const struct cluster *);
bool cluster_step(struct cluster *); /* returns true if the primary has more to do */
void cluster_write_now(struct cluster *, write_decide_fn, void *arg);
void cluster_add_follower(struct cluster *);
void cluster_replicate(struct cluster *);
enum stop { CLEAN_STOP, CRASH, POWER_CUT };
void cluster_stop(struct cluster *, enum stop);
void cluster_start(struct cluster *);
void cluster_fail_over(struct cluster *);
void cluster_back_up(struct cluster *);
void cluster_restore(struct cluster *);

/* sim_links_network.c */
dw_bytes group_prefix(unsigned groups);
void link_turn(struct linked_link *);
void link_disconnect(struct linked_link *);
void link_replace(struct linked_link *); /* removes the link, which the operator then adds again */
void links_primary_stops(struct cluster *);

/* sim_links_clients.c */
void clients_make_items(struct linked_world *);
void clients_set_up(struct cluster *);
void clients_write(struct cluster *);
void clients_set_rule(struct cluster *, bool differs);
void clients_move_home(struct cluster *);
void clients_delete_all(struct cluster *);
int clients_resolve(void *world, const dw_merge_conflict *, dw_merge_version *result);
int64_t value_number(const void *value, size_t n);

/* sim_links_model.c */
void model_read_log(struct cluster *);
void model_log_opened(struct cluster *); /* after a start, a promotion or a restore */
struct commit *model_commit_at(const struct cluster *, dw_lsn);
struct commit *model_find_commit(const struct cluster *, const dw_position *);
int model_item_of(const struct linked_world *, dw_bytes key, dw_bytes field); /* -1 for any other key */
write_set model_concurrent(const struct linked_world *, unsigned item, write_set has);
#define EACH_WRITE(x, w, item, set)                                                                                    \
  for (struct model_write *x = (w)->writes[item]; x < (w)->writes[item] + (w)->writes_n[item]; x++)                    \
    if ((set) >> (x - (w)->writes[item]) & 1)

/* sim_links_check.c */
void check_cluster(struct cluster *);
void check_clusters_equal(struct linked_world *);
void check_garbage_collected(struct cluster *);
void print_progress(struct cluster *);
void print_records(struct cluster *, uint32_t items);

#endif
