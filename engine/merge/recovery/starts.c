/* Keeps a cluster from spending after a start if it was replaced while it was down (recovery.h).
 * Only another cluster can tell it that.
 *
 * By default it waits briefly for a link, and then assumes a partition. With a ROW_CONFIRMS_STARTS, it waits until each
 * cluster that pulls the key directly has connected in this epoch, and knows no replacement. One of them would not be
 * enough, because that one may have been lost and replaced too. */
#include "engine/conditional/key_locks.h"
#include "engine/format/features.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"

int merge_find_replacement(dw_bytes progress, uint64_t cluster, uint64_t incarnation, dw_bytes prefix, bool *found) {
  struct merge_rows rows = {0};
  const int rc = merge_rows_decode(&rows, slice_of_bytes(progress));
  *found = merge_was_replaced(&rows, merge_rows_sender(&rows), (struct merge_origin){cluster, incarnation},
                              slice_of_bytes(prefix));
  merge_rows_free(&rows);
  return rc;
}

/* The source's own row must follow its changes, which can take long. */
int merge_note_connection(struct write_view *v, dw_batch *out, const struct merge_source *source) {
  const struct merge_row notice = {.kind = ROW_REPLACED, .holder = get_u64(source->origin.cluster)};
  struct merge *m;
  bool changed = false;
  int rc = merge_begin(v, &m);
  if (m->first_link_due_ns) write_trigger_wake(v);
  m->first_link_due_ns = 0;
  if (rc == DW_OK && source->has_replaced_puller) rc = merge_rows_raise(&m->state.progress, &notice, &changed);
  return rc || !changed ? rc : merge_save_progress(m, out);
}

static int await_first_link(struct merge *m, struct write_view *v, struct slice key) {
  if (m->first_link_due_ns && engine_mono_ns(m->engine) >= m->first_link_due_ns) m->first_link_due_ns = 0;
  if (!m->first_link_due_ns) return DW_OK;
  if (write_trigger_may_wait(v, LINK_WAIT_NS)) return merge_tasks_delay_write(m, v, key);
  return dw_fail(DW_TIMEOUT,
                 "nothing was written: this primary has just begun, and waits up to %u seconds for a link before it "
                 "writes as a home or sells stock; try again",
                 CONTACT_NS / 1000000000u);
}

/* ---- confirmed starts ------------------------------------------------------------------------------ */

/* A cluster that no longer pulls directly confirms through the others, by merging a write of this epoch. */
static bool is_unconfirmed(const struct merge_state *s, const struct merge_row *connected, struct slice key) {
  if (connected->number >= s->start_lsn || merge_is_forgotten(s, connected->holder) ||
      merge_has_left(&s->progress, connected->holder, key))
    return false;
  EACH_ROW(r, &s->progress, ROW_CONNECTED) {
    if (r->holder == connected->holder && r->number >= s->start_lsn && slice_begins(key, row_prefix(r))) return false;
  }
  return !merge_rows_seen(&s->progress, connected->holder, key, s->start_origin);
}

bool starts_awaits(const struct merge_state *s, const struct merge_row *r) {
  if (r->kind != ROW_CONNECTED || r->number >= s->start_lsn) return false;
  EACH_ROW(rule, &s->settings, ROW_RULE) {
    const struct slice keys = narrower_prefix(rule, row_prefix(r));
    const struct merge_rule of_keys = merge_rule_of(s, keys);
    const bool spends = of_keys.kind == MERGE_BOUNDED || (of_keys.kind == MERGE_HOME && of_keys.cluster == s->cluster);
    if (spends && prefixes_overlap(row_prefix(rule), row_prefix(r)) && is_unconfirmed(s, r, keys)) return true;
  }
  return false;
}

bool starts_awaits_any(const struct merge_state *s) {
  EACH_ROW(r, &s->progress, ROW_CONNECTED) {
    if (starts_awaits(s, r)) return true;
  }
  return false;
}

/* A new incarnation need not be known yet, because its recovery waits for that. */
bool starts_accept_hello(dw_engine *e, const struct merge_state *s, const struct merge_rows *hello,
                         struct merge_row *row) {
  const uint64_t known = merge_known_incarnation(hello, row->holder, s->cluster, row_prefix(row));
  row->kind = ROW_CONNECTED;
  row->number = engine_newest_epochs(e, false).restart;
  return !known || known == s->recovery.incarnation ||
         (s->recovery.is_needed &&
          !merge_was_replaced(hello, row->holder, (struct merge_origin){s->cluster, s->recovery.incarnation},
                              row_prefix(row)));
}

int starts_await_confirmation(struct merge *m, struct write_view *v, struct slice key, const char *action) {
  const struct merge_state *s = &m->state;
  if (!s->confirms_starts) return DW_OK;
  const bool is_prepared = write_view_locking(v)->releases; /* its wait would hold up other transactions */
  EACH_ROW(r, &s->progress, ROW_CONNECTED) {
    if (!slice_begins(key, row_prefix(r)) || !is_unconfirmed(s, r, key)) continue;
    if (!is_prepared && write_trigger_may_wait(v, LINK_WAIT_NS)) return merge_tasks_delay_write(m, v, key);
    return dw_fail(is_prepared ? DW_TIMEOUT : DW_CONFLICT,
                   "nothing was done: this cluster cannot %s until the cluster %s confirms that this one was not "
                   "replaced. `dabbawal merge stop-waiting NODE %s` skips that, and may spend twice",
                   action, r->name, s->name);
  }
  return DW_OK;
}

int recovery_check_spending(struct merge *m, struct write_view *v, struct slice key, const char *action) {
  int rc = recovery_check(m, key, action);
  if (rc == DW_OK) rc = await_first_link(m, v, key);
  return rc ? rc : starts_await_confirmation(m, v, key, action);
}

/* ---- the operator ---------------------------------------------------------------------------------- */

bool starts_confirm(struct merge_state *s, uint64_t cluster) {
  bool was_awaited = false;
  EACH_ROW(r, &s->progress, ROW_CONNECTED) {
    if ((cluster != s->cluster && r->holder != cluster) || !starts_awaits(s, r)) continue;
    r->number = s->start_lsn;
    was_awaited = true;
  }
  return was_awaited;
}

/* The operator vouches for the present epoch. A puller that has not connected since an upgrade has no row yet. */
static int list_pullers(struct merge *m, dw_batch *out, const struct merge_rows *pullers) {
  struct merge_state *s = &m->state;
  const dw_lsn start_lsn = engine_newest_epochs(m->engine, false).restart;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && pullers && i < pullers->count; i++) {
    struct merge_row row = pullers->at[i];
    row.kind = ROW_CONNECTED;
    if (merge_links_part_of(s, row_prefix(&row))) rc = merge_rows_raise(&s->progress, &row, &(bool){false});
  }
  EACH_ROW(r, &s->progress, ROW_CONNECTED) r->number = start_lsn;
  return rc ? rc : merge_save_progress(m, out);
}

/* A follower with an older release would ignore the setting. */
int merge_decide_confirm_starts(void *arg, struct write_view *v, dw_batch *out) {
  const struct merge_start_setting *x = arg;
  struct merge *m;
  int rc = merge_begin(v, &m);
  if (rc || x->is_on == m->state.confirms_starts) return rc;
  m->trigger->loaded = false;
  if (!merge_rows_remove(&m->state.settings, ROW_CONFIRMS_STARTS, 0, (struct slice){0})) {
    rc = features_check(m->engine, BLOCK_FEATURE_EXTENDED_MERGE);
    if (rc == DW_OK) rc = merge_rows_add(&m->state.settings, &(struct merge_row){.kind = ROW_CONFIRMS_STARTS});
    if (rc == DW_OK) rc = list_pullers(m, out, x->pullers);
  }
  return rc ? rc : merge_save_settings(m, v, out);
}
