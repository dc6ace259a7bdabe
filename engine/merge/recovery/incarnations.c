/* Makes the linked clusters agree on which cluster a name stands for (state.h).
 *
 * A restore, a start from a copy and a forced promotion each make a new incarnation, and the old one may still run. A
 * cluster merges from only one incarnation of each name. Its row for that travels with its progress, so it arrives
 * after everything that it had merged from the earlier one. An incarnation uses no right while the row of any cluster
 * names another one (waits.c). */
#include <inttypes.h>

#include "engine/core/access.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"
#include "engine/role/history.h"

/* A row's number is below this for a first contact, where the earliest wins. It is above for a replacement, where the
 * latest wins. */
#define REPLACEMENT (1ull << 50)

uint64_t merge_incarnation_of(struct hash128 cluster_id, uint64_t gap_epoch) {
  const uint64_t parts[] = {hash64(&cluster_id, sizeof cluster_id), gap_epoch};
  return greatest(hash64(parts, sizeof parts), (uint64_t)1);
}

static const struct merge_row *known_row(const struct merge_rows *progress, uint64_t holder, uint64_t cluster,
                                         struct slice key) {
  const struct merge_row *best = NULL;
  EACH_ROW(r, progress, ROW_INCARNATION) {
    if (r->holder == holder && r->origin.cluster == cluster && slice_begins(key, row_prefix(r)) &&
        (!best || r->number > best->number || (r->number == best->number && r->origin.id > best->origin.id)))
      best = r;
  }
  return best;
}

uint64_t merge_known_incarnation(const struct merge_rows *progress, uint64_t holder, uint64_t cluster,
                                 struct slice key) {
  const struct merge_row *r = known_row(progress, holder, cluster, key);
  return r ? r->origin.id : 0;
}

bool merge_was_replaced(const struct merge_rows *progress, uint64_t holder, struct merge_origin incarnation,
                        struct slice key) {
  const struct merge_row *known = known_row(progress, holder, incarnation.cluster, key);
  if (!known || known->origin.id == incarnation.id || known->number < REPLACEMENT) return false;
  EACH_ROW(r, progress, ROW_INCARNATION) {
    if (!merge_origin_compare(r->origin, incarnation)) return true;
  }
  return false;
}

static bool knows_other_incarnation(const struct merge_rows *progress, struct merge_origin incarnation) {
  EACH_ROW(r, progress, ROW_INCARNATION) {
    if (r->origin.cluster == incarnation.cluster && r->origin.id != incarnation.id) return true;
  }
  return false;
}

uint64_t merge_replacements_hash(const struct merge_state *s) {
  uint64_t sum = 0;
  EACH_ROW(r, &s->progress, ROW_INCARNATION) {
    if (r->holder == s->cluster && r->number >= REPLACEMENT) sum += r->origin.id + r->number;
  }
  return sum;
}

bool merge_has_restored_rights(const struct merge_state *s) {
  EACH_ROW(r, &s->progress, ROW_RESTORED_RIGHTS) {
    if (r->origin.id == s->recovery.incarnation) return true;
  }
  return false;
}

bool merge_has_rights(const struct merge_state *s, uint64_t cluster) {
  EACH_ROW(r, &s->settings, ROW_RULE) {
    const bool is_named = (r->rule.kind == MERGE_HOME || r->rule.kind == MERGE_SCRIPT) && r->rule.cluster == cluster;
    if ((is_named || r->rule.kind == MERGE_BOUNDED) && merge_links_part_of(s, row_prefix(r))) return true;
  }
  return false;
}

static int raise_own(struct merge *m, struct merge_row row, bool *changed) {
  row.kind = ROW_INCARNATION;
  row.holder = m->state.cluster;
  row.prefix_n = 0;
  return merge_rows_raise(&m->state.progress, &row, changed);
}

int merge_copy_incarnations(const struct merge_state *s, struct merge_rows *out) {
  int rc = DW_OK;
  EACH_ROW(r, &s->progress, ROW_INCARNATION) {
    if (rc == DW_OK && r->holder == s->cluster) rc = merge_rows_add(out, r);
  }
  return rc;
}

/* A cluster that knew of no rights cannot accept an incarnation for one that has shared them with an earlier one. */
int merge_learn_incarnation(struct merge *m, const struct merge_rows *known_before, const struct merge_row *row,
                            bool *changed) {
  const struct merge_state *s = &m->state;
  bool is_new = false;
  if (row->holder == s->cluster || row->holder <= EVERY_CLUSTER) return DW_OK;
  const uint64_t known = merge_known_incarnation(known_before, s->cluster, row->origin.cluster, (struct slice){0});
  const bool needs_declaration = row->rule.cluster == ACCEPTED_WITHOUT_RIGHTS && known && known != row->origin.id &&
                                 row->origin.cluster != s->cluster && merge_has_rights(s, row->origin.cluster);
  int rc = merge_rows_raise(&m->state.progress, row, &is_new);
  if (rc == DW_OK && !needs_declaration) rc = raise_own(m, *row, &is_new);
  if (is_new && row->origin.cluster == s->cluster) merge_tasks_rescan(m->engine);
  *changed |= is_new;
  return rc;
}

static int accept_incarnation(struct merge *m, struct write_view *v, struct merge_origin incarnation, bool is_declared,
                              bool *changed) {
  const struct merge_row *known =
      known_row(&m->state.progress, m->state.cluster, incarnation.cluster, (struct slice){0});
  const bool is_known = known && known->origin.id == incarnation.id;
  if (is_known && !(is_declared && known->rule.cluster == ACCEPTED_WITHOUT_RIGHTS)) return DW_OK;
  const uint64_t number = greatest(REPLACEMENT + merge_write_ms(v), known ? known->number + 1 : 0);
  m->trigger->loaded = false;
  return raise_own(m,
                   (struct merge_row){.origin = incarnation,
                                      .number = number,
                                      .rule.cluster = is_declared ? 0 : ACCEPTED_WITHOUT_RIGHTS},
                   changed);
}

int merge_declare_incarnation(struct merge *m, struct write_view *v, uint64_t cluster, uint64_t incarnation,
                              bool *changed) {
  return accept_incarnation(m, v, (struct merge_origin){cluster, incarnation}, true, changed);
}

int merge_decide_replace(void *arg, struct write_view *v, dw_batch *out) {
  const struct merge_replacement *x = arg;
  const uint64_t cluster = merge_cluster_id(x->name, strlen(x->name));
  struct merge *m;
  bool changed = false;
  int rc = merge_begin(v, &m);
  if (rc) return rc;
  if (cluster == m->state.cluster && x->incarnation != m->state.recovery.incarnation)
    return dw_fail(DW_INVALID, "this is another incarnation of %s; send the command to one of the other clusters",
                   x->name);
  if (cluster == m->state.cluster) return recovery_await_first_link(m, out);
  if (merge_is_forgotten(&m->state, cluster)) return merge_refuse_forgotten(m->state.name, x->name);
  if (!merge_knew(&m->state.progress, cluster, UINT64_MAX))
    return dw_fail(DW_NOT_FOUND, "the cluster %s has never heard of a cluster named %s", m->state.name, x->name);
  rc = merge_declare_incarnation(m, v, cluster, x->incarnation, &changed);
  return rc || !changed ? rc : merge_save_progress(m, out);
}

/* ---- a link's source ------------------------------------------------------------------------------- */

bool merge_may_be_twin(dw_engine *e, const struct merge_filter *puller, uint64_t cluster, dw_bytes prefix) {
  const uint64_t known =
      merge_known_incarnation(&puller->rows, puller->origin.cluster, cluster, slice_of_bytes(prefix));
  for (dw_history h = history_get(e); h.gap == DW_GAP_FORCED;) {
    h.gap = history_gap_before(e, &h.gap_epoch);
    if (merge_incarnation_of(engine_cluster_id(e), h.gap_epoch) == known) return false;
  }
  return true;
}

static int refuse(const struct merge_state *s, const struct merge_row *known, const struct merge_source *source) {
  const struct merge_text name = merge_cluster_name(s, known->origin.cluster);
  if (source->has_restored_rights || source->has_keys_of_lost_link)
    return dw_fail(DW_CONFLICT,
                   "the remote cluster %s was restored with data from before its link, so its stock and home keys "
                   "would count twice. Start it empty instead, and run `dabbawal link replace`",
                   name.text);
  return dw_fail(DW_CONFLICT,
                 "another cluster has the name %s. Stop the remote if it is a copy. If the other will never run again, "
                 "run `dabbawal merge replace NODE %s %016" PRIx64 "`",
                 name.text, name.text, source->incarnation);
}

/* A link cannot tell a replacement from a test copy whose original is only stopped. That matters if the two could spend
 * the same balance or stock. An operator who forces a promotion has already given up the old primary. */
static bool may_succeed(const struct merge_state *s, const struct merge_source *source) {
  const struct merge_origin incarnation = {get_u64(source->origin.cluster), source->incarnation};
  const bool has_rights = source->has_rights || merge_has_rights(s, incarnation.cluster);
  return source->succeeds && !(has_rights && source->may_be_twin) && !source->has_restored_rights &&
         !merge_was_replaced(&s->progress, s->cluster, incarnation, (struct slice){0});
}

int merge_check_source(struct write_view *v, dw_batch *out, const struct merge_source *source) {
  struct merge *m;
  const uint64_t cluster = get_u64(source->origin.cluster);
  bool changed = false;
  int rc = merge_begin(v, &m);
  if (rc) return rc;
  const struct merge_state *s = &m->state;
  if (merge_is_forgotten(s, cluster)) return merge_refuse_forgotten(s->name, merge_cluster_name(s, cluster).text);
  const struct merge_row *known = known_row(&s->progress, s->cluster, cluster, (struct slice){0});
  const struct merge_origin incarnation = {cluster, source->incarnation};
  if (known && source->has_keys_of_lost_link && knows_other_incarnation(&s->progress, incarnation))
    return refuse(s, known, source);
  if (!source->incarnation || (known && known->origin.id == source->incarnation)) return DW_OK;
  if (known && !may_succeed(s, source)) return refuse(s, known, source);
  if (!out) return DW_OK;
  m->trigger->loaded = false;
  const struct merge_row first_contact = {.origin = incarnation, .number = REPLACEMENT - 1 - merge_write_ms(v)};
  rc = known ? accept_incarnation(m, v, incarnation, !source->may_be_twin, &changed)
             : raise_own(m, first_contact, &changed);
  return rc ? rc : merge_save_progress(m, out);
}
