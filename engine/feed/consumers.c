/* See consumers.h. */
#include "engine/feed/consumers.h"

#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/store_ref.h"
#include "engine/log_readers/log_readers.h"
#include "engine/log_readers/position.h"
#include "engine/maintenance/retention.h"
#include "engine/modules/modules.h"
#include "engine/read/consistency.h"
#include "engine/read/read.h"
#include "engine/conditional/conditional_write.h"
#include "wal/base/minmax.h"

#define RECORD_BYTES 65u
#define GAP_BYTES 8u
#define COMMON_AT (RECORD_BYTES + GAP_BYTES)
#define FULL_RECORD_BYTES (COMMON_AT + 16u)
#define SUMMARY_BYTES 24u
#define REMOVED_ENTRY_BYTES 16u
#define MAX_REMOVED 256u
#define FLAG_SNAPSHOT 1u
#define FLAG_GAP 2u
#define FLAG_UNKNOWN_NAME 4u

static const char summary_key[1], removed_key[2] = {0, 1};

struct record {
  dw_consumer consumer;
  struct consumer_gap gap;
  struct common_history common;
};

struct summary {
  uint64_t count;
  dw_lsn last_write, before_writes;
};

/* ---- records --------------------------------------------------------------------------------------- */

static int damaged(void) {
  return dw_fail(DW_CORRUPT, "the stored record of a feed consumer is damaged");
}

static void encode_record(const struct record *r, uint8_t out[FULL_RECORD_BYTES]) {
  const dw_consumer *c = &r->consumer;
  out[0] = (uint8_t)((c->snapshot ? FLAG_SNAPSHOT : 0) | (r->gap.exists ? FLAG_GAP : 0) |
                     (r->gap.unknown_name ? FLAG_UNKNOWN_NAME : 0));
  put_u64(out + 1, c->retain_bytes);
  put_u64(out + 9, c->acknowledged_ms);
  put_u64(out + 17, c->position.lsn);
  put_u64(out + 25, c->position.epoch);
  for (size_t i = 0; i < 4; i++) put_u64(out + 33 + 8 * i, c->position.history[i]);
  put_u64(out + RECORD_BYTES, r->gap.after);
  put_u64(out + COMMON_AT, r->common.lsn);
  put_u64(out + COMMON_AT + 8, r->common.nodes);
}

static int decode_record(void *record, const char *val, size_t n) {
  struct record *r = record;
  dw_consumer *c = &r->consumer;
  if (n < RECORD_BYTES) return damaged();
  r->gap.exists = (uint8_t)val[0] & FLAG_GAP;
  if (r->gap.exists && n < RECORD_BYTES + GAP_BYTES) return damaged();
  r->gap.after = r->gap.exists ? get_u64(val + RECORD_BYTES) : 0;
  r->gap.unknown_name = (uint8_t)val[0] & FLAG_UNKNOWN_NAME;
  r->common = (struct common_history){.lsn = UINT64_MAX};
  if (n >= FULL_RECORD_BYTES)
    r->common = (struct common_history){get_u64(val + COMMON_AT), get_u64(val + COMMON_AT + 8)};
  c->snapshot = (uint8_t)val[0] & FLAG_SNAPSHOT;
  c->retain_bytes = get_u64(val + 1);
  c->acknowledged_ms = get_u64(val + 9);
  c->position.lsn = get_u64(val + 17);
  c->position.epoch = get_u64(val + 25);
  for (size_t i = 0; i < 4; i++) c->position.history[i] = get_u64(val + 33 + 8 * i);
  return DW_OK;
}

static int decode_summary(struct summary *s, const char *val, size_t n) {
  if (n < SUMMARY_BYTES) return damaged();
  *s = (struct summary){get_u64(val), get_u64(val + 8), get_u64(val + 16)};
  return DW_OK;
}

static int check_name(const char *name) {
  const size_t n = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:");
  if (n && n < DW_CONSUMER_NAME_BYTES && !name[n]) return DW_OK;
  return dw_fail(DW_INVALID, "a consumer's name must have 1 to %u letters, digits or the characters _ - . :",
                 DW_CONSUMER_NAME_BYTES - 1);
}

static int no_such_consumer(const char *name) {
  return dw_fail(DW_NOT_FOUND, "there is no feed consumer named %s", name);
}

/* ---- reading --------------------------------------------------------------------------------------- */

int consumer_find(dw_engine *e, const char *name, dw_consumer *out, struct consumer_gap *gap,
                  struct common_history *common) {
  struct record r = {0};
  int rc = check_name(name);
  if (rc == DW_OK) rc = engine_look(e, NULL, NS_CONSUMERS, name, strlen(name), decode_record, &r);
  *out = r.consumer;
  *gap = r.gap;
  *common = r.common;
  return rc == DW_NOT_FOUND ? no_such_consumer(name) : rc;
}

bool consumer_commit_requests_snapshot(const struct wal_commit *commit, uint64_t tag, const char *name) {
  const size_t n = strlen(name);
  struct wal_op op;
  for (size_t at = 0; body_next_op(commit->body, commit->body_bytes, &at, &op) == DW_OK;) {
    if (op.type != OP_PUT || op.klen != 1 + n || memcmp(op.key + 1, name, n) != 0) continue;
    const size_t skip = value_head_bytes(tag, op.val, op.vlen);
    return skip < op.vlen && op.val[skip] & FLAG_SNAPSHOT;
  }
  return false;
}

struct scan {
  const struct wal_segment_info *segments;
  size_t segment_count;
  dw_lsn applied;
  dw_consumer *out;
  size_t cap, count;
  uint64_t retained_bytes;
};

static int add_consumer(struct scan *s, const char *key, size_t klen, const char *val, size_t n) {
  struct record r = {0};
  if (klen >= sizeof r.consumer.name || decode_record(&r, val, n)) return damaged();
  dw_consumer c = r.consumer;
  memcpy(c.name, key, klen);
  c.lag = s->applied - least(c.position.lsn, s->applied);
  c.trimmed = s->segment_count && c.position.lsn + 1 < s->segments[0].first_lsn;
  uint64_t bytes = 0;
  for (size_t i = s->segment_count; i-- > 0 && s->segments[i].last_lsn > c.position.lsn;) bytes += s->segments[i].bytes;
  c.lag_bytes = c.lag ? bytes : 0;
  s->retained_bytes = greatest(s->retained_bytes, least(bytes, c.retain_bytes));
  if (s->count < s->cap) s->out[s->count] = c;
  s->count++;
  return DW_OK;
}

/* The summary sorts first. */
static int scan_records(struct scan *s, struct store_snap *snap, uint64_t tag) {
  struct store_iter *it;
  struct wal_pos applied;
  int rc = snap->ops->snap_marker(snap, &applied);
  if (rc || (rc = snap->ops->snap_iter(snap, NS_CONSUMERS, &(dw_range){0}, &it))) return rc;
  s->applied = applied.lsn;
  for (it->ops->iter_first(it); rc == DW_OK && it->ops->iter_valid(it); it->ops->iter_next(it)) {
    struct summary summary = {0};
    size_t klen, n;
    const char *key = it->ops->iter_key(it, &klen), *val = it->ops->iter_value(it, &n);
    const size_t skip = value_head_bytes(tag, val, n);
    if (key[0])
      rc = add_consumer(s, key, klen, val + skip, n - skip);
    else if (klen == sizeof summary_key && (rc = decode_summary(&summary, val + skip, n - skip)) == DW_OK &&
             summary.last_write == s->applied)
      s->applied = summary.before_writes;
  }
  if (rc == DW_OK) rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

static int copy_summary(void *summary, const char *val, size_t n) {
  return decode_summary(summary, val, n);
}

/* Retention and the status ask several times a second, so a cluster without consumers pays only for one cached
 * lookup. */
static int scan_store(dw_engine *e, struct scan *s) {
  struct store_snap *snap;
  struct summary summary = {0};
  if (engine_format(e) < BATCH_NEWER_BLOCK) return DW_OK;
  struct store_ref *ref = store_ref_get(e);
  struct read_plain plain = {.store = ref->store, .see = copy_summary, .arg = &summary};
  int rc = ref->store->ops->look(ref->store, (const uint8_t[]){NS_CONSUMERS, 0}, 2, read_see_plain, &plain);
  if (!summary.count) {
    store_ref_put(ref);
    return rc == DW_NOT_FOUND ? DW_OK : rc;
  }
  rc = ref->store->ops->snap_create(ref->store, &snap);
  if (rc == DW_OK) {
    rc = scan_records(s, snap, store_value_tag(ref->store));
    snap->ops->snap_destroy(snap);
  }
  store_ref_put(ref);
  return rc;
}

/* Keeps the newest part of the log that the consumers need, within their limits. After a read error it keeps
 * all of it, so that the log is trimmed only by a later step or for a full disk. */
static void retain_log(dw_engine *e, struct retention_in *log) {
  struct scan s = {.segments = log->segments, .segment_count = log->n};
  log->consumer_bytes = scan_store(e, &s) ? UINT64_MAX : s.retained_bytes;
}

const struct engine_module consumers_module = {.retain_log = retain_log};

int dw_consumer_list(dw_engine *e, const dw_read_options *ro, dw_consumer *out, size_t cap, size_t *count) {
  CANCEL_GUARD;
  struct scan s = {.out = out, .cap = cap};
  if (!e || !count || (cap && !out)) return dw_fail_null("dw_consumer_list", e ? "an output pointer" : "the engine");
  if (engine_ours(e)) return DW_INVALID;
  const unsigned call = engine_call_begin(e);
  int rc = read_consistent(e, ro);
  struct wal_segment_info *segments = rc ? NULL : log_list_segments(e, &s.segment_count);
  s.segments = segments;
  if (rc == DW_OK) rc = scan_store(e, &s);
  engine_call_end(e, call);
  free(segments);
  if (rc == DW_OK) *count = s.count;
  return rc;
}

/* ---- writing --------------------------------------------------------------------------------------- */

struct consumer_write {
  enum { CREATE, ACKNOWLEDGE, REMOVE } action;
  const char *name;
  const dw_position *position; /* NULL means now */
  dw_consumer consumer;        /* what to store */
  uint64_t epoch;              /* in which the position was checked; 0 if it was not */
  struct common_history common;
  bool misses_notice; /* it is removed while its reader may still hold dropped commits */
};

static int see_record(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return decode_record(arg, val, n);
}

static int see_summary(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return decode_summary(arg, val, n);
}

/* The list of removed consumers, split into one name's entry and the others. */
struct removed {
  uint64_t name_hash;
  struct consumer_gap found;
  size_t size;
  uint8_t record[SUMMARY_BYTES + MAX_REMOVED * REMOVED_ENTRY_BYTES]; /* its first entry is left for the name */
};

static int see_removed(void *arg, const struct value_head *head, const char *val, size_t n) {
  struct removed *r = arg;
  (void)head;
  for (size_t at = SUMMARY_BYTES; at + REMOVED_ENTRY_BYTES <= n; at += REMOVED_ENTRY_BYTES) {
    if (get_u64(val + at) == r->name_hash) {
      r->found = (struct consumer_gap){.exists = true, .after = get_u64(val + at + 8)};
    } else if (r->size < sizeof r->record) {
      memcpy(r->record + r->size, val + at, REMOVED_ENTRY_BYTES);
      r->size += REMOVED_ENTRY_BYTES;
    }
  }
  return DW_OK;
}

static int get_removed(struct write_view *v, const char *name, struct removed *r) {
  *r = (struct removed){.name_hash = hash64(name, strlen(name)), .size = SUMMARY_BYTES + REMOVED_ENTRY_BYTES};
  const int rc = write_view_get(v, NS_CONSUMERS, removed_key, sizeof removed_key, see_removed, r);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int remove_consumer(const struct consumer_write *w, struct write_view *v, const struct record *old,
                           dw_batch *out) {
  const char *name = w->name;
  struct removed r;
  int rc = get_removed(v, name, &r);
  if (rc) return rc;
  const bool needs_snapshot = old->consumer.snapshot || w->misses_notice;
  const dw_lsn delivered = needs_snapshot ? 0 : old->gap.exists ? old->gap.after : old->consumer.position.lsn;
  put_u64(r.record + SUMMARY_BYTES, r.name_hash);
  put_u64(r.record + SUMMARY_BYTES + 8, delivered);
  rc = batch_put_in(out, NS_CONSUMERS, removed_key, sizeof removed_key, r.record, r.size);
  return rc ? rc : batch_delete_in(out, NS_CONSUMERS, name, strlen(name));
}

/* If an epoch has begun since the removal, it may have dropped a later consumer of this name with all that it read. */
static int find_gap(struct write_view *v, const char *name, dw_lsn last_change, struct record *created) {
  const dw_lsn epoch_start = created->consumer.position.history[POSITION_EPOCH_START];
  struct removed r;
  const int rc = get_removed(v, name, &r);
  const bool full = r.size == sizeof r.record;
  if (!r.found.exists)
    created->gap = (struct consumer_gap){.exists = full, .unknown_name = !full};
  else if (r.found.after < last_change || r.found.after < epoch_start)
    created->gap = r.found;
  return rc;
}

/* *last_change gets the LSN of the last commit that is not a consumer's. */
static int put_summary(const struct consumer_write *w, struct write_view *v, dw_batch *out, dw_lsn *last_change) {
  struct summary s = {0};
  uint8_t bytes[SUMMARY_BYTES];
  const dw_lsn lsn = write_view_lsn(v);
  const int rc = write_view_get(v, NS_CONSUMERS, summary_key, sizeof summary_key, see_summary, &s);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (w->action == CREATE && s.count >= DW_MAX_CONSUMERS)
    return dw_fail(DW_INVALID, "the cluster already has %u feed consumers, which is the limit", DW_MAX_CONSUMERS);
  put_u64(bytes, s.count + (w->action == CREATE) - (w->action == REMOVE));
  put_u64(bytes + 8, lsn);
  *last_change = s.last_write + 1 == lsn ? s.before_writes : lsn - 1;
  put_u64(bytes + 16, *last_change);
  return batch_put_in(out, NS_CONSUMERS, summary_key, sizeof summary_key, bytes, sizeof bytes);
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct consumer_write *w = arg;
  const size_t n = strlen(w->name);
  struct record r = {.consumer = w->consumer};
  dw_consumer *c = &r.consumer;
  uint8_t record[FULL_RECORD_BYTES];
  dw_lsn last_change = 0;
  if (w->action == CREATE && !out->tag) return write_view_require_format_2(v);
  int rc = write_view_get(v, NS_CONSUMERS, w->name, n, see_record, &r);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (rc && w->action != CREATE) return no_such_consumer(w->name);
  if (!rc && w->action == CREATE) return dw_fail(DW_CONFLICT, "a feed consumer named %s already exists", w->name);
  if (w->action != REMOVE && w->epoch != write_view_epoch(v))
    return dw_fail(DW_STALE, "nothing was written: this node does not have the position's commit, or its role has just "
                             "changed; try again on the current primary");
  if (w->action == ACKNOWLEDGE) {
    /* A snapshot can have the stored LSN. An earlier position may come from a reader that has had no snapshot. */
    if (w->position->lsn < c->position.lsn || (w->position->lsn == c->position.lsn && !c->snapshot)) return DW_OK;
    c->position = *w->position;
    c->snapshot = 0;
    r.gap = (struct consumer_gap){0};
  }
  c->acknowledged_ms = write_view_now_ms(v);
  if ((rc = put_summary(w, v, out, &last_change))) return rc;
  if (w->action == REMOVE) return remove_consumer(w, v, &r, out);
  const bool starts_now = w->action == CREATE && !w->position && !c->snapshot;
  if (starts_now && (rc = find_gap(v, w->name, last_change, &r))) return rc;
  /* The limit is for nodes that join later. */
  r.common = (struct common_history){least(w->common.lsn, write_view_lsn(v)), w->common.nodes};
  encode_record(&r, record);
  return batch_put_in(out, NS_CONSUMERS, w->name, n, record, sizeof record);
}

/* On a follower, the write itself fails with the usual error. */
static int check_position(dw_engine *e, struct consumer_write *w) {
  dw_dropped dropped;
  if (w->action == REMOVE || engine_role(e) != DW_PRIMARY) return DW_OK;
  int rc = w->position ? DW_OK : log_position_now(e, &w->consumer.position);
  if (w->position) w->consumer.position = *w->position;
  if (rc == DW_OK) rc = log_position_check(e, &w->consumer.position, &dropped, &w->epoch);
  if (rc == DW_OK) rc = common_history_get(e, w->consumer.position.lsn, &w->common);
  if (rc == DW_TIMEOUT) w->epoch = 0;
  return rc == DW_TIMEOUT ? DW_OK : rc;
}

static bool has_failover_notice(dw_engine *e, const char *name) {
  dw_consumer c;
  struct consumer_gap gap;
  struct common_history common;
  dw_lsn kept;
  if (consumer_find(e, name, &c, &gap, &common)) return false;
  uint64_t epoch = consumer_known_epoch(&c.position, &gap);
  return log_find_failover(e, &epoch, UINT64_MAX, &kept);
}

static int submit(const char *function, dw_engine *e, const dw_write_options *wo, struct consumer_write *w) {
  dw_lsn lsn;
  if (!e || !w->name) return dw_fail_null(function, e ? "the name" : "the engine");
  int rc = engine_ours(e);
  if (rc || (rc = check_name(w->name))) return rc;
  const unsigned call = engine_call_begin(e);
  w->misses_notice = w->action == REMOVE && has_failover_notice(e, w->name);
  rc = check_position(e, w);
  if (rc == DW_OK && w->action == CREATE) rc = engine_format_ahead(e, true);
  if (rc == DW_OK) rc = conditional_write(e, wo, NULL, &(struct conditional_write){decide, w}, &lsn);
  engine_call_end(e, call);
  return rc;
}

int dw_consumer_create(dw_engine *e, const dw_write_options *wo, const char *name, const dw_consumer_options *options) {
  CANCEL_GUARD;
  const dw_consumer_options o = options ? *options : (dw_consumer_options){0};
  struct consumer_write w = {.action = CREATE, .name = name, .position = o.from};
  if (o.reserved[0] || o.reserved[1] || o.reserved[2] || o.reserved[3])
    return dw_fail(DW_INVALID, "dw_consumer_create: a reserved field of the options is not 0");
  if (o.from && o.snapshot) return dw_fail(DW_INVALID, "a consumer can begin at a position or a snapshot, not at both");
  w.consumer.retain_bytes = o.retain_bytes ? o.retain_bytes : DW_CONSUMER_RETAIN_BYTES;
  w.consumer.snapshot = o.snapshot != 0;
  dw_write_options synced = wo ? *wo : (dw_write_options){0};
  synced.durability = DW_DURABILITY_DISK; /* a consumer that a power failure undoes could get no notice of it */
  return submit("dw_consumer_create", e, &synced, &w);
}

int dw_consumer_ack(dw_engine *e, const dw_write_options *wo, const char *name, const dw_position *position) {
  CANCEL_GUARD;
  if (!position) return dw_fail_null("dw_consumer_ack", "the position");
  return submit("dw_consumer_ack", e, wo,
                &(struct consumer_write){.action = ACKNOWLEDGE, .name = name, .position = position});
}

int dw_consumer_remove(dw_engine *e, const dw_write_options *wo, const char *name) {
  CANCEL_GUARD;
  return submit("dw_consumer_remove", e, wo, &(struct consumer_write){.action = REMOVE, .name = name});
}
