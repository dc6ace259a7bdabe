/* See log_search.h. table.c describes the keys of the records. */
#include "engine/erasure/log_search.h"

#include <stdlib.h>

#include "engine/lifecycle/applied_lsn_file.h"
#include "engine/lifecycle/beside_writer.h"
#include "engine/role/epochs.h"
#include "engine/store/store.h"
#include "wal/base/minmax.h"
#include "wal/salvage.h"

static bool is_record(const void *key, size_t klen) {
  return klen && (*(const char *)key == 'o' || *(const char *)key == 'c');
}

/* ---- the log --------------------------------------------------------------------------------------- */

struct reading {
  struct log_search *search;
  dw_lsn first_lsn; /* of the first block, or 0 */
  dw_point end;     /* of the last block */
  bool damaged;
  struct buf scratch;
  int rc;
};

static void note_damage(struct reading *r, dw_lsn unread_lsn) {
  if (!r->damaged) r->search->why = dw_error_keep();
  r->damaged = true;
  r->search->unread_lsn = greatest(r->search->unread_lsn, least(unread_lsn, r->search->last));
}

static int search_commit(struct reading *r, const struct wal_commit *commit) {
  struct wal_op op;
  struct erasure found;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && body_next_op(commit->body, commit->body_bytes, &at, &op) == DW_OK;) {
    if (op.type != OP_PUT || op.key[0] != NS_ERASURES || !is_record(op.key + 1, op.klen - 1)) continue;
    if ((rc = erasure_decode(op.val, op.vlen, &found)) == DW_OK) rc = erasure_set_add(r->search->set, &found);
  }
  return rc;
}

static int search_block(void *arg, const char *path, uint64_t offset, const struct wal_block *b) {
  struct reading *r = arg;
  struct wal_commit commit;
  const uint8_t *raw = NULL;
  size_t n = 0;
  (void)path, (void)offset;
  if (!r->first_lsn) r->first_lsn = b->h.first_lsn;
  if (b->h.epoch != r->end.epoch)
    r->rc = buf_append(r->search->epochs, &(dw_point){b->h.epoch, b->h.first_lsn - 1}, sizeof(dw_point));
  r->end = (dw_point){b->h.epoch, block_last_lsn(&b->h)};
  if (r->rc || b->h.first_lsn > r->search->last) return 1;
  int rc = b->h.kind == BLOCK_COMMITS ? wal_block_raw(b, &r->scratch, &raw, &n) : DW_OK;
  for (size_t at = 0; rc == DW_OK && at < n;)
    if ((rc = payload_next_commit(raw, n, &at, &commit)) == DW_OK) rc = search_commit(r, &commit);
  if (rc == DW_NO_MEMORY) return r->rc = rc;
  if (rc) note_damage(r, block_last_lsn(&b->h));
  return 0;
}

/* A position of an earlier epoch proves nothing, because the node may have dropped it in a failover. */
static void check_end(struct reading *r, const struct wal_pos *last, struct wal_pos reached) {
  const dw_lsn end_lsn = greatest(last->lsn, r->end.lsn);
  if (reached.lsn <= end_lsn || reached.epoch < greatest(last->epoch, r->end.epoch)) return;
  dw_fail(DW_CORRUPT, "the log ends at LSN %llu, but it had reached LSN %llu", (unsigned long long)end_lsn,
          (unsigned long long)reached.lsn);
  note_damage(r, reached.lsn);
}

int erasures_search_log(struct env *env, const char *dir, struct log_search *s) {
  struct reading r = {.search = s};
  struct wal_pos visible; /* read first, because a running node advances it */
  const bool has_visible = s->data_dir && applied_lsn_file_read(env, s->data_dir, &visible);
  struct wal_inspect_report report = {0};
  const struct wal_inspect how = {.on_block = search_block, .arg = &r, .from = s->after + 1, .skip = true};
  int rc = wal_inspect(env, dir, &how, &report);
  const dw_lsn before = r.first_lsn ? r.first_lsn - 1 : report.first.lsn;
  const bool begins_late = before > s->after && !s->from_start;
  s->no_log = rc == DW_NOT_FOUND;
  if (rc == DW_OK && begins_late) rc = dw_fail(DW_CORRUPT, "%s: a part of the log is missing", dir);
  if (rc && rc != DW_NO_MEMORY && !r.rc) {
    dw_lsn missing = UINT64_MAX;
    note_damage(&r, begins_late ? before : 0);
    if (!s->no_log && (rc = wal_salvage(env, dir, &how, &missing))) missing = UINT64_MAX;
    if (!report.power_cut) note_damage(&r, missing); /* nothing behind such a gap was ever durable here */
  }
  /* After a power failure, the visible position can be ahead of a log that is whole. */
  if (has_visible && report.same_boot) check_end(&r, &report.last, visible);
  check_end(&r, &report.last, (struct wal_pos){.lsn = s->durable_lsn, .epoch = UINT64_MAX});
  buf_free(&r.scratch);
  return rc == DW_NO_MEMORY ? rc : r.rc;
}

/* ---- the store ------------------------------------------------------------------------------------- */

static int load_records(struct store *s, struct erasure_set *set) {
  struct store_iter *it;
  struct erasure found;
  int rc = s->ops->iter_create(s, NS_ERASURES, &it);
  if (rc) return rc;
  for (s->ops->iter_first(it); rc == DW_OK && s->ops->iter_valid(it); s->ops->iter_next(it)) {
    size_t klen, n;
    const char *key = s->ops->iter_key(it, &klen), *value = s->ops->iter_value(it, &n);
    if (is_record(key, klen) && (rc = erasure_decode(value, n, &found)) == DW_OK) rc = erasure_set_add(set, &found);
  }
  if (rc == DW_OK) rc = s->ops->iter_status(it);
  s->ops->iter_destroy(it);
  return rc;
}

static int load_epochs(struct store *s, struct buf *starts) {
  struct epoch_list list = {0};
  int rc = epochs_load(NULL, s, &list);
  for (size_t i = 0; rc == DW_OK && i < list.count; i++)
    rc = buf_append(starts, &(dw_point){list.records[i].epoch, list.records[i].start.lsn}, sizeof(dw_point));
  free(list.records);
  return rc;
}

dw_lsn erasures_search_store(struct env *env, const struct log_search *search) {
  struct wal_pos applied;
  struct store *s;
  if (store_open_beside_writer(env, search->data_dir, &s)) return 0;
  int rc = s->ops->marker(s, false, &applied);
  if (rc == DW_OK) rc = load_records(s, search->set);
  if (rc == DW_OK) rc = load_epochs(s, search->epochs);
  s->ops->close(s);
  return rc ? 0 : applied.lsn;
}
