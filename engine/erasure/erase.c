/* The public calls. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/commit/failover_safety.h"
#include "engine/conditional/key_guard.h"
#include "engine/conditional/key_locks.h"
#include "engine/core/access.h"
#include "engine/core/cancel_guard.h"
#include "engine/core/live_options.h"
#include "engine/core/store_ref.h"
#include "engine/erasure/id_list.h"
#include "engine/erasure/interface/parts.h"
#include "engine/erasure/internal.h"
#include "engine/format/features.h"
#include "engine/maintenance/archive_hooks.h"
#include "engine/shard/shard.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* ---- listing --------------------------------------------------------------------------------------- */

const char *erasure_state_name(dw_erasure_state state) {
  static const char *const names[] = {"deleting", "purging", "purged", "complete"};
  return names[state];
}

/* `facts` is NULL for a closed erasure. */
static void describe(const struct erasure *r, const struct erasure_facts *facts, dw_erasure *out) {
  struct erasure_reason reason = {""};
  if (facts) (void)erasure_next(r, facts, &reason);
  *out = (dw_erasure){.state = !facts                        ? DW_ERASURE_COMPLETE
                               : r->stage == ERASURE_PURGED  ? DW_ERASURE_PURGED
                               : r->stage == ERASURE_CLEANED ? DW_ERASURE_PURGING
                                                             : DW_ERASURE_DELETING,
                      .prefix = r->prefix_len != 0,
                      .remote = r->remote,
                      .keys = r->keys,
                      .requested_ms = r->requested_ms,
                      .purged_ms = r->purged_ms,
                      .lsn = r->recorded_lsn,
                      .purged_lsn = r->purged_lsn};
  hash128_hex(&r->id, out->id);
  snprintf(out->waiting_for, sizeof out->waiting_for, "%s", reason.text);
}

static int newest_first(const void *x, const void *y) {
  const struct erasure *a = x, *b = y;
  return (a->recorded_lsn < b->recorded_lsn) - (a->recorded_lsn > b->recorded_lsn);
}

/* Open erasures have no limit, and pile up while a node is away. The status shares a thread with the health checks. */
#define STATUS_SAMPLE 256u

struct listing {
  dw_erasure *out;
  size_t cap, count;
  uint64_t oldest_ms;
  bool sample; /* read at most STATUS_SAMPLE open erasures */
};

static int list_part(dw_engine *e, dw_snapshot *snapshot, bool closed, struct listing *l) {
  struct erasure_set set = {0};
  struct gathered_facts *g = NULL;
  int rc = l->sample ? erasure_load_some_open(snapshot, STATUS_SAMPLE, &set) : erasure_load(snapshot, closed, &set);
  const size_t n = erasure_set_count(&set);
  if (rc == DW_OK && n && !closed) rc = erasure_gather_facts(e, snapshot, &g);
  if (n) qsort(set.bytes.data, n, sizeof(struct erasure), newest_first);
  for (size_t i = 0; rc == DW_OK && i < n; i++, l->count++) {
    const struct erasure *r = erasure_set_at(&set, i);
    l->oldest_ms = least(l->oldest_ms, r->recorded_ms);
    if (l->count < l->cap) describe(r, g ? &g->facts : NULL, &l->out[l->count]);
  }
  free(g);
  buf_free(&set.bytes);
  return rc;
}

static int list(dw_engine *e, bool closed_too, struct listing *l) {
  dw_snapshot *snapshot = NULL;
  const unsigned call = engine_call_begin(e);
  int rc = dw_snapshot_create(e, NULL, &snapshot);
  if (rc == DW_OK) rc = list_part(e, snapshot, false, l);
  if (rc == DW_OK && closed_too) rc = list_part(e, snapshot, true, l);
  dw_snapshot_destroy(snapshot);
  engine_call_end(e, call);
  return rc;
}

int dw_erasure_list(dw_engine *e, dw_erasure *out, size_t cap, size_t *count) {
  CANCEL_GUARD;
  struct listing l = {out, cap, 0, UINT64_MAX, false};
  if (!e || !count || (cap && !out)) return dw_fail_null("dw_erasure_list", e ? "an output pointer" : "the engine");
  const int rc = engine_ours(e) ? DW_INVALID : list(e, true, &l);
  *count = l.count;
  return rc;
}

int erasures_list_open(dw_engine *e, dw_erasure *out, size_t cap, size_t *count, uint64_t *total, uint64_t *oldest_ms) {
  struct listing l = {out, cap, 0, UINT64_MAX, true};
  struct erasure_summary s = {0};
  int rc = erasure_summary_applied(e, &s);
  if (rc == DW_OK && s.open) rc = list(e, false, &l);
  if (l.count == STATUS_SAMPLE && s.open > STATUS_SAMPLE) {
    const uint64_t of_all_ms = atomic_load(&erasures_of(e)->oldest_open_ms);
    if (of_all_ms) l.oldest_ms = least(l.oldest_ms, of_all_ms);
    l.count = (size_t)s.open;
  }
  *count = l.count;
  *total = s.total;
  *oldest_ms = l.oldest_ms;
  return rc;
}

static int get(dw_engine *e, const struct hash128 *id, dw_erasure *out) {
  struct keyspace k = {0};
  struct gathered_facts *g = NULL;
  struct erasure r;
  bool closed = false;
  int rc = dw_snapshot_create(e, NULL, &k.snapshot);
  if (rc == DW_OK) rc = erasure_get(&k, id, &r, &closed);
  if (rc == DW_OK && !closed) rc = erasure_gather_facts(e, k.snapshot, &g);
  if (rc == DW_OK) describe(&r, g ? &g->facts : NULL, out);
  free(g);
  dw_snapshot_destroy(k.snapshot);
  return rc;
}

static int parse_id(const char *id, struct hash128 *out) {
  static const char digits[] = "0123456789abcdef";
  *out = (struct hash128){{0}};
  if (strlen(id) != DW_ERASURE_ID_BYTES - 1 || id[strspn(id, digits)])
    return dw_fail(DW_INVALID, "the id of an erasure has 32 hex digits");
  for (size_t i = 0; id[i]; i++) out->b[i / 2] = (uint8_t)(out->b[i / 2] << 4 | (strchr(digits, id[i]) - digits));
  return DW_OK;
}

int dw_erasure_get(dw_engine *e, const char *id, dw_erasure *out) {
  CANCEL_GUARD;
  struct hash128 parsed;
  if (!e || !id || !out) return dw_fail_null("dw_erasure_get", e ? "the id or the output pointer" : "the engine");
  if (engine_ours(e) || parse_id(id, &parsed)) return DW_INVALID;
  const unsigned call = engine_call_begin(e);
  const int rc = get(e, &parsed, out);
  engine_call_end(e, call);
  return rc == DW_NOT_FOUND ? dw_fail(rc, "this node has no erasure %s", id) : rc;
}

static int list_unpurged(dw_engine *e, const struct hash128 *id, dw_unpurged_node *out, size_t cap, size_t *count) {
  struct keyspace k = {0};
  struct erasure r;
  bool closed;
  struct roster *roster = malloc(sizeof *roster);
  if (!roster) return dw_fail_nomem(sizeof *roster);
  int rc = dw_snapshot_create(e, NULL, &k.snapshot);
  if (rc == DW_OK) rc = erasure_get(&k, id, &r, &closed);
  if (rc == DW_OK) rc = erasure_roster_applied(e, roster);
  for (const struct roster_node *n = roster->node; rc == DW_OK && n < roster->node + roster->count; n++) {
    if (!erasure_lacks_node(&r, n) || (*count)++ >= cap) continue;
    *out = (dw_unpurged_node){.node_id = n->id};
    memcpy(out++->address, n->address, sizeof n->address);
  }
  dw_snapshot_destroy(k.snapshot);
  free(roster);
  return rc;
}

int dw_erasure_unpurged_nodes(dw_engine *e, const char *id, dw_unpurged_node *out, size_t cap, size_t *count) {
  CANCEL_GUARD;
  struct hash128 parsed;
  if (!e || !id || !count || (cap && !out))
    return dw_fail_null("dw_erasure_unpurged_nodes", e ? "the id or an output pointer" : "the engine");
  if (engine_ours(e) || parse_id(id, &parsed)) return DW_INVALID;
  *count = 0;
  const unsigned call = engine_call_begin(e);
  const int rc = list_unpurged(e, &parsed, out, cap, count);
  engine_call_end(e, call);
  return rc == DW_NOT_FOUND ? dw_fail(rc, "this node has no erasure %s", id) : rc;
}

/* Sorts the erasures of one name together, the latest first. */
static int by_name(const void *x, const void *y) {
  const struct erasure *a = x, *b = y;
  const int order = memcmp(a->digest, b->digest, sizeof a->digest);
  return order ? order : (a->requested_ms < b->requested_ms) - (a->requested_ms > b->requested_ms);
}

static int find_kept_keys(struct erasure_set *all, struct buf *list) {
  const size_t count = erasure_set_count(all);
  int rc = DW_OK;
  if (count) qsort(all->bytes.data, count, sizeof(struct erasure), by_name);
  for (size_t i = 0, first = 0; rc == DW_OK && i < count; i++) {
    const struct erasure *r = erasure_set_at(all, i);
    struct kept_keys kept = {.count = r->kept_keys};
    if (memcmp(r->digest, erasure_set_at(all, first)->digest, sizeof r->digest) != 0) first = i;
    for (size_t k = first; kept.count && k < i; k++)
      if (erasure_is_repeated_by(r, erasure_set_at(all, k))) kept.count = 0;
    hash128_hex(&r->id, kept.id);
    if (kept.count) rc = buf_append(list, &kept, sizeof kept);
  }
  id_list_sort(list, sizeof(struct kept_keys));
  return rc;
}

int erasures_kept_keys(dw_engine *e, struct buf *list) {
  struct erasure_set all = {0};
  int rc = erasures_changed(e, NULL, &(dw_lsn){0}, &all);
  if (rc == DW_OK) rc = find_kept_keys(&all, list);
  buf_free(&all.bytes);
  return rc;
}

uint64_t kept_keys_of(const struct buf *list, const char *id) {
  const struct kept_keys *k = id_list_find(list, sizeof *k, id);
  return k ? k->count : 0;
}

/* A caller asks for each erasure of a list, so the answers for all of them are cached until a record changes. */
static int count_kept_keys(dw_engine *e, const char *id, uint64_t *count) {
  struct erasures *x = erasures_of(e);
  struct kept_cache fresh = {.generation = engine_generation(e)};
  struct erasure_summary s;
  int rc = erasure_summary_applied(e, &s);
  if (rc) return rc;
  fresh.changed_lsn = s.changed_lsn;
  pthread_mutex_lock(&x->mu);
  const bool cached = x->kept.generation == fresh.generation && x->kept.changed_lsn == fresh.changed_lsn;
  *count = cached ? kept_keys_of(&x->kept.list, id) : 0;
  pthread_mutex_unlock(&x->mu);
  if (cached || (rc = erasures_kept_keys(e, &fresh.list))) {
    buf_free(&fresh.list);
    return rc;
  }
  *count = kept_keys_of(&fresh.list, id);
  pthread_mutex_lock(&x->mu);
  buf_free(&x->kept.list);
  x->kept = fresh;
  pthread_mutex_unlock(&x->mu);
  return DW_OK;
}

int dw_erasure_kept_keys(dw_engine *e, const char *id, uint64_t *count) {
  CANCEL_GUARD;
  if (!e || !id || !count)
    return dw_fail_null("dw_erasure_kept_keys", e ? "the id or the output pointer" : "the engine");
  int rc = dw_erasure_get(e, id, &(dw_erasure){0});
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  rc = count_kept_keys(e, id, count);
  engine_call_end(e, call);
  return rc;
}

/* ---- erasing --------------------------------------------------------------------------------------- */

#define PASSES_MAX 16u
#define FLUSHES_MAX 4u
#define LATE_DELETES_BYTES (1u << 20) /* in the record's commit; more take another pass */

struct request {
  struct cleanup deletes;      /* must be first */
  struct slice name, scanning; /* the second is the prefix of the current scan */
  bool prefix, shard_only;
  const uint8_t *tag;           /* may be NULL */
  bool unprotected;             /* an unknown peer can be promoted without the record */
  struct awaited_commit commit; /* of the record; its LSN is 0 unless it was logged */
  unsigned passes;              /* the finished passes over the keys */
  dw_point scanned;             /* the last pass has deleted the keys that existed here */
  struct erasure record;
};

static bool covers(const struct request *q, struct slice key) {
  const size_t n = q->prefix ? least(key.n, q->name.n) : erasure_owner_length(key.data, key.n);
  return slice_equal(key, q->name) || slice_equal((struct slice){key.data, n}, q->name);
}

/* For a single key, only the first key of a scan can match. */
static int visit_key(void *arg, struct slice key, struct slice value) {
  struct request *q = arg;
  (void)value;
  if (!q->prefix && key.n > q->scanning.n) return DW_NOT_FOUND;
  q->record.keys += !q->passes && !erasure_key_is_copy(q->deletes.e, key);
  const int rc = linked_make_room(&q->deletes, key);
  return rc ? rc : cleanup_queue(&q->deletes, key);
}

/* erasure_delete_copies has usually deleted a copy already. */
static int decide_key(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice key) {
  const int rc = erasure_key_is_copy(c->e, key)
                     ? write_view_get_expired(v, c->ns, key.data, key.n, write_view_ignore_value, NULL)
                     : DW_OK;
  return rc == DW_NOT_FOUND ? DW_OK : rc ? rc : cleanup_decide_delete(c, v, out, key);
}

/* A prepared transaction may hold a value for a key that does not exist yet, which no delete would wait for. */
static int decide_unlocked(void *arg, struct write_view *v, dw_batch *out) {
  const struct request *q = arg;
  (void)out;
  return write_view_await_key(v, q->name.data, q->name.n, q->prefix);
}

static int delete_in_all_databases(struct request *q, struct slice name) {
  struct cleanup *c = &q->deletes;
  int rc = DW_OK;
  q->scanning = name;
  for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) {
    c->ns = database_ns(db);
    if ((rc = cleanup_scan(c, name, visit_key)) == DW_NOT_FOUND) rc = cleanup_flush(c);
  }
  return rc;
}

static int delete_restore_copies(struct request *q) {
  struct buf name = {0};
  int rc = buf_append(&name, q->name.data, q->name.n);
  if (rc == DW_OK) rc = buf_append(&name, RESTORE_SUFFIX, strlen(RESTORE_SUFFIX));
  if (rc == DW_OK && name.len <= DW_MAX_KEY_BYTES) rc = delete_in_all_databases(q, (struct slice){name.data, name.len});
  buf_free(&name);
  return rc;
}

/* These are ordinary deletes, so merge rules, policies, feeds and client caches treat them as such. */
static int delete_keys(struct request *q) {
  struct cleanup *c = &q->deletes;
  int rc = dw_snapshot_create(c->e, &(dw_read_options){.consistency = DW_STRONG}, &c->snapshot);
  if (rc == DW_OK) rc = delete_in_all_databases(q, q->name);
  if (rc == DW_OK && !q->prefix && q->name.n) rc = delete_restore_copies(q);
  q->scanned = dw_snapshot_point(c->snapshot);
  q->passes++;
  dw_snapshot_destroy(c->snapshot);
  c->snapshot = NULL;
  buf_free(&c->queued);
  return rc;
}

struct late_keys {
  const struct request *q;
  struct write_view *v;
  dw_batch *out;
  int rc;
};

/* Returns true if the commit is full, or if the key is a copy, whose delete needs a commit of its own. */
static bool delete_late_key(void *arg, const struct logged_op *op) {
  struct late_keys *l = arg;
  const struct slice key = {op->key + 1, op->klen - 1};
  if (l->rc || op->to || !ns_is_database(op->key[0]) || !covers(l->q, key)) return false;
  const int rc = write_view_get_expired(l->v, op->key[0], key.data, key.n, write_view_ignore_value, NULL);
  if (rc == DW_OK && erasure_key_is_copy(l->q->deletes.e, key)) return true;
  if (rc != DW_NOT_FOUND) l->rc = rc ? rc : batch_delete_in(l->out, op->key[0], key.data, key.n);
  return !l->rc && l->out->body.len > LATE_DELETES_BYTES;
}

/* The filter hides every value from before the record, and none from after it. So the keys that were written during the
 * pass must go in the record's own commit. Returns DW_CONFLICT if they are too many or no longer tracked. */
static int delete_late_keys(const struct request *q, struct write_view *v, dw_batch *out) {
  struct late_keys l = {q, v, out, DW_OK};
  const int rc = write_view_check_since(v, &q->scanned, delete_late_key, &l);
  return rc ? rc : l.rc;
}

/* In async mode any peer can be promoted alone, also one that this node does not know and therefore does not expect. */
static bool unknown_peer_can_take_over(dw_engine *e, const struct write_view *v) {
  char address[KNOWN_ADDRESS_BYTES];
  return live_commit_defaults(write_view_options(v)).mode == DW_ASYNC && erasure_find_unknown_peer(e, address);
}

/* All of a cluster's erasures share one secret, so that a restore hashes each key only once. */
static int decide_record(void *arg, struct write_view *v, dw_batch *out) {
  struct request *q = arg;
  static const uint8_t none[CIPHER_KEY_BYTES];
  struct erasure_summary s = {0};
  q->commit.epoch = write_view_epoch(v);
  q->commit.copies = failover_safe_copies(q->deletes.e);
  q->unprotected = unknown_peer_can_take_over(q->deletes.e, v);
  write_view_skip_guard(v);
  int rc = q->shard_only ? DW_OK : erasure_check_only_shard(q->deletes.e);
  if (rc == DW_OK) rc = shard_restart_moves(v);
  if (rc == DW_OK) rc = erasure_summary_get(&(struct keyspace){.log = v}, &s);
  if (rc == DW_OK && memcmp(s.secret, none, sizeof none) != 0) memcpy(q->record.secret, s.secret, sizeof s.secret);
  if (rc == DW_OK) rc = erasure_set_name(&q->record, q->name.data, q->name.n, q->prefix);
  if (rc == DW_OK) rc = linked_describe(v, out, q->name, &q->record);
  if (rc == DW_OK) rc = erasure_put(v, out, &q->record, false);
  return rc ? rc : delete_late_keys(q, v, out);
}

static int delete_and_record(dw_engine *e, const dw_write_options *options, struct request *q) {
  while (q->passes < PASSES_MAX) {
    int rc = delete_keys(q);
    if (rc) return rc;
    rc = conditional_write(e, options, NULL, &(struct conditional_write){decide_record, q}, &q->commit.lsn);
    if (rc != DW_CONFLICT) return rc;
  }
  return dw_fail(DW_CONFLICT, "writes arrive faster than the erasure can check them; try again at a quieter time");
}

/* The deletes and the record must not depend on the end of the log alone, because a start cannot tell that it is gone.
 * A purge may replace the store during the flush, so the result is checked. A full disk must not fail an
 * erasure that the log has; the purge flushes the store once there is room. */
static int persist(dw_engine *e, dw_lsn lsn) {
  for (unsigned flushes = 0; flushes <= FLUSHES_MAX; flushes++) {
    struct wal_pos persisted;
    struct store_ref *ref = store_ref_get(e);
    int rc = ref->store->ops->marker(ref->store, true, &persisted);
    store_ref_put(ref);
    const bool done = rc || persisted.lsn >= lsn;
    if (!done) rc = erasure_flush_store(e);
    if (rc == DW_NO_SPACE) return DW_OK;
    if (done || rc) return rc ? dw_fail_prefix(rc, "cannot flush the store") : DW_OK;
  }
  return dw_fail(DW_TIMEOUT, "cannot flush the store, because it is being replaced");
}

static int erase(dw_engine *e, const dw_write_options *given, struct request *q) {
  struct env *env = engine_env(e);
  dw_write_options options = given ? *given : (dw_write_options){0};
  options.durability = DW_DURABILITY_DISK;
  if (engine_role(e) != DW_PRIMARY) return dw_fail(DW_READ_ONLY, "this node is not the primary: erase on the primary");
  int rc = q->shard_only ? DW_OK : erasure_check_only_shard(e);
  if (rc == DW_OK) rc = cipher_load();
  if (rc == DW_OK) rc = env->ops->random(env, &q->record.id, sizeof q->record.id);
  if (!(engine_features(e) & BLOCK_FEATURE_SHARDING))
    part_set_unsharded(&q->record.id);
  else if (q->tag || !q->shard_only)
    part_set_tag(&q->record.id, q->tag);
  if (!q->name.n) q->record.id = erasure_id_with(q->record.id, PURGE_ID_SUFFIX);
  if (rc == DW_OK) rc = env->ops->random(env, q->record.secret, sizeof q->record.secret);
  if (rc == DW_OK) rc = features_check(e, BLOCK_FEATURE_ERASURE);
  if (rc == DW_OK) rc = engine_format_ahead(e, true);
  if (rc == DW_OK && engine_features(e) & BLOCK_FEATURE_TWO_PHASE_COMMIT)
    rc = conditional_write(e, &options, NULL, &(struct conditional_write){decide_unlocked, q}, NULL);
  if (rc == DW_OK) rc = delete_and_record(e, &options, q);
  if (rc == DW_OK) rc = persist(e, q->commit.lsn);
  /* The record is an ordinary write, because a hung follower must delay neither other writes nor the purge. */
  return rc || q->unprotected ? rc : failover_safety_await(e, &q->commit, options.timeout_ms);
}

/* An erasure that a failover can undo is not acknowledged, because the keys would return unnoticed. */
static int explain_outcome(int rc, const struct request *q) {
  if (rc == DW_OK && q->unprotected) rc = dw_fail(DW_TIMEOUT, "too few followers are connected");
  if (rc == DW_OK || (!q->commit.lsn && !q->deletes.may_have_written)) return rc;
  if (q->commit.lsn)
    dw_fail_prefix(
        rc, "the erasure is recorded and continues, but until it is complete, a failover can bring its keys back");
  else
    dw_fail_prefix(rc, "the erasure was not recorded, but some of its keys may be deleted");
  return dw_fail_in_doubt(rc, q->commit.lsn);
}

/* If all nodes are lost or rolled back, only the archive's record keeps the keys from returning. */
static int await_archive(dw_engine *e, const dw_write_options *options, const struct awaited_commit *c) {
  const int rc =
      engine_await_archived_records(e, (dw_point){.epoch = c->epoch, .lsn = c->lsn}, options ? options->timeout_ms : 0);
  if (rc == DW_OK) return rc;
  dw_fail_prefix(rc, "the erasure is recorded and continues, but until the archive has its record, a restore can bring "
                     "its keys back");
  return dw_fail_in_doubt(rc, c->lsn);
}

int erasure_purge_files(dw_engine *e) {
  struct request q = {.deletes = {.e = e, .decide = decide_key},
                      .name = {(const uint8_t *)"", 0},
                      .shard_only = true,
                      .record = {.stage = ERASURE_DELETED}};
  return erase(e, NULL, &q);
}

int erasure_erase_part(dw_engine *e, const dw_write_options *wo, const void *key, size_t klen, unsigned flags,
                       const uint8_t *tag, dw_erasure *out) {
  if (!e || (klen && !key)) return dw_fail_null("dw_erase", e ? "the key" : "the engine");
  if (engine_ours(e)) return DW_INVALID;
  if (flags & ~(DW_ERASE_PREFIX | DW_ERASE_SHARD)) return dw_fail(DW_INVALID, "dw_erase: unknown flags 0x%x", flags);
  if (!klen && flags & DW_ERASE_PREFIX)
    return dw_fail(DW_INVALID, "nothing was erased: an empty prefix would match every key");
  if (batch_check_key(key, klen)) return DW_INVALID;
  struct request q = {.deletes = {.e = e, .options = wo, .decide = decide_key},
                      .name = {key, klen},
                      .prefix = flags & DW_ERASE_PREFIX,
                      .shard_only = flags & DW_ERASE_SHARD,
                      .tag = tag,
                      .record = {.stage = ERASURE_DELETED}};
  const unsigned call = engine_call_begin(e);
  int rc = explain_outcome(erase(e, wo, &q), &q);
  if (rc == DW_OK) rc = await_archive(e, wo, &q.commit);
  if (out) *out = (dw_erasure){0};
  if (out && q.commit.lsn) describe(&q.record, &(struct erasure_facts){0}, out);
  engine_call_end(e, call);
  return rc;
}

int dw_erase(dw_engine *e, const dw_write_options *wo, const void *key, size_t klen, unsigned flags, dw_erasure *out) {
  CANCEL_GUARD;
  return erasure_erase_part(e, wo, key, klen, flags, NULL, out);
}
