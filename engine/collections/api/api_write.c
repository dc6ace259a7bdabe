/* dw_operate, and the functions of dabbawal_collections.h that change hashes and sets. Each is one conditional write.
 */
#include <stdlib.h>

#include "engine/collections/execute/execute.h"
#include "engine/collections/map.h"
#include "engine/conditional/long_write.h"
#include "engine/core/cancel_guard.h"
#include "engine/read/prefetch.h"
#include "engine/txn/token_internal.h"
#include "wal/base/status.h"

_Static_assert(DW_MAX_MEMBER_BYTES == COLLECTION_MEMBER_BYTES && DW_MAX_FIELD_VALUE_BYTES == COLLECTION_VALUE_BYTES,
               "the public limits are the real ones");

struct change {
  const dw_token *token;
  struct execution execution;
  struct prefetch_set *prefetched;
};

/* ---- in log order ---------------------------------------------------------------------------------- */

static int execute(void *arg, struct write_view *v, dw_batch *out) {
  struct execution *x = arg;
  x->now_ms = write_view_now_ms(v);
  return execute_in(x, &(struct keyspace){.log = v, .out = out});
}

/* A token's record keeps the count for retries, and then the ID of a new stream entry. */
static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct change *change = arg;
  struct execution *x = &change->execution;
  struct plan_result kept = {0};
  bool repeats = false;
  write_view_use_prefetched(v, change->prefetched);
  int rc = change->token ? token_check(v, change->token, &kept, NULL, &repeats) : DW_OK;
  if (repeats) {
    x->count = kept.added_n ? (uint64_t)kept.added[0] : 0;
    x->id = kept.added_n == 3 ? (dw_stream_id){(uint64_t)kept.added[1], (uint64_t)kept.added[2]} : (dw_stream_id){0};
  }
  if (rc || repeats) return rc;
  if (write_view_begin_short(v)) rc = execute(x, v, out);
  if (write_view_end_short(v)) rc = write_view_run_long(v, out, execute, x);
  write_view_end_group_if_slow(v);
  if (rc || !change->token) return rc;
  kept = (struct plan_result){.failed = UINT32_MAX,
                              .added_n = x->op->kind == DW_OP_STREAM_ADD ? 3 : 1,
                              .added = {(int64_t)x->count, (int64_t)x->id.ms, (int64_t)x->id.seq}};
  return token_record_write(v, change->token, &kept, NULL, out);
}

/* ---- in the caller's thread ------------------------------------------------------------------------ */

/* Invalid arguments must not upgrade the cluster, so they are checked before the write is queued. */
static int check(const char *call, const dw_token *token, const dw_operation *op) {
  const int rc = operation_check(call, op);
  if (rc) return rc;
  const uint8_t traits = operation_spec_of(op)->traits;
  if (!(traits & OPERATION_WRITES)) return dw_fail(DW_INVALID, "%s: the operation only reads; use dw_query", call);
  if (token && traits & OPERATION_TAKES)
    return dw_fail(DW_INVALID, "%s: this operation cannot have a token, because a retry could not return its elements",
                   call);
  if (token && !token_valid(token))
    return dw_fail(DW_INVALID, "%s: the idempotency token must be a version 7 (time-ordered) UUID", call);
  return DW_OK;
}

/* Brings the key and the named elements into the caches, so that other writers do not wait while the log leader reads
 * them from disk. */
static int read_elements(struct engine_point *p, void *arg) {
  const dw_operation *op = ((const struct execution *)arg)->op;
  const uint8_t type = operation_spec_of(op)->type;
  const bool is_map = type == VALUE_HASH || type == VALUE_SET || type == VALUE_ZSET;
  struct collection c;
  struct map_entry entry;
  int rc = collection_open(&c, &(struct keyspace){.point = p}, NS_USER, slice_of(op->key), type);
  for (size_t i = 0; rc == DW_OK && is_map && c.large && i < op->element_count; i++)
    rc = map_find(&c, slice_of(op->elements[i].name), &entry);
  collection_close(&c);
  return rc;
}

static bool needs_format_2(const dw_operation *op) {
  const struct operation_spec *spec = operation_spec_of(op);
  return spec->traits & OPERATION_CREATES &&
         (op->element_count || spec->type == VALUE_STREAM || spec->type == VALUE_BYTES);
}

static int submit(dw_engine *e, const dw_write_options *wo, struct change *change, dw_lsn *lsn) {
  const dw_operation *op = change->execution.op;
  const int rc = change->token || needs_format_2(op) ? engine_format_ahead(e, true) : DW_OK;
  if (rc) return rc;
  if (change->token) prefetch_now(e, &change->prefetched, NS_TOKENS, change->token->bytes, TOKEN_BYTES);
  if (operation_spec_of(op)->type == VALUE_BYTES)
    prefetch_now(e, &change->prefetched, NS_USER, op->key.data, op->key.size);
  else /* the write meets the same errors */
    (void)engine_at_point(e, NULL, op->element_count + 1, read_elements, &change->execution);
  return conditional_write_key(e, wo, op->key.data, op->key.size, &(struct conditional_write){decide, change}, lsn);
}

/* *lsn must be 0. */
static int operate(const char *call, dw_engine *e, const dw_write_options *wo, const dw_token *token,
                   const dw_operation *op, dw_result *result, dw_lsn *lsn) {
  struct change change = {token, .execution = {op, .discards = !result}};
  int rc = e ? engine_ours(e) : dw_fail_null(call, "the engine");
  if (rc == DW_OK) rc = check(call, token, op);
  if (rc == DW_OK) {
    const unsigned ticket = engine_call_begin(e);
    rc = submit(e, wo, &change, lsn);
    engine_call_end(e, ticket);
  }
  prefetch_set_free(change.prefetched);
  execution_finish(&change.execution, rc == DW_OK || *lsn, result);
  return rc;
}

int dw_operate(dw_engine *e, const dw_write_options *wo, const dw_token *token, const dw_operation *op,
               dw_result *result, dw_lsn *lsn) {
  CANCEL_GUARD;
  dw_lsn at = 0;
  const int rc = operate("dw_operate", e, wo, token, op, result, &at);
  if (lsn) *lsn = at;
  return rc;
}

/* ---- the functions for hashes and sets ------------------------------------------------------------- */

struct map_change {
  const char *call;
  dw_operation_kind kind;
  dw_bytes key;
  size_t n;
  const dw_field *fields; /* for DW_OP_HASH_PUT */
  const dw_bytes *names;  /* for the others */
};

static int change_map(dw_engine *e, const dw_write_options *wo, const dw_token *token, const struct map_change *m,
                      uint64_t *count, dw_lsn *lsn) {
  dw_element *elements = NULL;
  dw_result result; /* these operations return no elements, so it needs no release */
  dw_lsn at = 0;
  if (lsn) *lsn = 0;
  if (m->n && (m->fields || m->names) && !(elements = calloc(m->n, sizeof *elements)))
    return dw_fail_nomem(m->n * sizeof *elements);
  for (size_t i = 0; elements && i < m->n; i++) {
    elements[i].name = m->fields ? m->fields[i].name : m->names[i];
    if (m->fields) elements[i].value = m->fields[i].value;
  }
  const dw_operation op = {m->kind, .key = m->key, .elements = elements, .element_count = m->n};
  const int rc = operate(m->call, e, wo, token, &op, &result, &at);
  free(elements);
  if (lsn) *lsn = at;
  if (count && (rc == DW_OK || at)) *count = result.count;
  return rc;
}

int dw_hash_put(dw_engine *e, const dw_write_options *wo, const dw_token *token, const void *key, size_t klen,
                const dw_field *fields, size_t n, uint64_t *added, dw_lsn *lsn) {
  CANCEL_GUARD;
  const struct map_change m = {"dw_hash_put", DW_OP_HASH_PUT, {key, klen}, n, .fields = fields};
  return change_map(e, wo, token, &m, added, lsn);
}

int dw_hash_delete(dw_engine *e, const dw_write_options *wo, const dw_token *token, const void *key, size_t klen,
                   const dw_bytes *names, size_t n, uint64_t *removed, dw_lsn *lsn) {
  CANCEL_GUARD;
  const struct map_change m = {"dw_hash_delete", DW_OP_HASH_DELETE, {key, klen}, n, .names = names};
  return change_map(e, wo, token, &m, removed, lsn);
}

int dw_set_add(dw_engine *e, const dw_write_options *wo, const dw_token *token, const void *key, size_t klen,
               const dw_bytes *members, size_t n, uint64_t *added, dw_lsn *lsn) {
  CANCEL_GUARD;
  const struct map_change m = {"dw_set_add", DW_OP_SET_ADD, {key, klen}, n, .names = members};
  return change_map(e, wo, token, &m, added, lsn);
}

int dw_set_remove(dw_engine *e, const dw_write_options *wo, const dw_token *token, const void *key, size_t klen,
                  const dw_bytes *members, size_t n, uint64_t *removed, dw_lsn *lsn) {
  CANCEL_GUARD;
  const struct map_change m = {"dw_set_remove", DW_OP_SET_REMOVE, {key, klen}, n, .names = members};
  return change_map(e, wo, token, &m, removed, lsn);
}
