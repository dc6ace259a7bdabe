/* The public calls that write or read a value with a TTL (expiry/ttl.h). */
#include "engine/commit/batch.h"
#include "engine/read/read.h"
#include "engine/txn/batch_plan.h"
#include "wal/base/status.h"

/* A batch is not tied to an engine, so it knows neither the value tag nor the time. The log leader builds the
 * header. */
static int put_with_ttl(dw_batch *b, const void *key, size_t klen, const void *val, size_t vlen, bool relative,
                        uint64_t ms) {
  if (!b) return dw_fail_null("put with an expiry time", "the batch");
  if (ms == 0 || ms > DW_MAX_DEADLINE_MS)
    return dw_fail(DW_INVALID, "%s of %llu ms is out of range; it must be between 1 and %llu",
                   relative ? "a TTL" : "an expiry time", (unsigned long long)ms,
                   (unsigned long long)DW_MAX_DEADLINE_MS);
  const struct plan_ttl end = {b->ops, relative, ms};
  struct plan *p = plan_of(b);
  if (!p) return DW_NO_MEMORY;
  int rc = buf_reserve(&p->ttls, sizeof end);
  if (rc == DW_OK) rc = dw_batch_put(b, key, klen, val, vlen);
  return rc ? rc : buf_append(&p->ttls, &end, sizeof end);
}

int dw_batch_put_until(dw_batch *b, const void *key, size_t klen, const void *val, size_t vlen, uint64_t deadline_ms) {
  return put_with_ttl(b, key, klen, val, vlen, false, deadline_ms);
}

int dw_batch_put_for(dw_batch *b, const void *key, size_t klen, const void *val, size_t vlen, uint64_t life_ms) {
  return put_with_ttl(b, key, klen, val, vlen, true, life_ms);
}

int dw_put_for(dw_engine *e, const dw_write_options *wo, const void *key, size_t klen, const void *val, size_t vlen,
               uint64_t life_ms, dw_lsn *lsn) {
  CANCEL_GUARD;
  dw_batch b = {0};
  if (lsn) *lsn = 0;
  if (!e) return dw_fail_null("dw_put_for", "the engine");
  int rc = dw_batch_put_for(&b, key, klen, val, vlen, life_ms);
  if (rc == DW_OK) rc = dw_write(e, wo, &b, lsn);
  plan_free(b.plan);
  buf_free(&b.body);
  return rc;
}

struct asked {
  const void *key;
  size_t klen;
  bool copies;
  struct store_copy copy;
  uint64_t deadline_ms;
};

static int see(void *arg, const char *val, size_t n) {
  struct asked *a = arg;
  store_free_copy(a->copy.val); /* left by an earlier attempt */
  a->copy.val = NULL;
  return a->copies ? store_copy_value(&a->copy, val, n) : DW_OK;
}

static int look(struct engine_point *p, void *arg) {
  struct asked *a = arg;
  const int rc = (a->copies ? engine_point_look : engine_point_look_any)(p, NS_USER, a->key, a->klen, see, a);
  a->deadline_ms = engine_point_head(p).deadline_ms;
  return rc;
}

int dw_get_deadline(dw_engine *e, const dw_read_options *ro, const void *key, size_t klen, dw_value *out,
                    uint64_t *deadline_ms) {
  CANCEL_GUARD;
  struct asked a = {.key = key, .klen = klen, .copies = out != NULL};
  if (!e || !deadline_ms)
    return dw_fail_null("dw_get_deadline", e ? "the output pointer for the expiry time" : "the engine");
  const int rc = engine_at_point(e, ro, 1, look, &a);
  if (rc) {
    store_free_copy(a.copy.val);
    return read_result(rc);
  }
  if (out) read_give(out, &a.copy);
  *deadline_ms = a.deadline_ms;
  return DW_OK;
}
