/* Unlinking a prefix, and allowing links for it again (dabbawal_merge.h).
 *
 * The upkeep deletes the prefix's records. If the progress still claimed their writes, a later link would take the
 * missing records for deletes. So the cluster forgets that progress, and returns like one that has never had the
 * prefix. That needs a new origin, because a cluster always has all writes of its current one. */
#include "engine/merge/state.h"

int merge_check_not_unlinked(const struct merge_state *s, struct slice prefix) {
  EACH_ROW(r, &s->settings, ROW_UNLINKED) {
    if (prefixes_overlap(prefix, row_prefix(r)))
      return dw_fail(DW_INVALID,
                     "the cluster %s has unlinked the prefix \"%s\". Link other prefixes, or run `dabbawal merge "
                     "relink` there",
                     s->name, merge_printable(row_prefix(r)).text);
  }
  return DW_OK;
}

/* ---- what the other clusters hear ------------------------------------------------------------------ */

bool merge_has_ever_left(const struct merge_rows *progress, uint64_t cluster, struct slice prefix) {
  EACH_ROW(r, progress, ROW_LEFT) {
    if (r->holder == cluster && prefixes_overlap(prefix, row_prefix(r))) return true;
  }
  return false;
}

bool merge_has_left(const struct merge_rows *progress, uint64_t cluster, struct slice prefix) {
  uint64_t latest = 0;
  EACH_ROW(r, progress, ROW_LEFT) {
    if (r->holder == cluster && slice_begins(prefix, row_prefix(r))) latest = greatest(latest, r->number);
  }
  return latest % 2;
}

/* A restore has undone this cluster's unlinking. The others would ignore its progress for good. */
static int revoke_leaving(struct merge_state *s, struct merge_row row, bool *changed) {
  if (row.number % 2 == 0 || merge_has_left(&s->progress, s->cluster, row_prefix(&row))) return DW_OK;
  EACH_ROW(r, &s->progress, ROW_LEFT) {
    if (r->holder == s->cluster && r->number >= row.number && slice_begins(row_prefix(&row), row_prefix(r)))
      return DW_OK;
  }
  row.number++;
  return merge_rows_raise(&s->progress, &row, changed);
}

int merge_learn_left(struct merge_state *s, const struct merge_row *row, bool *changed) {
  bool is_new = false;
  if (row->holder == s->cluster) return revoke_leaving(s, *row, changed);
  if (row->holder <= EVERY_CLUSTER) return DW_OK;
  const int rc = merge_rows_raise(&s->progress, row, &is_new);
  *changed |= is_new;
  if (!is_new || row->number % 2 == 0) return rc;
  (void)merge_rows_remove(&s->progress, ROW_SEEN, row->holder, row_prefix(row));
  (void)merge_rows_remove(&s->progress, ROW_PULLER, row->holder, row_prefix(row));
  (void)merge_rows_remove(&s->progress, ROW_PULLED, row->holder, row_prefix(row));
  return rc;
}

/* The number follows the clock, so that it also rises after a restore. */
static int announce(struct merge_state *s, struct write_view *v, struct slice prefix, bool has_left) {
  struct merge_row row = merge_row_of(ROW_LEFT, prefix);
  row.holder = s->cluster;
  row.number = merge_write_ms(v);
  EACH_ROW(r, &s->progress, ROW_LEFT) {
    if (r->holder == s->cluster) row.number = greatest(row.number, r->number / 2 + 1);
  }
  row.number = 2 * row.number + has_left;
  return merge_rows_raise(&s->progress, &row, &(bool){false});
}

/* ---- the progress ---------------------------------------------------------------------------------- */

/* The rows of this cluster's own writes are for all keys. They stay for the prefixes that are still linked. */
static int narrow_own_rows(struct merge_state *s) {
  struct merge_rows narrowed = {0};
  int rc = DW_OK;
  for (size_t i = s->progress.count; rc == DW_OK && i-- > 0;) {
    struct merge_row row = s->progress.at[i];
    if (row.kind != ROW_SEEN || row.prefix_n) continue;
    s->progress.at[i] = s->progress.at[--s->progress.count];
    EACH_ROW(linked, &s->settings, ROW_LINKED) {
      memcpy(row.prefix, linked->prefix, row.prefix_n = linked->prefix_n);
      if (rc == DW_OK) rc = merge_rows_add(&narrowed, &row);
    }
  }
  for (size_t i = 0; rc == DW_OK && i < narrowed.count; i++)
    rc = merge_rows_raise(&s->progress, &narrowed.at[i], &(bool){false});
  merge_rows_free(&narrowed);
  return rc;
}

static bool links_any(const struct merge_state *s) {
  EACH_ROW(r, &s->settings, ROW_LINKED) return true;
  return false;
}

static int forget_progress(struct merge *m, struct write_view *v, dw_batch *out, struct slice prefix, bool has_left) {
  static const uint8_t of_prefix[] = {ROW_SEEN,     ROW_SKIPPED,     ROW_HEARD,    ROW_PULLER,   ROW_RESTORED_RIGHTS,
                                      ROW_NEW_LINK, ROW_RELINKED,    ROW_PULLED,   ROW_RECEIVED, ROW_CLEARED,
                                      ROW_NEW_HOME, ROW_LINKED_LATE, ROW_CONNECTED};
  static const uint8_t of_clusters[] = {ROW_NAME,         ROW_DROPPED, ROW_FORGOTTEN, ROW_INCARNATION,
                                        ROW_ERASED_STOCK, ROW_REBUILT, ROW_GIVEN_UP,  ROW_REPLACED};
  struct merge_state *s = &m->state;
  for (size_t i = 0; i < sizeof of_prefix; i++) (void)merge_rows_remove(&s->progress, of_prefix[i], 0, prefix);
  for (size_t i = 0; !links_any(s) && i < sizeof of_clusters; i++)
    (void)merge_rows_remove(&s->progress, of_clusters[i], 0, (struct slice){0});
  int rc = narrow_own_rows(s);
  if (rc == DW_OK) rc = announce(s, v, prefix, has_left);
  if (rc == DW_OK) rc = merge_forget_mark(m, out);
  if (rc == DW_OK) rc = merge_save_progress(m, out);
  return rc ? rc : merge_save_settings(m, v, out);
}

/* ---- the commands ---------------------------------------------------------------------------------- */

/* Returns a rule for keys of the prefix that has one of these kinds, or NULL. */
static const struct merge_row *find_rule(const struct merge_state *s, struct slice prefix, unsigned kinds) {
  const struct merge_row *outer = merge_rows_match(&s->settings, ROW_RULE, prefix);
  EACH_ROW(r, &s->settings, ROW_RULE) {
    if (kinds >> r->rule.kind & 1 && (r == outer || slice_begins(row_prefix(r), prefix))) return r;
  }
  return NULL;
}

static int check_unlinkable(const struct merge_state *s, struct slice prefix, unsigned flags) {
  const struct merge_row *stock = find_rule(s, prefix, 1u << MERGE_BOUNDED);
  bool any = false;
  EACH_ROW(r, &s->settings, ROW_LINKED) {
    any |= slice_begins(row_prefix(r), prefix);
    if (r->prefix_n < prefix.n && slice_begins(prefix, row_prefix(r)))
      return dw_fail(DW_INVALID,
                     "nothing was unlinked: these keys are part of the linked prefix \"%s\". Unlink all of it, and "
                     "then link the prefixes that you need",
                     merge_printable(row_prefix(r)).text);
  }
  if (!any) return dw_fail(DW_NOT_FOUND, "no key with the prefix \"%s\" is linked", merge_printable(prefix).text);
  if (!stock || flags & DW_MERGE_FORCE) return DW_OK;
  return dw_fail(DW_INVALID,
                 "nothing was unlinked: this cluster could then sell all `bounded` stock of the prefix \"%s\", and so "
                 "could the others. If you accept that, use force",
                 merge_printable(row_prefix(stock)).text);
}

/* An older release would link the prefix again for any puller, and take the missing records for deletes. */
int merge_decide_unlink(void *arg, struct write_view *v, dw_batch *out) {
  const struct merge_unlinking *x = arg;
  struct merge_row row = merge_row_of(ROW_UNLINKED, slice_of_bytes(x->prefix));
  const struct slice prefix = row_prefix(&row);
  struct merge *m;
  int rc = merge_begin(v, &m);
  if (rc || merge_rows_match(&m->state.settings, ROW_UNLINKED, prefix)) return rc;
  if ((rc = check_unlinkable(&m->state, prefix, x->flags))) return rc;
  if ((rc = write_view_require_feature(v, out, BLOCK_FEATURE_EXTENDED_MERGE))) return rc;
  m->trigger->loaded = false;
  (void)merge_rows_remove(&m->state.settings, ROW_LINKED, 0, prefix);
  (void)merge_rows_remove(&m->state.settings, ROW_UNLINKED, 0, prefix);
  row.origin = m->origin;
  rc = merge_rows_add(&m->state.settings, &row);
  return rc ? rc : forget_progress(m, v, out, prefix, true);
}

static int check_relinkable(const struct merge_state *s, const struct merge_unlinking *x,
                            const struct merge_row **row) {
  const struct slice prefix = slice_of_bytes(x->prefix);
  const struct merge_row *adds =
      find_rule(s, prefix, 1u << MERGE_COUNTER | 1u << MERGE_BOUNDED | 1u << MERGE_HASH | 1u << MERGE_ZSET);
  const struct merge_row *home = find_rule(s, prefix, 1u << MERGE_HOME);
  *row = merge_rows_match(&s->settings, ROW_UNLINKED, prefix);
  if (!*row || (*row)->prefix_n != prefix.n)
    return dw_fail(DW_NOT_FOUND, "the prefix \"%s\" was not unlinked", merge_printable(prefix).text);
  if (adds && !(x->flags & DW_MERGE_FORCE))
    return dw_fail(DW_INVALID,
                   "nothing was done: the increments in the keys of the prefix \"%s\" would count twice if another "
                   "cluster still has them. Delete those keys in this cluster, and then use force",
                   merge_printable(row_prefix(adds)).text);
  if (home && !(x->flags & DW_MERGE_FORCE))
    return dw_fail(DW_INVALID,
                   "nothing was done: keys of the prefix \"%s\" that their home has deleted would come back. Delete "
                   "them in each cluster that is not the home, and then use force",
                   merge_printable(row_prefix(home)).text);
  if ((*row)->number) return DW_OK;
  return dw_fail(DW_CONFLICT, "nothing was done: the prefix's merge records are still being deleted; try again soon");
}

int merge_decide_relink(void *arg, struct write_view *v, dw_batch *out) {
  const struct merge_unlinking *x = arg;
  const struct merge_row *row;
  struct merge *m;
  int rc = merge_begin(v, &m);
  if (rc || (rc = check_relinkable(&m->state, x, &row))) return rc;
  if (row->origin.id == m->origin.id)
    return dw_fail(DW_STALE, "nothing was done: this node must begin a new epoch first");
  m->trigger->loaded = false;
  (void)merge_rows_remove(&m->state.settings, ROW_UNLINKED, 0, slice_of_bytes(x->prefix));
  /* The log still has records that this cluster has deleted. A puller that took them from there would not send them
   * back, so each one must take a snapshot. */
  struct merge_row skipped = merge_row_of(ROW_SKIPPED, slice_of_bytes(x->prefix));
  skipped.origin = m->origin;
  skipped.number = merge_writer_of(m, v).lsn;
  struct merge_row relinked = skipped;
  relinked.kind = ROW_RELINKED;
  rc = forget_progress(m, v, out, row_prefix(&skipped), false);
  if (rc == DW_OK) rc = merge_rows_add(&m->state.progress, &skipped);
  if (rc == DW_OK && find_rule(&m->state, row_prefix(&relinked), 1u << MERGE_BOUNDED))
    rc = merge_rows_add(&m->state.progress, &relinked);
  if (rc == DW_OK) rc = merge_save_progress(m, out);
  return rc ? rc : merge_save_mark(m, v, out);
}
