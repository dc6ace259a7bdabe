/* Keeps two clusters from being the home of a key while its rule changes (state.h).
 *
 * A move travels with the old home's progress. Any other change is made in each cluster: a first home, or a longer
 * prefix that gets or loses a home of its own. The new home then marks the change with a write, and waits until the
 * others have confirmed that. A cluster that is linked in only one direction confirms nothing, so the new home waits
 * for progress from that cluster itself. Links carry progress only between clusters whose rules agree, and only after
 * their earlier writes. */
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"
#include "engine/txn/reservations.h"

static bool is_home(const struct merge_state *s, struct merge_rule rule) {
  return rule.kind == MERGE_HOME && rule.cluster == s->cluster;
}

/* Returns true if the keys, which begin with the prefix, take their rule from a longer one. */
static bool has_longer_rule(const struct merge_state *s, struct slice keys, struct slice prefix) {
  const struct merge_row *rule = merge_rows_match(&s->settings, ROW_RULE, keys);
  return rule && rule->prefix_n > prefix.n;
}

/* ---- checks before a rule changes ------------------------------------------------------------------ */

struct home {
  dw_engine *e;
  const struct merge_state *state;
  struct slice prefix; /* that of the change */
  const struct merge_row *rule;
};

static int check_reservation(void *arg, const struct reservation *r) {
  const struct home *h = arg;
  const struct slice key = buf_slice(&r->key);
  if (!slice_begins(key, h->prefix) || !merge_is_linked(h->state, key) ||
      merge_rows_match(&h->state->settings, ROW_RULE, key) != h->rule)
    return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "the rule was not changed: the key %s has an open reservation, which only this cluster can refund "
                 "while it is the home. Stop reserving, and try again when the reservations have ended",
                 merge_key_label(h->e, key).text);
}

/* Reservations are not linked, so a cluster must not give up the home of their counters. */
int home_check_reservations(struct merge *m, struct write_view *v, struct slice prefix, struct merge_rule after) {
  struct home h = {write_view_engine(v), &m->state, prefix, merge_rows_match(&m->state.settings, ROW_RULE, prefix)};
  if (!h.rule || !is_home(&m->state, h.rule->rule) || is_home(&m->state, after)) return DW_OK;
  return m->state.any_linked ? reservations_each_held(v, check_reservation, &h) : DW_OK;
}

/* Rules are set before the first link, and a source never hears from a cluster that only pulls. So a cluster that knows
 * no other one accepts any name. */
int home_check_known(const struct merge_state *s, const struct merge_row *row) {
  const uint64_t home = row->rule.cluster;
  if (row->rule.kind == MERGE_HOME && merge_is_forgotten(s, home)) return merge_refuse_forgotten(s->name, row->name);
  if (row->rule.kind != MERGE_HOME || home == s->cluster ||
      !merge_rows_match(&s->progress, ROW_NAME, (struct slice){0}) || merge_knew(&s->progress, home, UINT64_MAX))
    return DW_OK;
  return dw_fail(DW_INVALID,
                 "the rule was not changed: the cluster %s knows no cluster named %s, so nobody could write these "
                 "keys. If that cluster will be linked later, use force",
                 s->name, row->name);
}

/* ---- moves ----------------------------------------------------------------------------------------- */

static bool is_pulled(const struct merge_state *s, struct slice prefix) {
  EACH_ROW(r, &s->progress, ROW_PULLER) {
    if (merge_is_sharer(s, r) && prefixes_overlap(prefix, row_prefix(r))) return true;
  }
  return false;
}

/* Keeps the count of a rule that ends. A source would never learn a count that only its puller has. */
static int keep_count(struct merge_state *s, struct slice prefix, bool *changed) {
  const struct merge_row *rule = merge_rows_match(&s->settings, ROW_RULE, prefix);
  if (!rule || rule->prefix_n != prefix.n || !rule->holder || !is_pulled(s, prefix)) return DW_OK;
  struct merge_row ended = *rule, *first = NULL;
  size_t count = 0;
  EACH_ROW(r, &s->progress, ROW_ENDED_HOME) first = count++ ? first : r;
  if (first && count >= DW_MAX_MERGE_RULES) merge_rows_remove_one(&s->progress, first);
  ended.kind = ROW_ENDED_HOME;
  *changed = true;
  return merge_rows_add(&s->progress, &ended);
}

/* A restored cluster may still have the prefix's earlier rule, and must not undo the new one with its moves. */
static void continue_count(struct merge_state *s, struct merge_row *rule, bool *changed) {
  struct merge_row *ended = merge_rows_match(&s->progress, ROW_ENDED_HOME, row_prefix(rule));
  if (!ended || ended->prefix_n != rule->prefix_n) return;
  rule->holder = greatest(rule->holder, ended->holder);
  rule->origin.cluster = ended->rule.cluster == rule->rule.cluster ? ended->origin.cluster : RULE_HAS_NOT_MOVED;
  merge_rows_remove_one(&s->progress, ended);
  *changed = true;
}

int home_move(const struct merge_state *s, const struct merge_row *old, struct merge_row *rule, unsigned flags) {
  if (!merge_rows_match(&s->settings, ROW_LINKED, row_prefix(rule))) return DW_OK;
  rule->holder = old->holder + 1;
  if (flags & DW_MERGE_FORCE || old->rule.cluster == s->cluster) return DW_OK;
  return dw_fail(DW_NOT_HOME,
                 "only the current home, the cluster %s, can move this home; if it is lost, use force. If it already "
                 "has the new rule and no link delivers that, remove the rule here and set it again",
                 old->name);
}

void home_learn_move(struct merge_state *s, const struct merge_row *home, bool *moved) {
  struct merge_row *own = merge_rows_match(&s->settings, ROW_RULE, row_prefix(home));
  if (!own || own->prefix_n != home->prefix_n || own->rule.kind != MERGE_HOME || home->rule.kind != MERGE_HOME ||
      own->holder >= home->holder)
    return;
  const uint64_t version = greatest(own->number + (own->rule.cluster != home->rule.cluster), home->number);
  *own = *home;
  own->number = version;
  *moved = true;
}

uint64_t home_most_moves(const struct merge_state *s) {
  uint64_t moves = merge_rows_number(&s->progress, ROW_MOST_MOVES);
  EACH_ROW(r, &s->settings, ROW_RULE) moves = greatest(moves, r->holder);
  return moves;
}

/* The count follows the time, so that the later of two forced moves wins even if neither cluster has heard of the
 * other's. */
static void outrank_others(const struct merge_state *s, struct write_view *v, struct merge_row *rule) {
  rule->holder = greatest(greatest(rule->holder, home_most_moves(s)) + 1, merge_write_ms(v));
  rule->origin.cluster = 0;
}

bool home_withholds_move(const struct merge_state *s, const struct merge_row *rule) {
  EACH_ROW(change, &s->progress, ROW_NEW_HOME) {
    if (!prefixes_overlap(row_prefix(rule), row_prefix(change))) continue;
    const struct slice keys = narrower_prefix(change, row_prefix(rule));
    if (merge_rows_match(&s->settings, ROW_RULE, keys) == rule && home_find_awaited(s, keys)) return true;
  }
  return false;
}

/* A source never hears whether its puller has become the home. */
bool home_is_worth_forcing(const struct merge_state *s, const struct merge_row *rule) {
  return (is_home(s, rule->rule) && merge_links_part_of(s, row_prefix(rule))) || home_withholds_move(s, rule);
}

/* If a failover lost the change, the old and the new home would both take writes. */
static int hand_over(struct merge *m, struct write_view *v, struct slice prefix, struct merge_rule after) {
  const int rc = after.kind == MERGE_HOME ? recovery_check(m, prefix, "move a home without force") : DW_OK;
  return rc ? rc : write_view_require_failover_safety(v);
}

/* ---- the wait of a new home ------------------------------------------------------------------------ */

static bool can_confirm(const struct merge_state *s, uint64_t cluster, struct slice keys) {
  EACH_ROW(r, &s->progress, ROW_PULLER) {
    if (r->holder == cluster && slice_begins(keys, row_prefix(r)) &&
        merge_known_incarnation(&s->progress, cluster, s->cluster, keys))
      return true;
  }
  return merge_has_pulled(s, cluster, keys);
}

/* The prefix may be longer than the row's, because the links may no longer carry all of its keys. */
static uint64_t find_unconfirmed(const struct merge_state *s, const struct merge_row *wait, struct slice prefix) {
  for (const struct merge_row *r = s->progress.at; r && r < s->progress.at + s->progress.count; r++) {
    if (!merge_is_sharer(s, r) || !prefixes_overlap(prefix, row_prefix(r))) continue;
    const struct slice keys = narrower_prefix(r, prefix);
    if ((wait->holder ? r->holder == wait->holder : can_confirm(s, r->holder, keys)) &&
        merge_rows_seen(&s->progress, r->holder, keys, wait->origin) < wait->number)
      return r->holder;
  }
  return 0;
}

uint64_t home_find_awaited(const struct merge_state *s, struct slice key) {
  const struct merge_row *rule = merge_rows_match(&s->settings, ROW_RULE, key);
  if (!rule || rule->rule.kind != MERGE_HOME) return 0;
  EACH_ROW(wait, &s->progress, ROW_NEW_HOME) {
    if (!slice_begins(key, row_prefix(wait)) || rule->prefix_n > wait->prefix_n) continue;
    const uint64_t cluster = find_unconfirmed(s, wait, key);
    if (cluster) return cluster;
  }
  return 0;
}

/* Returns true if the cluster is a direct source of the keys, or a former home that has not answered since. */
static bool may_write_as_home(const struct merge_state *s, uint64_t cluster, struct slice keys) {
  for (const struct merge_row *r = s->progress.at; r && r < s->progress.at + s->progress.count; r++) {
    const bool is_source = r->kind == ROW_PULLED && r->holder == s->cluster && r->origin.cluster == cluster;
    if ((is_source || (r->kind == ROW_FORMER_HOME && r->holder == cluster)) && prefixes_overlap(keys, row_prefix(r)))
      return true;
  }
  return false;
}

/* The prefix may get its next home only after further changes. */
static int note_former_home(struct merge_state *s, struct slice prefix, struct merge_rule after, bool *changed) {
  const struct merge_rule before = merge_rule_of(s, prefix);
  struct merge_row row = merge_row_of(ROW_FORMER_HOME, prefix);
  row.holder = before.cluster;
  if (before.kind != MERGE_HOME || is_home(s, before) || (after.kind == MERGE_HOME && after.cluster == before.cluster))
    return DW_OK;
  return can_confirm(s, row.holder, prefix) ? DW_OK : merge_rows_raise(&s->progress, &row, changed);
}

/* Adds a row for the clusters that can confirm the change, and one for each other cluster that must be awaited. */
static int add_waits(struct merge *m, struct write_view *v, struct slice prefix, bool *changed) {
  struct merge_state *s = &m->state;
  const size_t count = s->progress.count;
  struct merge_row all = merge_row_of(ROW_NEW_HOME, prefix);
  all.origin = m->origin;
  all.number = write_view_lsn(v);
  int rc = find_unconfirmed(s, &all, prefix) ? merge_rows_add(&s->progress, &all) : DW_OK;
  for (size_t i = 0; rc == DW_OK && i < count; i++) {
    const struct merge_row *r = &s->progress.at[i];
    if (!merge_is_sharer(s, r) || !prefixes_overlap(prefix, row_prefix(r))) continue;
    struct merge_row one = merge_row_of(ROW_NEW_HOME, narrower_prefix(r, prefix));
    one.origin = all.origin, one.number = all.number, one.holder = r->holder;
    const struct slice keys = row_prefix(&one);
    if (!has_longer_rule(s, keys, prefix) && !can_confirm(s, r->holder, keys) && may_write_as_home(s, r->holder, keys))
      rc = merge_rows_add(&s->progress, &one);
  }
  *changed |= s->progress.count != count;
  return rc;
}

static bool is_wait(const struct merge_row *r) {
  return r->kind == ROW_NEW_HOME || r->kind == ROW_FORMER_HOME;
}

/* A longer prefix with a rule of its own goes on waiting. */
static void stop_waiting(struct merge_state *s, struct slice prefix, bool *changed) {
  for (size_t i = s->progress.count; i-- > 0;) {
    struct merge_row *r = &s->progress.at[i];
    if (!is_wait(r) || !slice_begins(row_prefix(r), prefix) || has_longer_rule(s, row_prefix(r), prefix)) continue;
    merge_rows_remove_one(&s->progress, r);
    *changed = true;
  }
}

/* The mark is what the other clusters confirm. It also lets a puller show that a restore has lost the change. */
int home_change_rule(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_rule_change *change,
                     struct merge_row *rule) {
  struct merge_state *s = &m->state;
  const struct slice prefix = slice_of_bytes(change->prefix);
  const struct merge_rule after = rule ? rule->rule : merge_outer_rule(s, prefix);
  const bool was_home = is_home(s, merge_rule_of(s, prefix)), is_forced = change->flags & DW_MERGE_FORCE;
  if (!merge_links_part_of(s, prefix)) return DW_OK;
  bool changed = was_home && !is_home(s, after);
  int rc = changed && !is_forced ? hand_over(m, v, prefix, after) : DW_OK;
  if (rc || change->flags & DW_MERGE_DRY_RUN) return rc;
  m->trigger->loaded = false;
  if (rule && after.kind == MERGE_HOME)
    continue_count(s, rule, &changed);
  else
    rc = keep_count(s, prefix, &changed);
  if (is_forced) {
    stop_waiting(s, prefix, &changed);
    if (rule && is_home(s, after)) outrank_others(s, v, rule);
  } else {
    if (rc == DW_OK) rc = note_former_home(s, prefix, after, &changed);
    if (rc == DW_OK && is_home(s, after) && (!was_home || home_find_awaited(s, prefix)))
      rc = add_waits(m, v, prefix, &changed);
  }
  if (rc || !changed) return rc;
  merge_mark(m);
  rc = merge_save_progress(m, out);
  return rc ? rc : merge_save_mark(m, v, out);
}

int home_await_others(struct merge *m, struct write_view *v, struct slice key) {
  const uint64_t cluster = home_find_awaited(&m->state, key);
  if (!cluster) return DW_OK;
  if (write_trigger_may_wait(v, LINK_WAIT_NS)) return merge_tasks_delay_write(m, v, key);
  return dw_fail(DW_CONFLICT,
                 "nothing was written: this cluster becomes the home of the key once the cluster %s has confirmed the "
                 "same rule; see `dabbawal link list`. If no link brings its answer, stop that cluster's writes. Then "
                 "forget it, or set the rule here with force",
                 merge_cluster_name(&m->state, cluster).text);
}

void home_end_waits(struct merge *m, struct write_view *v, struct merge_prefixes p, uint64_t sender, bool *changed) {
  struct merge_rows *rows = &m->state.progress;
  for (size_t i = rows->count; i-- > 0;) {
    struct merge_row *r = &rows->at[i];
    if (!is_wait(r)) continue;
    const bool has_answered = r->holder && r->holder == sender && merge_prefixes_match(p, row_prefix(r));
    if (!has_answered && (r->kind == ROW_FORMER_HOME || find_unconfirmed(&m->state, r, row_prefix(r)))) continue;
    merge_rows_remove_one(rows, r);
    write_trigger_wake(v);
    *changed = true;
  }
}
