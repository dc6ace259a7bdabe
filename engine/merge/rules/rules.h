/* The merge rules: how a local write changes a merge record (record.h), and which value a record shows. */
#ifndef DW_ENGINE_MERGE_RULES_RULES_H
#define DW_ENGINE_MERGE_RULES_RULES_H

#include "engine/merge/rules/record.h"

/* The numbers are stored. */
enum merge_rule_kind {
  MERGE_LWW = 0,
  MERGE_PREFER = 1,
  MERGE_HOME = 2, /* the caller refuses writes in other clusters. After a forced move, conflicts resolve as with lww */
  MERGE_COUNTER = 3,
  MERGE_SET = 4,  /* for the record of one member */
  MERGE_HASH = 5, /* for the record of one field */
  MERGE_BOUNDED = 6,
  MERGE_SCRIPT = 7,
  MERGE_ZSET = 8 /* for the record of one member, whose value is its stored score */
};

struct merge_rule {
  enum merge_rule_kind kind;
  uint64_t cluster; /* the preferred cluster, the home, or the cluster that runs the resolver */
};

/* Rules of one family use the same records. */
static inline enum merge_rule_kind merge_rule_family(enum merge_rule_kind kind) {
  return kind == MERGE_PREFER || kind == MERGE_HOME || kind == MERGE_SCRIPT ? MERGE_LWW : kind;
}

/* A key with such a rule has a record for each element, and one for its expiry time. */
static inline bool merge_rule_has_elements(enum merge_rule_kind kind) {
  return kind == MERGE_SET || kind == MERGE_HASH || kind == MERGE_ZSET;
}

/* A local write may not move a counter further from 0 than this. The margin keeps the sum within 64 bits when up to 15
 * clusters write concurrently. */
#define MERGE_COUNTER_MAX ((int64_t)1 << 58)

/* ---- local writes ---------------------------------------------------------------------------------- */

struct merge_writer {
  struct merge_origin origin;
  dw_lsn lsn;            /* of the commit. One commit may update a record several times */
  uint64_t time;         /* from hybrid_clock_next. An update raises it above the times in the record */
  uint64_t now_ms;       /* decides whether a counter has expired */
  uint64_t dropped_time; /* the greatest deadline_time of any extended record that was dropped */
};

enum merge_update_kind {
  MERGE_PUT,    /* uses type, value and deadline_ms. SET on a counter cancels the increments that it has seen */
  MERGE_DELETE, /* DEL, HDEL, SREM and FLUSHDB */
  MERGE_EXPIRE, /* the sweep's delete. Unlike MERGE_DELETE, it never wins over a concurrent write */
  MERGE_ADD,    /* uses delta or a member's new `value`, and deadline_ms (the key's expiry time after the write) */
  MERGE_SET_DEADLINE, /* EXPIRE or PERSIST. Only an extended record accepts it for a key that is not a counter */
  /* Only for an extended record: */
  MERGE_MARK_EXPIRED, /* like MERGE_EXPIRE, but a concurrent MERGE_SET_DEADLINE undoes it. Uses ttl_time for an element
                       */
  MERGE_CREATE,       /* a new collection does not inherit the expiry time of an earlier one */
};

struct merge_update {
  enum merge_update_kind kind;
  uint8_t type; /* VALUE_* */
  const void *value;
  size_t vlen;
  uint64_t deadline_ms;
  int64_t delta;
  uint64_t ttl_time; /* the deadline_time of the collection */
  uint64_t moves;    /* for MERGE_PUT and MERGE_DELETE in an extended record; see merge_entry */
};

/* Applies a local write. These errors have a message for the user and leave the record unchanged:
 *   DW_UNSUPPORTED  the rule cannot merge this write: SET or a TTL on `bounded`, or DEL while it has stock
 *   DW_WRONG_TYPE   a `counter` is set to a collection
 *   DW_INVALID      a `counter` is set to something that is not an integer, or would pass MERGE_COUNTER_MAX
 *   DW_CONFLICT     this cluster's share of a `bounded` stock is too small */
int merge_update(struct merge_record *, const struct merge_rule *, const struct merge_writer *,
                 const struct merge_update *);

/* Adds a write that changes no version and no value. Links then send the record, so a change that this cluster has made
 * to it by other means reaches the others. */
int merge_touch(struct merge_record *, const struct merge_writer *);

/* Undoes the expiry of an element in `joined`, with the values of `local`. Call merge_touch if it returns true. */
bool merge_revive(struct merge_record *joined, const struct merge_record *local);

/* Drops all versions and cancels all sums, without a write. */
void merge_cancel_all(struct merge_record *);

/* ---- TTLs that clusters see differently ------------------------------------------------------------ */

/* A write may replace an expired key this long before it has expired by a slower clock. */
#define MERGE_EARLY_EXPIRY_MS 60000u

/* These return true if only a faster clock has expired the key. The first is for a cluster whose own clock has, and
 * takes the time of the slowest one. The second is for a cluster that receives such an expiry of its record's TTL. They
 * return false for a key that only the fast cluster has written since its clock jumped, because its whole TTL has
 * passed. */
bool merge_expires_early(const struct merge_record *, uint64_t deadline_ms, uint64_t cluster, uint64_t slowest_ms);
bool merge_expiry_is_early(const struct merge_record *, uint64_t expired_time, uint64_t cluster, uint64_t now_ms);
/* Returns true if a TTL change in this cluster would end, on the fastest clock, a key that another cluster has written
 * and that has not ended there. Without a TTL, only the writes that the record shows count, because this cluster may
 * have just created the key again. */
bool merge_ttl_ends_early(const struct merge_record *, const struct merge_rule *, uint64_t deadline_ms,
                          uint64_t cluster, uint64_t fastest_ms);
/* Returns true if a longer TTL from another cluster would undo an expiry in the record. */
bool merge_may_come_back(const struct merge_record *);
/* Returns true if the record has a TTL change that `seen` does not cover. */
bool merge_has_unseen_ttl_change(const struct merge_record *, merge_progress_fn seen, void *arg);

struct ttl_contest {
  const struct merge_record *joined;
  struct merge_rule rule;
  uint64_t now_ms, dropped_time; /* as in merge_writer */
  merge_progress_fn retired;     /* covers the writes of retired origins */
  void *arg;
};
/* Sets *loser, without a value, if `r` has a TTL change that `other` has not seen, and their join ends the key more
 * than MERGE_EARLY_EXPIRY_MS earlier. */
bool merge_find_lost_ttl(const struct ttl_contest *, const struct merge_record *r, const struct merge_record *other,
                         struct merge_entry *loser);

/* ---- the visible value ----------------------------------------------------------------------------- */

#define MERGE_NUMBER_BYTES 24u

struct merge_visible {
  bool exists; /* true also if the expiry time has passed */
  uint8_t type;
  uint64_t deadline_ms;
  const uint8_t *value; /* points into the record's bytes or into `text`, so do not copy this struct */
  size_t vlen;
  const struct merge_entry *source; /* the version whose value this is, or NULL if the value was computed */
  char text[MERGE_NUMBER_BYTES];
};

void merge_visible(const struct merge_record *, const struct merge_rule *, struct merge_visible *);
bool merge_visible_equal(const struct merge_visible *, const struct merge_visible *);
/* Returns the version that wins, which may be a tombstone, or NULL if the record has no version. */
const struct merge_entry *merge_winner(const struct merge_record *, const struct merge_rule *);
/* Returns true if the entry holds a value that lost to `winner` and differs from it. Values must be attached. */
bool merge_is_loser(const struct merge_entry *, const struct merge_entry *winner);
/* Returns the next value that loses in `after` and did not already lose in `before`, or NULL. These belong in the
 * conflict log. Start with *at = 0. */
const struct merge_entry *merge_next_new_loser(const struct merge_record *before, const struct merge_record *after,
                                               const struct merge_rule *, uint32_t *at);
/* Returns true if the record has concurrent versions that differ, counting tombstones. */
bool merge_has_conflict(const struct merge_record *, const struct merge_rule *);

/* Returns the amount of a counter's or a field's steps that `joined` has lost, although `local` showed them: because a
 * cluster that had missed a longer TTL has started the counter again, or because a field now holds text. */
int64_t merge_new_lost_steps(const struct merge_record *local, const struct merge_record *incoming,
                             const struct merge_record *joined, const struct merge_rule *);
/* Returns what `joined` has lost of the value and the steps of `local`, because an increment in `incoming` began at 0.
 */
struct merge_loss {
  bool any;
  bool is_partial; /* some steps of `local` remain */
  uint64_t amount; /* an integer, or the bits of a score */
};
struct merge_loss merge_lost_to_new_start(const struct merge_record *local, const struct merge_record *incoming,
                                          const struct merge_record *joined, const struct merge_rule *);

/* Returns true if the record keeps its meaning under a rule of another family. That holds for a deleted key, and for an
 * integer without increments or conflicts that becomes a counter or stops being one. */
bool merge_survives_change(const struct merge_record *, const struct merge_rule *from, const struct merge_rule *to);

/* ---- garbage collection ---------------------------------------------------------------------------- */

/* Returns true if the origin has ended, all clusters have all its changes, and all writes that they made before they
 * had them have arrived here. */
typedef bool (*merge_retired_fn)(void *arg, struct merge_origin);

/* Shrinks a record that is stable: every cluster has seen all of it, and their earlier writes have arrived here. Drops
 * the losing versions, and the entries of retired origins that no longer affect the value. The visible value stays the
 * same. It keeps the conflicts of `script`, which the resolver still needs. Returns true if the record has changed. */
bool merge_prune(struct merge_record *, const struct merge_rule *, merge_retired_fn, void *arg);
/* Removes from a stable record the versions that have lost, and the sums of a deleted stock or an expired key. Returns
 * true if it has, and the caller must then call merge_touch. The others cannot be left to do the same: one of them may
 * have dropped the winning tombstone, or may still have a loser when a later write no longer names it. */
bool merge_drop_obsolete(struct merge_record *, const struct merge_rule *);
/* Returns true, until merge_touch is called, if a stable record waits for a resolver that may never see its conflict:
 * the resolver's cluster may have dropped the tombstone before the value arrived. */
bool merge_should_resend(const struct merge_record *, const struct merge_rule *);
/* Returns true if a stable record may be deleted, because it shows no value and holds no shares. */
bool merge_can_drop(const struct merge_record *, const struct merge_rule *);
bool merge_may_fold(const struct merge_record *, const struct merge_rule *); /* whatever its origins are */
/* Moves the sums of retired origins to the writer, so that merge_prune can drop them later. This is a local write that
 * must be replicated; it keeps the visible value. Two folds of one record must never be concurrent, so call it only
 * when all earlier origins of this cluster are retired, and for `counter` in only one cluster (such as the one with the
 * lowest id). For `bounded`, each cluster folds its own origins. The record points into `text` afterwards. Returns
 * DW_NOT_FOUND if there is nothing to fold. */
int merge_fold(struct merge_record *, const struct merge_rule *, const struct merge_writer *, merge_retired_fn,
               void *arg, char text[MERGE_NUMBER_BYTES]);
/* Returns a folded base if it loses in `joined`, the join of `local` and `incoming`, to a fold with another
 * value, or to a SET or DEL that has not seen all of its steps. Such a value belongs in the conflict log. Otherwise
 * returns NULL. An extended record keeps those steps if the SET or DEL has seen none. */
const struct merge_entry *merge_new_lost_fold(const struct merge_record *local, const struct merge_record *incoming,
                                              const struct merge_record *joined, const struct merge_rule *,
                                              merge_retired_fn, void *arg);

#endif
