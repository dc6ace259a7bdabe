/* Creates, checks and records idempotency tokens. See token_internal.h. */
#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/conditional/key_guard.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/cancel_guard.h"
#include "engine/core/live_options.h"
#include "engine/txn/reservations.h"
#include "engine/txn/token_internal.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

int dw_token_make(dw_token *t) {
  CANCEL_GUARD;
  if (!t) return dw_fail_null("dw_token_make", "the token");
  struct env *env = env_posix();
  dw_token made;
  const uint64_t ms = env->ops->wall_ns(env) / 1000000u;
  int rc = env->ops->random(env, made.bytes, sizeof made.bytes);
  if (rc) return rc;
  token_stamp(&made, ms);
  *t = made;
  return DW_OK;
}

static int check(const dw_token *t) {
  if (token_valid(t)) return DW_OK;
  return dw_fail(DW_INVALID, "invalid idempotency token: it must be a version 7 (time-ordered) UUID");
}

int dw_batch_token(dw_batch *b, const dw_token *t) {
  if (!b || !t) return dw_fail_null("dw_batch_token", b ? "the token" : "the batch");
  int rc = check(t);
  struct plan *p = rc == DW_OK ? plan_of(b) : NULL;
  if (!p) return rc ? rc : DW_NO_MEMORY;
  p->token = *t;
  p->has_token = true;
  return DW_OK;
}

/* ---- token records ----------------------------------------------------------------------------------- */

#define FIXED_BYTES TOKEN_FIXED_BYTES
#define RESULTS (sizeof((struct plan_result *)0)->added / sizeof(int64_t))

int token_record_see(void *arg, const char *val, size_t n) {
  struct token_record *r = arg;
  const uint8_t *p = (const uint8_t *)val;
  uint32_t added = 0;
  const size_t len = n > FIXED_BYTES ? varint32_get(p + FIXED_BYTES, n - FIXED_BYTES, &added) : 0;
  if (!len || *p < TOKEN_DONE || *p > TOKEN_PENDING || added > RESULTS || n - FIXED_BYTES - len < 8 * (size_t)added)
    return dw_fail(DW_UNSUPPORTED, "nothing was done: the record of this idempotency token was stored by a newer "
                                   "release, and this release cannot read it");
  *r = (struct token_record){.kind = *p, .lsn = get_u64(p + 1), .result = {.failed = UINT32_MAX, .added_n = added}};
  p += FIXED_BYTES + len;
  for (uint32_t i = 0; i < added; i++) r->result.added[i] = (int64_t)get_u64(p + 8 * i);
  r->extra_at = FIXED_BYTES + len + 8 * (size_t)added;
  return DW_OK;
}

static bool says_no_reply(const struct plan_result *r) {
  return r->added_n == 2 && r->added[0] == TOKEN_RESULT_IS_TEXT && !r->added[1];
}

struct lookup {
  struct token_record *record;
  struct buf *extra;
};

static int see(void *arg, const struct value_head *head, const char *val, size_t n) {
  const struct lookup *l = arg;
  (void)head;
  const int rc = token_record_see(l->record, val, n);
  if (rc || n == l->record->extra_at) return rc;
  if (l->extra) return buf_append(l->extra, val + l->record->extra_at, n - l->record->extra_at);
  /* The C API would report these results as the values of counters. */
  if (says_no_reply(&l->record->result)) l->record->result = (struct plan_result){.failed = UINT32_MAX};
  return DW_OK;
}

static int look(struct write_view *v, const dw_token *t, struct token_record *r, struct buf *extra) {
  *r = (struct token_record){0};
  return write_view_get(v, NS_TOKENS, t->bytes, TOKEN_BYTES, see, &(struct lookup){r, extra});
}

static int note(struct write_view *v, const dw_token *t, uint8_t kind, const struct plan_result *result,
                const struct buf *extra, dw_batch *out) {
  uint8_t val[FIXED_BYTES + 5 + 8 * RESULTS];
  const uint32_t added = result ? result->added_n : 0;
  val[0] = kind;
  put_u64(val + 1, write_view_lsn(v));
  size_t n = FIXED_BYTES + varint32_put(val + FIXED_BYTES, added);
  for (uint32_t i = 0; i < added; i++, n += 8) put_u64(val + n, (uint64_t)result->added[i]);
  if (!extra) return batch_put_in(out, NS_TOKENS, t->bytes, TOKEN_BYTES, val, n);
  struct buf whole = {0};
  int rc = buf_append(&whole, val, n);
  if (rc == DW_OK) rc = buf_append(&whole, extra->data, extra->len);
  if (rc == DW_OK) rc = batch_put_in(out, NS_TOKENS, t->bytes, TOKEN_BYTES, whole.data, whole.len);
  buf_free(&whole);
  return rc;
}

/* ---- revoked tokens ---------------------------------------------------------------------------------- */

static const char revoked_key[] = CLUSTER_GIVEN_UP_KEY;

static int revoke_token(struct write_view *v, const dw_token *t, dw_batch *out) {
  const int rc = token_raise_limit(v, out, revoked_key, sizeof revoked_key - 1, t->bytes);
  return rc ? rc : note(v, t, TOKEN_REVOKED, NULL, NULL, out);
}

static int refuse_revoked(const struct token_record *r) {
  return dw_fail(DW_CONFLICT,
                 "nothing was done: the idempotency token was revoked at LSN %llu, when dw_outcome or a router found "
                 "that its write had not happened. Use a new token",
                 (ull)r->lsn);
}

/* A reservation id may be a day old, so its token record may have been removed long ago. */
int token_check_not_revoked(struct write_view *v, const dw_token *t) {
  struct token_record r;
  dw_token floor, highest;
  int rc = look(v, t, &r, NULL);
  if (rc != DW_NOT_FOUND) return rc == DW_OK && r.kind == TOKEN_REVOKED ? refuse_revoked(&r) : rc;
  rc = token_read_limit(v, revoked_key, sizeof revoked_key - 1, &highest);
  if (rc || memcmp(t->bytes, highest.bytes, TOKEN_BYTES) > 0) return rc;
  rc = token_known_from(v, &floor);
  if (rc || memcmp(t->bytes, floor.bytes, TOKEN_BYTES) >= 0) return rc;
  return token_fail_stale("nothing was done: the reservation id (an idempotency token) is so old that the cluster no "
                          "longer remembers whether dw_outcome revoked it. Use a new id");
}

/* ---- token age --------------------------------------------------------------------------------------- */

/* For a token without a record: returns DW_OK if it is certain that the token is unused and its time is acceptable. */
static int can_be_new(struct write_view *v, const dw_token *t) {
  const uint64_t ms = token_ms(t->bytes), now = write_view_now_ms(v), keep = write_view_options(v)->token_ms;
  dw_token floor;
  if (ms > now + TOKEN_AHEAD_MS)
    return token_fail_stale(
        "nothing was done: the timestamp in the idempotency token is %llu s ahead of the cluster's clock, "
        "and the limit is %u s. Check the client's clock",
        (ull)((ms - now) / 1000), TOKEN_AHEAD_MS / 1000);
  if (ms + TOKEN_MIN_KEEP_MS > now) return DW_OK;
  int rc = token_known_from(v, &floor);
  if (rc) return rc;
  if (ms + keep >= now && memcmp(t->bytes, floor.bytes, TOKEN_BYTES) >= 0) return DW_OK;
  const uint64_t reach = now - token_ms(floor.bytes) < keep ? now - token_ms(floor.bytes) : keep;
  return token_fail_stale(
      "nothing was done now, and the outcome of any earlier attempt is unknown: the idempotency token is "
      "%llu s old, and tokens are remembered for only %llu s",
      (ull)((now - ms) / 1000), (ull)(reach / 1000));
}

/* ---- deciding ---------------------------------------------------------------------------------------- */

int token_fail_pending(void) {
  return dw_fail(DW_TIMEOUT,
                 "this attempt did nothing, but `dabbawal diverged replay` is applying an earlier one that a "
                 "failover had lost. Try again with the same token or id, never with a new one");
}

int token_check(struct write_view *v, const dw_token *t, struct plan_result *result, struct buf *extra, bool *repeats) {
  struct token_record r;
  int rc = look(v, t, &r, extra);
  *repeats = false;
  if (rc == DW_NOT_FOUND) return can_be_new(v, t);
  if (rc) return rc;
  if (r.kind == TOKEN_REVOKED) return refuse_revoked(&r);
  if (r.kind == TOKEN_PENDING) return token_fail_pending();
  *repeats = true;
  *result = r.result;
  write_view_mark_retry(v, r.lsn);
  return DW_OK;
}

int token_check_conflict(struct write_view *v, const dw_token *t) {
  const int rc = write_view_check_token(v, t);
  return rc ? rc : DW_CONFLICT;
}

int token_record_write(struct write_view *v, const dw_token *t, const struct plan_result *result,
                       const struct buf *extra, dw_batch *out) {
  const int rc = write_view_use_token(v, t);
  return rc ? rc : note(v, t, TOKEN_DONE, result, extra, out);
}

/* The extra byte tells the record from that of a batch whose counters happen to have these values. */
int token_record_replayed(struct write_view *v, const dw_token *t, bool pending, dw_batch *out, bool *added) {
  const struct plan_result no_reply = {.added_n = 2, .added = {TOKEN_RESULT_IS_TEXT}};
  struct token_record r;
  int rc = look(v, t, &r, NULL);
  *added = false;
  if (rc == DW_OK && (r.kind != TOKEN_PENDING || pending)) return DW_OK;
  /* A token that is too far ahead of this clock becomes usable later, so it needs its record too. */
  if (rc == DW_NOT_FOUND) rc = token_ms(t->bytes) > write_view_now_ms(v) ? DW_OK : can_be_new(v, t);
  if (rc) return rc == DW_STALE ? DW_OK : rc;
  *added = true;
  if (pending) return note(v, t, TOKEN_PENDING, NULL, NULL, out);
  return note(v, t, TOKEN_DONE, &no_reply, &(struct buf){.data = &(uint8_t){0}, .len = 1}, out);
}

int token_was_replayed(struct write_view *v, const dw_token *t, bool *replayed) {
  struct token_record r;
  struct buf extra = {0};
  const int rc = look(v, t, &r, &extra);
  *replayed = rc == DW_OK && extra.len == 1;
  buf_free(&extra);
  if (r.kind == TOKEN_PENDING) return token_fail_pending();
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

struct question {
  const dw_token *token;
  struct plan_result result;
  bool done;
  struct slice key; /* of the write; `data` is NULL if it is unknown */
};

/* A reservation also counts as a write with a token. Its record is outside the token table, so that a program can
 * use one id for both a reservation and the related payment. */
static int look_for_write(struct write_view *v, const dw_token *t, struct token_record *r) {
  struct reservation held = {.state = 0};
  const int rc = look(v, t, r, NULL);
  if (r->kind == TOKEN_PENDING) return token_fail_pending();
  if (rc == DW_OK ? r->kind == TOKEN_DONE : rc != DW_NOT_FOUND) return rc;
  const int reserved = reservation_get_for_client(v, t, &held);
  buf_free(&held.key);
  if (reserved) return reserved == DW_NOT_FOUND ? rc : reserved;
  *r = (struct token_record){.kind = TOKEN_DONE,
                             .lsn = held.reserved,
                             .result = {.failed = UINT32_MAX, .added_n = held.amount != 0, .added = {held.left}}};
  return DW_OK;
}

/* Only the cluster that may change the key can promise that the write will never happen. */
static int check_key_is_served(struct write_view *v, struct slice key) {
  const struct key_guard *guard = key_guard_of(write_view_engine(v));
  if (!guard || !key.data || guard->may_change(v, key)) return DW_OK;
  const int rc = write_view_check_guard(v, NS_USER, key);
  return rc ? rc : write_trigger_wait(v);
}

static int decide_outcome(void *arg, struct write_view *v, dw_batch *out) {
  struct question *q = arg;
  struct token_record r;
  q->done = false;
  q->result = (struct plan_result){.failed = UINT32_MAX};
  int rc = look_for_write(v, q->token, &r);
  if (rc == DW_NOT_FOUND || (rc == DW_OK && r.kind != TOKEN_DONE)) {
    const int refusal = check_key_is_served(v, q->key);
    if (refusal) return refusal;
  }
  if (rc == DW_NOT_FOUND) {
    rc = can_be_new(v, q->token);
    if (rc == DW_OK) rc = write_view_check_token(v, q->token);
    return rc ? rc : revoke_token(v, q->token, out);
  }
  if (rc) return rc;
  write_view_mark_retry(v, r.lsn); /* for a revoked token, the reply waits until the revocation is committed */
  q->done = r.kind == TOKEN_DONE;
  q->result = r.result;
  return DW_OK;
}

static int answer(const struct question *q, int rc, dw_lsn at) {
  plan_result_publish(&q->result);
  if (rc && !q->done && dw_error()->in_doubt) /* the caller would take the revocation's LSN for that of its write */
    return dw_fail(rc, "the outcome is not known yet, because the token's revocation has not committed; ask again");
  if (rc || q->done) return rc;
  return dw_fail(
      DW_NOT_FOUND,
      "no write with this idempotency token has happened, and none can now: the token was revoked at LSN %llu",
      (ull)at);
}

struct async_question {
  struct question q; /* must be first */
  dw_token token;
  dw_commit_fn fn;
  void *arg;
};

static void answered(void *arg, int rc, dw_lsn lsn) {
  struct async_question *a = arg;
  a->fn(a->arg, answer(&a->q, rc, lsn), lsn);
  free(a);
}

int engine_outcome_async(dw_engine *e, const dw_write_options *wo, const dw_token *t, dw_commit_fn fn, void *arg) {
  int rc = check(t);
  if (rc == DW_OK) rc = engine_format_ahead(e, false);
  if (rc) return rc;
  struct async_question *a = malloc(sizeof *a);
  if (!a) return dw_fail_nomem(sizeof *a);
  *a = (struct async_question){.token = *t, .fn = fn, .arg = arg};
  a->q.token = &a->token;
  rc = conditional_write_async(e, wo, NULL, &(struct conditional_write){decide_outcome, a}, false, answered, a);
  if (rc) free(a);
  return rc;
}

int token_outcome(dw_engine *e, const dw_write_options *wo, const dw_token *t, const void *key, size_t klen,
                  dw_lsn *lsn) {
  if (lsn) *lsn = 0;
  if (!e || !t) return dw_fail_null("dw_outcome", e ? "the token" : "the engine");
  struct question q = {.token = t, .result = {.failed = UINT32_MAX}, .key = {key, klen}};
  dw_lsn at = 0;
  const unsigned call = engine_call_begin(e);
  int rc = check(t);
  if (rc == DW_OK) rc = engine_format_ahead(e, true);
  if (rc == DW_OK) rc = conditional_write(e, wo, NULL, &(struct conditional_write){decide_outcome, &q}, &at);
  engine_call_end(e, call);
  if (q.done && lsn) *lsn = at;
  return answer(&q, rc, at);
}

int dw_outcome(dw_engine *e, const dw_write_options *wo, const dw_token *t, dw_lsn *lsn) {
  CANCEL_GUARD;
  return token_outcome(e, wo, t, NULL, 0, lsn);
}

struct token_list {
  const dw_token *at;
  size_t count;
};

static int decide_skipped(void *arg, struct write_view *v, dw_batch *out) {
  const struct token_list *tokens = arg;
  bool later_is_used = false;
  for (size_t i = tokens->count; i-- > 0;) {
    struct token_record r;
    int rc = look(v, &tokens->at[i], &r, NULL);
    later_is_used |= rc == DW_OK && r.kind == TOKEN_DONE;
    if (rc == DW_NOT_FOUND && later_is_used && (rc = can_be_new(v, &tokens->at[i])) == DW_OK)
      rc = revoke_token(v, &tokens->at[i], out);
    if (rc && rc != DW_NOT_FOUND && rc != DW_STALE) return rc; /* no write can use a stale token */
  }
  return DW_OK;
}

int token_revoke_skipped(dw_engine *e, const dw_write_options *wo, const dw_token *tokens, size_t count, dw_lsn *lsn) {
  const int rc = engine_format_ahead(e, true);
  struct token_list list = {tokens, count};
  return rc ? rc : conditional_write(e, wo, NULL, &(struct conditional_write){decide_skipped, &list}, lsn);
}

bool token_has_reply(const struct token_record *r, size_t record_bytes) {
  return record_bytes - r->extra_at > TOKEN_EXTRA_HEAD_BYTES || (r->result.added_n && !says_no_reply(&r->result));
}

void token_clear_results(uint8_t *record, size_t record_bytes) {
  if (record_bytes > FIXED_BYTES) memset(record + FIXED_BYTES, 0, record_bytes - FIXED_BYTES);
}

void token_encode_no_reply(dw_lsn lsn, const uint8_t *head, uint8_t record[TOKEN_NO_REPLY_BYTES]) {
  record[0] = TOKEN_DONE;
  put_u64(record + 1, lsn);
  record[FIXED_BYTES] = 2;
  put_u64(record + FIXED_BYTES + 1, (uint64_t)TOKEN_RESULT_IS_TEXT);
  put_u64(record + FIXED_BYTES + 9, 0);
  if (head) memcpy(record + FIXED_BYTES + 17, head, TOKEN_EXTRA_HEAD_BYTES);
}

static int see_without_reply(void *arg, const struct value_head *head, const char *val, size_t n) {
  uint8_t record[TOKEN_NO_REPLY_BYTES];
  struct token_record r = {0};
  (void)head;
  const int rc = token_record_see(&r, val, n);
  if (rc) return rc;
  const bool has_head = n - r.extra_at >= TOKEN_EXTRA_HEAD_BYTES;
  token_encode_no_reply(r.lsn, has_head ? (const uint8_t *)val + r.extra_at : NULL, record);
  /* A record of the C API becomes one without results, which all releases understand. */
  const bool is_reply = has_head || (r.result.added_n > 2 && r.result.added[0] == TOKEN_RESULT_IS_TEXT);
  if (!is_reply) token_clear_results(record, sizeof record);
  return buf_append(arg, record, is_reply ? sizeof record - (has_head ? 0 : TOKEN_EXTRA_HEAD_BYTES) : FIXED_BYTES + 1);
}

int token_drop_reply(struct write_view *v, const uint8_t token[TOKEN_BYTES], dw_batch *out) {
  struct buf record = {0};
  int rc = write_view_get(v, NS_TOKENS, token, TOKEN_BYTES, see_without_reply, &record);
  if (rc == DW_OK) rc = batch_put_in(out, NS_TOKENS, token, TOKEN_BYTES, record.data, record.len);
  buf_free(&record);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}
