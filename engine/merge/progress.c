/* Merges what another cluster's summary says about the progress of all clusters (exchange.h). */
#include "engine/core/access.h"
#include "engine/merge/recovery/recovery.h"

static int learn_name(struct merge *m, struct merge_row name, uint64_t now_ms, bool *changed) {
  struct merge_state *s = &m->state;
  if (name.holder == s->cluster) return DW_OK;
  EACH_ROW(r, &s->progress, ROW_NAME)
  if (r->holder == name.holder) return DW_OK;
  name.number = 0;
  name.origin.id = now_ms;
  *changed = true;
  const int rc = recovery_note_join(m);
  return rc ? rc : merge_rows_add(&s->progress, &name);
}

int merge_note_known(struct merge *m, dw_batch *out, uint64_t cluster, uint64_t time_ms) {
  EACH_ROW(r, &m->state.progress, ROW_NAME) {
    if (r->holder != cluster || r->origin.id <= time_ms) continue;
    r->origin.id = time_ms;
    m->trigger->loaded = false;
    return merge_save_progress(m, out);
  }
  return DW_OK;
}

int merge_incoming_names(struct write_view *v, dw_batch *out, const struct merge_filter *source) {
  struct merge *m;
  bool changed = false;
  int rc = merge_begin(v, &m);
  if (rc == DW_OK) rc = recovery_notice_earlier_life(m, v, out, &source->rows, &changed);
  EACH_ROW(r, &source->rows, ROW_NAME)
  if (rc == DW_OK) rc = learn_name(m, *r, merge_write_ms(v), &changed);
  if (changed) m->trigger->loaded = false;
  return rc || !changed ? rc : merge_save_progress(m, out);
}

/* Returns true if the sender has dropped writes that `seen` includes and that this cluster lacks. *row describes them.
 */
static bool find_skipped(const struct merge_state *s, const struct merge_rows *sent, const struct merge_row *seen,
                         struct merge_row *row) {
  if (seen->holder != EVERY_CLUSTER && seen->holder != merge_rows_sender(sent)) return false;
  *row = merge_row_of(ROW_SKIPPED, row_prefix(seen));
  row->origin = seen->origin;
  EACH_ROW(r, sent, ROW_DROPPED)
  if (!merge_origin_compare(r->origin, seen->origin)) row->number = least(r->number, seen->number);
  return merge_lacks(s, row);
}

/* This cluster may never get those tombstones, but its own writes must overwrite them in a cluster that has them. */
static int learn_dropped(struct merge_state *s, const struct merge_rows *sent, const struct merge_row *seen,
                         bool *changed) {
  struct merge_row row;
  if (!find_skipped(s, sent, seen, &row)) return DW_OK;
  return merge_rows_raise(
      &s->progress, &(struct merge_row){.kind = ROW_DROPPED, .origin = row.origin, .number = row.number}, changed);
}

/* The sender has also removed the overwritten versions and the folded sums of a retired origin. */
static bool find_pruned(const struct merge_state *s, const struct merge_row *seen, struct merge_row *row) {
  *row = merge_row_of(ROW_SKIPPED, row_prefix(seen));
  row->origin = seen->origin;
  row->number = seen->number;
  return seen->holder == EVERY_CLUSTER && merge_lacks(s, row);
}

int merge_note_skipped(struct write_view *v, dw_batch *out, dw_bytes progress, bool *any) {
  struct merge *m;
  struct merge_rows sent = {0};
  struct merge_row row;
  bool changed = false;
  int rc = merge_begin(v, &m);
  if (rc == DW_OK) rc = merge_rows_decode(&sent, slice_of_bytes(progress));
  EACH_ROW(seen, &sent, ROW_SEEN)
  if (rc == DW_OK && (find_pruned(&m->state, seen, &row) || find_skipped(&m->state, &sent, seen, &row)))
    rc = merge_rows_raise(&m->state.progress, &row, &changed);
  merge_rows_free(&sent);
  *any = changed;
  if (changed) m->trigger->loaded = false;
  if (rc || !changed) return rc;
  rc = merge_save_settings(m, v, out); /* links read the summary again before they send such a commit */
  return rc ? rc : merge_save_progress(m, out);
}

/* What another cluster says about this one may be from a history that this one has lost. */
static int learn_seen(struct merge *m, struct write_view *v, const struct merge_rows *sent, struct merge_row seen,
                      uint64_t sender, bool *changed) {
  struct merge_state *s = &m->state;
  bool advanced = false;
  if (seen.holder == s->cluster) return DW_OK;
  int rc = learn_dropped(s, sent, &seen, changed);
  if (rc == DW_OK) rc = recovery_note_loss(m, v, &seen, changed);
  if (rc == DW_OK) rc = merge_rows_raise(&s->progress, &seen, &advanced);
  *changed |= advanced;
  if (advanced && !seen.number) merge_upkeep_settings_changed(m, write_view_lsn(v)); /* for ttl_is_left_to_source */
  if (advanced && contact_note_progress(contact_of(&m->contacts, seen.holder), seen.origin.cluster == s->cluster,
                                        engine_mono_ns(m->engine)))
    merge_tasks_rescan(m->engine);
  if (rc || seen.holder != sender || !seen.number) return rc;
  seen.holder = s->cluster;
  return merge_rows_raise(&s->progress, &seen, changed);
}

int merge_incoming_origin(struct write_view *v, dw_batch *out, struct merge_prefixes p,
                          struct merge_origin_bytes origin, dw_lsn lsn) {
  struct merge *m;
  bool changed = false;
  int rc = merge_begin(v, &m);
  for (size_t i = 0; rc == DW_OK && lsn && i < p.count; i++) {
    struct merge_row seen = merge_row_of(ROW_SEEN, slice_of_bytes(p.at[i]));
    seen.holder = m->state.cluster;
    seen.origin = (struct merge_origin){get_u64(origin.cluster), get_u64(origin.id)};
    seen.number = lsn;
    m->trigger->loaded = false;
    rc = merge_rows_raise(&m->state.progress, &seen, &changed);
  }
  return rc || !changed ? rc : merge_save_progress(m, out);
}

/* ---- writes that arrive before their progress ------------------------------------------------------ */

struct receipt {
  struct merge_origin origin;
  dw_lsn lsn;
};

static int add_receipt(struct buf *receipts, struct receipt added) {
  struct receipt *at = (void *)receipts->data;
  for (size_t i = 0; i < receipts->len / sizeof added; i++) {
    if (merge_origin_compare(at[i].origin, added.origin)) continue;
    at[i].lsn = greatest(at[i].lsn, added.lsn);
    return DW_OK;
  }
  return buf_append(receipts, &added, sizeof added);
}

int merge_add_receipts(struct buf *receipts, const struct merge_record *r) {
  int rc = DW_OK;
  for (uint32_t i = 0; rc == DW_OK && i < r->entries_n; i++)
    if (r->entries[i].kind != MERGE_NO_VERSION)
      rc = add_receipt(receipts, (struct receipt){r->entries[i].origin, r->entries[i].lsn});
  for (uint32_t i = 0; rc == DW_OK && i < r->sums_n; i++)
    rc = add_receipt(receipts, (struct receipt){r->sums[i].origin, r->sums[i].lsn});
  return rc;
}

static bool needs_receipt(const struct merge_state *s, const struct merge_row *r) {
  return r->number > merge_rows_seen_anywhere(&s->progress, r->holder, r->origin) &&
         !merge_is_forgotten(s, r->origin.cluster);
}

int merge_incoming_receipts(struct write_view *v, dw_batch *out, struct merge_prefixes p,
                            const struct merge_source *from, const struct buf *receipts) {
  const struct merge_origin current = {get_u64(from->origin.cluster), get_u64(from->origin.id)};
  struct merge *m;
  bool changed = false;
  int rc = merge_begin(v, &m);
  if (rc || (rc = token_times_store(m, out))) return rc;
  const struct receipt *at = (const void *)receipts->data;
  for (size_t i = 0; i < p.count; i++) {
    struct merge_row row = merge_row_of(ROW_RECEIVED, slice_of_bytes(p.at[i]));
    row.holder = current.cluster;
    if (merge_has_pulled(&m->state, row.holder, row_prefix(&row))) continue; /* it can pull its lost writes back */
    for (size_t k = 0; rc == DW_OK && k < receipts->len / sizeof *at; k++) {
      row.origin = at[k].origin, row.number = at[k].lsn;
      row.rule.cluster = merge_origin_compare(row.origin, current) ? from->incarnation : 0;
      if (needs_receipt(&m->state, &row)) rc = merge_rows_raise(&m->state.progress, &row, &changed);
    }
  }
  if (changed) m->trigger->loaded = false;
  return rc || !changed ? rc : merge_save_progress(m, out);
}

static void remove_confirmed_receipts(struct merge_state *s, bool *changed) {
  for (size_t i = s->progress.count; i-- > 0;) {
    if (s->progress.at[i].kind != ROW_RECEIVED || needs_receipt(s, &s->progress.at[i])) continue;
    merge_rows_remove_one(&s->progress, &s->progress.at[i]);
    *changed = true;
  }
}

/* ---- the progress itself --------------------------------------------------------------------------- */

int merge_incoming_progress(struct write_view *v, dw_batch *out, struct merge_prefixes p, dw_bytes progress) {
  struct merge *m;
  struct merge_rows rows = {0}, incarnations = {0};
  bool changed = false, moved = false;
  int rc = merge_begin(v, &m);
  if (rc == DW_OK) rc = merge_rows_decode(&rows, slice_of_bytes(progress));
  if (rc == DW_OK) rc = merge_copy_incarnations(&m->state, &incarnations);
  const uint64_t sender = merge_rows_sender(&rows);
  for (size_t i = 0; rc == DW_OK && i < rows.count; i++) {
    const struct merge_row *r = &rows.at[i];
    if (r->kind == ROW_NAME) rc = learn_name(m, *r, merge_write_ms(v), &changed);
    if (r->kind == ROW_DROPPED_TIME || r->kind == ROW_MOST_MOVES ||
        (r->kind == ROW_UPGRADED && r->holder != m->state.cluster))
      rc = merge_rows_raise(&m->state.progress, r, &changed);
    if (r->kind == ROW_LEFT) rc = merge_learn_left(&m->state, r, &changed);
    if (!merge_prefixes_match(p, row_prefix(r))) continue;
    if (r->kind == ROW_INCARNATION) rc = merge_learn_incarnation(m, &incarnations, r, &changed);
    const bool is_of_puller = r->kind == ROW_PULLER || r->kind == ROW_PULLED;
    if ((r->kind == ROW_SEEN || is_of_puller) && merge_has_left(&m->state.progress, r->holder, row_prefix(r))) continue;
    if (is_of_puller) rc = merge_rows_raise(&m->state.progress, r, &changed);
    if (r->kind == ROW_SEEN && !merge_agreed_heir(&m->state, r->holder, row_prefix(r)))
      rc = learn_seen(m, v, &rows, *r, sender, &changed);
    if (r->kind == ROW_FORGOTTEN) rc = merge_learn_forgotten(m, v, r, &changed);
    if (r->kind == ROW_RULE) home_learn_move(&m->state, r, &moved);
  }
  if (rc == DW_OK) remove_confirmed_receipts(&m->state, &changed);
  if (rc == DW_OK) rc = recovery_notice_progress(m, &rows, sender, &changed);
  merge_rows_free(&rows);
  merge_rows_free(&incarnations);
  if (changed) merge_remove_forgotten(&m->state, &changed);
  if (rc == DW_OK) home_end_waits(m, v, p, sender, &changed);
  if (changed || moved) m->trigger->loaded = false;
  if (rc == DW_OK && moved) rc = merge_save_settings(m, v, out);
  return rc || !changed ? rc : merge_save_progress(m, out);
}
