/* Takes over tokens from the cluster that keys have moved from. See token_internal.h. */
#include "engine/commit/batch_v2.h"
#include "engine/txn/token_internal.h"

static int see_token(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  memcpy(arg, val, n < TOKEN_BYTES ? n : TOKEN_BYTES);
  return DW_OK;
}

int token_read_limit(struct write_view *v, const void *key, size_t klen, dw_token *limit) {
  *limit = (dw_token){0};
  const int rc = write_view_get(v, NS_CLUSTER, key, klen, see_token, limit->bytes);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int token_raise_limit(struct write_view *v, dw_batch *out, const void *key, size_t klen,
                      const uint8_t token[TOKEN_BYTES]) {
  dw_token limit;
  const int rc = token_read_limit(v, key, klen, &limit);
  if (rc || memcmp(token, limit.bytes, TOKEN_BYTES) <= 0) return rc;
  return batch_put_in(out, NS_CLUSTER, key, klen, token, TOKEN_BYTES);
}

int token_known_from(struct write_view *v, dw_token *first) {
  dw_token moved;
  int rc = token_floor(v, first);
  if (rc == DW_OK) rc = token_read_limit(v, CLUSTER_MOVED_TOKENS_KEY, strlen(CLUSTER_MOVED_TOKENS_KEY), &moved);
  if (rc == DW_OK && memcmp(moved.bytes, first->bytes, TOKEN_BYTES) > 0) *first = moved;
  return rc;
}

static int see_record(void *record, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return token_record_see(record, val, n);
}

/* Nothing would ever delete a record below the floor. */
int token_adopt(struct write_view *v, dw_batch *out, const struct wal_op *op, const dw_token *floor) {
  const bool is_removal = op->key[0] == NS_CLUSTER;
  const uint8_t *token = is_removal ? token_of_removal_key(op->key + 1, op->klen - 1) : op->key + 1;
  struct token_record ours = {0}, theirs;
  if (memcmp(token, floor->bytes, TOKEN_BYTES) < 0) return DW_OK;
  int rc = token_record_see(&theirs, (const char *)op->val, op->vlen);
  if (rc == DW_OK) rc = write_view_get(v, NS_TOKENS, token, TOKEN_BYTES, see_record, &ours);
  if (rc && rc != DW_NOT_FOUND) return rc;
  const bool says_more = rc == DW_NOT_FOUND || (theirs.kind == TOKEN_DONE && ours.kind != TOKEN_DONE);
  if (ours.lsn != theirs.lsn && (is_removal || !says_more)) return DW_OK;
  return batch_add_op(
      out, &(struct batch_record){OP_PUT, op->key[0], op->key + 1, op->klen - 1, .val = op->val, .vlen = op->vlen});
}
