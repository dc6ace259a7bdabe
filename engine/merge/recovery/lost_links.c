/* Protects the homes and the stock of a cluster whose data is older than their first link (recovery.h).
 *
 * Such data does not show that other clusters have shared the keys since. But rules are set before links, so it does
 * show that this was planned. A ROW_KNOWS_LINKS names the incarnation that has set the rules. A later one writes no
 * `home` or `bounded` key that was not linked then, until the operator says that no link is lost. If the data has no
 * such keys, it is enough that a link for them has caught up. */
#include "engine/merge/recovery/recovery.h"
#include "engine/role/history.h"

#define UNKNOWN_LINEAGE 1u /* as the ROW_KNOWS_LINKS of rules that an earlier release has set */

/* A forced promotion continues the cluster in its place, so it does not count. */
static uint64_t last_unforced_gap(dw_engine *e) {
  dw_history h = history_get(e);
  while (h.gap == DW_GAP_FORCED) h.gap = history_gap_before(e, &h.gap_epoch);
  return h.gap_epoch;
}

static uint64_t lineage(dw_engine *e) {
  return merge_incarnation_of(engine_cluster_id(e), last_unforced_gap(e));
}

static bool may_be_linked_later(const struct merge_state *s, struct slice keys) {
  return !merge_rows_match(&s->settings, ROW_LINKED, keys) && !merge_rows_match(&s->settings, ROW_UNLINKED, keys);
}

static bool has_keys_without_link(const struct merge_state *s, struct slice prefix) {
  EACH_ROW(r, &s->settings, ROW_RULE) {
    if (rule_is_exclusive(r->rule) && prefixes_overlap(prefix, row_prefix(r)) &&
        may_be_linked_later(s, narrower_prefix(r, prefix)))
      return true;
  }
  return false;
}

static bool has_late_link(const struct merge_state *s) {
  EACH_ROW(r, &s->progress, ROW_LINKED_LATE) return true;
  return false;
}

/* An earlier release has stored no row. Its rules are older than any gap that no recovery has handled yet. */
bool lost_links_are_possible(dw_engine *e, const struct merge_state *s) {
  if (!s->recovery.has_gap || !(has_late_link(s) || has_keys_without_link(s, (struct slice){0}))) return false;
  const uint64_t known = merge_rows_number(&s->progress, ROW_KNOWS_LINKS);
  return known ? known != lineage(e) : last_unforced_gap(e) > s->recovery.passed_gap;
}

/* An earlier incarnation may have linked them, because another gap does not make them any newer. */
bool lost_links_bring_keys(const struct merge_state *s) {
  EACH_ROW(late, &s->progress, ROW_LINKED_LATE) {
    EACH_ROW(r, &s->progress, ROW_RESTORED_RIGHTS) {
      if (prefixes_overlap(row_prefix(late), row_prefix(r))) return true;
    }
  }
  return false;
}

/* A cluster that has counted such keys already refuses all changes of this one. So the keys of its other links must not
 * be spent either. */
bool lost_links_cover(const struct merge_state *s, struct slice key) {
  return rule_is_exclusive(merge_rule_of(s, key)) &&
         (may_be_linked_later(s, key) || merge_rows_match(&s->progress, ROW_LINKED_LATE, key) ||
          lost_links_bring_keys(s));
}

static int store_lineage(struct merge *m, dw_batch *out, uint64_t number) {
  if (merge_rows_number(&m->state.progress, ROW_KNOWS_LINKS) == number) return DW_OK;
  const int rc = merge_store_number(m, ROW_KNOWS_LINKS, number);
  return rc ? rc : merge_save_progress(m, out);
}

int lost_links_note_gap(struct merge *m, dw_batch *out) {
  const bool lacks_row = m->state.recovery.lacks_link && !merge_rows_number(&m->state.progress, ROW_KNOWS_LINKS);
  return lacks_row ? store_lineage(m, out, UNKNOWN_LINEAGE) : DW_OK;
}

int lost_links_note_settings(struct merge *m, dw_batch *out) {
  const struct merge_state *s = &m->state;
  return !s->recovery.lacks_link && has_keys_without_link(s, (struct slice){0})
             ? store_lineage(m, out, lineage(m->engine))
             : DW_OK;
}

int lost_links_note_link(struct merge *m, dw_batch *out, struct slice prefix) {
  if (!m->state.recovery.lacks_link || !has_keys_without_link(&m->state, prefix)) return DW_OK;
  const struct merge_row row = merge_row_of(ROW_LINKED_LATE, prefix);
  const int rc = merge_rows_add(&m->state.progress, &row);
  return rc ? rc : merge_save_progress(m, out);
}

/* If the link's source knows of lost writes, its snapshot has begun an ordinary recovery. But no source can
 * show that no other cluster has counted the restored keys already. */
bool lost_links_note_caught_up(struct merge_state *s, struct slice prefix) {
  return s->recovery.lacks_link && !recovery_has_new_link(s, prefix) && !lost_links_bring_keys(s) &&
         merge_rows_remove(&s->progress, ROW_LINKED_LATE, 0, prefix);
}

int lost_links_dismiss(struct merge *m, dw_batch *out) {
  (void)merge_rows_remove(&m->state.progress, ROW_LINKED_LATE, 0, (struct slice){0});
  return store_lineage(m, out, lineage(m->engine));
}
