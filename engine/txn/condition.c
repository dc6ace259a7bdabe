/* The conditions of a batch. Each is encoded in the plan as
 *
 *   kind:u8  klen:varint key  [value: vlen:varint bytes | unchanged: epoch:u64 lsn:u64] */
#include <string.h>

#include "engine/commit/batch.h"
#include "engine/read/prefetch.h"
#include "engine/txn/batch_plan.h"
#include "wal/base/status.h"

enum kind { ABSENT, PRESENT, VALUE, UNCHANGED };

struct condition {
  enum kind kind;
  const uint8_t *key, *val;
  uint32_t klen, vlen;
  dw_point point;
};

static int append_bytes(struct buf *b, const void *p, size_t n) {
  uint8_t len[5];
  int rc = buf_append(b, len, varint32_put(len, (uint32_t)n));
  return rc || !n ? rc : buf_append(b, p, n);
}

static int add(dw_batch *b, const char *call, enum kind kind, const void *key, size_t klen, const void *val,
               size_t vlen, const dw_point *at) {
  uint8_t point[16], k = (uint8_t)kind;
  if (!b) return dw_fail_null(call, "the batch");
  int rc = batch_check_key(key, klen);
  if (rc == DW_OK) rc = batch_check_value(val, vlen);
  struct plan *p = rc == DW_OK ? plan_of(b) : NULL;
  if (!p) return rc ? rc : DW_NO_MEMORY;
  const size_t before = p->conditions.len;
  rc = buf_append(&p->conditions, &k, 1);
  if (rc == DW_OK) rc = append_bytes(&p->conditions, key, klen);
  if (rc == DW_OK && kind == VALUE) rc = append_bytes(&p->conditions, val, vlen);
  if (kind == UNCHANGED) {
    put_u64(point, at->epoch);
    put_u64(point + 8, at->lsn);
    if (rc == DW_OK) rc = buf_append(&p->conditions, point, sizeof point);
  }
  if (rc)
    p->conditions.len = before;
  else
    p->conditions_n++;
  return rc;
}

int dw_batch_if_absent(dw_batch *b, const void *key, size_t klen) {
  return add(b, "dw_batch_if_absent", ABSENT, key, klen, NULL, 0, NULL);
}
int dw_batch_if_present(dw_batch *b, const void *key, size_t klen) {
  return add(b, "dw_batch_if_present", PRESENT, key, klen, NULL, 0, NULL);
}
int dw_batch_if_value(dw_batch *b, const void *key, size_t klen, const void *val, size_t vlen) {
  return add(b, "dw_batch_if_value", VALUE, key, klen, val, vlen, NULL);
}
int dw_batch_if_unchanged(dw_batch *b, const void *key, size_t klen, const dw_point *at) {
  if (!at) return dw_fail_null("dw_batch_if_unchanged", "the read position");
  return add(b, "dw_batch_if_unchanged", UNCHANGED, key, klen, NULL, 0, at);
}

/* ---- checking ---------------------------------------------------------------------------------------- */

static const uint8_t *take_bytes(const uint8_t *p, const uint8_t **out, uint32_t *n) {
  p += varint32_get(p, 5, n);
  *out = p;
  return p + *n;
}

/* Decodes one condition. The input comes from `add`, so it needs no validation. */
static const uint8_t *take(const uint8_t *p, struct condition *c) {
  *c = (struct condition){.kind = *p};
  p = take_bytes(p + 1, &c->key, &c->klen);
  if (c->kind == VALUE) p = take_bytes(p, &c->val, &c->vlen);
  if (c->kind != UNCHANGED) return p;
  c->point = (dw_point){get_u64(p), get_u64(p + 8)};
  return p + 16;
}

static int see(void *arg, const struct value_head *head, const char *val, size_t n) {
  const struct condition *c = arg;
  if (c->kind == VALUE && head->type)
    return dw_fail(DW_CONFLICT, "nothing was done: the key holds a %s, not the expected value",
                   value_type_name(head->type));
  if (c->kind == ABSENT) return dw_fail(DW_CONFLICT, "nothing was done: the key already exists");
  if (c->kind == PRESENT || (n == c->vlen && (n == 0 || memcmp(val, c->val, n) == 0))) return DW_OK;
  return dw_fail(DW_CONFLICT, "nothing was done: the key's current value (%zu bytes) differs from the expected value",
                 n);
}

static int holds(struct write_view *v, struct condition *c) {
  if (c->kind == UNCHANGED) return write_view_check_unchanged(v, NS_USER, c->key, c->klen, &c->point);
  int rc = write_view_get_any(v, NS_USER, c->key, c->klen, see, c);
  if (rc != DW_NOT_FOUND) return rc;
  return c->kind == ABSENT ? DW_OK : dw_fail(DW_CONFLICT, "nothing was done: the key does not exist");
}

void conditions_prefetch(const struct plan *p, dw_engine *e, struct prefetch_set **set) {
  const uint8_t *at = p->conditions.data;
  for (uint32_t i = 0; i < p->conditions_n; i++) {
    struct condition c;
    at = take(at, &c);
    if (c.kind != UNCHANGED) prefetch_now(e, set, NS_USER, c.key, c.klen);
  }
}

int conditions_check(const struct plan *p, struct write_view *v, enum conditions_part part, uint32_t *failed) {
  const uint8_t *at = p->conditions.data;
  for (uint32_t i = 0; i < p->conditions_n && i < *failed; i++) {
    struct condition c;
    at = take(at, &c);
    int rc = (c.kind == UNCHANGED) == (part == CONDITIONS_ON_HISTORY) ? holds(v, &c) : DW_OK;
    if (rc == DW_CONFLICT) *failed = i;
    if (rc) return rc == DW_CONFLICT ? dw_fail_prefix(rc, "condition %u", i) : rc;
  }
  return DW_OK;
}
