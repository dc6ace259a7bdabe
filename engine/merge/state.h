/* The settings and the progress of multi-primary replication, and the log leader's copy of them. Private to
 * engine/merge/. engine/merge/README.md has the stored forms. */
#ifndef DW_ENGINE_MERGE_STATE_H
#define DW_ENGINE_MERGE_STATE_H

#include "engine/collections/encoding.h"
#include "engine/core/access.h"
#include "engine/merge/exchange.h"
#include "engine/merge/merge.h"
#include "engine/merge/rules/contacts.h"
#include "engine/merge/rules/hybrid_clock.h"
#include "engine/merge/rules/rules.h"
#include "engine/store/store.h"

#include <pthread.h>
#include <stdatomic.h>

/* The settings and the progress are both lists of rows. If a ROW_LINKED replaces one of a lost history, its `holder`
 * is the LSN that added it, and its `origin.id` is the `first_lost_lsn` of merge_link_prefixes. */
enum merge_row_kind {
  ROW_NAME = 'n',      /* a cluster's `name`; see merge_knew. `number` is 1 for this cluster, or a summary's sender */
  ROW_RULE = 'r',      /* `prefix` has `rule`; `name` is its cluster, `number` its version, `holder` its moves */
  ROW_LINKED = 'l',    /* `prefix` is linked; `number` is 1 once all of its keys have records */
  ROW_SEEN = 's',      /* the cluster `holder` has the writes of `origin` within `prefix` up to the LSN `number` */
  ROW_DROPPED = 'd',   /* no record that was dropped here had a write of `origin` after the LSN `number` */
  ROW_SKIPPED = 'k',   /* a snapshot brought deletes of `origin` within `prefix`, up to `number`, that the log lacks */
  ROW_FORGOTTEN = 'f', /* `holder` has forgotten the cluster of `origin`, and names the heir `number` (forget.c) */
  ROW_HEARD = 'h', /* `holder` has sent its progress within `prefix` since the gap at the LSN `number` (recovery/) */
  ROW_ERASED_STOCK = 'x', /* `prefix` is a bitmap of the hashes of stock keys that a restore has erased (recovery/) */
  ROW_REBUILT = 'a',      /* this cluster replaces a lost one, and has not heard from the others yet (recovery/) */
  ROW_NEW_LINK = 'w',     /* the link `name`, hashed as `holder`, includes `prefix` and has brought no progress yet */
  ROW_DROPPED_TIME = 'z', /* `number` is the dropped_time of merge_writer */
  ROW_UPGRADED = 'u',     /* all nodes of `holder` support extended records (support.c) */
  ROW_PULLER = 'p',       /* `holder`, called `name`, has pulled `prefix` from some cluster */
  /* `holder` knows the cluster of `origin` by the incarnation `origin.id`. The greatest `number` holds.
   * `rule.cluster` is ACCEPTED_WITHOUT_RIGHTS or 0 (recovery/). */
  ROW_INCARNATION = 'i',
  /* `holder` pulls `prefix` directly from the cluster of `origin`. Unless `origin.id` is 0, that incarnation has all
   * that `holder` got from that cluster. An odd `number` revokes that (recovery/pullers.c). */
  ROW_PULLED = 'q',
  ROW_GIVEN_UP = 'G', /* this cluster does not wait for `holder` while it is the incarnation `origin.id` */
  /* `holder` has sent the write of `origin` at the LSN `number`, but not its progress. Unless that was its current
   * origin, `rule.cluster` is its incarnation, which may have the write without any progress for it. */
  ROW_RECEIVED = 'R',
  ROW_LOSS = 'o',      /* this cluster last heard of more writes that it had lost in the epoch of the LSN `number` */
  ROW_LOSS_TIME = 'O', /* `number` is the latest time that the token of such a write can have */
  ROW_SETTLED = 'S',   /* all clusters had confirmed the epoch whose first LSN is `number` when another one joined */
  ROW_CLEARED = 'C', /* `holder` only pulls `prefix`, and had no lost writes in the epoch whose first LSN is `number` */
  ROW_CONFIRMED_TIME = 'v',  /* `number` is a time that has passed on a puller's clock too (shared_time.c) */
  ROW_RESTORED_RIGHTS = 'b', /* the incarnation `origin.id` has linked stock or home keys of `prefix` after a gap */
  ROW_UNLINKED = 'L', /* a setting: `origin` has unlinked `prefix`; `number` is 1 once it has no records (unlink.c) */
  ROW_RELINKED = 'c', /* this cluster has relinked the stock of `prefix` at the LSN `number` (recovery/) */
  /* This cluster has made itself the home of `prefix` at the LSN `number` of `origin`. It waits for `holder`, or for
   * all clusters that can confirm if that is 0 (homes.c). */
  ROW_NEW_HOME = 'H',
  ROW_FORMER_HOME = 'F', /* this cluster has taken `prefix` from the home `holder`, which cannot confirm that */
  ROW_ENDED_HOME = 'E',  /* a copy of a `home` rule that has moved, until its prefix gets the next one */
  ROW_MOST_MOVES = 'M',  /* `number` is the highest home_most_moves that another cluster has reported */
  ROW_CLOCK_LEAD = 'A',  /* `number` is the merge_lead_ms that was stored last */
  ROW_REPLACED = 'X',    /* `holder` has accepted a replacement of this cluster, and its progress is still on the way */
  ROW_KNOWS_LINKS = 'K', /* the incarnation `number` has lost no link of `home` or `bounded` keys (recovery/) */
  ROW_LINKED_LATE = 'N', /* a later incarnation has linked `prefix`, and no link for it has caught up */
  ROW_CONFIRMS_STARTS = 'T', /* a setting: see dw_merge_confirm_starts */
  /* `holder`, called `name`, pulls `prefix` directly from this cluster. It last connected, and knew no replacement of
   * this one, in the epoch whose first LSN is `number`. */
  ROW_CONNECTED = 'D',
  ROW_LEFT = 'g', /* `holder` has unlinked `prefix` if `number` is odd, and allowed links again if it is even */
  /* Only in the absence rows (stability.h): */
  ROW_EARLIER = 'e', /* a ROW_SEEN of this cluster at the time of ROW_TAKEN */
  ROW_TAKEN = 't',   /* `number` is a time in ms since the Unix epoch */
};

/* As the holder of a ROW_SEEN: the origin is retired. It has ended, and all clusters have all of its writes. */
#define EVERY_CLUSTER 1u
/* As the `rule.cluster` of a ROW_INCARNATION: a link has accepted it without a declaration, because it had no rights.
 */
#define ACCEPTED_WITHOUT_RIGHTS 1u
/* As the `origin.id` of a summary's ROW_RULE: the link carries only a part of its prefix, and delivers no move. */
#define RULE_IS_NARROWED 1u
/* As the `origin.cluster` of a ROW_RULE: its count comes from an earlier rule with another home. No cluster has this
 * id. In a summary, the field can also name the sender, if home_withholds_move. */
#define RULE_HAS_NOT_MOVED 1u

struct merge_row {
  uint8_t kind, prefix_n;
  uint8_t prefix[DW_MAX_PREFIX_BYTES];
  char name[DW_CLUSTER_NAME_BYTES];
  struct merge_rule rule;
  struct merge_origin origin;
  uint64_t holder, number;
};

struct merge_rows {
  struct merge_row *at;
  size_t count, cap;
};

/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument is declared */
#define EACH_ROW(r, rows, of_kind)                                                                                     \
  for (struct merge_row *r = (rows)->at; r && r < (rows)->at + (rows)->count; r++)                                     \
    if (r->kind == (of_kind))
/* NOLINTEND(bugprone-macro-parentheses) */

static inline struct slice row_prefix(const struct merge_row *r) {
  return (struct slice){r->prefix, r->prefix_n};
}
static inline bool slice_begins(struct slice s, struct slice prefix) {
  return s.n >= prefix.n && slice_equal((struct slice){s.data, prefix.n}, prefix);
}
static inline bool prefixes_overlap(struct slice a, struct slice b) {
  return slice_begins(a, b) || slice_begins(b, a);
}
static inline struct slice narrower_prefix(const struct merge_row *r, struct slice overlapping) {
  return r->prefix_n > overlapping.n ? row_prefix(r) : overlapping;
}
static inline struct slice slice_of_bytes(dw_bytes b) {
  return (struct slice){b.data, b.size};
}

/* ---- rows.c: pure ---------------------------------------------------------------------------------- */

struct merge_row merge_row_of(uint8_t kind, struct slice prefix);
int merge_rows_add(struct merge_rows *, const struct merge_row *);
int merge_row_encode(const struct merge_row *, struct buf *out);
int merge_rows_decode(struct merge_rows *, struct slice); /* replaces the rows; safe on another cluster's bytes */
void merge_rows_free(struct merge_rows *);
/* Returns the row of this kind with the longest prefix of the key, or NULL. */
struct merge_row *merge_rows_match(const struct merge_rows *, uint8_t kind, struct slice key);
/* Adds a row unless another implies it, and removes those that it implies. */
int merge_rows_raise(struct merge_rows *, const struct merge_row *, bool *changed);
int merge_rows_raise_all(struct merge_rows *, const struct merge_rows *added, bool *changed);
uint64_t merge_rows_number(const struct merge_rows *, uint8_t kind); /* of the only row of that kind, or 0 */
dw_lsn merge_rows_seen(const struct merge_rows *, uint64_t holder, struct slice key, struct merge_origin);
/* The same within any prefix. A ROW_RECEIVED has its link's prefixes, and does not say which key was written. */
dw_lsn merge_rows_seen_anywhere(const struct merge_rows *, uint64_t holder, struct merge_origin);
/* Returns true if the rows' cluster had heard of the other one by this time. A ROW_NAME has that time as `origin.id`,
 * or 0 if an older release has added it. */
bool merge_knew(const struct merge_rows *, uint64_t cluster, uint64_t time_ms);
/* Removes the rows of one kind whose prefix begins with this one. A `holder` of 0 means any. Returns true if there were
 * any. */
bool merge_rows_remove(struct merge_rows *, uint8_t kind, uint64_t holder, struct slice prefix);
void merge_rows_remove_one(struct merge_rows *, struct merge_row *); /* moves the last row to its place */
/* Returns true if all keys with the prefix have records. */
bool merge_rows_ready(const struct merge_rows *, struct slice prefix);
/* Parses a rule's text into a ROW_RULE, and the reverse. A NULL row is the default rule. */
int merge_rule_parse(const char *text, struct merge_row *);
struct merge_text {
  char text[DW_CLUSTER_NAME_BYTES + 16];
};
struct merge_text merge_rule_text(const struct merge_row *);
struct merge_text merge_printable(struct slice); /* the beginning of a key, for a message */
/* Names a key in a message that users who may not read the key can see. If the cluster has users, the name goes only to
 * the debug log, which the node does not serve. Without an engine, it is the key of the caller's own write. */
struct merge_key_label {
  char text[sizeof(struct merge_text) + 2];
};
struct merge_key_label merge_key_label(dw_engine *, struct slice key);
bool merge_name_valid(const char *);
uint64_t merge_rows_sender(const struct merge_rows *progress); /* of a summary */

/* ---- state.c --------------------------------------------------------------------------------------- */

/* See recovery.h. */
struct merge_recovery {
  bool has_owner; /* this and the next two are stored */
  struct hash128 owner;
  uint64_t passed_gap;
  bool is_needed;      /* stock must wait */
  bool is_catching_up; /* so must the other rights */
  bool awaits_puller;  /* a right waits for a cluster that pulls from this one, whatever the last two say */
  bool lacks_link;     /* see lost_links_are_possible */
  uint64_t incarnation;
  bool has_gap;     /* this incarnation is not the cluster's first */
  bool is_replaced; /* the other clusters know another incarnation by this name */
  dw_lsn gap_lsn;   /* the origins that end after it are known to follow the loss */
};

/* See recovery/token_times.c. The times are in ms since the Unix epoch, or 0. */
struct token_times {
  uint64_t latest_ms;      /* the stored merge_latest_token_ms */
  uint64_t fast_client_ms; /* when this cluster last took a token that was ahead of its own time, to within an hour */
};

/* Zero-initialize it. */
struct merge_state {
  struct merge_rows settings, progress;
  char name[DW_CLUSTER_NAME_BYTES];
  uint64_t cluster;
  struct merge_origin marked; /* the origin of the last local write to a linked key */
  uint64_t dropped_time;
  struct token_times token_times;
  bool first_bytes[256]; /* those with which a key can begin that is linked, or may have been */
  bool any_linked;
  bool pulls;                       /* it has a link */
  bool has_new_home;                /* the progress has a ROW_NEW_HOME */
  bool confirms_starts;             /* the settings have a ROW_CONFIRMS_STARTS */
  dw_lsn start_lsn;                 /* then the first LSN of the last epoch, and otherwise 0 */
  struct merge_origin start_origin; /* then the origin of that epoch */
  struct merge_recovery recovery;
};
/* Reads the state through the keyspace. */
int merge_state_read(dw_engine *, const struct keyspace *, struct merge_state *);
/* These two read the store. They take no snapshot, because that would sort the write buffer. */
int merge_state_read_applied(dw_engine *, struct merge_state *);
int merge_state_and_absence_read(dw_engine *, struct merge_state *, struct merge_rows *absence);
void merge_state_free(struct merge_state *);
int merge_absence_read(const struct keyspace *, struct merge_rows *);
struct merge_text merge_cluster_name(const struct merge_state *, uint64_t cluster);
/* Returns the origin of the writes in an epoch, which is the last one if `epoch` is 0. Takes the engine's mutex. */
struct merge_origin merge_origin_of(dw_engine *, uint64_t cluster, uint64_t epoch);

static inline bool merge_is_linked(const struct merge_state *s, struct slice key) {
  return key.n && s->first_bytes[key.data[0]] && merge_rows_match(&s->settings, ROW_LINKED, key);
}

static inline bool merge_links_part_of(const struct merge_state *s, struct slice prefix) {
  EACH_ROW(r, &s->settings, ROW_LINKED) {
    if (prefixes_overlap(prefix, row_prefix(r))) return true;
  }
  return false;
}

static inline bool merge_is_of_other_cluster(const struct merge_state *s, const struct merge_row *r) {
  return r->holder != EVERY_CLUSTER && r->holder != s->cluster;
}

/* Returns true if the row names writes that this cluster does not have. */
static inline bool merge_lacks(const struct merge_state *s, const struct merge_row *r) {
  return r->number > merge_rows_seen(&s->progress, s->cluster, row_prefix(r), r->origin);
}

struct merge_filter {
  struct merge_rows rows;
  struct merge_origin origin;
  struct merge_record record;
};

/* Consecutive puts, or consecutive removals, in one hash, set or sorted set. Zero-initialize it. */
struct changed_fields {
  struct collection c;
  enum collection_operation did; /* 0 if nothing has changed */
};

/* A promotion is a succession if cluster_time_is_continued, and otherwise a takeover. */
enum epoch_start { START_WITHOUT_PROMOTION, START_IN_SUCCESSION, START_BY_TAKEOVER };

/* Only the holder of the log role uses this, except for `upkeep`, `tasks` and the fields after them.
 * A worker has a copy of its own (worker.c). */
struct merge {
  struct write_trigger *trigger;
  dw_engine *engine;
  struct merge_state state;
  struct merge_origin origin;
  struct hybrid_clock clock;
  uint64_t epoch_began_ms;      /* in the leader: when `origin` began, since the Unix epoch */
  enum epoch_start epoch_start; /* in the leader */
  dw_lsn marked_lsn;            /* of its last write since `state` was read, or 0 */
  uint64_t first_link_due_ns;   /* rights wait until then for a link to connect, or 0 */
  uint64_t sale_waited_ns;      /* when a sale last began or went on to wait for stock */
  bool warned_of_reservations;
  bool wrote;                    /* the current write has used its dot */
  bool sells;                    /* on a worker: the write takes `bounded` stock */
  dw_lsn pending_lsn;            /* on a worker: stands for the commit's LSN. It is 0 in the leader */
  size_t record_bytes;           /* the size of the records that it has stored */
  uint64_t expiring;             /* the elements that the sweep's write deletes */
  struct merge_content *content; /* for the write's calls of merge_incoming, or NULL */
  struct merge_record record, incoming, joined, scratch;
  struct buf record_key, stored, encoded, fields;
  struct changed_fields unsaved; /* on a worker */
  struct contacts contacts;      /* in the leader */
  struct merge_upkeep *upkeep;
  struct merge_tasks *tasks;
  /* The incarnation for which merge_note_earlier_pullers has finished in this epoch, or 0. */
  atomic_uint_fast64_t knows_pullers;
  atomic_uint_fast64_t latest_token_ms; /* see merge_latest_token_ms */
  pthread_mutex_t blocked_mu;           /* guards the next field; no other lock is taken under it */
  char blocked[256];                    /* why an existing key cannot be linked, or "" */
  pthread_mutex_t clock_mu;             /* guards the remaining fields in the same way */
  struct linked_clock linked_clock, puller_clocks;
  uint64_t primary_since_ms; /* by the monotonic clock */
  uint64_t confirmed_ms;     /* the ROW_CONFIRMED_TIME at that time, or 0 */
  uint64_t lead_ms;          /* likewise the ROW_CLOCK_LEAD */
};

static inline struct merge *merge_of(const dw_engine *e) {
  return MODULE_STATE(e, merge);
}

/* The engine's write trigger: it gives each write to a linked key its merge records (local_write.c). */
extern const struct trigger_ops merge_trigger;
int merge_prepare(struct write_view *); /* its `begin` */

/* For the sweep's job (expiry/sweep.h). Each runs one step if it is due, and returns the monotonic time of the next
 * one, or UINT64_MAX. They call sweep_wake when they have new work. The first gives records to existing keys, and
 * collects garbage. The second moves shares of `bounded` stock and runs the resolver (tasks.h). */
uint64_t merge_upkeep_step(dw_engine *, uint64_t epoch);
uint64_t merge_tasks_step(dw_engine *, uint64_t epoch);
/* Returns true if the key was linked at the last step of the upkeep. */
bool merge_upkeep_is_linked(dw_engine *, const void *key, size_t klen);
bool merge_upkeep_holds_expiry(dw_engine *, const struct sweep_record *, uint64_t now_ms); /* see modules.h */

/* shared_time.c, for any thread. The first is linked_clock_slowest for this cluster's sources. */
uint64_t merge_slowest_ms(dw_engine *, uint64_t wall_ms);
/* Returns how far this cluster's time is ahead of the slowest of those clocks. Until a link has connected, it returns
 * the most that this can be: the stored lead, and the time that this primary has skipped. */
uint64_t merge_lead_ms(dw_engine *, const struct merge_state *, uint64_t now_ms);
bool merge_should_store_lead(const struct merge_state *, uint64_t lead_ms); /* as the ROW_CLOCK_LEAD */
/* Returns the time up to which expired linked keys may be deleted, or 0 if none may be yet. */
uint64_t merge_expiry_ms(dw_engine *, const struct merge_state *, uint64_t wall_ms);
uint64_t merge_puller_offset_ms(dw_engine *, const struct merge_state *); /* as in dw_merge_status */
void merge_note_primary(dw_engine *, const struct merge_state *);         /* call it at the start of each epoch */
uint64_t merge_fastest_ms(dw_engine *); /* the fastest clock of a source, or UINT64_MAX if none is known */
bool merge_should_store_time(const struct merge_state *, uint64_t expiry_ms); /* as the ROW_CONFIRMED_TIME */
/* Replaces the only row of that kind in the progress, which the caller saves. */
int merge_store_number(struct merge *, uint8_t kind, uint64_t number);

/* Gets the leader's or the worker's state for a decide function of this folder. The write is then not treated as a
 * local write. It sets the pointer even if it fails. */
int merge_begin(struct write_view *, struct merge **);
/* These log the changed rows of the leader's state. */
int merge_save_settings(struct merge *, struct write_view *, dw_batch *out);
int merge_save_progress(struct merge *, dw_batch *out);
int merge_save_absence(struct merge *, dw_batch *out, const struct merge_rows *);
/* Makes merge_knew true for this time, if a wrong clock has stored a later one for a known cluster. */
int merge_note_known(struct merge *, dw_batch *out, uint64_t cluster, uint64_t time_ms);
/* Gives all later writes at least this time, also after a restart or a failover. */
int merge_advance_clock(struct merge *, struct write_view *, dw_batch *out, uint64_t to_ms);
int merge_forget_mark(struct merge *, dw_batch *out); /* the caller has saved it in the progress */
/* Makes this a write that the other clusters confirm, even if it changes no record. merge_writer_of does that too. */
static inline void merge_mark(struct merge *m) {
  m->wrote = true;
}
/* Logs the LSN of such a write. Call it once, at the end. */
int merge_save_mark(struct merge *, struct write_view *, dw_batch *out);

void merge_free_buffers(struct merge *); /* those that a worker's copy has too */

/* ---- worker.c: writes that are too large for the leader -------------------------------------------- */

int merge_begin_on_worker(struct write_view *, struct merge **);
/* See `adopt` and `free_worker_state` in write_trigger.h. */
int merge_adopt(struct write_view *, const void *worker_state, const struct wal_commit *, dw_batch *out);
void merge_free_worker(void *worker_state);

/* ---- keys.c: one record, for decide functions ------------------------------------------------------ */

struct merge_rule merge_rule_of(const struct merge_state *, struct slice key);
/* Returns the rule that a prefix would have without one of its own. */
static inline struct merge_rule merge_outer_rule(const struct merge_state *s, struct slice prefix) {
  return prefix.n ? merge_rule_of(s, (struct slice){prefix.data, prefix.n - 1}) : (struct merge_rule){0};
}
static inline uint8_t merge_rule_type(struct merge_rule rule) {
  return rule.kind == MERGE_HASH   ? VALUE_HASH
         : rule.kind == MERGE_SET  ? VALUE_SET
         : rule.kind == MERGE_ZSET ? VALUE_ZSET
                                   : VALUE_BYTES;
}
/* Returns false for a record that says nothing about the key's present value: one from before a change of the rule, or
 * the one with a collection's expiry time. */
static inline bool merge_rule_fits(struct merge_rule rule, const struct merge_key *k) {
  return k->has_field == (merge_rule_type(rule) != VALUE_BYTES);
}
struct merge_writer merge_writer_of(struct merge *, struct write_view *);
int merge_record_key(const struct merge_key *, struct buf *out); /* replaces the buffer's content */
/* Loads the key's record into `record`, which is empty if there is none. */
int merge_key_load(struct merge *, struct write_view *, const struct merge_key *);
/* Logs a record for the key that was loaded last. An empty record is deleted. */
int merge_key_store(struct merge *, dw_batch *out, const struct merge_record *);
int merge_key_repeat(struct merge *, struct write_view *, dw_batch *out); /* stores it as a write of this cluster */
/* Deletes the loaded record, and notes its writes in the progress. The caller saves the progress if *changed is set. */
int merge_key_drop(struct merge *, dw_batch *out, bool *changed);
/* The part of that which changes the progress. */
int merge_note_dropped(struct merge *, const struct merge_record *, bool *changed);
/* A change of the rule can make another of the loaded record's versions win. This function then shows that version and
 * logs the losers. Call it before the record loses a version. */
int merge_key_apply_rule(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *);
/* Makes the user's key or field show the value. It deletes the key instead of showing a collection. */
int merge_key_show(struct write_view *, dw_batch *out, const struct merge_key *, struct merge_rule,
                   const struct merge_visible *);
/* Applies a local write to the loaded record, and logs the record. It extends the record if the write needs that, or if
 * that merges the write better and all clusters support it. Otherwise MERGE_MARK_EXPIRED becomes MERGE_EXPIRE, and a
 * string's MERGE_SET_DEADLINE becomes MERGE_PUT. */
int merge_key_update(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *,
                     const struct merge_update *);
/* ---- existing_keys.c ------------------------------------------------------------------------------- */

/* Gives a record to a string that existed before it was linked. Returns DW_WRONG_TYPE, DW_INVALID or
 * DW_UNSUPPORTED if its rule cannot merge it. */
int merge_key_adopt(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *);
/* The same for a key of any type. A large collection takes several writes: *slots is the number of its fields that are
 * left. Begin with UINT64_MAX, and continue until it is 0. */
int merge_key_adopt_part(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *, uint64_t *slots);
/* Returns DW_UNSUPPORTED, with a message, if the rule cannot merge a value of that type, or its expiry time. */
int merge_check_value(const struct merge_state *, struct slice key, const struct value_head *,
                      dw_engine *for_label /* see merge_key_label */);

/* ---- elements.c: the user's hash, set or sorted set ------------------------------------------------ */

/* Links change a collection until it is deleted, because a concurrent write may extend its TTL. */
static inline struct keyspace merge_keyspace(struct write_view *v, dw_batch *out) {
  return (struct keyspace){.log = v, .out = out, .shows_expired = true};
}
/* Like merge_key_show, for one of many fields, which are then logged together. The key must stay valid until they are
 * saved. */
int merge_change_field(struct changed_fields *, const struct keyspace *, const struct merge_key *, struct merge_rule,
                       const struct merge_visible *);
int merge_change_deadline(struct changed_fields *, const struct keyspace *, const struct merge_key *, struct merge_rule,
                          uint64_t deadline_ms);
int merge_save_fields(struct changed_fields *); /* also closes the collection */
/* merge_change_field and merge_save_fields, for a single field. */
int merge_show_field(struct keyspace, const struct merge_key *, struct merge_rule, const struct merge_visible *);
/* Replaces the record with the one that has the expiry time of the key's collection, without any values. It is empty if
 * the collection has never had one. */
int merge_read_ttl(const struct keyspace *, const struct merge_key *, struct merge_record *);

/* ---- home_collections.c ---------------------------------------------------------------------------- */

/* Gives the loaded record a version for a collection's stored metadata. */
int merge_home_update(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *,
                      const struct value_head *, struct slice metadata);
/* Makes the user's key show the collection that wins in `joined`, with `content`. */
int merge_home_show(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *, struct merge_rule);
struct merge_text merge_home_describe(const struct merge_entry *); /* such as "a list with 3 elements" */

/* ---- support.c: whether the linked clusters can decode extended records ---------------------------- */

/* Returns true if the progress's cluster gets the other one's writes to the key, directly or through others. */
bool merge_links_back(const struct merge_rows *progress, uint64_t cluster, struct slice key);
/* Returns true if another cluster is known to have writes of this one. */
bool merge_has_pulled(const struct merge_state *, uint64_t cluster, struct slice key);
bool merge_is_sharer(const struct merge_state *, const struct merge_row *); /* the row's cluster shares its prefix */
bool merge_is_upgraded(const struct merge_state *, uint64_t cluster);
uint64_t merge_count_older(const struct merge_state *);
/* For writes that also work without such a record. Returns false until some other cluster is known to share the key. */
bool merge_may_extend(const struct merge *, struct slice key);
/* Returns DW_UNSUPPORTED if a cluster that shares keys of the prefix has an older release. `what` is the subject of the
 * message. With `is_key`, longer prefixes do not count. */
int merge_check_support(const struct merge_state *, struct slice prefix, bool is_key, const char *what);
/* Adds a ROW_PULLER for each prefix that a cluster has ever pulled from this one. It reads the store. */
int merge_list_direct_pullers(dw_engine *, struct merge_rows *out);
/* The first runs in the background. It returns true if this cluster should announce its support, and lists the pullers
 * that an earlier release has seen. The second announces it, and the caller saves the progress. */
bool merge_find_support(dw_engine *, const struct merge_state *, struct merge_rows *pullers);
int merge_announce_support(struct merge *, const struct merge_rows *pullers);
/* Adds a ROW_PULLED in the background for each puller of an earlier release. Sets `knows_pullers` if none is left. */
void merge_note_earlier_pullers(dw_engine *, const struct merge_state *);

/* ---- progress.c ------------------------------------------------------------------------------------ */

int merge_add_receipts(struct buf *receipts, const struct merge_record *); /* see struct merge_content */

/* ---- recovery/incarnations.c ----------------------------------------------------------------------- */

uint64_t merge_incarnation_of(struct hash128 cluster_id, uint64_t gap_epoch);
/* Returns true if the rules make the cluster a home, a seller or the resolver of linked keys. */
bool merge_has_rights(const struct merge_state *, uint64_t cluster);
/* Returns the incarnation by which the holder knows the cluster, as far as the key is concerned, or 0. */
uint64_t merge_known_incarnation(const struct merge_rows *progress, uint64_t holder, uint64_t cluster,
                                 struct slice key);
/* Returns true if the holder has known the incarnation, and has since accepted a replacement. */
bool merge_was_replaced(const struct merge_rows *progress, uint64_t holder, struct merge_origin incarnation,
                        struct slice key);
uint64_t merge_replacements_hash(const struct merge_state *); /* of those that this cluster has accepted */
/* Copies this cluster's own rows, as they are before a progress is merged. The caller frees them. */
int merge_copy_incarnations(const struct merge_state *, struct merge_rows *out);
/* These set *changed if the caller must save the progress. */
int merge_learn_incarnation(struct merge *, const struct merge_rows *known_before, const struct merge_row *,
                            bool *changed);
int merge_declare_incarnation(struct merge *, struct write_view *, uint64_t cluster, uint64_t incarnation,
                              bool *changed);
bool merge_has_restored_rights(const struct merge_state *);

/* ---- unlink.c -------------------------------------------------------------------------------------- */

int merge_check_not_unlinked(const struct merge_state *, struct slice prefix); /* returns DW_INVALID */
/* Such a cluster has forgotten its progress, but has kept the keys. */
bool merge_has_ever_left(const struct merge_rows *progress, uint64_t cluster, struct slice prefix);
bool merge_has_left(const struct merge_rows *progress, uint64_t cluster, struct slice prefix);
int merge_learn_left(struct merge_state *, const struct merge_row *, bool *changed);

/* ---- homes.c --------------------------------------------------------------------------------------- */

/* Returns DW_CONFLICT if the rule `after` would take the home away from a counter with an open reservation. */
int home_check_reservations(struct merge *, struct write_view *, struct slice prefix, struct merge_rule after);
int home_check_known(const struct merge_state *, const struct merge_row *); /* fails if the rule's home is unknown */
/* Counts the move if a `home` rule replaces another one. Returns DW_NOT_HOME if this cluster needs force for it. */
int home_move(const struct merge_state *, const struct merge_row *old, struct merge_row *, unsigned flags);
void home_learn_move(struct merge_state *, const struct merge_row *, bool *moved); /* from another cluster's progress */
uint64_t home_most_moves(const struct merge_state *); /* the highest count that this cluster has heard of */
/* Call it just before the prefix gets the ROW_RULE, whose count it may raise. NULL stands for a removal. */
int home_change_rule(struct merge *, struct write_view *, dw_batch *out, const struct merge_rule_change *,
                     struct merge_row *);
/* Returns a cluster that must confirm a new rule before this one acts as the key's home, or 0. */
uint64_t home_find_awaited(const struct merge_state *, struct slice key);
/* Returns true if a move of this ROW_RULE must not be sent yet, because some of its keys wait for such a cluster. */
bool home_withholds_move(const struct merge_state *, const struct merge_row *);
/* Returns true if setting this ROW_RULE again with force can have an effect. */
bool home_is_worth_forcing(const struct merge_state *, const struct merge_row *);
/* For a write to a key whose home is this cluster. Makes it wait for such a cluster, and then returns DW_CONFLICT. */
int home_await_others(struct merge *, struct write_view *, struct slice key);
/* Call it after merging another cluster's progress. It sets *changed if the caller must save its own. */
void home_end_waits(struct merge *, struct write_view *, struct merge_prefixes, uint64_t sender, bool *changed);

/* ---- rule_check.c ---------------------------------------------------------------------------------- */

/* Continues merge_scan_for_rule in a decide function. */
int merge_check_since_scan(struct merge *, struct write_view *, struct merge_rule_change *);

/* ---- forget.c -------------------------------------------------------------------------------------- */

struct merge_forget {
  const char *name; /* a valid one */
  unsigned flags;
};
int merge_decide_forget(void *merge_forget, struct write_view *, dw_batch *out);
/* Takes over another cluster's ROW_FORGOTTEN. Call merge_remove_forgotten after the last one. */
int merge_learn_forgotten(struct merge *, struct write_view *, const struct merge_row *, bool *changed);
/* Removes the ROW_SEEN rows of the clusters that all others have forgotten, so that nothing waits for them. */
void merge_remove_forgotten(struct merge_state *, bool *changed);
bool merge_is_forgotten(const struct merge_state *, uint64_t cluster);
/* Returns true for a write of this cluster that its log has lost in a failover or a rollback. */
bool merge_is_lost_write(dw_engine *, const struct merge_state *, struct merge_origin, dw_lsn);
/* Returns the cluster's heir once all clusters that link keys of the prefix have named it, and otherwise 0. */
uint64_t merge_agreed_heir(const struct merge_state *, uint64_t cluster, struct slice prefix);
/* Returns true if this cluster may take the other cluster's share of the key. */
bool merge_inherits(const struct merge_state *, uint64_t cluster, struct slice key);
int merge_refuse_forgotten(const char *name, const char *forgotten); /* returns DW_CONFLICT */

/* ---- conflicts.c ----------------------------------------------------------------------------------- */

/* These concern the key that was loaded last. */
int merge_log_conflict(struct merge *, struct write_view *, dw_batch *out, const struct merge_entry *loser,
                       const struct merge_entry *winner);
int merge_log_lost_steps(struct merge *, struct write_view *, dw_batch *out, struct merge_rule, uint64_t amount);
int merge_log_lost_ttl(struct merge *, struct write_view *, dw_batch *out, const struct merge_entry *loser);
/* Returns a version with this cluster and the present time, for a side of a conflict that has neither. */
struct merge_entry merge_entry_here(struct merge *, struct write_view *, enum merge_version_kind);
int merge_delete_conflict(struct write_view *, dw_batch *out, uint64_t id); /* for erasure; leaves a gap in the ids */
int merge_each_stored_conflict(dw_engine *, dw_conflict_fn, void *arg);     /* includes the erased ones */
struct conflict_totals {
  uint64_t dropped, last, bytes; /* the log has the ids after `dropped`, up to `last` */
};
int merge_conflict_totals(const struct keyspace *, struct conflict_totals *);

/* ---- ttl_conflicts.c: for the key that was loaded last --------------------------------------------- */

/* Call it before a local write starts an expired counter or collection again. Returns DW_CONFLICT if that would delete
 * it in a cluster with a slower clock. */
int ttl_check_new_start(struct merge *, struct write_view *, struct slice key, uint64_t deadline_ms);
/* Returns true if a linked cluster's clock is far ahead, and has reached the time. It needs no loaded key. */
bool ttl_has_passed_elsewhere(struct merge *, struct write_view *, uint64_t deadline_ms);
/* Call it before a local write changes only the TTL. Returns DW_CONFLICT if the key would then end at once in a cluster
 * with a faster clock. */
int ttl_check_change(struct merge *, struct write_view *, struct slice key, uint64_t deadline_ms);
/* The trigger's check_past_deadline. It needs no loaded key. */
int ttl_check_past_deadline(struct write_view *, const void *key, size_t klen, uint64_t deadline_ms);

/* Undoes an expiry in `joined` that had not seen this cluster's longer TTL, or that came early by this cluster's clock.
 * It then sets *changed, and the caller must make the record a write of its own. If an increment has since begun at 0,
 * the earlier value goes to the conflict log in `log`, unless that is NULL. */
int ttl_undo_early_expiry(struct merge *, struct write_view *, dw_batch *log, const struct merge_key *, bool *changed);

/* Logs a TTL change of the loaded or the incoming record that loses in `joined`. */
int ttl_log_lost_change(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *);

/* For the sweep's job, with any key. Returns true for an expired collection whose TTL came from a source that does not
 * pull from this cluster. Only that source's delete removes it. */
bool ttl_is_left_to_source(dw_engine *, const struct merge_state *, const struct merge_key *);

/* A cluster that has dropped a record no longer knows whether the key had expired or was deleted. So a TTL change that
 * arrives after that cannot bring the value back, and the value goes to the conflict log instead. */
struct ttl_witness {
  struct merge_visible shown; /* `exists` is false if there is nothing to log */
  struct merge_entry version; /* a copy of its source */
};
/* Notes what the record shows, before the caller removes what a cluster has dropped. */
void ttl_witness_begin(struct ttl_witness *, const struct merge_record *, struct merge_rule, uint64_t now_ms);
/* Clears `exists` if the record still shows the same. */
void ttl_witness_end(struct ttl_witness *, const struct merge_record *, struct merge_rule);
/* Clears `exists` unless this cluster has a change of the key's TTL that the other cluster has not confirmed. */
int ttl_witness_require_unconfirmed(struct ttl_witness *, struct merge *, struct write_view *, const struct merge_key *,
                                    uint64_t other);
int ttl_witness_log(struct ttl_witness *, struct merge *, struct write_view *, dw_batch *out);

/* ---- upkeep.c -------------------------------------------------------------------------------------- */

int merge_upkeep_create(struct merge *);
void merge_upkeep_destroy(struct merge *);
void merge_upkeep_settings_changed(struct merge *, dw_lsn); /* any thread, without the engine's mutex */

#endif
