/* Stores replies that are too long to keep for the life of their token, and removes them again. See token_internal.h.
 *
 * The removal record holds the token's record without the reply, so that the log leader can replace a long record
 * without reading it. Releases that do not know removal records ignore them, and keep the reply with its token. */
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/conditional/write_trigger.h"
#include "engine/store/store.h"
#include "engine/txn/token_internal.h"
#include "wal/base/bytes.h"
#include "wal/base/minmax.h"

#define PREFIX_BYTES (sizeof TOKEN_REMOVAL_PREFIX - 1)
#define TIME_BYTES 6u

_Static_assert(TOKEN_NO_REPLY_BYTES + TOKEN_LONG_REPLY_BYTES <= WAL_MAX_VALUE_BYTES, "the log must take the record");

static const char rate_key[] = TOKEN_LONG_RATE_KEY;

static int see_time(void *time_us, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  if (n >= 8) *(uint64_t *)time_us = get_u64((const uint8_t *)val);
  return DW_OK;
}

static uint64_t time_to_store_us(uint64_t bytes) {
  return bytes * 1000000u / TOKEN_LONG_BYTES_PER_S;
}

/* A token bucket. Its state is in the log, so that a restart or a failover does not refill it. */
static int charge_rate(struct write_view *v, size_t bytes, dw_batch *out) {
  const uint64_t now_us = write_view_now_ms(v) * 1000, limit_us = now_us + time_to_store_us(TOKEN_LONG_BURST_BYTES);
  uint64_t full_us = 0;
  uint8_t val[8];
  const int rc = write_view_get(v, NS_CLUSTER, rate_key, sizeof rate_key - 1, see_time, &full_us);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (full_us > limit_us) /* the size does not count here, or shorter replies could starve the longest ones */
    return dw_fail(DW_OVERLOADED,
                   "retry-after-ms=%llu nothing was written: through a router, replies to writes that are over %u KiB "
                   "are limited to %u MiB per second; try again later",
                   (unsigned long long)(full_us - limit_us) / 1000 + 1, TOKEN_REPLY_BYTES >> 10,
                   TOKEN_LONG_BYTES_PER_S >> 20);
  put_u64(val, greatest(full_us, now_us) + time_to_store_us(bytes));
  return batch_put_in(out, NS_CLUSTER, rate_key, sizeof rate_key - 1, val, sizeof val);
}

static uint64_t due_ms(const uint8_t *removal_key) {
  return token_ms(removal_key + PREFIX_BYTES) + TOKEN_LONG_REPLY_MS;
}

int token_record_long_reply(struct write_view *v, const dw_token *t, const uint8_t head[TOKEN_EXTRA_HEAD_BYTES],
                            const struct buf *reply, dw_batch *out) {
  uint8_t record[TOKEN_NO_REPLY_BYTES], key[TOKEN_REMOVAL_KEY_BYTES];
  dw_token now;
  if (reply->len > TOKEN_LONG_REPLY_BYTES) return dw_fail(DW_INVALID, "the reply is too long to be stored");
  int rc = write_view_use_token(v, t);
  if (rc == DW_OK) rc = charge_rate(v, reply->len, out);
  if (rc) return rc;
  token_encode_no_reply(write_view_lsn(v), head, record);
  token_set_ms(&now, write_view_now_ms(v)); /* the token's own time is much older if the command has blocked */
  memcpy(key, TOKEN_REMOVAL_PREFIX, PREFIX_BYTES);
  memcpy(key + PREFIX_BYTES, now.bytes, TIME_BYTES);
  memcpy(key + PREFIX_BYTES + TIME_BYTES, t->bytes, TOKEN_BYTES);
  rc = batch_add_op(out, &(struct batch_record){OP_PUT, NS_TOKENS, t->bytes, TOKEN_BYTES, record, reply->data,
                                                sizeof record, reply->len});
  return rc ? rc : batch_put_in(out, NS_CLUSTER, key, sizeof key, record, sizeof record);
}

int token_find_due_replies(struct store *store, uint64_t now_ms, struct due_replies *due) {
  struct store_iter *it;
  int rc = store->ops->iter_create(store, NS_CLUSTER, &it);
  due->count = 0;
  due->wait_ms = UINT64_MAX;
  if (rc) return rc;
  const struct store_ops *ops = it->ops;
  for (ops->iter_seek(it, TOKEN_REMOVAL_PREFIX, PREFIX_BYTES); ops->iter_valid(it) && due->count < TOKEN_DUE_MAX;
       ops->iter_next(it)) {
    size_t n;
    const uint8_t *key = (const uint8_t *)ops->iter_key(it, &n);
    if (n != TOKEN_REMOVAL_KEY_BYTES || memcmp(key, TOKEN_REMOVAL_PREFIX, PREFIX_BYTES) != 0) break;
    if (!due->count) due->wait_ms = greatest(due_ms(key), now_ms) - now_ms;
    if (due_ms(key) > now_ms) break;
    memcpy(due->keys[due->count++], key, n);
  }
  rc = ops->iter_status(it);
  ops->iter_destroy(it);
  return rc;
}

static int copy_record(void *record, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return buf_append(record, val, n);
}

int token_remove_due_replies(struct write_view *v, const struct due_replies *due, const dw_token *floor,
                             dw_batch *out) {
  struct buf record = {0};
  int rc = DW_OK;
  for (uint32_t i = 0; rc == DW_OK && i < due->count; i++) {
    const uint8_t *key = due->keys[i], *token = key + PREFIX_BYTES + TIME_BYTES;
    if (due_ms(key) > write_view_now_ms(v)) break; /* they were found by an estimate of the time */
    record.len = 0;
    rc = write_view_get(v, NS_CLUSTER, key, TOKEN_REMOVAL_KEY_BYTES, copy_record, &record);
    /* Nothing would ever delete a record below the floor. */
    if (rc == DW_OK && memcmp(token, floor->bytes, TOKEN_BYTES) >= 0)
      rc = batch_put_in(out, NS_TOKENS, token, TOKEN_BYTES, record.data, record.len);
    if (rc == DW_OK) rc = batch_delete_in(out, NS_CLUSTER, key, TOKEN_REMOVAL_KEY_BYTES);
    if (rc == DW_NOT_FOUND) rc = DW_OK;
  }
  buf_free(&record);
  return rc;
}
