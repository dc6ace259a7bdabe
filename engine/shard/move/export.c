/* Opens an export, and makes its batches. See export.h. */
#include "engine/collections/changes.h"
#include "engine/conditional/long_write.h"
#include "engine/core/access.h"
#include "engine/format/features.h"
#include "engine/read/key_count.h"
#include "engine/shard/move/export_state.h"
#include "engine/shard/move/move_terms.h"

#define LOG_BYTES (8u << 20) /* are read for one batch, however little of them it takes */

int export_check(const struct slot_export *x, uint64_t epoch) {
  if (!epoch || epoch != x->epoch) return dw_fail(DW_READ_ONLY, "this node is not the primary that began the copy");
  return shard_of(x->e)->restarts == x->restarts ? DW_OK : shard_fail_spoiled();
}

int export_check_map(const struct slot_export *x, const struct shard_map *m) {
  bool has_changed = !shard_map_knows(m, &x->target);
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
    const struct slot *s = &m->slots[slot];
    has_changed |= slot_set_has(&x->translator.slots, slot) && (s->state != SLOT_OWNED || s->since > x->snapshot_lsn);
  }
  return has_changed ? dw_fail(DW_CONFLICT, "the target or the slots have changed since the copy began") : DW_OK;
}

/* ---- opening ----------------------------------------------------------------------------------------- */

static int check_target(const struct shard_map *m, const struct shard_map *target) {
  const struct shard_entry *theirs = &target->shards[target->self];
  if (!m->count || !target->count || !hash128_eq(&m->deployment, &target->deployment))
    return dw_fail(DW_INVALID, "the two clusters are not shards of one deployment");
  if (!m->is_confirmed)
    return dw_fail(DW_CONFLICT, "the shard %s is not confirmed; run `dabbawal shard confirm`", m->shards[m->self].name);
  if (shard_map_knows(m, theirs)) return DW_OK;
  return dw_fail(DW_CONFLICT, "the shard %s does not know the shard %s yet", m->shards[m->self].name, theirs->name);
}

static int choose_slots(struct slot_export *x, const struct shard_map *target, struct slot_set *slots) {
  struct shard_map *m = shard_map_create();
  if (!m) return DW_NO_MEMORY;
  shard_map_copy(x->e, m);
  int rc = check_target(m, target);
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (slot_set_has(slots, slot) && m->slots[slot].state == SLOT_OWNED && m->slots[slot].since <= x->snapshot_lsn)
      slot_set_add(&x->translator.slots, slot);
  *slots = x->translator.slots;
  if (rc == DW_OK && !slot_set_count(slots))
    rc = dw_fail(DW_CONFLICT, "the shard %s owns none of the slots; see `dabbawal shard status`",
                 m->shards[m->self].name);
  free(m);
  return rc;
}

static int see_import(void *translator, const char *value, size_t n) {
  struct shard_map *m = shard_map_create();
  const int rc = m ? shard_map_decode(value, n, m) : DW_NO_MEMORY;
  if (rc == DW_OK)
    ((struct translator *)translator)->unfinished_import = m->import.phase ? m->import.attempt : m->failed_attempt;
  free(m);
  return rc;
}

static int take_snapshot(struct slot_export *x) {
  struct database_count counts[DATABASES];
  x->copy.unfinished_bound = long_writes_bound(x->e);
  int rc = log_position_snapshot(x->e, NULL, NULL, &x->copy.snapshot, &x->log.at);
  x->snapshot_lsn = x->log.at.lsn;
  if (key_count_databases(x->e, counts)) x->copy.total_keys = counts[0].keys;
  if (rc) return rc;
  rc = engine_snapshot_look(x->copy.snapshot, NS_CLUSTER, SHARD_MAP_KEY, strlen(SHARD_MAP_KEY), &(struct value_head){0},
                            see_import, &x->translator);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static void destroy(struct slot_export *x) {
  snapshot_copy_free(&x->copy);
  commit_source_free(&x->log);
  translator_free(&x->translator);
  buf_free(&x->terms);
  free(x);
}

int export_open(dw_engine *e, const struct export_request *request, struct slot_set *slots, struct slot_export **out) {
  struct slot_export *x = calloc(1, sizeof *x);
  if (!x) return dw_fail_nomem(sizeof *x);
  x->e = x->log.engine = e;
  x->id = ++shard_of(e)->export_ids;
  x->epoch = shard_primary_epoch(e);
  x->restarts = shard_of(e)->restarts;
  x->target = request->target->shards[request->target->self];
  x->translator.source_tag = engine_value_tag(e);
  x->translator.out.tag = request->value_tag;
  x->copy.sends_erasures = move_terms_take_erasures(request->terms);
  int rc = request->value_tag ? export_check(x, x->epoch) : dw_fail(DW_INVALID, "the target has no value tag");
  if (rc == DW_OK) rc = append_slice(&x->terms, request->terms);
  if (rc == DW_OK) rc = take_snapshot(x);
  if (rc == DW_OK) rc = move_terms_check(e, request->terms, x->snapshot_lsn);
  if (rc == DW_OK) rc = choose_slots(x, request->target, slots);
  if (rc) {
    destroy(x);
    return rc;
  }
  log_reader_register(e, &x->log.watch, x->snapshot_lsn);
  /* The target answers retries from the snapshot's tokens, so a deposed primary must not send those of lost writes. */
  if ((rc = shard_await_safety(e)))
    export_close(x);
  else
    *out = x;
  return rc;
}

void export_close(struct slot_export *x) {
  if (!x) return;
  export_thaw(x);
  log_reader_leave_archive(x->e, &x->log.watch);
  log_reader_unregister(x->e, &x->log.watch);
  destroy(x);
}

/* An export gets its id before its snapshot, so this includes all that read an earlier store. */
void shard_end_export_snapshots(dw_engine *e) {
  shard_of(e)->outdated_export = shard_of(e)->export_ids;
}

/* ---- batches ----------------------------------------------------------------------------------------- */

/* A staged part stays a commit of its own, for readers of the target's log. So does a large commit, which might not fit
 * otherwise. */
static int copy_commits(struct slot_export *x, size_t bytes, enum move_stage *stage) {
  const dw_batch *out = &x->translator.out;
  const struct wal_commit *c = &x->log.commit;
  const dw_lsn end = x->frozen_lsn ? x->frozen_lsn : engine_applied_lsn(x->e);
  *stage = MOVE_BEHIND;
  for (size_t read = 0; x->has_commit || x->log.at.lsn < end;) {
    if (out->body.len >= bytes || read >= LOG_BYTES) return DW_OK;
    int rc = x->has_commit ? DW_OK : commit_source_next(&x->log);
    if (rc == DW_NOT_FOUND && (rc = commit_source_read(&x->log)) == DW_OK) continue;
    if (rc) return rc == DW_TIMEOUT ? DW_OK : rc;
    const bool is_alone = c->body_bytes >= MOVE_BATCH_BYTES || commit_is_staged_part(c);
    if ((x->has_commit = is_alone && out->ops)) return DW_OK;
    if ((rc = translate_commit(&x->translator, c)) || (is_alone && out->ops)) return rc;
    read += c->body_bytes;
  }
  *stage = MOVE_CAUGHT_UP;
  return DW_OK;
}

static int see_nothing(void *arg, const char *value, size_t n) {
  (void)arg, (void)value, (void)n;
  return DW_OK;
}

static int copy_held(struct slot_export *x, dw_snapshot *snapshot, struct reservation *r) {
  struct value_head counter = {0};
  bool is_bound;
  int rc = reservation_look(snapshot, r, &is_bound);
  if (rc || r->state != RESERVATION_HELD) return rc == DW_NOT_FOUND ? DW_OK : rc;
  rc = engine_snapshot_look_stored(snapshot, NS_USER, r->key.data, r->key.len, true, &counter, see_nothing, NULL);
  return rc && rc != DW_NOT_FOUND ? rc
                                  : translate_held_reservation(&x->translator, r, counter.first_reserved, is_bound);
}

/* If the freeze has ended meanwhile, the records may be newer than the log that was sent. The release then fails, and
 * the next freeze sends them again. */
static int copy_held_reservations(struct slot_export *x, size_t bytes) {
  struct reservation r = {.state = 0};
  dw_snapshot *snapshot = NULL;
  if (!x->sends_held) x->next_held = LIST_FIRST(&x->translator.held_list);
  x->sends_held = true;
  int rc = x->next_held ? dw_snapshot_create(x->e, NULL, &snapshot) : DW_OK;
  for (; rc == DW_OK && x->next_held && x->translator.out.body.len < bytes;
       x->next_held = LIST_NEXT(x->next_held, list)) {
    memcpy(r.id, x->next_held->id, sizeof r.id);
    rc = copy_held(x, snapshot, &r);
  }
  x->is_complete = rc == DW_OK && !x->next_held;
  dw_snapshot_destroy(snapshot);
  buf_free(&r.key);
  return rc;
}

static int fill(struct slot_export *x, size_t bytes, enum move_stage *stage) {
  if (x->copy.snapshot && x->id <= shard_of(x->e)->outdated_export)
    return dw_fail(DW_CONFLICT, "an erasure has rewritten the source's store, so the copy starts again");
  if (x->copy.snapshot) return snapshot_copy_next(&x->copy, &x->translator, bytes);
  int rc = copy_commits(x, bytes, stage);
  if (rc || *stage != MOVE_CAUGHT_UP || !x->frozen_lsn) return rc;
  rc = copy_held_reservations(x, bytes);
  *stage = x->is_complete ? MOVE_COMPLETE : MOVE_BEHIND;
  return rc;
}

/* A refused release lets the copy go on. So this must end a copy that can never be released, for example because
 * another target has got one of its slots. */
static int check_new_map(struct slot_export *x) {
  const uint64_t changes = shard_changes(x->e);
  if (changes == x->map_changes) return DW_OK;
  struct shard_map *m = shard_map_create();
  if (!m) return DW_NO_MEMORY;
  x->map_changes = changes;
  shard_map_copy(x->e, m);
  const int rc = m->is_confirmed ? export_check_map(x, m) : dw_fail(DW_CONFLICT, "the source is no longer confirmed");
  free(m);
  return rc;
}

int export_read(struct slot_export *x, dw_lsn attempt, size_t bytes, struct buf *out) {
  struct translator *t = &x->translator;
  struct move_batch batch = {.stage = MOVE_IN_SNAPSHOT};
  if (!t->attempt) t->attempt = attempt;
  if (!attempt || attempt != t->attempt || attempt >> 56 || !bytes || bytes > MOVE_BATCH_BYTES)
    return dw_fail(DW_INVALID, "the attempt or the size of the batch is invalid");
  if (t->out.body.cap > 4 * MOVE_BATCH_BYTES) buf_free(&t->out.body);
  t->out.body.len = t->out.ops = 0;
  int rc = export_check(x, shard_primary_epoch(x->e));
  if (rc == DW_OK) rc = fill(x, bytes, &batch.stage);
  if (rc == DW_OK) rc = check_new_map(x);
  if (rc == DW_OK) rc = move_terms_check(x->e, buf_slice(&x->terms), x->snapshot_lsn);
  batch.features = engine_features(x->e) & MOVE_FEATURES;
  if (batch.features) batch.features |= BLOCK_FEATURE_STAGED_RESULTS;
  batch.scanned_keys = x->copy.scanned_keys;
  batch.total_keys = x->copy.total_keys;
  const dw_lsn applied = engine_applied_lsn(x->e);
  batch.lag = applied > x->log.at.lsn ? applied - x->log.at.lsn : 0;
  batch.operations = buf_slice(&t->out.body);
  if (rc == DW_OK) rc = move_batch_encode(&batch, out);
  if (rc) x->epoch = 0; /* the batch is lost */
  return rc;
}
