/* See ttl.h. */
#include "engine/expiry/ttl.h"

#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/store/prefetch_set.h"
#include "wal/base/status.h"

int ttl_add_hint(struct write_view *v, dw_batch *out, uint8_t ns, const void *key) {
  const uint8_t hint[TTL_HINT_BYTES] = {ns, *(const uint8_t *)key};
  const int rc = write_view_find_hint(v, hint);
  return rc == DW_NOT_FOUND ? batch_put_in(out, NS_DEADLINES, hint, sizeof hint, NULL, 0) : rc;
}

static int see_hint(void *arg, const char *val, size_t n) {
  (void)arg, (void)val, (void)n;
  return DW_OK;
}

int ttl_add_hint_to_batch(dw_engine *e, dw_batch *b, uint8_t ns, const void *key) {
  const uint8_t hint[TTL_HINT_BYTES] = {ns, *(const uint8_t *)key};
  memory_reads_begin(NULL); /* writing the hint again is cheaper than reading it from disk */
  const int rc = engine_look(e, NULL, NS_DEADLINES, hint, sizeof hint, see_hint, NULL);
  memory_reads_end();
  return rc == DW_OK ? DW_OK : batch_put_in(b, NS_DEADLINES, hint, sizeof hint, NULL, 0);
}

uint64_t ttl_value_tag(const dw_engine *e) {
  return engine_format(e) < BATCH_NEWER_BLOCK ? 0 : engine_value_tag(e);
}

int ttl_put(struct write_view *v, dw_batch *out, uint8_t ns, const void *key, size_t klen, const void *val, size_t vlen,
            uint64_t deadline_ms) {
  const struct value_head head = {.deadline_ms = deadline_ms};
  if (!deadline_ms) return batch_put_in(out, ns, key, klen, val, vlen);
  int rc = out->tag ? batch_check_key(key, klen) : write_view_require_format_2(v);
  if (rc == DW_OK) rc = ttl_add_hint(v, out, ns, key);
  return rc ? rc : batch_put_head(out, out->tag, ns, key, klen, &head, val, vlen);
}
