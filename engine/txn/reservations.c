/* The public reservation calls and the record format. See reservations.h. */
#include "engine/txn/reservations.h"

#include <string.h>

#include "engine/admission/admission_run.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/write_rules.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/cancel_guard.h"
#include "engine/read/prefetch.h"
#include "engine/txn/token_internal.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

#define HEAD_BYTES 41u
enum { BY_ID, BY_DUE }; /* first byte of a key */

/* ---- records ----------------------------------------------------------------------------------------- */

static size_t id_key(const uint8_t id[RESERVATION_ID_BYTES], uint8_t key[1 + RESERVATION_ID_BYTES]) {
  key[0] = BY_ID;
  memcpy(key + 1, id, RESERVATION_ID_BYTES);
  return 1 + RESERVATION_ID_BYTES;
}

size_t reservation_due_key(const struct reservation *r, uint8_t key[RESERVATION_DUE_BYTES]) {
  key[0] = BY_DUE;
  for (int i = 0; i < 8; i++) key[1 + i] = (uint8_t)(r->due_ms >> (56 - 8 * i));
  memcpy(key + 9, r->id, RESERVATION_ID_BYTES);
  return RESERVATION_DUE_BYTES;
}

int reservation_read(const char *val, size_t n, struct reservation *r) {
  const uint8_t *p = (const uint8_t *)val;
  if (n <= HEAD_BYTES || *p < RESERVATION_HELD || *p > RESERVATION_EXPIRED)
    return dw_fail(DW_UNSUPPORTED,
                   "nothing was done: the reservation was stored by a newer release, and this release cannot read it");
  r->state = *p;
  r->due_ms = get_u64(p + 1);
  r->amount = (int64_t)get_u64(p + 9);
  r->left = (int64_t)get_u64(p + 17);
  r->reserved = get_u64(p + 25);
  r->ended = get_u64(p + 33);
  r->key.len = 0;
  return buf_append(&r->key, p + HEAD_BYTES, n - HEAD_BYTES);
}

bool reservation_counter_key(const struct wal_op *op, const uint8_t **key, size_t *klen) {
  if (op->key[0] != NS_RESERVATIONS || op->type != OP_PUT || op->key[1] != BY_ID || op->vlen <= HEAD_BYTES)
    return false;
  *key = op->val + HEAD_BYTES;
  *klen = op->vlen - HEAD_BYTES;
  return true;
}

static int see(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return reservation_read(val, n, arg);
}

int reservation_get(struct write_view *v, const uint8_t id[RESERVATION_ID_BYTES], struct reservation *r) {
  uint8_t key[1 + RESERVATION_ID_BYTES];
  memcpy(r->id, id, RESERVATION_ID_BYTES);
  return write_view_get(v, NS_RESERVATIONS, key, id_key(id, key), see, r);
}

int reservation_get_for_client(struct write_view *v, const dw_token *id, struct reservation *r) {
  const int rc = reservation_get(v, id->bytes, r);
  return rc == DW_OK && reservation_is_pending(r) ? token_fail_pending() : rc;
}

bool reservation_id_of_key(const uint8_t *key, size_t n, uint8_t id[RESERVATION_ID_BYTES]) {
  if (n != 1 + RESERVATION_ID_BYTES || key[0] != BY_ID) return false;
  memcpy(id, key + 1, RESERVATION_ID_BYTES);
  return true;
}

int reservation_put_record(dw_batch *out, const struct reservation *r) {
  uint8_t head[HEAD_BYTES], key[RESERVATION_DUE_BYTES];
  struct buf val = {0};
  head[0] = (uint8_t)r->state;
  put_u64(head + 1, r->due_ms);
  put_u64(head + 9, (uint64_t)r->amount);
  put_u64(head + 17, (uint64_t)r->left);
  put_u64(head + 25, r->reserved);
  put_u64(head + 33, r->ended);
  int rc = buf_append(&val, head, sizeof head);
  if (rc == DW_OK) rc = buf_append(&val, r->key.data, r->key.len);
  if (rc == DW_OK) rc = batch_put_in(out, NS_RESERVATIONS, key, id_key(r->id, key), val.data, val.len);
  buf_free(&val);
  return rc;
}

static int put_and_schedule(struct write_view *v, dw_batch *out, const struct reservation *r, bool is_bound) {
  uint8_t key[RESERVATION_DUE_BYTES];
  int rc = reservation_put_record(out, r);
  if (rc == DW_OK) rc = batch_put_in(out, NS_RESERVATIONS, key, reservation_due_key(r, key), "\1", is_bound);
  if (rc == DW_OK) reservations_schedule(write_view_engine(v), write_view_lsn(v), r->due_ms);
  return rc;
}

static int put(struct write_view *v, dw_batch *out, const struct reservation *r) {
  return put_and_schedule(v, out, r, r->state == RESERVATION_HELD);
}

/* The expiry expects no record that is due before the commit that logs it. An anonymous record, or one for another
 * counter, never replaces a record of this cluster. */
int reservation_adopt(struct write_view *v, dw_batch *out, struct reservation *r, bool is_bound) {
  struct reservation ours = {.state = 0};
  uint8_t key[RESERVATION_DUE_BYTES];
  int rc = reservation_get(v, r->id, &ours);
  const bool is_same =
      rc == DW_OK && (reservation_is_pending(&ours) ||
                      (ours.key.len == r->key.len && memcmp(ours.key.data, r->key.data, r->key.len) == 0));
  if (is_same) rc = batch_delete_in(out, NS_RESERVATIONS, key, reservation_due_key(&ours, key));
  if (r->due_ms < write_view_now_ms(v)) r->due_ms = write_view_now_ms(v);
  if (rc == DW_NOT_FOUND || (rc == DW_OK && is_same)) rc = put_and_schedule(v, out, r, is_bound);
  buf_free(&ours.key);
  return rc;
}

static int see_head(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)val, (void)n;
  *(struct value_head *)arg = *head;
  return DW_OK;
}

static int see_bound(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)head, (void)val;
  *(bool *)arg = n > 0;
  return DW_OK;
}

/* Only the counter that the amount was taken from gets it back, not a later one under the same key. */
static int refund(struct write_view *v, dw_batch *out, const struct reservation *r, struct counter_deltas *notes) {
  uint8_t key[RESERVATION_DUE_BYTES];
  struct value_head head = {0};
  int64_t left;
  bool bound = false;
  int rc = write_view_get(v, NS_USER, r->key.data, r->key.len, see_head, &head);
  if (rc == DW_OK && (!head.first_reserved || head.first_reserved > r->reserved))
    rc = write_view_get(v, NS_RESERVATIONS, key, reservation_due_key(r, key), see_bound, &bound);
  if (rc || bound) return rc == DW_NOT_FOUND || rc == DW_WRONG_TYPE ? DW_OK : rc;
  rc = write_view_check_increment(v, r->key.data, r->key.len, false);
  if (rc || !write_view_may_refund(v, r->key.data, r->key.len, r->reserved)) return rc;
  return counter_add(v, out, NS_USER, r->key.data, r->key.len, r->amount, NULL, &left, notes);
}

static int put_ended(struct write_view *v, dw_batch *out, struct reservation *r, enum reservation_state state) {
  uint8_t key[RESERVATION_DUE_BYTES];
  const int rc = batch_delete_in(out, NS_RESERVATIONS, key, reservation_due_key(r, key));
  const uint64_t now = write_view_now_ms(v), made = token_ms(r->id);
  r->state = state;
  r->ended = write_view_lsn(v);
  r->due_ms = (made > now ? made : now) + RESERVATION_KEPT_MS; /* by then, can_be_new rejects the id as too old */
  return rc ? rc : put(v, out, r);
}

int reservation_end(dw_engine *e, struct write_view *v, dw_batch *out, struct reservation *r,
                    enum reservation_state state, struct counter_deltas *notes) {
  int rc = state == RESERVATION_CONFIRMED ? DW_OK : refund(v, out, r, notes);
  /* The counter was replaced by a value that cannot take the refund, or its merge rule has changed. Skip the refund, so
   * that other expiries proceed. */
  if (state == RESERVATION_EXPIRED &&
      (rc == DW_INVALID || rc == DW_CONFLICT || rc == DW_NOT_HOME || rc == DW_UNSUPPORTED)) {
    if (rc == DW_NOT_HOME || rc == DW_UNSUPPORTED)
      engine_log(e, DW_LOG_WARN,
                 "the expired reservation of %lld from LSN %llu was not refunded, because its counter's merge rule "
                 "allows no increments in this cluster; add the amount to the counter by hand",
                 (long long)r->amount, (ull)r->reserved);
    rc = DW_OK;
  }
  return rc ? rc : put_ended(v, out, r, state);
}

static int clear_details(struct reservation *r) {
  r->amount = r->left = 0;
  r->key.len = 0;
  return buf_append(&r->key, "", 1);
}

int reservation_anonymize(struct write_view *v, dw_batch *out, struct reservation *r) {
  const int rc = clear_details(r);
  return rc ? rc : r->state == RESERVATION_HELD ? put_ended(v, out, r, RESERVATION_CANCELLED) : put(v, out, r);
}

bool reservation_anonymize_confirmed(const struct wal_op *op, uint8_t record[RESERVATION_ANONYMOUS_BYTES]) {
  memset(record, 0, RESERVATION_ANONYMOUS_BYTES);
  record[0] = RESERVATION_CONFIRMED;
  return reservation_counter_key(op, &(const uint8_t *){NULL}, &(size_t){0}) && op->val[0] == RESERVATION_CONFIRMED;
}

/* With its amount, the record would be subtracted once more if this commit were replayed too. */
int reservation_record_replayed(struct write_view *v, const dw_token *id, bool pending, dw_batch *out, bool *added) {
  struct reservation r = {.reserved = write_view_lsn(v)};
  int rc = reservation_get(v, id->bytes, &r);
  *added = rc == DW_NOT_FOUND ||
           (rc == DW_OK && !pending && r.state != RESERVATION_HELD && r.state != RESERVATION_CONFIRMED);
  if (*added && pending && token_check_not_revoked(v, id) == DW_CONFLICT) *added = false, rc = DW_OK;
  if (*added && (rc = clear_details(&r)) == DW_OK) {
    r.left = pending;
    rc = put_ended(v, out, &r, pending ? RESERVATION_CANCELLED : RESERVATION_CONFIRMED);
  }
  buf_free(&r.key);
  return rc;
}

int reservation_forget(dw_batch *out, const struct reservation *r) {
  uint8_t key[RESERVATION_DUE_BYTES];
  int rc = batch_delete_in(out, NS_RESERVATIONS, key, reservation_due_key(r, key));
  return rc ? rc : batch_delete_in(out, NS_RESERVATIONS, key, id_key(r->id, key));
}

int reservations_each_held(struct write_view *v, int (*fn)(void *arg, const struct reservation *), void *arg) {
  static const uint8_t from = BY_ID, to = BY_DUE;
  struct reservation r = {.state = 0};
  dw_snapshot *keys = NULL;
  dw_iter *it = NULL;
  size_t n;
  int rc = write_view_key_snapshot(v, NS_RESERVATIONS, &keys);
  if (rc == DW_OK) rc = engine_snapshot_iter(keys, NS_RESERVATIONS, &(dw_range){&from, 1, &to, 1}, true, &it);
  if (rc == DW_OK) dw_iter_seek_first(it);
  for (; rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    const uint8_t *key = (const uint8_t *)dw_iter_key(it, &n);
    if (n != 1 + RESERVATION_ID_BYTES) continue;
    const char *val = dw_iter_value(it, &n); /* empty if the record is not applied yet */
    rc = n ? reservation_read(val, n, &r) : reservation_get(v, key + 1, &r);
    if (rc == DW_OK && r.state == RESERVATION_HELD) rc = fn(arg, &r);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  dw_snapshot_destroy(keys);
  buf_free(&r.key);
  return rc;
}

static int see_applied(void *arg, const char *val, size_t n) {
  return reservation_read(val, n, arg);
}

static int see_applied_bound(void *arg, const char *val, size_t n) {
  return see_bound(arg, NULL, val, n);
}

int reservation_look(dw_snapshot *s, struct reservation *r, bool *is_bound) {
  uint8_t key[RESERVATION_DUE_BYTES];
  struct value_head head;
  const int rc = engine_snapshot_look(s, NS_RESERVATIONS, key, id_key(r->id, key), &head, see_applied, r);
  return rc ? rc
            : engine_snapshot_look(s, NS_RESERVATIONS, key, reservation_due_key(r, key), &head, see_applied_bound,
                                   is_bound);
}

static int get_applied(dw_engine *e, const dw_token *id, struct reservation *r) {
  uint8_t key[1 + RESERVATION_ID_BYTES];
  return engine_look(e, NULL, NS_RESERVATIONS, key, id_key(id->bytes, key), see_applied, r);
}

int reservation_write(dw_engine *e, const dw_write_options *wo, const dw_token *id,
                      const struct conditional_write *write, dw_lsn *lsn) {
  struct reservation r = {.state = 0};
  const unsigned call = engine_call_begin(e);
  const bool has_key =
      write_rules_in_use(engine_write_rules(e)) && engine_ours(e) == DW_OK && get_applied(e, id, &r) == DW_OK;
  const struct likely_key key = {r.key.data, r.key.len, .keeps_priority = true};
  const int rc = conditional_write(e, wo, &(dw_batch){.likely_key = has_key ? &key : NULL}, write, lsn);
  buf_free(&r.key);
  engine_call_end(e, call);
  return rc;
}

int reservation_confirmed(dw_engine *e, const dw_token *id, dw_lsn *lsn) {
  struct reservation r = {.state = 0};
  const int rc = get_applied(e, id, &r);
  buf_free(&r.key);
  if (rc == DW_NOT_FOUND) return engine_token_look(e, id, lsn) == DW_CONFLICT ? DW_CONFLICT : rc;
  if (rc == DW_OK && reservation_is_pending(&r)) return token_fail_pending();
  *lsn = r.ended;
  return rc || r.state == RESERVATION_CONFIRMED ? rc : DW_NOT_FOUND;
}

/* ---- reserving --------------------------------------------------------------------------------------- */

struct asked {
  dw_engine *e;
  const dw_token *id;
  const void *key;
  size_t klen;
  int64_t amount;
  uint64_t hold_ms;
  enum reservation_state end; /* the new state, when confirming or cancelling */
  struct plan_result result;
  const struct conditional_write *also;
  struct prefetch_set *prefetched;
};

static void show_left(struct asked *a, int64_t left) {
  a->result.added[0] = left;
  a->result.added_n = 1;
}

static int can_be_new(struct write_view *v, const dw_token *id) {
  const uint64_t made = token_ms(id->bytes), now = write_view_now_ms(v);
  if (made > now + RESERVATION_AHEAD_MS)
    return token_fail_stale(
        "nothing was done: the timestamp in the reservation id is %llu s ahead of the cluster's clock, and "
        "the limit is %llu s. Check the client's clock",
        (ull)(made - now) / 1000, RESERVATION_AHEAD_MS / 1000);
  if (made + RESERVATION_KEPT_MS > now) return token_check_not_revoked(v, id);
  return token_fail_stale(
      "nothing was done now, and the outcome of any earlier attempt is unknown: the reservation id is %llu "
      "s old, and reservations are remembered for only %llu s after they end",
      (ull)(now - made) / 1000, RESERVATION_KEPT_MS / 1000);
}

static int again(struct write_view *v, struct asked *a, const struct reservation *r) {
  if (r->amount && (r->amount != a->amount || r->key.len != a->klen || memcmp(r->key.data, a->key, a->klen) != 0))
    return dw_fail(DW_INVALID,
                   "nothing was done: this reservation id was already used for a different key or amount, at LSN %llu",
                   (ull)r->reserved);
  if (r->amount) show_left(a, r->left);
  write_view_mark_retry(v, r->reserved);
  return DW_OK;
}

static int reserve(struct write_view *v, dw_batch *out, struct asked *a, struct reservation *r) {
  struct counter_deltas notes = {.n = 0};
  const uint64_t now = write_view_now_ms(v);
  struct value_head head = {0};
  int rc = can_be_new(v, a->id);
  if (rc == DW_OK) rc = write_view_get(v, NS_USER, a->key, a->klen, see_head, &head);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (head.deadline_ms) return dw_fail(DW_INVALID, "nothing was done: cannot reserve from a counter that has a TTL");
  rc = counter_reserve(v, out, a->key, a->klen, a->amount, &r->left, &notes);
  if (rc == DW_OK || rc == DW_CONFLICT) show_left(a, r->left);
  if (rc == DW_CONFLICT) return token_check_conflict(v, a->id);
  if (rc == DW_OK) rc = write_view_use_token(v, a->id);
  if (rc == DW_OK) rc = buf_append(&r->key, a->key, a->klen);
  if (rc) return rc;
  r->state = RESERVATION_HELD;
  r->due_ms = now + a->hold_ms;
  r->amount = a->amount;
  r->reserved = write_view_lsn(v);
  rc = put(v, out, r);
  return rc ? rc : counter_write_deltas(v, out, &notes);
}

static int decide_reserve(void *arg, struct write_view *v, dw_batch *out) {
  struct asked *a = arg;
  struct reservation r = {.state = 0};
  a->result = (struct plan_result){.failed = UINT32_MAX};
  write_view_use_prefetched(v, a->prefetched);
  int rc = reservation_get_for_client(v, a->id, &r);
  if (rc == DW_OK)
    rc = again(v, a, &r);
  else if (rc == DW_NOT_FOUND)
    rc = reserve(v, out, a, &r);
  buf_free(&r.key);
  return rc || !a->also ? rc : a->also->decide(a->also->arg, v, out);
}

static int check_id(const dw_token *id) {
  if (token_valid(id)) return DW_OK;
  return dw_fail(DW_INVALID, "invalid reservation id: it must be a version 7 (time-ordered) UUID");
}

static int run(struct asked *a, const dw_write_options *wo, write_decide_fn decide, dw_lsn *lsn) {
  dw_lsn at = 0;
  const struct conditional_write write = {decide, a};
  const int rc = a->end ? reservation_write(a->e, wo, a->id, &write, &at)
                        : conditional_write_key(a->e, wo, a->key, a->klen, &write, &at);
  prefetch_set_free(a->prefetched);
  plan_result_finish(&a->result, rc, at);
  if (lsn) *lsn = at;
  return rc;
}

int reservation_take(dw_engine *e, const dw_write_options *wo, const dw_token *id, const void *key, size_t klen,
                     int64_t amount, uint64_t hold_ms, const struct conditional_write *also, dw_lsn *lsn) {
  struct asked a = {e, id, key, klen, amount, hold_ms, 0, {.failed = UINT32_MAX}, also, NULL};
  if (lsn) *lsn = 0;
  if (!e || !id) return dw_fail_null("dw_reserve", e ? "the id" : "the engine");
  int rc = check_id(id);
  if (rc == DW_OK) rc = batch_check_key(key, klen);
  if (rc == DW_OK && amount < 1)
    rc = dw_fail(DW_INVALID, "cannot reserve an amount of %lld: the amount must be at least 1", (long long)amount);
  if (rc == DW_OK && (hold_ms < 1 || hold_ms > DW_MAX_HOLD_MS))
    rc = dw_fail(DW_INVALID, "cannot hold a reservation for %llu ms: the duration must be between 1 and %llu ms",
                 (ull)hold_ms, (ull)DW_MAX_HOLD_MS);
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  if (engine_role(e) == DW_PRIMARY) rc = engine_format_ahead(e, true);
  if (rc == DW_OK) prefetch_now(e, &a.prefetched, NS_USER, key, klen);
  if (rc == DW_OK) rc = run(&a, wo, decide_reserve, lsn);
  engine_call_end(e, call);
  return rc;
}

int dw_reserve(dw_engine *e, const dw_write_options *wo, const dw_token *id, const void *key, size_t klen,
               int64_t amount, uint64_t hold_ms, dw_lsn *lsn) {
  CANCEL_GUARD;
  return reservation_take(e, wo, id, key, klen, amount, hold_ms, NULL, lsn);
}

/* ---- confirming and cancelling ----------------------------------------------------------------------- */

static int refuse(const struct reservation *r) {
  static const char *const what[] = {[RESERVATION_HELD] = "has expired",
                                     [RESERVATION_CONFIRMED] = "was already confirmed",
                                     [RESERVATION_CANCELLED] = "was already cancelled",
                                     [RESERVATION_EXPIRED] = "has expired"};
  return dw_fail(DW_CONFLICT, "nothing was done: the reservation %s", what[r->state]);
}

static int does_not_exist(void) {
  return dw_fail(DW_NOT_FOUND, "nothing was done: the reservation does not exist, or it ended more than a day ago");
}

int reservation_fail_missing(struct write_view *v, const dw_token *id) {
  const int rc = write_view_check_token(v, id);
  return rc ? rc : does_not_exist();
}

static int decide_end(void *arg, struct write_view *v, dw_batch *out) {
  struct asked *a = arg;
  struct reservation r = {.state = 0};
  struct counter_deltas notes = {.n = 0};
  int rc = reservation_get_for_client(v, a->id, &r);
  const bool confirms = a->end == RESERVATION_CONFIRMED;
  if (rc == DW_OK && !r.amount && r.state != RESERVATION_CONFIRMED) {
    rc = does_not_exist(); /* it was erased */
  } else if (rc == DW_NOT_FOUND) {
    rc = reservation_fail_missing(v, a->id);
  } else if (rc == DW_OK && r.state == RESERVATION_HELD && !(confirms && write_view_now_ms(v) >= r.due_ms)) {
    rc = write_view_check_reservation(v, r.key.data, r.key.len, r.reserved, !confirms);
    if (rc == DW_OK) rc = reservation_end(a->e, v, out, &r, a->end, &notes);
    if (rc == DW_OK) rc = counter_write_deltas(v, out, &notes);
  } else if (rc == DW_OK && (r.state == a->end || (!confirms && r.state == RESERVATION_EXPIRED))) {
    write_view_mark_retry(v, r.ended); /* cancelling an expired reservation succeeds: the effect is the same */
  } else if (rc == DW_OK) {
    rc = refuse(&r);
  }
  buf_free(&r.key);
  return rc || !a->also ? rc : a->also->decide(a->also->arg, v, out);
}

int reservation_finish(dw_engine *e, const dw_write_options *wo, const dw_token *id, enum reservation_state how,
                       const struct conditional_write *also, dw_lsn *lsn) {
  struct asked a = {.e = e, .id = id, .end = how, .result = {.failed = UINT32_MAX}, .also = also};
  const char *call = how == RESERVATION_CONFIRMED ? "dw_confirm" : "dw_cancel";
  if (lsn) *lsn = 0;
  if (!e || !id) return dw_fail_null(call, e ? "the id" : "the engine");
  int rc = check_id(id);
  if (rc) return rc;
  /* Ending a reservation frees what others wait for, so overload refuses it last. */
  const enum write_priority before = write_source_of_thread.priority;
  write_source_of_thread.priority = admission_priority(e, PRIORITY_CRITICAL);
  rc = run(&a, wo, decide_end, lsn);
  write_source_of_thread.priority = before;
  return rc;
}

int dw_confirm(dw_engine *e, const dw_write_options *wo, const dw_token *id, dw_lsn *lsn) {
  CANCEL_GUARD;
  return reservation_finish(e, wo, id, RESERVATION_CONFIRMED, NULL, lsn);
}

int dw_cancel(dw_engine *e, const dw_write_options *wo, const dw_token *id, dw_lsn *lsn) {
  CANCEL_GUARD;
  return reservation_finish(e, wo, id, RESERVATION_CANCELLED, NULL, lsn);
}
