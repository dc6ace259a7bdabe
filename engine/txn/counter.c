/* See counter.h. Each increment in a batch's plan is encoded as
 *
 *   after:u32 (the number of operations before it)  delta:i64  min:i64  max:i64  klen:varint key */
#include "engine/txn/counter.h"

#include <inttypes.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/cancel_guard.h"
#include "engine/read/prefetch.h"
#include "engine/txn/plan_steps.h"
#include "wal/base/status.h"

static const dw_bounds unbounded = {INT64_MIN, INT64_MAX};

bool counter_parse(const char *text, size_t n, int64_t *value) {
  const bool minus = n && *text == '-';
  const char *p = text + minus, *end = text + n;
  uint64_t v = 0;
  if (p == end || n >= COUNTER_TEXT_BYTES || (*p == '0' && n > 1)) return false;
  for (; p < end; p++) {
    const unsigned digit = (unsigned)*p - '0';
    if (digit > 9 || __builtin_mul_overflow(v, 10u, &v) || __builtin_add_overflow(v, digit, &v)) return false;
  }
  if (v > (uint64_t)INT64_MAX + minus) return false;
  *value = minus ? (int64_t)(0 - v) : (int64_t)v;
  return true;
}

size_t counter_format(int64_t value, char text[COUNTER_TEXT_BYTES]) {
  char digits[COUNTER_TEXT_BYTES], *const end = digits + sizeof digits, *p = end;
  uint64_t rest = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
  do {
    *--p = (char)('0' + rest % 10);
  } while (rest /= 10);
  if (value < 0) *--p = '-';
  memcpy(text, p, (size_t)(end - p));
  return (size_t)(end - p);
}

/* ---- for decide functions ---------------------------------------------------------------------------- */

struct counter_state {
  int64_t value;
  struct value_head head;
};

static int see(void *arg, const struct value_head *head, const char *val, size_t n) {
  struct counter_state *s = arg;
  if (head->type != VALUE_BYTES || !counter_parse(val, n, &s->value))
    return dw_fail(DW_INVALID, "nothing was done: the key's value is not a 64-bit integer");
  s->head = *head;
  return DW_OK;
}

static int refuse(int64_t value, int64_t delta, const dw_bounds *b) {
  return dw_fail(DW_CONFLICT,
                 "nothing was done: the counter is %" PRId64 ", and adding %+" PRId64
                 " would take it outside the range %" PRId64 " to %" PRId64,
                 value, delta, b->min, b->max);
}

void counter_record_delta(struct counter_deltas *notes, uint32_t op, int64_t delta) {
  if (notes->n == DW_MAX_ADDS) return;
  notes->bytes += added_put(notes->added + notes->bytes, &(struct wal_added){op, delta});
  notes->n++;
}

static int change(struct write_view *v, dw_batch *out, uint8_t ns, const void *key, size_t klen, int64_t delta,
                  const dw_bounds *bounds, int64_t *value, struct counter_deltas *notes, bool reserves) {
  struct counter_state s = {0};
  char text[COUNTER_TEXT_BYTES];
  int64_t sum;
  if (notes->n == DW_MAX_ADDS) return dw_fail(DW_INVALID, "a write can increment at most %u counters", DW_MAX_ADDS);
  int rc = write_view_get(v, ns, key, klen, see, &s);
  if (rc == DW_NOT_FOUND) s.value = 0, s.head = (struct value_head){0};
  if (rc && rc != DW_NOT_FOUND) return rc;
  *value = s.value;
  if (!bounds) bounds = &unbounded;
  if (__builtin_add_overflow(s.value, delta, &sum) || sum < bounds->min || sum > bounds->max)
    return refuse(s.value, delta, bounds);
  *value = sum;
  const size_t n = counter_format(sum, text);
  if (reserves && !s.head.first_reserved) s.head.first_reserved = write_view_lsn(v);
  rc = value_needs_head(&s.head) ? batch_put_head(out, write_view_tag(v), ns, key, klen, &s.head, text, n)
                                 : batch_put_in(out, ns, key, klen, text, n);
  if (rc == DW_OK) counter_record_delta(notes, out->ops - 1, delta);
  return rc ? rc : write_view_note_increment(v, out->ops - 1, delta);
}

int counter_add(struct write_view *v, dw_batch *out, uint8_t ns, const void *key, size_t klen, int64_t delta,
                const dw_bounds *bounds, int64_t *value, struct counter_deltas *notes) {
  return change(v, out, ns, key, klen, delta, bounds, value, notes, false);
}

int counter_reserve(struct write_view *v, dw_batch *out, const void *key, size_t klen, int64_t amount, int64_t *left,
                    struct counter_deltas *notes) {
  static const dw_bounds stock = {0, INT64_MAX};
  if (!out->tag) return write_view_require_format_2(v);
  return change(v, out, NS_USER, key, klen, -amount, &stock, left, notes, true);
}

int counter_write_deltas(struct write_view *v, dw_batch *out, const struct counter_deltas *notes) {
  if (!notes->n || write_view_format(v) < BATCH_NEWER_BLOCK) return DW_OK;
  return batch_extend(out, EXT_ADDED, notes->added, notes->bytes);
}

/* ---- increments in a batch --------------------------------------------------------------------------- */

#define ADD_HEAD_BYTES 28u

struct add {
  uint32_t after, klen;
  int64_t delta;
  dw_bounds bounds;
  const uint8_t *key;
};

static int check_bounds(const dw_bounds *b) {
  if (!b || b->min <= b->max) return DW_OK;
  return dw_fail(DW_INVALID, "invalid counter bounds: the minimum %" PRId64 " is greater than the maximum %" PRId64,
                 b->min, b->max);
}

int dw_batch_add(dw_batch *b, const void *key, size_t klen, int64_t delta, const dw_bounds *bounds) {
  uint8_t head[ADD_HEAD_BYTES + 5];
  if (!b) return dw_fail_null("dw_batch_add", "the batch");
  int rc = batch_check_key(key, klen);
  if (rc == DW_OK) rc = check_bounds(bounds);
  struct plan *p = rc == DW_OK ? plan_of(b) : NULL;
  if (!p) return rc ? rc : DW_NO_MEMORY;
  if (p->adds_n == DW_MAX_ADDS) return dw_fail(DW_INVALID, "a batch can increment at most %u counters", DW_MAX_ADDS);
  if (!bounds) bounds = &unbounded;
  put_u32(head, b->ops);
  put_u64(head + 4, (uint64_t)delta);
  put_u64(head + 12, (uint64_t)bounds->min);
  put_u64(head + 20, (uint64_t)bounds->max);
  const size_t n = ADD_HEAD_BYTES + varint32_put(head + ADD_HEAD_BYTES, (uint32_t)klen), before = p->adds.len;
  rc = buf_append(&p->adds, head, n);
  if (rc == DW_OK) rc = buf_append(&p->adds, key, klen);
  if (rc)
    p->adds.len = before;
  else
    p->adds_n++;
  return rc;
}

/* Decodes one increment. The input comes from dw_batch_add, so it needs no validation. */
static const uint8_t *take(const uint8_t *p, struct add *a) {
  *a = (struct add){.after = get_u32(p),
                    .delta = (int64_t)get_u64(p + 4),
                    .bounds = {(int64_t)get_u64(p + 12), (int64_t)get_u64(p + 20)}};
  p += ADD_HEAD_BYTES;
  a->key = p + varint32_get(p, 5, &a->klen);
  return a->key + a->klen;
}

bool adds_next_key(const struct plan *p, uint32_t ops, size_t *at, struct slice *key) {
  struct add a;
  if (*at == p->adds.len) return false;
  const uint8_t *end = take(p->adds.data + *at, &a);
  if (a.after > ops) return false;
  *key = (struct slice){a.key, a.klen};
  *at = (size_t)(end - p->adds.data);
  return true;
}

void adds_prefetch(const struct plan *p, dw_engine *e, struct prefetch_set **set) {
  const uint8_t *at = p->adds.data;
  for (uint32_t i = 0; i < p->adds_n; i++) {
    struct add a;
    at = take(at, &a);
    prefetch_now(e, set, NS_USER, a.key, a.klen);
  }
}

void adds_each_key(const struct plan *p, void (*visit)(void *, const void *, size_t), void *arg) {
  const uint8_t *at = p->adds.data;
  for (uint32_t i = 0; i < p->adds_n; i++) {
    struct add a;
    at = take(at, &a);
    visit(arg, a.key, a.klen);
  }
  steps_each_key(p, visit, arg);
}

static void show(struct plan_result *r, uint32_t i, int64_t value) {
  if (i >= DW_MAX_ADDED) return;
  r->added[i] = value;
  r->added_n = i + 1;
}

int adds_apply(const struct plan *p, struct write_view *v, dw_batch *out, struct plan_result *result) {
  struct counter_deltas notes = {.n = 0};
  struct plan_own own = {.plan = p, .view = v};
  const uint8_t *at = p->adds.data;
  if (!p->adds_n && !p->ttls.len && !p->steps.len) return DW_OK;
  int rc = write_view_batch(v, &own.body, &own.n);
  if (own.n) write_view_drop_batch(v);
  for (uint32_t i = 0; rc == DW_OK && i < p->adds_n; i++) {
    struct add a;
    int64_t value = 0;
    at = take(at, &a);
    rc = steps_apply(&own, i, out, result);
    if (rc == DW_OK) rc = plan_copy_own(&own, a.after, out);
    if (rc) break;
    rc = counter_add(v, out, NS_USER, a.key, a.klen, a.delta, &a.bounds, &value, &notes);
    if (rc == DW_OK || rc == DW_CONFLICT) show(result, i, value);
    if (rc == DW_CONFLICT || rc == DW_INVALID || rc == DW_WRONG_TYPE) dw_fail_prefix(rc, "add %u", i);
  }
  if (rc == DW_OK) rc = steps_apply(&own, UINT32_MAX, out, result);
  if (rc == DW_OK) rc = plan_copy_own(&own, UINT32_MAX, out);
  return rc ? rc : counter_write_deltas(v, out, &notes);
}

/* ---- dw_add ------------------------------------------------------------------------------------------ */

struct one {
  const void *key;
  size_t klen;
  int64_t delta;
  const dw_bounds *bounds;
  struct plan_result result;
  struct prefetch_set *prefetched;
};

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct one *o = arg;
  struct counter_deltas notes = {.n = 0};
  o->result = (struct plan_result){.failed = UINT32_MAX};
  write_view_use_prefetched(v, o->prefetched);
  int rc = counter_add(v, out, NS_USER, o->key, o->klen, o->delta, o->bounds, &o->result.added[0], &notes);
  o->result.added_n = rc == DW_OK || rc == DW_CONFLICT;
  return rc ? rc : counter_write_deltas(v, out, &notes);
}

int dw_add(dw_engine *e, const dw_write_options *wo, const void *key, size_t klen, int64_t delta,
           const dw_bounds *bounds, int64_t *value, dw_lsn *lsn) {
  CANCEL_GUARD;
  struct one o = {key, klen, delta, bounds, {.failed = UINT32_MAX}, NULL};
  dw_lsn at = 0;
  if (lsn) *lsn = 0;
  if (!e) return dw_fail_null("dw_add", "the engine");
  int rc = batch_check_key(key, klen);
  if (rc == DW_OK) rc = check_bounds(bounds);
  const unsigned call = engine_call_begin(e);
  if (rc == DW_OK) prefetch_now(e, &o.prefetched, NS_USER, key, klen);
  if (rc == DW_OK) rc = conditional_write_key(e, wo, key, klen, &(struct conditional_write){decide, &o}, &at);
  engine_call_end(e, call);
  prefetch_set_free(o.prefetched);
  plan_result_finish(&o.result, rc, at);
  if (lsn) *lsn = at;
  if (value && o.result.added_n) *value = o.result.added[0];
  return rc;
}
