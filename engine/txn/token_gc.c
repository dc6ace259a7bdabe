/* Limits the size of the token table. See token_internal.h.
 *
 * Every node counts the tokens periodically for its status. The primary removes tokens that are older than token_ms,
 * and further old ones if the table exceeds token_bytes, but never tokens from the last minute. It works in chunks.
 * Each chunk is one commit that deletes a range and raises the floor past it. No state is needed when a store is
 * opened. The same commits remove the long replies that are due. */

#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/read/key_count.h"
#include "engine/txn/token_internal.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* Guarded by the engine's mutex. `to` and `replies` are constant while `removing` is set. */
struct token_table {
  uint64_t count, floor_ms; /* the results of the last check */
  dw_lsn applied;           /* the applied LSN at that check */
  uint64_t next_ns, count_ns;
  uint64_t reply_ns; /* when the earliest long reply is due, or 0 if there is none */
  bool removing;
  uint32_t taking; /* the number of tokens that are being removed */
  dw_token to;     /* the removal covers all tokens before this one */
  struct due_replies replies;
};

#define CHUNK_TOKENS 10000u      /* tokens per chunk; the applier expands the range into single deletes */
#define PAUSE_NS 20000000u       /* between chunks */
#define LOOK_NS 1000000000u      /* the minimum time between checks, and between counts */
#define COUNT_REST 200u          /* the pause after a count, as a multiple of its duration */
#define REST_MAX_NS 10000000000u /* the longest such pause, because tokens accumulate meanwhile */
#define SAMPLE 256u              /* tokens sampled to estimate the record size */
#define SAMPLE_BYTES (16u << 20) /* the most bytes to read for that */
#define RECORD_BYTES 27u         /* the size of a record without counter values */

static const char floor_key[] = CLUSTER_TOKENS_KEY;
#define FLOOR_KEY_BYTES (sizeof floor_key - 1)

static int take_floor(dw_token *floor, const char *val, size_t n) {
  if (n != TOKEN_BYTES)
    return dw_fail(DW_UNSUPPORTED, "the record of which old idempotency tokens have been forgotten was stored by a "
                                   "newer release, and this release cannot read it");
  memcpy(floor->bytes, val, TOKEN_BYTES);
  return DW_OK;
}

static int see_floor(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return take_floor(arg, val, n);
}

int token_floor(struct write_view *v, dw_token *floor) {
  *floor = (dw_token){0};
  const int rc = write_view_get(v, NS_CLUSTER, floor_key, FLOOR_KEY_BYTES, see_floor, floor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* ---- removing a chunk -------------------------------------------------------------------------------- */

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct token_table *t = arg;
  dw_token floor;
  int rc = token_floor(v, &floor);
  if (rc == DW_OK) rc = token_remove_due_replies(v, &t->replies, &floor, out); /* before the range is deleted */
  if (rc || !t->taking || memcmp(floor.bytes, t->to.bytes, TOKEN_BYTES) >= 0) return rc;
  if (token_ms(t->to.bytes) + TOKEN_MIN_KEEP_MS > write_view_now_ms(v)) return DW_OK;
  rc = batch_delete_range(out, NS_TOKENS, &(dw_range){floor.bytes, TOKEN_BYTES, t->to.bytes, TOKEN_BYTES});
  return rc ? rc : batch_put_in(out, NS_CLUSTER, floor_key, FLOOR_KEY_BYTES, t->to.bytes, TOKEN_BYTES);
}

static void answered(void *arg, int rc, dw_lsn lsn) {
  dw_engine *e = arg;
  struct token_table *t = MODULE_STATE(e, token_table);
  const uint64_t next = engine_now_ns(e) + (rc == DW_OK && lsn ? PAUSE_NS : LOOK_NS);
  engine_lock(e);
  if (rc == DW_OK && lsn && t->taking) {
    t->count -= t->count < t->taking ? t->count : t->taking;
    t->floor_ms = token_ms(t->to.bytes);
  }
  t->removing = false;
  t->next_ns = next;
  const bool manned = e->background.manned;
  engine_unlock(e);
  if (manned) thread_pool_schedule_at(&e->background.scrub, e->env, next);
}

static void remove_chunk(dw_engine *e, struct token_table *t) {
  const dw_write_options soon = {.mode = DW_ASYNC, .durability = DW_DURABILITY_OS};
  const struct conditional_write x = {decide, t};
  if (conditional_write_async(e, &soon, NULL, &x, true, answered, e) == DW_OK) return;
  engine_lock(e);
  t->removing = false;
  t->next_ns = engine_now_ns(e) + LOOK_NS;
  engine_unlock(e);
}

/* ---- finding old tokens ------------------------------------------------------------------------------ */

struct survey {
  dw_token floor, to;
  uint64_t count, record_bytes;
  uint32_t take; /* the number of tokens to remove, all before `to` */
  struct due_replies replies;
};

static int see_stored_floor(void *arg, const char *val, size_t n) {
  return take_floor(arg, val, n);
}

static int look_at_floor(struct store *store, dw_token *floor) {
  uint8_t key[1 + FLOOR_KEY_BYTES] = {NS_CLUSTER};
  memcpy(key + 1, floor_key, FLOOR_KEY_BYTES);
  const int rc = store->ops->look(store, key, sizeof key, see_stored_floor, floor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int engine_token_look(dw_engine *e, const dw_token *t, dw_lsn *lsn) {
  uint8_t key[1 + TOKEN_BYTES] = {NS_TOKENS};
  struct token_record r;
  dw_token floor = {0};
  memcpy(key + 1, t->bytes, TOKEN_BYTES);
  struct store_ref *ref = store_ref_get(e);
  int rc = ref->store->ops->look(ref->store, key, sizeof key, token_record_see, &r);
  if (rc == DW_NOT_FOUND) {
    const int looked = look_at_floor(ref->store, &floor);
    const bool old = memcmp(t->bytes, floor.bytes, TOKEN_BYTES) < 0 ||
                     token_ms(t->bytes) + e->tuned.token_ms < cluster_time_last(e) / 1000000u;
    rc = looked ? looked
         : old  ? token_fail_stale("the idempotency token is too old: its outcome is no longer remembered")
                : rc;
  }
  store_ref_put(ref);
  if (rc == DW_OK && r.kind == TOKEN_PENDING) rc = token_fail_pending();
  *lsn = rc == DW_OK ? r.lsn : 0;
  return rc == DW_OK && r.kind == TOKEN_REVOKED
             ? dw_fail(DW_CONFLICT, "the idempotency token was revoked by dw_outcome, so no write with it can succeed")
             : rc;
}

/* Advances the token to the next possible value. */
static void step_over(dw_token *t) {
  for (int i = TOKEN_BYTES - 1; i >= 0 && ++t->bytes[i] == 0; i--) {
  }
}

/* The bytes of a record that count towards token_bytes. */
static size_t counted_bytes(const char *val, size_t n) {
  struct token_record r = {0};
  const bool is_long = n > TOKEN_REPLY_BYTES && token_record_see(&r, val, n) == DW_OK &&
                       n - r.extra_at > TOKEN_EXTRA_HEAD_BYTES + TOKEN_REPLY_BYTES;
  return is_long ? TOKEN_NO_REPLY_BYTES : n;
}

/* Scans the oldest tokens and determines how many to remove. */
static void walk(const dw_engine *e, struct store_iter *it, uint64_t now_ms, struct survey *s) {
  const struct store_ops *ops = it->ops;
  const uint64_t keep = e->tuned.token_ms, max_bytes = e->tuned.token_bytes;
  uint64_t excess = 0, bytes = 0, bytes_read = 0, seen = 0;
  size_t klen, vlen;
  for (ops->iter_seek(it, s->floor.bytes, TOKEN_BYTES);
       ops->iter_valid(it) && seen < SAMPLE && bytes_read < SAMPLE_BYTES; ops->iter_next(it), seen++) {
    ops->iter_key(it, &klen);
    const char *val = ops->iter_value(it, &vlen);
    bytes += 1 + klen + counted_bytes(val, vlen);
    bytes_read += vlen;
  }
  s->record_bytes = seen ? bytes / seen : RECORD_BYTES;
  if (s->count * s->record_bytes > max_bytes)
    excess = s->count -
             max_bytes / s->record_bytes * 15 / 16; /* go below the limit, so the next token does not exceed it again */
  const uint64_t slack = excess ? 0 : keep / 64;
  for (ops->iter_seek(it, s->floor.bytes, TOKEN_BYTES); ops->iter_valid(it) && s->take < CHUNK_TOKENS;
       ops->iter_next(it)) {
    const uint8_t *key = (const uint8_t *)ops->iter_key(it, &klen);
    if (klen != TOKEN_BYTES) break;
    const uint64_t ms = token_ms(key);
    if (ms + TOKEN_MIN_KEEP_MS >= now_ms) break;
    if (s->take >= excess && ms + keep + (s->take ? 0 : slack) >= now_ms) break;
    memcpy(s->to.bytes, key, TOKEN_BYTES);
    s->take++;
  }
  step_over(&s->to);
}

static int survey(dw_engine *e, struct store *store, bool counts, struct survey *s) {
  struct store_iter *it;
  int rc = look_at_floor(store, &s->floor);
  if (rc == DW_OK && counts) rc = key_count(store, NS_TOKENS, &e->stop_asking, &s->count);
  const uint64_t now_ms = cluster_time_last(e) / 1000000u;
  /* The time of the last block stands still while nothing is written. */
  if (rc == DW_OK) rc = token_find_due_replies(store, cluster_time_estimate(e) / 1000000u, &s->replies);
  if (rc == DW_OK) rc = store->ops->iter_create(store, NS_TOKENS, &it);
  if (rc) return rc;
  walk(e, it, now_ms, s);
  rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

/* Returns UINT64_MAX if nothing was written since the last check and no long reply awaits removal. Requires mu. */
REQUIRES_MU static uint64_t token_table_next(dw_engine *e) {
  const struct token_table *t = MODULE_STATE(e, token_table);
  if (engine_format(e) < BATCH_NEWER_BLOCK || t->removing) return UINT64_MAX;
  if (t->applied != e->applied.lsn) return t->next_ns;
  return t->reply_ns && is_primary(e) && !e->tenure.fenced ? greatest(t->reply_ns, t->next_ns) : UINT64_MAX;
}

static uint64_t count_rest(uint64_t took_ns) {
  const uint64_t rest = COUNT_REST * took_ns;
  return rest < LOOK_NS ? LOOK_NS : rest > REST_MAX_NS ? REST_MAX_NS : rest;
}

static void token_table_step(dw_engine *e) {
  struct token_table *t = MODULE_STATE(e, token_table);
  const uint64_t start = engine_now_ns(e);
  engine_lock(e);
  const bool due = token_table_next(e) <= start, counts = start >= t->count_ns;
  const dw_lsn applied = e->applied.lsn;
  struct survey s = {.count = t->count};
  engine_unlock(e);
  if (!due) return;
  struct store_ref *ref = store_ref_get(e);
  const int rc = survey(e, ref->store, counts, &s);
  store_ref_put(ref);
  const uint64_t now = engine_now_ns(e);
  engine_lock(e);
  t->next_ns = now + LOOK_NS;
  if (rc == DW_OK) {
    if (counts) t->count_ns = now + count_rest(now - start);
    t->applied = applied;
    t->count = s.count;
    t->floor_ms = token_ms(s.floor.bytes);
    t->to = s.to;
    t->taking = s.take;
    t->replies = s.replies;
    t->reply_ns = s.replies.wait_ms == UINT64_MAX ? 0 : now + least(s.replies.wait_ms, TOKEN_LONG_REPLY_MS) * 1000000u;
    t->removing = is_primary(e) && !e->tenure.fenced && (s.take || s.replies.count);
  }
  const bool takes = t->removing;
  engine_unlock(e);
  if (takes) remove_chunk(e, t);
}

static void token_table_status(dw_engine *e, dw_status *s, size_t size) {
  if (size < offsetof(dw_status, token_reach_ms) + sizeof s->token_reach_ms) return;
  const struct token_table *t = MODULE_STATE(e, token_table);
  const uint64_t now = cluster_time_last(e) / 1000000u;
  engine_lock(e);
  s->tokens = t->count;
  s->token_reach_ms =
      t->floor_ms < now && now - t->floor_ms < e->tuned.token_ms ? now - t->floor_ms : e->tuned.token_ms;
  engine_unlock(e);
}

const struct engine_module token_table_module = {.state_bytes = sizeof(struct token_table),
                                                 .scan = token_table_step,
                                                 .scan_due_ns = token_table_next,
                                                 .status = token_table_status};
