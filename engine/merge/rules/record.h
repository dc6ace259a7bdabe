/* The merge record of one linked key, hash field or set member: its version vector, its concurrent versions and its
 * counter sums. README.md describes the format.
 *
 * Everything in this folder is pure: no I/O, no locks and no clocks. A record points into the bytes that it was decoded
 * from and the values that it was given, so these must outlive its use. Zero-initialize a record and reuse it; it
 * allocates only when it needs more entries than it ever had. Functions that return int can return DW_NO_MEMORY. */
#ifndef DW_ENGINE_MERGE_RULES_RECORD_H
#define DW_ENGINE_MERGE_RULES_RECORD_H

#include "wal/base/bytes.h"
#include "wal/base/status.h"

/* One uninterrupted history of one cluster. */
struct merge_origin {
  uint64_t cluster; /* merge_cluster_id of the cluster's name */
  uint64_t id;      /* never repeats within the cluster; its order has no meaning */
};

static inline int merge_origin_compare(struct merge_origin a, struct merge_origin b) {
  if (a.cluster != b.cluster) return a.cluster < b.cluster ? -1 : 1;
  return a.id < b.id ? -1 : a.id > b.id;
}

/* Returns the stored id of a cluster name. It is never 0 or 1. */
uint64_t merge_cluster_id(const char *name, size_t n);

/* The numbers are stored. */
enum merge_version_kind {
  MERGE_NO_VERSION = 0, /* the origin's last write was overwritten, or left no version */
  MERGE_VALUE = 1,
  MERGE_TOMBSTONE = 2,
  MERGE_FOLDED = 3 /* a counter's base value that merge_fold wrote */
};

/* One element of the version vector, with the version that this write left. A later write of an origin always replaces
 * its earlier one, so an origin has at most one version. */
struct merge_entry {
  struct merge_origin origin;
  dw_lsn lsn; /* of the origin's last write; while it has a version, later increments are noted only in its sums */
  enum merge_version_kind kind;
  uint8_t type;         /* VALUE_* (value_header.h) */
  bool omitted;         /* the value is stored elsewhere; see merge_record_encode */
  uint32_t vlen;        /* the value has no header, so it holds no cluster's value tag */
  const uint8_t *value; /* may be NULL if vlen is 0 */
  uint64_t time;        /* hybrid logical time (hybrid_clock.h) */
  uint64_t deadline_ms; /* expiry time, or 0 */

  /* Only in an extended record: */
  uint64_t ttl_time; /* the hybrid time of the last change of deadline_ms, or 0 */
  bool expired;      /* with MERGE_NO_VERSION: the version has expired, and a later ttl_time brings it back */
  bool saw_steps;    /* the write has replaced steps of another origin, so it also replaces a concurrent fold */
  uint64_t folded;   /* with MERGE_FOLDED: the part of the value that comes from steps, like a sum's total */
  uint64_t moves;    /* with the other kinds: how often the home had moved. More moves win, whatever the time */
};

#define MERGE_ACCOUNT_COUNTER 0u /* the increments of a `counter` */
#define MERGE_ACCOUNT_REQUESTS                                                                                         \
  1u /* how much of a `bounded` stock the origin has asked for. For a score, its rounding errors */

/* What one origin has added to one account. Totals wrap around at 2^64. Those of a score are the bits of a double. */
struct merge_sum {
  struct merge_origin origin;
  uint64_t account;                  /* MERGE_ACCOUNT_*, or the cluster whose share of a `bounded` stock this changes */
  dw_lsn first_lsn, lsn;             /* of the first and the last step */
  uint64_t steps, total;             /* the number of steps, and their sum */
  uint64_t reset_steps, reset_total; /* the part of these that a SET or DEL has cancelled */
};

struct merge_record {
  struct merge_entry *entries; /* sorted by origin */
  struct merge_sum *sums;      /* sorted by origin and account */
  uint32_t entries_n, entries_cap, sums_n, sums_cap;
  uint64_t deadline_time, deadline_ms; /* a counter's expiry time, and the hybrid time at which it was set, or 0 */

  /* An older release cannot decode an extended record. Any join with one is extended. */
  bool extended;
  uint64_t expired_time; /* the greatest deadline_time that a cluster has found expired, or 0 */
  uint64_t set_after;    /* the expired_time that was known when the expiry time was set */
};

/* Returns true if the last setting of the expiry time has expired. The sums then no longer show. */
static inline bool merge_record_has_expired(const struct merge_record *r) {
  return r->expired_time && r->expired_time >= r->deadline_time;
}
/* Returns true if the expiry time was set by a cluster that had not heard of this expiry of an earlier setting. */
static inline bool merge_record_outlasts(const struct merge_record *r, uint64_t expired_time) {
  return r->set_after < expired_time && expired_time < r->deadline_time && !merge_record_has_expired(r);
}

void merge_record_clear(struct merge_record *); /* makes it the record of a key that was never written */
void merge_record_free(struct merge_record *);  /* leaves it zeroed */

/* Replaces the record's content. An input of 0 bytes gives the empty record. Returns DW_CORRUPT, or DW_UNSUPPORTED for
 * a newer format. It is safe on bytes from another cluster. */
int merge_record_decode(struct merge_record *, const void *bytes, size_t n);
/* Appends the record to `out`, which must not hold the bytes that the record points into. Equal records have equal
 * bytes. If `omit` is one of the record's entries, its value is left out, so that the visible value need not be stored
 * twice. Call merge_record_attach after decoding such a record. */
int merge_record_encode(const struct merge_record *, const struct merge_entry *omit, struct buf *out);
bool merge_record_is_extended(const void *bytes, size_t n); /* without decoding it */
bool merge_record_omits_value(const struct merge_record *);
void merge_record_attach(struct merge_record *, const void *value, size_t n);

/* Sets `out`, which must be a third record, to the join of a and b. The join is commutative, associative and
 * idempotent. *changed, which may be NULL, tells whether the result differs from a. */
int merge_join(struct merge_record *out, const struct merge_record *a, const struct merge_record *b, bool *changed);

/* Returns the origin's entry, or NULL. */
const struct merge_entry *merge_record_find(const struct merge_record *, struct merge_origin);
/* Returns the LSN of the last step of the record's own copy of the sum, or 0 if it has none. */
dw_lsn merge_record_sum_lsn(const struct merge_record *, const struct merge_sum *);
/* Returns the greatest hybrid time in the record. Pass it to hybrid_clock_observe for each record that arrives. */
uint64_t merge_record_time(const struct merge_record *);

/* Returns the LSN up to which something holds for the origin's writes to this key, or 0. */
typedef dw_lsn (*merge_progress_fn)(void *arg, struct merge_origin);

/* Returns true if `progress` covers every write in the record. */
bool merge_record_covered(const struct merge_record *, merge_progress_fn progress, void *arg);
/* Removes from `incoming` what this cluster has merged before (`merged` covers it) and has since dropped from `local`.
 * Call it before merge_join, so that a late copy cannot revive a deleted key. Returns true if it has removed a version
 * and kept its entry. The sender will keep that version unless it is told. */
bool merge_record_remove_dropped(struct merge_record *incoming, const struct merge_record *local,
                                 merge_progress_fn merged, void *arg);
/* The reverse: cancels the versions and sums that the other cluster has merged (`merged` covers them) and has since
 * dropped from `theirs`. Returns true if the record has changed. */
bool merge_record_cancel_dropped(struct merge_record *, const struct merge_record *theirs, merge_progress_fn merged,
                                 void *arg);
/* Notes that the origin's writes up to `lsn` are overwritten, unless the record has a later one. A write to a key whose
 * record may have been dropped calls this for each origin, with the point up to which records were dropped. Otherwise
 * the write would seem concurrent with the old tombstone in a cluster that still has it. */
int merge_record_cover(struct merge_record *, struct merge_origin, dw_lsn lsn);

/* For a write that was computed before its LSN was known. */
void merge_record_replace_lsn(struct merge_record *, struct merge_origin, dw_lsn from, dw_lsn to);

/* For this folder: these return the entry or the sum, and add an empty one if necessary. NULL means DW_NO_MEMORY. */
struct merge_entry *merge_record_entry(struct merge_record *, struct merge_origin);
struct merge_sum *merge_record_sum(struct merge_record *, struct merge_origin, uint64_t account);
int merge_record_reserve(struct merge_record *, size_t entries, size_t sums);

static inline void merge_entry_drop_version(struct merge_entry *e) {
  *e = (struct merge_entry){.origin = e->origin, .lsn = e->lsn};
}

static inline bool merge_entry_has_value(const struct merge_entry *e) {
  return e && (e->kind == MERGE_VALUE || e->kind == MERGE_FOLDED);
}

static inline int merge_sum_compare(const struct merge_sum *a, const struct merge_sum *b) {
  const int order = merge_origin_compare(a->origin, b->origin);
  return order ? order : a->account < b->account ? -1 : a->account > b->account;
}

#endif
