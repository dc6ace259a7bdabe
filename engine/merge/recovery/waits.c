/* Decides what a cluster that may have lost writes must wait for (recovery.h). Each wait comes from one row of the
 * progress. */
#include "engine/merge/recovery/recovery.h"

/* Here and below, a NULL key stands for any key. */
static bool covers(const struct merge_row *r, const struct slice *key) {
  return !key || slice_begins(*key, row_prefix(r));
}

static bool is_stock(const struct merge_state *s, const struct slice *key) {
  return key && merge_rule_of(s, *key).kind == MERGE_BOUNDED;
}

/* Returns true if this cluster may sell the key, refunds its reservations, is its home or resolves it. */
static bool has_right(const struct merge_state *s, struct slice key) {
  const struct merge_rule rule = merge_rule_of(s, key);
  return rule.kind == MERGE_BOUNDED || rule.kind == MERGE_COUNTER ||
         ((rule.kind == MERGE_HOME || rule.kind == MERGE_SCRIPT) && rule.cluster == s->cluster);
}

static bool is_recovering(const struct merge_state *s, const struct slice *key) {
  return s->recovery.is_needed && (s->recovery.is_catching_up || is_stock(s, key));
}

/* ---- clusters that this one pulls from, directly or through others --------------------------------- */

enum own_writes { HAS_NONE, HAS_EARLIER_ONES, HAS_CONFIRMED };

/* Another cluster's progress is recorded only after its changes. So if it has seen a write from after the gap, this
 * cluster has everything that it had received before the gap. */
static enum own_writes own_writes_in(dw_engine *e, const struct merge_state *s, uint64_t cluster,
                                     const struct slice *key, dw_lsn gap_lsn) {
  enum own_writes found = HAS_NONE;
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if ((r->holder != cluster && r->holder != EVERY_CLUSTER) || r->origin.cluster != s->cluster || !r->number ||
        !covers(r, key))
      continue;
    const dw_lsn end = engine_epoch_end(e, r->origin.id);
    if (end == UINT64_MAX || end > gap_lsn) return HAS_CONFIRMED;
    found = HAS_EARLIER_ONES;
  }
  return found;
}

static bool knows_another_incarnation(const struct merge_state *s, uint64_t cluster, struct slice key) {
  const uint64_t known = merge_known_incarnation(&s->progress, cluster, s->cluster, key);
  return known && known != s->recovery.incarnation;
}

/* A cluster without any of this one's writes may not pull at all, so recent news of it from another one must do. */
static bool awaits_cluster(dw_engine *e, const struct merge_state *s, const struct merge_row *seen,
                           const struct slice *key) {
  if (!s->recovery.is_needed || !merge_is_of_other_cluster(s, seen)) return false;
  if (knows_another_incarnation(s, seen->holder, key ? *key : row_prefix(seen))) return true;
  if (!is_recovering(s, key)) return false;
  const enum own_writes has = own_writes_in(e, s, seen->holder, key, s->recovery.gap_lsn);
  if (recovery_has_given_up(s, seen->holder) && !merge_has_pulled(s, seen->holder, key ? *key : row_prefix(seen)))
    return false;
  const bool needs_confirmation = is_stock(s, key);
  EACH_ROW(r, &s->progress, ROW_HEARD) {
    if (!needs_confirmation && r->number == s->recovery.gap_lsn && covers(r, key) &&
        (r->holder == seen->holder || has == HAS_NONE))
      return false;
  }
  return has != HAS_CONFIRMED;
}

/* ---- relinking ------------------------------------------------------------------------------------- */

static bool is_puller(const struct merge_state *s, uint64_t cluster, struct slice prefix) {
  EACH_ROW(r, &s->progress, ROW_PULLER) {
    if (r->holder == cluster && prefixes_overlap(prefix, row_prefix(r))) return true;
  }
  return false;
}

uint64_t recovery_find_unconfirmed(dw_engine *e, const struct merge_state *s, dw_lsn lsn, struct slice prefix) {
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (!merge_is_of_other_cluster(s, r) || r->number || !prefixes_overlap(prefix, row_prefix(r))) continue;
    const struct slice keys = narrower_prefix(r, prefix);
    const enum own_writes has = own_writes_in(e, s, r->holder, &keys, lsn);
    if (has == HAS_EARLIER_ONES || (has == HAS_NONE && is_puller(s, r->holder, keys))) return r->holder;
  }
  return 0;
}

/* Unlinking deletes this cluster's records of its sales and moves, and only one other cluster may have the last ones.
 */
static const struct merge_row *relinking_of(const struct merge_state *s, const struct slice *key) {
  const struct merge_row *relinked = key ? merge_rows_match(&s->progress, ROW_RELINKED, *key) : NULL;
  return relinked && is_stock(s, key) ? relinked : NULL;
}

/* ---- links that have not caught up ----------------------------------------------------------------- */

/* Only a link's first progress shows who its source is. But most links have the name of their source, whose progress
 * may also arrive through others. If that shows writes of this cluster, awaits_cluster takes over. */
static bool has_unknown_source(const struct merge_state *s, const struct merge_row *link, struct slice key) {
  return !merge_is_forgotten(s, link->holder) && !merge_has_pulled(s, link->holder, key);
}

bool recovery_has_new_link(const struct merge_state *s, struct slice prefix) {
  EACH_ROW(r, &s->progress, ROW_NEW_LINK) {
    if (prefixes_overlap(prefix, row_prefix(r)) && has_unknown_source(s, r, row_prefix(r))) return true;
  }
  return false;
}

bool recovery_end_wait_after_relinking(dw_engine *e, struct merge_state *s, const struct merge_rows *sent) {
  if (recovery_has_new_link(s, (struct slice){0})) return false;
  EACH_ROW(r, &s->progress, ROW_RELINKED) {
    if (!merge_rows_match(sent, ROW_SEEN, row_prefix(r)) || recovery_find_unconfirmed(e, s, r->number, row_prefix(r)))
      continue;
    merge_rows_remove_one(&s->progress, r);
    return true;
  }
  return false;
}

/* ---- all waits ------------------------------------------------------------------------------------- */

/* The puller of another cluster counts too, because that cluster may have lost the same writes as this one. */
static bool awaits_puller(const struct merge_state *s, const struct merge_row *pulled, const struct slice *key) {
  return key && (pulled->origin.cluster == s->cluster || is_recovering(s, key)) && has_right(s, *key) &&
         puller_is_awaited(s, pulled, *key);
}

static bool causes_wait(dw_engine *e, const struct merge_state *s, const struct merge_row *r, const struct slice *key) {
  if (!covers(r, key)) return false;
  if (r->kind == ROW_NEW_LINK)
    return (is_recovering(s, key) || relinking_of(s, key)) && has_unknown_source(s, r, key ? *key : row_prefix(r));
  if (r->kind == ROW_SEEN) return awaits_cluster(e, s, r, key);
  if (r->kind == ROW_REPLACED) return !merge_is_forgotten(s, r->holder);
  return r->kind == ROW_PULLED ? awaits_puller(s, r, key) : r->kind == ROW_REBUILT && s->recovery.is_needed;
}

static unsigned waits_at(dw_engine *e, const struct merge_state *s, const struct merge_row *r, struct slice prefix) {
  if (!has_right(s, prefix) || !causes_wait(e, s, r, &prefix)) return 0;
  return is_stock(s, &prefix) ? STOCK_WAITS : OTHER_RIGHTS_WAIT;
}

/* The result can differ only where the row's prefix or a rule begins. */
unsigned recovery_waits_for(dw_engine *e, const struct merge_state *s, const struct merge_row *r) {
  unsigned waits = (causes_wait(e, s, r, NULL) ? OTHER_RIGHTS_WAIT : 0u) | waits_at(e, s, r, row_prefix(r));
  EACH_ROW(rule, &s->settings, ROW_RULE) {
    if (rule->prefix_n > r->prefix_n && slice_begins(row_prefix(rule), row_prefix(r)))
      waits |= waits_at(e, s, r, row_prefix(rule));
  }
  return waits;
}

/* The pullers of other sources do not count here. Two of them could otherwise wait for each other. */
bool recovery_awaits_others(dw_engine *e, const struct merge_state *s, struct slice prefix) {
  for (size_t i = 0; i < s->progress.count; i++) {
    const struct merge_row *r = &s->progress.at[i];
    if (r->kind == ROW_PULLED ? r->origin.cluster == s->cluster && puller_is_awaited(s, r, prefix)
                              : prefixes_overlap(prefix, row_prefix(r)) && causes_wait(e, s, r, NULL))
      return true;
  }
  return pullers_may_be_unknown(e, s);
}

/* Returns the row that makes the key wait, or NULL. The first kinds explain the later ones. */
static const struct merge_row *find_wait(const struct merge *m, struct slice key) {
  static const uint8_t kinds[] = {ROW_NEW_LINK, ROW_REBUILT, ROW_REPLACED, ROW_SEEN, ROW_PULLED};
  const struct merge_state *s = &m->state;
  const struct merge_row *relinked = relinking_of(s, &key);
  if (!relinked && !recovery_is_unfinished(s)) return NULL;
  for (size_t i = 0; i < sizeof kinds; i++) {
    EACH_ROW(r, &s->progress, kinds[i]) {
      if (causes_wait(m->engine, s, r, &key)) return r;
    }
  }
  return relinked && recovery_find_unconfirmed(m->engine, s, relinked->number, key) ? relinked : NULL;
}

static bool awaits_list_of_pullers(const struct merge *m, struct slice key) {
  return pullers_may_be_unknown(m->engine, &m->state) && has_right(&m->state, key);
}

bool recovery_waits(const struct merge *m, struct slice key) {
  return find_wait(m, key) || awaits_list_of_pullers(m, key) || recovery_may_lack_link(&m->state, key);
}

static bool knows_replacement(const struct merge_state *s, const struct merge_row *wait) {
  const struct merge_origin own = {s->cluster, s->recovery.incarnation};
  return wait->kind == ROW_REPLACED || merge_was_replaced(&s->progress, s->cluster, own, (struct slice){0});
}

int recovery_check_not_replaced(const struct merge *m, struct slice key) {
  const struct merge_row *r = m->state.recovery.is_replaced ? find_wait(m, key) : NULL;
  return r && knows_replacement(&m->state, r) ? recovery_check(m, key, "write linked keys") : DW_OK;
}

int recovery_check(const struct merge *m, struct slice key, const char *action) {
  const struct merge_state *s = &m->state;
  if (recovery_may_lack_link(s, key))
    return dw_fail(DW_CONFLICT,
                   "nothing was done: keys were not linked yet when this data was backed up or copied. If they were "
                   "linked later, start "
                   "empty and run `dabbawal link replace`. If not, run `dabbawal merge stop-waiting NODE %s`",
                   s->name);
  const struct merge_row *r = find_wait(m, key);
  if (!r && !awaits_list_of_pullers(m, key)) return DW_OK;
  if (!r)
    return dw_fail(DW_CONFLICT,
                   "nothing was done: this cluster was restored from a backup, copied or promoted by force, so it "
                   "cannot %s until it has listed the clusters that pull from it; try again",
                   action);
  if (r->kind == ROW_NEW_LINK)
    return dw_fail(DW_CONFLICT,
                   "nothing was done: this cluster cannot %s until its link %s has caught up. If that was removed, add "
                   "it again or run `dabbawal merge stop-waiting`",
                   action, r->name);
  if (r->kind == ROW_REBUILT)
    return dw_fail(DW_CONFLICT,
                   "nothing was done: this cluster replaces a lost one, so it cannot %s until its first link has "
                   "caught up; see `dabbawal link list`. If no other cluster is left, use `dabbawal merge forget`",
                   action);
  if (r->kind == ROW_RELINKED)
    return dw_fail(DW_CONFLICT,
                   "nothing was done: this cluster has linked the key again, so it cannot %s until it has caught up "
                   "with the cluster %s; see `dabbawal link list`",
                   action, merge_cluster_name(s, recovery_find_unconfirmed(m->engine, s, r->number, key)).text);
  const struct merge_text name = merge_cluster_name(s, r->holder);
  if (r->kind == ROW_PULLED)
    return dw_fail(DW_CONFLICT,
                   "nothing was done: this cluster cannot %s: it may lack writes that are in %s, which only pulls. See "
                   "`dabbawal link list` there, pull from it, or run `dabbawal merge stop-waiting`",
                   action, name.text);
  if (knows_replacement(s, r))
    return dw_fail(DW_CONFLICT,
                   "nothing was done: the cluster %s has accepted a replacement of this one, so it cannot %s. Stop it, "
                   "and send its clients to the replacement",
                   name.text, action);
  if (s->recovery.is_replaced)
    return dw_fail(DW_CONFLICT,
                   "nothing was done: this restored or replaced cluster cannot %s until it has caught up with the "
                   "cluster %s, which knew its predecessor. If this cluster is the replacement, run `dabbawal link "
                   "replace`; see `dabbawal merge status`",
                   action, name.text);
  return dw_fail(
      DW_CONFLICT,
      "nothing was done: this cluster was restored from a backup, copied, rebuilt or promoted by force, so it "
      "cannot %s until it has caught up with the cluster %s; see `dabbawal link list`",
      action, name.text);
}
