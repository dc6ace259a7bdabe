/* Keeps a cluster from spending after a start if it was replaced while it was down (recovery.h).
 * Only another cluster can tell it that.
 *
 * By default it waits briefly for a link, and then assumes a partition. With a ROW_CONFIRMS_STARTS, it waits until one
 * cluster that shares the key has accepted it in this epoch. One is enough, because a replacement does not spend before
 * all of them have accepted it. */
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

static struct merge_row *setting_of(const struct merge_state *s) {
  return merge_rows_match(&s->settings, ROW_CONFIRMS_STARTS, (struct slice){0});
}

bool starts_needs_confirmation(const struct merge *m) {
  return m->state.confirms_starts && merge_origin_compare(setting_of(&m->state)->origin, m->origin);
}

/* No cluster merges a write of a replaced incarnation, and no puller that knows of the replacement clears it. */
static bool is_confirmed(const struct merge *m, struct slice key) {
  const struct merge_state *s = &m->state;
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (merge_is_of_other_cluster(s, r) && r->number && !merge_origin_compare(r->origin, m->origin) &&
        slice_begins(key, row_prefix(r)))
      return true;
  }
  const dw_lsn start = engine_newest_epochs(m->engine, false).restart;
  EACH_ROW(r, &s->progress, ROW_CLEARED) {
    if (r->number >= start && slice_begins(key, row_prefix(r))) return true;
  }
  return !recovery_lacks_confirmation(m->engine, s, start, key, true); /* no cluster pulls the key */
}

static int await_confirmation(struct merge *m, struct write_view *v, struct slice key, const char *action) {
  if (!starts_needs_confirmation(m) || is_confirmed(m, key)) return DW_OK;
  if (write_trigger_may_wait(v, LINK_WAIT_NS)) return merge_tasks_delay_write(m, v, key);
  return dw_fail(DW_CONFLICT,
                 "nothing was done: this cluster cannot %s until a linked cluster confirms its start. If you know that "
                 "it was not replaced, run `dabbawal merge stop-waiting NODE %s`",
                 action, m->state.name);
}

int recovery_check_spending(struct merge *m, struct write_view *v, struct slice key, const char *action) {
  int rc = recovery_check(m, key, action);
  if (rc == DW_OK) rc = await_first_link(m, v, key);
  return rc ? rc : await_confirmation(m, v, key, action);
}

int starts_confirm(struct merge *m, struct write_view *v, dw_batch *out) {
  setting_of(&m->state)->origin = m->origin;
  return merge_save_settings(m, v, out);
}

/* The operator who turns it on vouches for the present epoch. */
int merge_decide_confirm_starts(void *is_on, struct write_view *v, dw_batch *out) {
  struct merge *m;
  int rc = merge_begin(v, &m);
  struct merge_row *old = setting_of(&m->state);
  if (rc || *(const bool *)is_on == (old != NULL)) return rc;
  m->trigger->loaded = false;
  if (old)
    merge_rows_remove_one(&m->state.settings, old);
  else
    rc = merge_rows_add(&m->state.settings, &(struct merge_row){.kind = ROW_CONFIRMS_STARTS, .origin = m->origin});
  return rc ? rc : merge_save_settings(m, v, out);
}
