/* A cluster that only pulls cannot return lost writes, and sends its progress only in HELLO. So its source compares
 * that with its own, and adds a ROW_PULLED once its present incarnation has all that the puller got from it. The row
 * travels with the progress (recovery.h). */
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"

static struct merge_origin own_incarnation(const struct merge_state *s) {
  return (struct merge_origin){s->cluster, s->recovery.incarnation};
}

/* An incarnation of 0 stands for any. */
static const struct merge_row *latest_row(const struct merge_rows *rows, uint64_t puller, struct merge_origin source,
                                          struct slice key) {
  const struct merge_row *latest = NULL;
  EACH_ROW(r, rows, ROW_PULLED) {
    if (r->holder == puller && r->origin.cluster == source.cluster && (!source.id || r->origin.id == source.id) &&
        slice_begins(key, row_prefix(r)) && (!latest || r->number > latest->number))
      latest = r;
  }
  return latest;
}

static bool is_valid(const struct merge_row *r) {
  return r && r->number % 2 == 0;
}

static bool is_gone(const struct merge_state *s, uint64_t cluster, struct slice key) {
  return merge_is_forgotten(s, cluster) || merge_has_left(&s->progress, cluster, key);
}

bool puller_only_pulls(const struct merge_state *s, uint64_t cluster, struct slice key) {
  return cluster != s->cluster && !merge_links_back(&s->progress, cluster, key) && !is_gone(s, cluster, key);
}

/* ---- what the rows say ----------------------------------------------------------------------------- */

static bool may_have_lost_writes(const struct merge_state *s, const struct merge_row *pulled, struct slice key) {
  struct merge_origin source = own_incarnation(s);
  if (pulled->origin.cluster != s->cluster)
    source = (struct merge_origin){pulled->origin.cluster,
                                   merge_known_incarnation(&s->progress, s->cluster, pulled->origin.cluster, key)};
  return source.id && !is_valid(latest_row(&s->progress, pulled->holder, source, key)) &&
         puller_only_pulls(s, pulled->holder, key) && !is_gone(s, source.cluster, key);
}

bool pullers_may_have_lost_writes(const struct merge_state *s, struct slice key) {
  EACH_ROW(r, &s->progress, ROW_PULLED) {
    if (slice_begins(key, row_prefix(r)) && may_have_lost_writes(s, r, key)) return true;
  }
  return false;
}

bool pullers_may_be_unknown(dw_engine *e, const struct merge_state *s) {
  return s->recovery.is_catching_up && s->any_linked &&
         atomic_load(&merge_of(e)->knows_pullers) != s->recovery.incarnation;
}

bool recovery_has_given_up(const struct merge_state *s, uint64_t cluster) {
  EACH_ROW(r, &s->progress, ROW_GIVEN_UP) {
    if (r->holder == cluster && r->origin.id == s->recovery.incarnation) return true;
  }
  return false;
}

bool puller_is_awaited(const struct merge_state *s, const struct merge_row *pulled, struct slice prefix) {
  return prefixes_overlap(prefix, row_prefix(pulled)) &&
         may_have_lost_writes(s, pulled, narrower_prefix(pulled, prefix)) && !recovery_has_given_up(s, pulled->holder);
}

bool puller_lacks_clearance(const struct merge_state *s, const struct merge_row *pulled, dw_lsn lsn,
                            struct slice prefix) {
  const struct slice keys = narrower_prefix(pulled, prefix);
  EACH_ROW(r, &s->progress, ROW_CLEARED) {
    if (r->holder == pulled->holder && r->number >= lsn && slice_begins(keys, row_prefix(r))) return false;
  }
  return lsn && pulled->origin.cluster == s->cluster && prefixes_overlap(prefix, row_prefix(pulled)) &&
         puller_only_pulls(s, pulled->holder, keys);
}

/* ---- adding rows ----------------------------------------------------------------------------------- */

/* Returns true if the puller has writes of this cluster, and none from after a loss. */
static bool has_only_earlier_writes(dw_engine *e, const struct merge_state *s, const struct merge_rows *hello,
                                    struct slice prefix) {
  bool found = false;
  for (size_t i = 0; i < hello->count; i++) {
    const struct merge_row *r = &hello->at[i];
    if ((r->kind != ROW_SEEN && r->kind != ROW_RECEIVED) || !r->number || r->origin.cluster != s->cluster ||
        !prefixes_overlap(prefix, row_prefix(r)))
      continue;
    if (!s->recovery.is_catching_up && recovery_follows_loss(e, r->origin)) return false;
    found = true;
  }
  return found;
}

/* Returns true if the puller was rebuilt or restored, and does not know yet of a cluster that pulled from it. */
static bool lacks_own_puller(const struct merge_state *s, const struct merge_rows *hello, uint64_t puller,
                             struct slice prefix) {
  EACH_ROW(r, &s->progress, ROW_PULLED) {
    const struct slice keys = narrower_prefix(r, prefix);
    if (r->origin.cluster == puller && prefixes_overlap(prefix, row_prefix(r)) &&
        puller_only_pulls(s, r->holder, keys) &&
        !latest_row(hello, r->holder, (struct merge_origin){puller, 0}, keys) &&
        !merge_links_back(hello, r->holder, keys) && !merge_has_left(hello, r->holder, keys))
      return true;
  }
  return false;
}

static bool is_known(const struct merge_state *s, const struct merge_row *row) {
  return latest_row(&s->progress, row->holder, (struct merge_origin){s->cluster, 0}, row_prefix(row)) != NULL;
}

enum merge_puller_state puller_judge(dw_engine *e, const struct merge_state *s, const struct merge_rows *hello,
                                     bool has_lost_writes, struct merge_row *row) {
  const struct slice prefix = row_prefix(row);
  const uint64_t known = merge_known_incarnation(hello, row->holder, s->cluster, prefix);
  const bool knows_another = known && known != s->recovery.incarnation;
  row->origin = own_incarnation(s);
  const struct merge_row *latest = latest_row(&s->progress, row->holder, row->origin, prefix);
  const bool was_replaced = merge_was_replaced(hello, row->holder, row->origin, prefix);
  row->number = latest ? latest->number : 0;
  if (is_valid(latest) && !was_replaced) return MERGE_PULLER_NOTED;
  row->number += latest != NULL;
  if (is_valid(latest)) return MERGE_PULLER_PENDING; /* the row revokes that one */
  /* A new puller must not stop a cluster that has lost nothing, or that has gone on under an earlier release. */
  if (knows_another || ((has_lost_writes || lacks_own_puller(s, hello, row->holder, prefix)) &&
                        (is_known(s, row) || has_only_earlier_writes(e, s, hello, prefix))))
    row->origin.id = row->number = 0;
  return knows_another ? MERGE_PULLER_KNOWS_ANOTHER : MERGE_PULLER_PENDING;
}

bool puller_needs_first_row(const struct merge_state *s, struct merge_row *row) {
  row->origin = (struct merge_origin){s->cluster, s->recovery.is_catching_up ? 0 : s->recovery.incarnation};
  return !is_known(s, row) && puller_only_pulls(s, row->holder, row_prefix(row)) &&
         merge_rows_match(&s->settings, ROW_LINKED, row_prefix(row)) &&
         !merge_has_ever_left(&s->progress, s->cluster, row_prefix(row));
}

/* ---- the operator ---------------------------------------------------------------------------------- */

int merge_decide_stop_waiting(void *name, struct write_view *v, dw_batch *out) {
  const uint64_t holder = merge_cluster_id(name, strlen(name));
  struct merge *m;
  int rc = merge_begin(v, &m);
  if (rc) return rc;
  struct merge_state *s = &m->state;
  if (holder == s->cluster && s->recovery.lacks_link) {
    merge_tasks_rescan(m->engine);
    return lost_links_dismiss(m, out);
  }
  const bool was_unconfirmed = starts_confirm(s, holder);
  bool is_one_way = false;
  EACH_ROW(r, &s->progress, ROW_PULLED)
  is_one_way |= r->holder == holder && puller_only_pulls(s, holder, row_prefix(r));
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    is_one_way |= r->holder == holder && holder != s->cluster && !r->number && s->recovery.is_needed &&
                  !merge_has_pulled(s, holder, row_prefix(r));
  }
  if (!merge_rows_remove(&s->progress, ROW_NEW_LINK, holder, (struct slice){0}) && !is_one_way && !was_unconfirmed)
    return dw_fail(DW_NOT_FOUND,
                   "nothing was done: %s is neither linked in only one direction nor a link that has not caught up; "
                   "see `dabbawal merge status`",
                   (const char *)name);
  m->trigger->loaded = false;
  (void)merge_rows_remove(&s->progress, ROW_GIVEN_UP, holder, (struct slice){0});
  if (is_one_way)
    rc = merge_rows_add(&s->progress,
                        &(struct merge_row){.kind = ROW_GIVEN_UP, .holder = holder, .origin = own_incarnation(s)});
  const struct merge_row cleared = {
      .kind = ROW_CLEARED, .holder = holder, .number = engine_newest_epochs(m->engine, false).restart};
  if (rc == DW_OK && is_one_way) rc = merge_rows_raise(&s->progress, &cleared, &(bool){false});
  merge_tasks_rescan(m->engine);
  return rc ? rc : merge_save_progress(m, out);
}
