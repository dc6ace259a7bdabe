/* Keeps a row for each link that has brought no progress yet, because a recovery must wait for it (exchange.h). */
#include <stdio.h>

#include "engine/merge/recovery/recovery.h"

/* The number of links decides whether expiry waits for a remote clock. */
static void note_link_count(struct merge *m, struct write_view *v) {
  m->trigger->loaded = false;
  merge_upkeep_settings_changed(m, write_view_lsn(v));
}

int merge_add_link(struct write_view *v, dw_batch *out, const char *name, struct merge_prefixes p) {
  struct merge *m = merge_of(write_view_engine(v));
  int rc = merge_link_prefixes(v, out, p, 0);
  for (size_t i = 0; rc == DW_OK && i < p.count; i++) {
    struct merge_row row = merge_row_of(ROW_NEW_LINK, slice_of_bytes(p.at[i]));
    row.holder = merge_cluster_id(name, strlen(name));
    snprintf(row.name, sizeof row.name, "%.*s", (int)sizeof row.name - 1, name);
    rc = merge_rows_raise(&m->state.progress, &row, &(bool){false});
  }
  note_link_count(m, v);
  return rc ? rc : merge_save_progress(m, out);
}

static bool remove_rows(struct merge_state *s, const char *name, struct slice prefix) {
  return merge_rows_remove(&s->progress, ROW_NEW_LINK, merge_cluster_id(name, strlen(name)), prefix);
}

int merge_link_caught_up(struct write_view *v, dw_batch *out, const char *name, struct merge_prefixes p) {
  struct merge *m;
  bool changed = false;
  const int rc = merge_begin(v, &m);
  for (size_t i = 0; rc == DW_OK && i < p.count; i++) {
    changed |= remove_rows(&m->state, name, slice_of_bytes(p.at[i]));
    changed |= lost_links_note_caught_up(&m->state, slice_of_bytes(p.at[i]));
  }
  return changed ? merge_save_progress(m, out) : rc;
}

/* The operator may only be correcting the link, so a recovery goes on waiting for one with this name. */
int merge_remove_link(struct write_view *v, dw_batch *out, const char *name) {
  struct merge *m;
  bool is_awaited = false;
  int rc = merge_begin(v, &m);
  EACH_ROW(r, &m->state.progress, ROW_NEW_LINK) {
    is_awaited |= r->holder == merge_cluster_id(name, strlen(name)) && recovery_waits_for(m->engine, &m->state, r);
  }
  if (rc == DW_OK && !is_awaited && remove_rows(&m->state, name, (struct slice){0})) rc = merge_save_progress(m, out);
  note_link_count(m, v);
  return rc;
}
