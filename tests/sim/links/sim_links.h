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
#define LINKS_TYPES_SEED 140000000u   /* from here on, clients use lists, sorted sets and more TTLs */
#define LINKS_LIVES_SEED 145000000u   /* from here on, clusters are also rebuilt, copied and unlinked */
#define LINKS_RETRIES_SEED 149000000u /* from here on, clients also repeat increments with their tokens */
#define LINKS_SEEDS 10000000u         /* from each of the first two */

#define CLUSTERS 3u
#define MAX_LINKS 17u /* with those of a twin */
#define FIRST_WALL_NS (1700000000 * SEC)
#define DAY (24 * 3600 * SEC)

/* A key is "k", its group's letter, its rule's letter and a digit. A link carries one group of keys, or both. */
#define GROUPS 2u
#define BOTH_GROUPS 3u
#define KEY_BYTES 4u
#define ITEMS_PER_GROUP 13u
#define ITEMS (GROUPS * ITEMS_PER_GROUP)
#define BALLAST_KEYS 300u     /* more than one range of a snapshot */
#define REQUEST_KEY "request" /* is not linked; each client's commit puts the number of its request there */

/* What has one merge record: a string, a list, or an element of a hash, set or sorted set. */
struct item {
  char key[KEY_BYTES + 1], field; /* `field` is 0 for a string */
  unsigned group;
  enum merge_rule_kind rule;
  bool counts; /* it takes increments */
  bool resets; /* it counts, and is also set and deleted */
  bool
      expires; /* a counter or an element with TTLs. The model does not predict it, but all clusters must agree on it */
  bool touched;   /* a string that takes EXPIRE and PERSIST */
  bool is_frozen; /* clients leave it alone while its rule changes */
  bool is_list;   /* the model takes each change for a put of the list's digest */
};

/* A set of one item's writes, by index. */
typedef unsigned __int128 write_set;
#define MAX_WRITES 128u

enum write_kind {
  PUT,
  DELETE,
  REMOVE, /* a delete that loses to any concurrent write: an expiry, or the removal of a member */
  INCREMENT,
  SET_TTL,
  DELETE_RANGE,
  DELETE_COLLECTION,
  CHANGE_LIST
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
  uint64_t origin;
  dw_lsn lsn;
  int64_t number;
  uint64_t deadline_ms;
  uint64_t earliest_ms, latest_ms; /* the bounds of its hybrid time */
  write_set past;                  /* the writes that its cluster had when it made this one */
  write_set repeats;               /* the earlier attempts of its request */
  bool is_undoable;                /* an expiry that a concurrent SET_TTL undoes */
  bool logged;                     /* as a conflict, in any cluster */
  bool promised;                   /* an acknowledged sale, which only a restore may lose */
};

#define MAX_CHANGES 3u
struct request {
  struct linked_world *w;
  unsigned cluster, n;
  struct change changes[MAX_CHANGES];
  struct model_write *sales[MAX_CHANGES];
  bool has_token;
  dw_token token;
  write_set attempts; /* with a token, it has one change; these are the writes that this has made */
};

/* The writes that a cluster must have after one of its commits. */
struct commit {
  struct commit *parent;
  struct commit *older; /* of the same cluster, in any history */
  uint64_t epoch;
  dw_lsn lsn;
  write_set has[ITEMS];
  struct commit *last_linked; /* the commit before the last unlinking, or NULL */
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
  struct link_mesh mesh;
};

struct cluster {
  struct linked_world *w;
  unsigned index;
  char name[2];
  unsigned groups, writes; /* masks of the groups that it links, and of those that it writes */
  int64_t clock_offset_ns;
  int64_t most_offset_ns; /* of the time by which it expires keys, which can be ahead of its clock */
  struct machine *primary, *follower;
  bool has_follower;
  uint64_t down_until, follower_stalled_until;
  struct backup backup;

  bool was_replaced; /* its name has had another incarnation */
  bool was_unlinked;
  unsigned lacks_rights; /* the groups that it has not merged since a rebuild. All, if it must know that it is a twin */
  unsigned unlinked;     /* the mask of the groups that it has unlinked, until their keys have records again */

  struct commit *head, *newest; /* of its log, and of all histories with its name. A twin leaves the second NULL */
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
  struct link_memory memory;
  struct link_puller *puller;
  struct link_source *source;
  bool answering;
  struct message *requests, *answers;
  struct commit *snapshot; /* the source's commit at its last snapshot */
  bool is_refused;         /* its source is a twin, and it has stopped for that reason */
  bool awaits_second_pass; /* of a snapshot. Until then, its puller can show keys that the source has deleted */
  bool must_refuse;        /* its source is a twin, and the puller must know that */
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
  bool cuts, restarts, lost_tails, restores, absence, late_join, ballast, may_rebuild;

  struct cluster clusters[CLUSTERS];
  struct cluster twin; /* has the name and the index of another cluster. It exists while `w` is set */
  struct linked_link links[MAX_LINKS];
  unsigned links_n;
  uint64_t machines;

  struct item items[ITEMS];
  struct model_write writes[ITEMS][MAX_WRITES];
  unsigned writes_n[ITEMS];
  struct request requests[MAX_REQUESTS];
  unsigned unanswered[CLUSTERS]; /* attempts without an answer, by cluster name */
  unsigned requests_n, home_moves;
  int64_t last_value;
  uint64_t latest_ms, commits;
  bool linked, removed_link, changed_family, split_home, forced_move;
  /* A cluster that only pulls may have sales that were made again. The operator has given them up, or their cluster
   * has unlinked its keys or did not know of the puller. */
  bool sales_were_abandoned;
  bool has_diverged_puller; /* the operator has given up its writes, so the others keep their records with increments */
  bool has_two_homes;       /* a home was moved by force, or has unlinked its keys. So its writes can be concurrent */
  /* A cluster may have written without something that another had already collected as garbage. The winner of a
   * conflict can then differ from the rule's. */
  bool collected_early;
};

static inline bool links_change_rules(const struct linked_world *w) {
  return w->seed >= 75000000 && w->seed < LINKS_TYPES_SEED;
}

static inline bool links_change_lives(const struct linked_world *w) {
  return w->seed >= LINKS_LIVES_SEED;
}

static inline bool links_retry(const struct linked_world *w) {
  return w->seed >= LINKS_RETRIES_SEED;
}

static inline bool links_have_all_types(const struct linked_world *w) {
  return w->seed >= LINKS_TYPES_SEED && (!links_change_lives(w) || w->seed % 4 < 2);
}

static inline bool links_send_time(const struct linked_world *w) {
  return w->seed % 2 == 0 || links_change_rules(w) || links_retry(w);
}

#define EACH_CLUSTER(c, w) for (struct cluster * (c) = (w)->clusters; (c) < (w)->clusters + CLUSTERS; (c)++)
#define EACH_LINK(l, w) for (struct linked_link * (l) = (w)->links; (l) < (w)->links + (w)->links_n; (l)++)

/* sim_links_world.c */
void links_work(struct linked_world *, unsigned steps, bool faults);
void links_heal(struct linked_world *);
void links_settle(struct linked_world *);
uint64_t links_run(uint64_t seed, bool trace, struct sim_stats *); /* returns a hash of all that happened */
void links_trace(struct linked_world *, const struct cluster *, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
_Noreturn void links_violation(struct linked_world *, const struct cluster *, const char *invariant, const char *fmt,
                               ...) __attribute__((format(printf, 4, 5)));
#define MUST(c, call)                                                                                                  \
  ((call) == DW_OK ? (void)0 : links_violation((c)->w, c, "no unexpected error", "%s: %s", #call, dw_last_error()))

/* sim_links_lives.c */
bool lives_end_wait_for_puller(struct linked_world *); /* returns true if there was one */
void lives_end_wait_for_links(struct linked_world *);
void lives_run_twin(struct linked_world *);
void lives_unlink(struct linked_world *);
void lives_change_family(struct linked_world *);
void lives_split_home(struct linked_world *);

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
void cluster_rebuild(struct cluster *);
void cluster_copy(struct cluster *twin, struct cluster *original); /* from the original's backup */
void cluster_secure(struct cluster *); /* logs what is queued, so that only a restore can lose it */
void cluster_forgive(struct cluster *, const struct commit *kept); /* its other sales may be lost */

/* sim_links_network.c */
dw_bytes group_prefix(unsigned groups);
void link_turn(struct linked_link *);
void link_disconnect(struct linked_link *);
void link_replace(struct linked_link *); /* removes the link, which the operator then adds again */
void link_add_now(struct linked_link *);
void link_remove_now(struct linked_link *);
void links_declare_now(struct cluster *in, struct cluster *replacement);
void links_primary_stops(struct cluster *);

/* sim_links_clients.c */
void clients_make_items(struct linked_world *);
void clients_set_up(struct cluster *);
void clients_write(struct cluster *);
void clients_retry(struct cluster *);
void clients_write_item(struct cluster *, unsigned item);
void clients_set_rule(struct cluster *, bool differs);
void clients_move_home(struct cluster *);
void clients_delete_all(struct cluster *);
void clients_delete(struct cluster *, unsigned item);
void clients_link(struct cluster *); /* links its groups, and waits until the keys have records */
int list_digest(struct collection *, int64_t *digest);
int clients_resolve(void *world, const dw_merge_conflict *, dw_merge_version *result);
int64_t value_number(const void *value, size_t n);

/* sim_links_model.c */
void model_read_log(struct cluster *);
void model_log_opened(struct cluster *); /* after a start, a promotion or a restore */
struct commit *model_commit_at(const struct cluster *, dw_lsn);
struct commit *model_find_commit(const struct cluster *, const dw_position *);
int model_item_of(const struct linked_world *, dw_bytes key, dw_bytes field); /* -1 for any other key */
write_set model_concurrent(struct linked_world *, unsigned item, write_set has);
/* Returns the writes that can have set the expiry time of a put. */
write_set model_deadlines(struct linked_world *, unsigned item, write_set has, const struct model_write *put);
/* Returns true if an expiry may have removed the write, although model_concurrent includes it. */
bool model_may_be_gone(struct linked_world *, unsigned item, write_set has, const struct model_write *);
/* Returns true if a write has ended the put without having seen a change of its TTL. */
bool model_ttl_was_missed(struct linked_world *, unsigned item, const struct model_write *put);
#define WRITE_BIT(w, item, x) ((write_set)1 << ((x) - (w)->writes[item]))
/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument is declared */
#define EACH_WRITE(x, w, item, set)                                                                                    \
  for (struct model_write *x = (w)->writes[item]; x < (w)->writes[item] + (w)->writes_n[item]; x++)                    \
    if ((set) >> (x - (w)->writes[item]) & 1)
/* NOLINTEND(bugprone-macro-parentheses) */

/* sim_links_check.c */
void check_cluster(struct cluster *);
int64_t shown_number(struct cluster *, unsigned item);
bool shows_ttl(struct cluster *, unsigned item);
void check_clusters_equal(struct linked_world *);
void check_garbage_collected(struct cluster *);
void print_progress(struct cluster *);
void print_records(struct cluster *, uint32_t items);

#endif
