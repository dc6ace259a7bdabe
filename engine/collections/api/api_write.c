/* The functions of dabbawal_collections.h that change hashes and sets. Each is
 * one conditional write. */
#include "dabbawal_collections.h"
#include "engine/collections/map.h"
#include "engine/commit/batch.h"
#include "engine/conditional/long_write.h"
#include "engine/core/cancel_guard.h"
#include "engine/read/prefetch.h"
#include "engine/txn/token_internal.h"
#include "wal/base/status.h"

_Static_assert(DW_MAX_MEMBER_BYTES == COLLECTION_MEMBER_BYTES && DW_MAX_FIELD_VALUE_BYTES == COLLECTION_VALUE_BYTES,
               "the public limits are the real ones");

struct change {
  const char *call;
  enum collection_operation operation;
  const dw_token *token;
  struct slice key;
  const dw_field *fields; /* for DID_HSET */
  const dw_bytes *names;  /* for the others */
  size_t n;
  uint64_t count;            /* of the elements that were added or removed */
  struct plan_result result; /* added[0] is the count, which a token's record
                                keeps for retries */
  struct prefetch_set *prefetched;
};

static bool adds(const struct change *x) {
  return x->operation == DID_HSET || x->operation == DID_SADD;
}

static uint8_t type_of(const struct change *x) {
  return x->operation == DID_HSET || x->operation == DID_HDEL ? VALUE_HASH : VALUE_SET;
}

static struct slice name_at(const struct change *x, size_t i) {
  const dw_bytes name = x->fields ? x->fields[i].name : x->names[i];
  return (struct slice){name.data, name.size};
}

static struct slice value_at(const struct change *x, size_t i) {
  return x->fields ? (struct slice){x->fields[i].value.data, x->fields[i].value.size} : (struct slice){0};
}

/* ---- in log order
 * ----------------------------------------------------------------------------------
 */

static int change_element(const struct change *x, struct collection *c, size_t i, uint64_t *count, bool *stored) {
  if (!adds(x)) return map_remove(c, name_at(x, i), count);
  if (x->operation == DID_SADD) return map_add_member(c, name_at(x, i), count, stored);
  *stored = true;
  return map_put(c, name_at(x, i), value_at(x, i), count);
}

static int change_all(void *arg, struct write_view *v, dw_batch *out) {
  struct change *x = arg;
  struct collection c;
  bool stored = false;
  x->count = 0;
  int rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER, x->key, type_of(x));
  for (size_t i = 0; rc == DW_OK && i < x->n; i++) rc = change_element(x, &c, i, &x->count, &stored);
  if (rc == DW_OK && (x->count || stored)) rc = collection_save(&c, x->operation);
  collection_close(&c);
  return rc;
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct change *x = arg;
  bool repeats = false;
  write_view_use_prefetched(v, x->prefetched);
  int rc = x->token ? token_check(v, x->token, &x->result, NULL, &repeats) : DW_OK;
  if (rc || repeats) return rc;
  if (write_view_begin_short(v)) rc = change_all(x, v, out);
  if (write_view_end_short(v)) rc = write_view_run_long(v, out, change_all, x);
  write_view_end_group_if_slow(v);
  if (rc) return rc;
  x->result = (struct plan_result){.failed = UINT32_MAX, .added_n = 1, .added = {(int64_t)x->count}};
  return x->token ? token_record_write(v, x->token, &x->result, NULL, out) : DW_OK;
}

/* ---- in the caller's thread
 * ------------------------------------------------------------------------ */

/* Invalid arguments must not upgrade the cluster, so they are checked before
 * the write is queued. */
static int check(const struct change *x) {
  if (x->n && !x->fields && !x->names) return dw_fail_null(x->call, "the array of elements");
  if (x->token && !token_valid(x->token))
    return dw_fail(DW_INVALID, "%s: the idempotency token must be a version 7 (time-ordered) UUID", x->call);
  int rc = batch_check_key(x->key.data, x->key.n);
  for (size_t i = 0; rc == DW_OK && i < x->n; i++) {
    const struct slice name = name_at(x, i), value = value_at(x, i);
    if ((name.n && !name.data) || (value.n && !value.data))
      return dw_fail(DW_INVALID, "%s: element %zu has a NULL pointer whose size is not 0", x->call, i);
    rc = collection_check_size(type_of(x) == VALUE_HASH ? "hash field" : "member", name.n, COLLECTION_MEMBER_BYTES);
    if (rc == DW_OK) rc = collection_check_size("hash value", value.n, COLLECTION_VALUE_BYTES);
  }
  return rc;
}

/* Brings the elements into the caches, so that other writers do not wait while
 * the log leader reads them from disk. */
static int read_elements(struct engine_point *p, void *arg) {
  const struct change *x = arg;
  struct collection c;
  struct map_entry entry;
  int rc = collection_open(&c, &(struct keyspace){.point = p}, NS_USER, x->key, type_of(x));
  for (size_t i = 0; rc == DW_OK && c.large && i < x->n; i++) rc = map_find(&c, name_at(x, i), &entry);
  collection_close(&c);
  return rc;
}

static int submit(dw_engine *e, const dw_write_options *wo, struct change *x, dw_lsn *lsn) {
  const int rc = x->token || (adds(x) && x->n) ? engine_format_ahead(e, true) : DW_OK;
  if (rc) return rc;
  if (x->token) prefetch_now(e, &x->prefetched, NS_TOKENS, x->token->bytes, TOKEN_BYTES);
  (void)engine_at_point(e, NULL, x->n + 1, read_elements, x); /* the write meets the same errors */
  return conditional_write_key(e, wo, x->key.data, x->key.n, &(struct conditional_write){decide, x}, lsn);
}

static int run(dw_engine *e, const dw_write_options *wo, struct change *x, uint64_t *count, dw_lsn *lsn) {
  dw_lsn at = 0;
  if (lsn) *lsn = 0;
  int rc = e ? engine_ours(e) : dw_fail_null(x->call, "the engine");
  if (rc == DW_OK) rc = check(x);
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  rc = submit(e, wo, x, &at);
  engine_call_end(e, call);
  prefetch_set_free(x->prefetched);
  if (lsn) *lsn = at;
  if (count && (rc == DW_OK || at)) *count = (uint64_t)x->result.added[0];
  return rc;
}

int dw_hash_put(dw_engine *e, const dw_write_options *wo, const dw_token *token, const void *key, size_t klen,
                const dw_field *fields, size_t n, uint64_t *added, dw_lsn *lsn) {
  CANCEL_GUARD;
  struct change x = {"dw_hash_put", DID_HSET, token, {key, klen}, .fields = fields, .n = n};
  return run(e, wo, &x, added, lsn);
}

int dw_hash_delete(dw_engine *e, const dw_write_options *wo, const dw_token *token, const void *key, size_t klen,
                   const dw_bytes *names, size_t n, uint64_t *removed, dw_lsn *lsn) {
  CANCEL_GUARD;
  struct change x = {"dw_hash_delete", DID_HDEL, token, {key, klen}, .names = names, .n = n};
  return run(e, wo, &x, removed, lsn);
}

int dw_set_add(dw_engine *e, const dw_write_options *wo, const dw_token *token, const void *key, size_t klen,
               const dw_bytes *members, size_t n, uint64_t *added, dw_lsn *lsn) {
  CANCEL_GUARD;
  struct change x = {"dw_set_add", DID_SADD, token, {key, klen}, .names = members, .n = n};
  return run(e, wo, &x, added, lsn);
}

int dw_set_remove(dw_engine *e, const dw_write_options *wo, const dw_token *token, const void *key, size_t klen,
                  const dw_bytes *members, size_t n, uint64_t *removed, dw_lsn *lsn) {
  CANCEL_GUARD;
  struct change x = {"dw_set_remove", DID_SREM, token, {key, klen}, .names = members, .n = n};
  return run(e, wo, &x, removed, lsn);
}
