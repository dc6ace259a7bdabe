/* Finds and deletes the records that hold erased keys or their values. It knows only the keys' hashes, so any primary
 * can continue the work. */
#include "engine/collections/encoding.h"
#include "engine/collections/split_string.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/key_guard.h"
#include "engine/conditional/key_restrictions.h"
#include "engine/conditional/long_write.h"
#include "engine/core/access.h"
#include "engine/erasure/internal.h"
#include "engine/collections/peek.h"
#include "engine/expiry/ttl.h"
#include "engine/format/features.h"
#include "engine/merge/state.h"
#include "engine/prepared/prepared.h"
#include "engine/prepared/record.h"
#include "engine/read/snapshot.h"
#include "engine/shard/shard.h"
#include "engine/txn/reservations.h"
#include "engine/txn/token_internal.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define KEYS_PER_WRITE 512u
#define BYTES_PER_WRITE (1u << 20)

/* Another primary may have written the keys between two epochs of this node. */
int cleanup_begin_repair(const struct cleanup *c, struct write_view *v) {
  write_view_be_repair(v);
  return write_view_epoch(v) == c->repair_epoch ? DW_OK : dw_fail(DW_STALE, "a new epoch has begun meanwhile");
}

static int decide_queued(void *arg, struct write_view *v, dw_batch *out) {
  struct cleanup *c = arg;
  struct slice key;
  int rc = out->tag ? DW_OK : write_view_require_format_2(v);
  write_view_skip_guard(v);
  if (rc == DW_OK && c->repair_epoch) rc = cleanup_begin_repair(c, v);
  for (struct slice rest = buf_slice(&c->queued); rc == DW_OK && take_bytes(&rest, &key);)
    rc = c->decide(c, v, out, key);
  if (rc == DW_OK && out->ops && ns_is_database(c->ns)) rc = shard_restart_moves(v);
  return rc || !c->finish ? rc : c->finish(v, out);
}

static int note_result(struct cleanup *c, int rc) {
  c->may_have_written |= rc == DW_OK || dw_error()->in_doubt;
  return rc;
}

int cleanup_flush(struct cleanup *c) {
  const struct conditional_write write = {decide_queued, c};
  if (!c->queued_count) return DW_OK;
  const bool may_have_copies = shard_in_use(c->e) && ns_is_database(c->ns) && !c->restoring;
  int rc = may_have_copies ? note_result(c, erasure_delete_copies(c)) : DW_OK;
  if (rc == DW_OK) rc = note_result(c, conditional_write(c->e, c->options, NULL, &write, NULL));
  c->queued_cost = c->queued.len = c->queued_count = 0;
  return rc;
}

void cleanup_postpone(struct cleanup *c, dw_lsn recorded_lsn, const char *reason) {
  c->waiting_lsn = c->waiting.text[0] ? least(c->waiting_lsn, recorded_lsn) : recorded_lsn;
  erasure_set_reason(&c->waiting, "%s", reason);
}

int cleanup_queue(struct cleanup *c, struct slice key) {
  uint8_t length[VARINT64_BYTES];
  int rc = buf_append(&c->queued, length, varint64_put(length, key.n));
  if (rc == DW_OK) rc = buf_append(&c->queued, key.data, key.n);
  return rc || (++c->queued_count < KEYS_PER_WRITE && c->queued.len < BYTES_PER_WRITE) ? rc : cleanup_flush(c);
}

struct scanning {
  struct cleanup *c;
  erasure_visit_fn visit;
  unsigned visited;
};

static int visit_unless_closing(void *arg, struct slice key, struct slice value) {
  struct scanning *s = arg;
  const int rc = ++s->visited % 4096 ? DW_OK : engine_goes_on(s->c->e);
  return rc ? rc : s->visit(s->c, key, value);
}

int cleanup_scan(struct cleanup *c, struct slice prefix, erasure_visit_fn visit) {
  const int rc = erasure_scan(c->snapshot, c->ns, prefix, visit_unless_closing, &(struct scanning){c, visit, 0});
  return rc ? rc : cleanup_flush(c);
}

int cleanup_decide_delete(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice key) {
  (void)v;
  return batch_delete_in(out, c->ns, key.data, key.n);
}

/* ---- the keys of a restored cluster ---------------------------------------------------------------- */

static int visit_key(void *arg, struct slice key, struct slice value) {
  struct cleanup *c = arg;
  struct erasure *r;
  (void)value;
  int rc = erasure_set_match(c->set, key.data, key.n, &r);
  if (rc || !r || r->remote) return rc;
  const enum later_part part = later_writes_find(c->later, c->ns, key);
  const uint64_t kept = c->kept;
  c->kept += part == LATER_WHOLE_KEY;
  if (part != LATER_WHOLE_KEY) rc = cleanup_queue(c, key);
  if (rc == DW_OK && part == LATER_ELEMENTS) rc = cleanup_flush(c); /* one collection may fill a commit */
  r->keys += c->kept == kept;
  r->kept_keys += c->repair_epoch && c->kept != kept;
  return rc;
}

static int decide_restored_key(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice key) {
  bool kept;
  if (later_writes_find(c->later, c->ns, key) == LATER_NOTHING) return cleanup_decide_delete(c, v, out, key);
  const int rc = later_writes_remove_older(c->later, &(struct keyspace){.log = v, .out = out}, c->ns, key, &kept);
  c->kept += kept;
  return rc;
}

/* The other clusters have erased the keys already, so the deletes need no merge records and no `home`. */
static int bypass_merge_rules(struct write_view *v, dw_batch *out) {
  struct merge *m;
  (void)out;
  return merge_begin(v, &m);
}

struct lock_check {
  struct cleanup *c;
  uint64_t prepared_ms;
};

/* A range does not tell which keys it holds, and would keep them from being deleted. */
static int see_lock(void *arg, const dw_lock *l) {
  const struct lock_check *k = arg;
  struct erasure *r = NULL;
  const int rc = l->is_range ? DW_OK : erasure_set_match(k->c->set, l->key.data, l->key.size, &r);
  return rc == DW_OK && (l->is_range || (r && (r->remote || k->prepared_ms <= r->requested_ms))) ? DW_CONFLICT : rc;
}

static int keep_locked_key(void *arg, const dw_lock *l) {
  struct cleanup *c = arg;
  struct erasure *r = NULL;
  const int rc = l->is_range ? DW_OK : erasure_set_match(c->set, l->key.data, l->key.size, &r);
  return rc || !r ? rc
                  : later_writes_add_key(c->later, database_ns(l->database), (struct slice){l->key.data, l->key.size});
}

static int discard(dw_engine *e, const dw_prepared *p) {
  const int rc = prepared_discard(e, &p->id);
  if (rc == DW_OK)
    engine_log(e, DW_LOG_WARN,
               "the prepared transaction %s was dropped, because it holds an erased key. If it has committed in other "
               "clusters, apply its other writes again",
               prepared_id_text(&p->id).text);
  return rc;
}

/* Drops a prepared transaction that may hold an erased key. Its commit would bring the key back. One that was prepared
 * after the erasure is a later write, and its keys cannot be changed while it holds them. */
static int abort_if_erased(void *arg, const dw_prepared *p) {
  struct cleanup *c = arg;
  const bool is_later = c->later->start && p->prepared_ms >= c->later->start->wall_ns / 1000000u;
  int rc = is_later ? DW_OK : dw_prepared_locks(c->e, NULL, &p->id, see_lock, &(struct lock_check){c, p->prepared_ms});
  if (rc == DW_OK) rc = dw_prepared_locks(c->e, NULL, &p->id, keep_locked_key, c);
  return rc == DW_CONFLICT ? discard(c->e, p) : rc == DW_NOT_FOUND ? DW_OK : rc; /* someone else may have aborted it */
}

static int scan_databases(struct cleanup *c, erasure_visit_fn visit) {
  int rc = DW_OK;
  for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) {
    c->ns = database_ns(db);
    rc = cleanup_scan(c, (struct slice){0}, visit);
  }
  return rc;
}

static int delete_restored_keys(struct cleanup *c) {
  const int rc = erasure_set_count(c->set) ? prepared_each(c->e, NULL, abort_if_erased, c) : DW_OK;
  /* The remaining transactions' keys stay. A delete may have to wait for one that holds a range. */
  if (rc == DW_OK && c->repair_epoch) key_restriction_set(c->e, RESTRICTION_SUSPENDED_COMMITS, false);
  c->decide = decide_restored_key;
  c->finish = bypass_merge_rules;
  return rc ? rc : scan_databases(c, visit_key);
}

static int refuse_erased_key(void *arg, struct slice key, struct slice value) {
  struct cleanup *c = arg;
  struct erasure *r;
  (void)value;
  const int rc = erasure_set_match(c->set, key.data, key.n, &r);
  return rc || !r ? rc : DW_CONFLICT;
}

static int refuse_erased_lock(void *arg, const dw_prepared *p) {
  struct cleanup *c = arg;
  const int rc = dw_prepared_locks(c->e, NULL, &p->id, see_lock, &(struct lock_check){c, p->prepared_ms});
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int check_no_keys(struct cleanup *c) {
  const int rc = prepared_each(c->e, NULL, refuse_erased_lock, c);
  return rc ? rc : scan_databases(c, refuse_erased_key);
}

/* ---- prepared transactions that another cluster's erasure finds ------------------------------------- */

struct holder_search {
  struct cleanup *c;
  const dw_prepared *prepared;
  struct erasure *found;
};

static int find_remote_erasure(void *arg, const dw_lock *l) {
  struct holder_search *s = arg;
  struct erasure *r = NULL;
  const int rc = l->is_range ? DW_OK : erasure_set_match(s->c->set, l->key.data, l->key.size, &r);
  if (r && r->remote && !r->earlier_peers && s->prepared->prepared_ms <= r->recorded_ms) s->found = r;
  return rc;
}

/* Its commit would count as a later write, so the first pass reports the key. The purge must wait for its end. */
static int visit_prepared(void *arg, const dw_prepared *p) {
  struct holder_search s = {.c = arg, .prepared = p};
  const int rc = dw_prepared_locks(s.c->e, NULL, &p->id, find_remote_erasure, &s);
  if (rc || !s.found) return rc == DW_NOT_FOUND ? DW_OK : rc;
  if (s.c->offline) return discard(s.c->e, p);
  if (s.found->stage == ERASURE_RECEIVED)
    s.found->kept_keys++;
  else
    cleanup_postpone(s.c, s.found->recorded_lsn, "a prepared transaction that holds one of the keys");
  return DW_OK;
}

/* ---- the elements of large collections ------------------------------------------------------------- */

static int visit_element(void *c, struct slice key, struct slice value) {
  (void)value;
  return cleanup_queue(c, key);
}

/* Returns DW_NOT_FOUND unless the snapshot has the key and, if an id is given, the key refers to that collection. An
 * expired key counts, because a prepared transaction or a write that is not applied yet may renew it. */
static int find_stored(struct cleanup *c, uint8_t ns, struct slice key, const struct slice *id) {
  struct buf end = {0};
  struct collection_summary found;
  dw_iter *it = NULL;
  size_t n;
  int rc = buf_splice(&end, 0, 0, (const struct slice[]){key, {(const uint8_t *)"", 1}}, 2);
  split_reads.need = SPLIT_METADATA;
  if (rc == DW_OK)
    rc = engine_snapshot_iter(c->snapshot, ns, &(dw_range){key.data, key.n, end.data, end.len}, true, &it);
  split_reads.need = SPLIT_WHOLE;
  if (rc == DW_OK) dw_iter_seek_first(it);
  if (rc == DW_OK && !dw_iter_valid(it) && (rc = dw_iter_status(it)) == DW_OK) rc = DW_NOT_FOUND;
  if (rc == DW_OK && id) {
    const struct value_head head = {.type = engine_iter_type(it)};
    const char *value = dw_iter_value(it, &n);
    if (!head.type || (collection_peek(&head, value, n, &found) && !slice_equal(found.id, *id))) rc = DW_NOT_FOUND;
  }
  dw_iter_destroy(it);
  buf_free(&end);
  return rc;
}

/* The sweep deletes such orphans too, but only when it is due. The name in the owner record proves nothing: an orphan
 * may be an abandoned copy of any key, or an earlier copy of a key that was renamed since. */
static int visit_owner(void *arg, struct slice id, struct slice owner) {
  struct cleanup *c = arg;
  dw_lsn began;
  if (owner.n <= 1) return DW_OK;
  int rc = find_stored(c, owner.data[0], (struct slice){owner.data + 1, owner.n - 1}, &id);
  if (rc != DW_NOT_FOUND) return rc;
  if (!c->offline && collection_may_be_unfinished(id, c->unfinished_bound, &began)) {
    cleanup_postpone(c, began + 1, "a long command that began before the erasure");
    return DW_OK;
  }
  struct cleanup elements = {.e = c->e, .snapshot = c->snapshot, .ns = NS_ELEMENTS, .decide = cleanup_decide_delete};
  rc = cleanup_scan(&elements, id, visit_element);
  buf_free(&elements.queued);
  return rc ? rc : cleanup_queue(c, id);
}

/* ---- reservations ---------------------------------------------------------------------------------- */

static int visit_reservation(void *arg, struct slice key, struct slice value) {
  struct cleanup *c = arg;
  struct reservation held = {0};
  struct erasure *r = NULL;
  if (key.n != 1 + RESERVATION_ID_BYTES) return DW_OK; /* an entry of the due-time index */
  int rc = reservation_read((const char *)value.data, value.n, &held);
  if (rc == DW_OK && held.amount) rc = erasure_set_match(c->set, held.key.data, held.key.len, &r);
  if (r && c->restoring && later_writes_find(c->later, NS_USER, buf_slice(&held.key)) == LATER_WHOLE_KEY) r = NULL;
  /* Another cluster's erasure may have left the counter, because it is not linked or has a newer value. So may one that
   * was applied again. */
  if (rc == DW_OK && r && (r->remote || (r->kept_keys && !r->linked))) {
    rc = find_stored(c, NS_USER, buf_slice(&held.key), NULL);
    if (rc == DW_OK) r = NULL;
    if (rc == DW_NOT_FOUND) rc = DW_OK;
  }
  buf_free(&held.key);
  return rc || !r || held.reserved > r->recorded_lsn ? rc : cleanup_queue(c, (struct slice){key.data + 1, key.n - 1});
}

static int decide_reservation(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice id) {
  struct reservation held = {0};
  (void)c;
  int rc = reservation_get(v, id.data, &held);
  if (rc == DW_OK) rc = reservation_anonymize(v, out, &held);
  buf_free(&held.key);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* ---- the replies that are stored under idempotency tokens ------------------------------------------ */

/* A token does not say which keys its reply came from, so all earlier replies must go. A client that is still retrying
 * gets the minimum retention of a token first. */
static int visit_token(void *arg, struct slice token, struct slice value) {
  struct cleanup *c = arg;
  struct token_record t;
  const int rc = token.n == TOKEN_BYTES ? token_record_see(&t, (const char *)value.data, value.n) : DW_NOT_FOUND;
  if (rc || !token_has_reply(&t, value.n)) return rc == DW_NOT_FOUND ? DW_OK : rc;
  uint64_t used_ms = UINT64_MAX;
  for (size_t i = 0; i < erasure_set_count(c->set); i++) {
    const struct erasure *r = erasure_set_at(c->set, i);
    if (t.lsn < r->recorded_lsn) used_ms = least(used_ms, least(token_ms(token.data), r->recorded_ms));
  }
  if (used_ms == UINT64_MAX) return DW_OK;
  if (c->restoring || c->now_ms >= used_ms + TOKEN_MIN_KEEP_MS) return cleanup_queue(c, token);
  cleanup_postpone(c, t.lsn, "stored replies of idempotency tokens to become a minute old");
  return DW_OK;
}

static int visit_missed_reply(void *erasure, struct slice token, struct slice value) {
  const struct erasure *r = erasure;
  struct token_record t;
  if (token.n != TOKEN_BYTES || token_record_see(&t, (const char *)value.data, value.n)) return DW_OK;
  if (token_ms(token.data) > r->recorded_ms + TOKEN_AHEAD_MS) return DW_NOT_FOUND;
  return t.lsn < r->recorded_lsn && token_has_reply(&t, value.n) ? DW_CONFLICT : DW_OK;
}

int cleanup_find_missed_reply(dw_snapshot *snapshot, struct erasure *r, bool *found) {
  const int rc = erasure_scan(snapshot, NS_TOKENS, (struct slice){0}, visit_missed_reply, r);
  *found = rc == DW_CONFLICT;
  return *found || rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int decide_token(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice token) {
  (void)c;
  return token_drop_reply(v, token.data, out);
}

/* ---- the hints for expiry -------------------------------------------------------------------------- */

struct hints {
  bool hinted[UINT8_MAX + 1], used[UINT8_MAX + 1]; /* by the first byte of a key */
  bool any;
};

static int note_hint(void *arg, struct slice hint, struct slice value) {
  struct hints *h = arg;
  (void)value;
  if (hint.n == TTL_HINT_BYTES) h->any = h->hinted[hint.data[1]] = true;
  return DW_OK;
}

static int find_used_bytes(struct cleanup *c, uint8_t ns, struct hints *h) {
  dw_iter *it;
  size_t n;
  int rc = engine_snapshot_iter(c->snapshot, ns, NULL, true, &it);
  if (rc) return rc;
  for (unsigned next = 0; next <= UINT8_MAX; next++) {
    dw_iter_seek(it, &(uint8_t){(uint8_t)next}, 1);
    if (!dw_iter_valid(it)) break;
    next = *(const uint8_t *)dw_iter_key(it, &n);
    h->used[next] = true;
  }
  rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

static int decide_hint(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice hint) {
  (void)v;
  return batch_put_in(out, c->ns, hint.data, hint.n, NULL, 0);
}

/* A hint for a byte with which no key begins may be what is left of an erased key. Writers rely on it, so it cannot be
 * deleted. Instead, all such bytes get a hint. Those that have one are logged too, or the gaps would show them. */
static int disguise_hints(struct cleanup *c, uint8_t ns) {
  struct hints h = {0};
  bool with = false, without = false;
  int rc = erasure_scan(c->snapshot, NS_DEADLINES, (struct slice){&ns, 1}, note_hint, &h);
  if (rc || !h.any || (rc = find_used_bytes(c, ns, &h))) return rc;
  for (unsigned i = 0; i <= UINT8_MAX; i++) {
    with |= !h.used[i] && h.hinted[i];
    without |= !h.used[i] && !h.hinted[i];
  }
  c->ns = NS_DEADLINES;
  c->decide = decide_hint;
  for (unsigned i = 0; rc == DW_OK && with && without && i <= UINT8_MAX; i++)
    if (!h.used[i]) rc = cleanup_queue(c, (struct slice){(const uint8_t[]){ns, (uint8_t)i}, TTL_HINT_BYTES});
  return rc ? rc : cleanup_flush(c);
}

/* ---- the passes ------------------------------------------------------------------------------------ */

static int run_pass(struct cleanup *c, int (*pass)(struct cleanup *)) {
  c->unfinished_bound = long_writes_bound(c->e);
  int rc = dw_snapshot_create(c->e, &(dw_read_options){.consistency = DW_STRONG}, &c->snapshot);
  if (rc == DW_OK && c->repair_epoch) engine_snapshot_be_repair(c->snapshot);
  if (rc == DW_OK) rc = pass(c);
  dw_snapshot_destroy(c->snapshot);
  buf_free(&c->queued);
  c->snapshot = NULL;
  return rc;
}

static int delete_older(struct cleanup *c) {
  const int rc = c->restoring ? delete_restored_keys(c) : prepared_each(c->e, NULL, visit_prepared, c);
  return rc ? rc : linked_delete_older(c);
}

int cleanup_check_no_keys(struct cleanup *c) {
  return run_pass(c, check_no_keys);
}

int cleanup_delete_older(struct cleanup *c) {
  return run_pass(c, delete_older);
}

static int delete_other_records(struct cleanup *c) {
  static const struct {
    uint8_t ns;
    erasure_visit_fn visit;
    int (*decide)(struct cleanup *, struct write_view *, dw_batch *, struct slice);
  } kinds[] = {{NS_OWNERS, visit_owner, cleanup_decide_delete},
               {NS_RESERVATIONS, visit_reservation, decide_reservation},
               {NS_TOKENS, visit_token, decide_token}};
  int rc = DW_OK;
  c->finish = NULL;
  for (size_t i = 0; rc == DW_OK && i < sizeof kinds / sizeof *kinds; i++) {
    c->ns = kinds[i].ns;
    c->decide = kinds[i].decide;
    rc = cleanup_scan(c, (struct slice){0}, kinds[i].visit);
  }
  for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) rc = disguise_hints(c, database_ns(db));
  return rc ? rc : linked_clean(c);
}

int cleanup_other_records(struct cleanup *c) {
  int rc = c->restoring ? DW_OK : prepared_each(c->e, NULL, visit_prepared, c);
  if (rc == DW_OK) rc = run_pass(c, linked_delete_older_of_others);
  return rc ? rc : run_pass(c, delete_other_records);
}
