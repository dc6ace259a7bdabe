/* Keeps two clusters from being the home of a key while its rule changes (state.h).
 *
 * A move travels with the old home's progress. Any other change is made in each cluster: a first home, or a longer
 * prefix that gets or loses a home of its own. The new home then marks the change with a write, and waits until the
 * others have confirmed that. Links carry progress only between clusters whose rules agree, and only after their
 * earlier writes. */
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"

#define WAIT_NS 5000000000u

static bool is_home(const struct merge_state *s, struct merge_rule rule) {
  return rule.kind == MERGE_HOME && rule.cluster == s->cluster;
}

/* A cluster that this one only pulls from never confirms anything. */
static bool can_confirm(const struct merge_state *s, uint64_t cluster, struct slice keys) {
  EACH_ROW(r, &s->progress, ROW_PULLER) {
    if (r->holder == cluster && slice_begins(keys, row_prefix(r)) &&
        merge_known_incarnation(&s->progress, cluster, s->cluster, keys))
      return true;
  }
  return merge_has_pulled(s, cluster, keys);
}

static uint64_t find_unconfirmed(const struct merge_state *s, const struct merge_row *change) {
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (!merge_is_sharer(s, r) || !prefixes_overlap(row_prefix(change), row_prefix(r))) continue;
    const struct slice keys = narrower_prefix(r, row_prefix(change));
    if (merge_rows_seen(&s->progress, r->holder, keys, change->origin) < change->number &&
        can_confirm(s, r->holder, keys))
      return r->holder;
  }
  return 0;
}

uint64_t home_find_awaited(const struct merge_state *s, struct slice key) {
  EACH_ROW(change, &s->progress, ROW_NEW_HOME) {
    const struct merge_row *rule = merge_rows_match(&s->settings, ROW_RULE, key);
    if (!slice_begins(key, row_prefix(change)) || (rule && rule->prefix_n > change->prefix_n)) continue;
    const uint64_t cluster = find_unconfirmed(s, change);
    if (cluster) return cluster;
  }
  return 0;
}

bool home_withholds_move(const struct merge_state *s, const struct merge_row *rule) {
  EACH_ROW(change, &s->progress, ROW_NEW_HOME) {
    if (!prefixes_overlap(row_prefix(rule), row_prefix(change))) continue;
    const struct slice keys = narrower_prefix(change, row_prefix(rule));
    if (merge_rows_match(&s->settings, ROW_RULE, keys) == rule && home_find_awaited(s, keys)) return true;
  }
  return false;
}

void home_outrank_others(const struct merge_state *s, struct merge_row *rule) {
  if (!is_home(s, rule->rule) || !merge_rows_match(&s->settings, ROW_LINKED, row_prefix(rule))) return;
  EACH_ROW(r, &s->settings, ROW_RULE) {
    if (r->rule.kind == MERGE_HOME && slice_begins(row_prefix(rule), row_prefix(r)))
      rule->holder = greatest(rule->holder, r->holder + 1);
  }
}

/* A longer prefix with a rule of its own goes on waiting. */
static int stop_waiting(struct merge *m, dw_batch *out, struct slice prefix) {
  struct merge_rows *rows = &m->state.progress;
  const size_t before = rows->count;
  for (size_t i = before; i-- > 0;) {
    if (rows->at[i].kind != ROW_NEW_HOME || !slice_begins(row_prefix(&rows->at[i]), prefix)) continue;
    const struct merge_row *rule = merge_rows_match(&m->state.settings, ROW_RULE, row_prefix(&rows->at[i]));
    if (!rule || rule->prefix_n <= prefix.n) merge_rows_remove_one(rows, &rows->at[i]);
  }
  return rows->count == before ? DW_OK : merge_save_progress(m, out);
}

static bool links_part_of(const struct merge_state *s, struct slice prefix) {
  EACH_ROW(r, &s->settings, ROW_LINKED) {
    if (prefixes_overlap(prefix, row_prefix(r))) return true;
  }
  return false;
}

/* If a failover lost the change, the old and the new home would both take writes. */
static int hand_over(struct merge *m, struct write_view *v, struct slice prefix) {
  const int rc = recovery_check(m, prefix, "move a home without force");
  return rc ? rc : write_view_require_failover_safety(v);
}

int home_change_rule(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_rule_change *change,
                     struct merge_rule after) {
  struct merge_state *s = &m->state;
  struct merge_row wait = merge_row_of(ROW_NEW_HOME, slice_of_bytes(change->prefix));
  const struct slice prefix = row_prefix(&wait);
  const bool was_home = is_home(s, merge_rule_of(s, prefix)), is_forced = change->flags & DW_MERGE_FORCE;
  if (was_home && !is_forced && after.kind == MERGE_HOME && !is_home(s, after))
    return links_part_of(s, prefix) ? hand_over(m, v, prefix) : DW_OK;
  if (change->flags & DW_MERGE_DRY_RUN) return DW_OK;
  if (is_forced) return stop_waiting(m, out, prefix);
  wait.origin = m->origin;
  wait.number = write_view_lsn(v);
  if (!is_home(s, after) || (was_home && !home_find_awaited(s, prefix)) || !find_unconfirmed(s, &wait)) return DW_OK;
  merge_mark(m);
  int rc = merge_rows_add(&s->progress, &wait);
  if (rc == DW_OK) rc = merge_save_progress(m, out);
  return rc ? rc : merge_save_mark(m, v, out);
}

int home_await_others(struct merge *m, struct write_view *v, struct slice key) {
  const uint64_t cluster = home_find_awaited(&m->state, key);
  if (!cluster) return DW_OK;
  if (!write_trigger_may_wait(v, WAIT_NS))
    return dw_fail(
        DW_CONFLICT,
        "nothing was written: this cluster becomes the home of the key once the cluster %s has confirmed the "
        "same rule; see `dabbawal link list`. If that cluster is lost or does not pull the key, set the rule again "
        "with force",
        merge_cluster_name(&m->state, cluster).text);
  const int rc = merge_record_key(&(struct merge_key){.key = key}, &m->record_key);
  if (rc) return rc;
  merge_tasks_look_again(m);
  return write_trigger_wait(v);
}

void home_end_waits(struct merge *m, struct write_view *v, bool *changed) {
  struct merge_rows *rows = &m->state.progress;
  for (size_t i = rows->count; i-- > 0;) {
    if (rows->at[i].kind != ROW_NEW_HOME || find_unconfirmed(&m->state, &rows->at[i])) continue;
    merge_rows_remove_one(rows, &rows->at[i]);
    write_trigger_wake(v);
    *changed = true;
  }
}
