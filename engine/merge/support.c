/* Finds out whether all clusters that share a key can decode extended records (state.h).
 *
 * A cluster announces its support in its progress, once all of its nodes have it. The source of a one-way link gets no
 * progress from the puller, so it takes these rows from HELLO. An older release passes none of them on, but then it
 * lacks the support itself. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/format/features.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"
#include "engine/residency/linked_copies.h"

bool merge_is_upgraded(const struct merge_state *s, uint64_t cluster) {
  EACH_ROW(r, &s->progress, ROW_UPGRADED) {
    if (r->holder == cluster) return true;
  }
  return false;
}

bool merge_is_sharer(const struct merge_state *s, const struct merge_row *r) {
  return (r->kind == ROW_PULLER || (r->kind == ROW_SEEN && !r->number)) && r->holder != s->cluster &&
         !merge_is_forgotten(s, r->holder);
}

bool merge_links_back(const struct merge_rows *progress, uint64_t cluster, struct slice key) {
  EACH_ROW(r, progress, ROW_SEEN) {
    if (!r->number && r->holder == cluster && slice_begins(key, row_prefix(r))) return true;
  }
  return false;
}

bool merge_has_pulled(const struct merge_state *s, uint64_t cluster, struct slice key) {
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (r->holder == cluster && cluster != s->cluster && r->origin.cluster == s->cluster && r->number &&
        slice_begins(key, row_prefix(r)))
      return true;
  }
  return false;
}

/* Sets *any if some other cluster shares the keys. */
static uint64_t find_older(const struct merge_state *s, struct slice prefix, bool is_key, bool *any) {
  for (size_t i = 0; i < s->progress.count; i++) {
    const struct merge_row *r = &s->progress.at[i];
    if (!merge_is_sharer(s, r) || !(is_key ? slice_begins : prefixes_overlap)(prefix, row_prefix(r))) continue;
    *any = true;
    if (!merge_is_upgraded(s, r->holder)) return r->holder;
  }
  return 0;
}

uint64_t merge_count_older(const struct merge_state *s) {
  uint64_t count = s->any_linked && !merge_is_upgraded(s, s->cluster);
  for (size_t i = 0; i < s->progress.count; i++) {
    const struct merge_row *r = &s->progress.at[i], *first = s->progress.at;
    if (!merge_is_sharer(s, r) || merge_is_upgraded(s, r->holder)) continue;
    while (first->holder != r->holder || !merge_is_sharer(s, first)) first++;
    count += first == r;
  }
  return count;
}

bool merge_may_extend(const struct merge *m, struct slice key) {
  bool any = false;
  return merge_is_upgraded(&m->state, m->state.cluster) && !find_older(&m->state, key, true, &any) && any &&
         features_check(m->engine, BLOCK_FEATURE_EXTENDED_MERGE) == DW_OK;
}

int merge_check_support(const struct merge_state *s, struct slice prefix, bool is_key, const char *what) {
  const uint64_t older = find_older(s, prefix, is_key, &(bool){false});
  if (!older) return DW_OK;
  return dw_fail(DW_UNSUPPORTED,
                 "nothing was written: %s needs the feature 'extended-merge', which the linked cluster %s lacks. "
                 "Upgrade all of its nodes, or forget it if it is gone",
                 what, merge_cluster_name(s, older).text);
}

static bool has_sharer_row(const struct merge_state *s, const struct merge_row *end, uint8_t kind, uint64_t cluster) {
  for (const struct merge_row *r = s->progress.at; r < end; r++)
    if (r->kind == kind && r->holder == cluster && merge_is_sharer(s, r)) return true;
  return false;
}

static int add_name(struct buf *list, const char *name) {
  const int rc = list->len ? buf_append(list, ",", 1) : DW_OK;
  return rc ? rc : buf_append(list, name, strlen(name));
}

static int list_awaited(dw_engine *e, const struct merge_state *s, struct buf *list) {
  const dw_lsn loss = recovery_last_possible_loss(e);
  struct merge_rows listed = {0};
  int rc = s->recovery.lacks_link ? add_name(list, s->name) : DW_OK;
  for (size_t i = 0; rc == DW_OK && i < s->progress.count; i++) {
    const struct merge_row *r = &s->progress.at[i];
    bool is_new = false;
    const bool is_own_puller = r->kind == ROW_PULLED && r->origin.cluster == s->cluster;
    const bool is_awaited =
        is_own_puller ? puller_is_awaited(s, r, row_prefix(r)) || puller_lacks_clearance(s, r, loss, row_prefix(r))
                      : recovery_waits_for(e, s, r) || starts_awaits(s, r);
    if (!r->holder || !is_awaited) continue;
    rc = merge_rows_raise(&listed, &(struct merge_row){.holder = r->holder}, &is_new);
    if (rc == DW_OK && is_new) rc = add_name(list, r->name[0] ? r->name : merge_cluster_name(s, r->holder).text);
  }
  merge_rows_free(&listed);
  return rc;
}

void merge_clusters_free(struct merge_clusters *c) {
  buf_free(&c->sharing);
  buf_free(&c->pulling);
  buf_free(&c->unrelated);
  buf_free(&c->awaited);
}

int merge_list_clusters(dw_engine *e, struct merge_clusters *out) {
  struct merge_state s = {0};
  int rc = merge_state_read_applied(e, &s);
  for (size_t i = 0; rc == DW_OK && i < s.progress.count; i++) {
    const struct merge_row *r = &s.progress.at[i], *end = s.progress.at + s.progress.count;
    const bool is_only_puller =
        r->kind == ROW_PULLER && merge_is_sharer(&s, r) && !merge_knew(&s.progress, r->holder, UINT64_MAX);
    if (is_only_puller && !has_sharer_row(&s, r, ROW_PULLER, r->holder)) rc = add_name(&out->pulling, r->name);
    if (r->kind != ROW_NAME || merge_is_forgotten(&s, r->holder)) continue;
    rc = add_name(has_sharer_row(&s, end, ROW_SEEN, r->holder)     ? &out->sharing
                  : has_sharer_row(&s, end, ROW_PULLER, r->holder) ? &out->pulling
                                                                   : &out->unrelated,
                  r->name);
  }
  if (rc == DW_OK) rc = list_awaited(e, &s, &out->awaited);
  if (rc) merge_clusters_free(out);
  merge_state_free(&s);
  return rc;
}

/* ---- this cluster ---------------------------------------------------------------------------------- */

static struct merge_row puller_row(const char *name, struct slice prefix) {
  struct merge_row row = merge_row_of(ROW_PULLER, prefix);
  snprintf(row.name, sizeof row.name, "%.*s", (int)sizeof row.name - 1, name);
  row.holder = merge_cluster_id(row.name, strlen(row.name));
  return row;
}

static int add_copy(void *pullers, dw_copy *copy) {
  const struct merge_row row = puller_row(copy->name, (struct slice){(const uint8_t *)copy->prefix, copy->prefix_len});
  return merge_name_valid(row.name) ? merge_rows_add(pullers, &row) : DW_OK;
}

int merge_list_direct_pullers(dw_engine *e, struct merge_rows *out) {
  return linked_copies_visit(e, add_copy, out);
}

bool merge_find_support(dw_engine *e, const struct merge_state *s, struct merge_rows *pullers) {
  pullers->count = 0;
  return s->any_linked && !merge_is_upgraded(s, s->cluster) &&
         features_check(e, BLOCK_FEATURE_EXTENDED_MERGE) == DW_OK && merge_list_direct_pullers(e, pullers) == DW_OK;
}

int merge_announce_support(struct merge *m, const struct merge_rows *pullers) {
  const struct merge_row own = {.kind = ROW_UPGRADED, .holder = m->state.cluster};
  bool changed;
  m->trigger->loaded = false;
  const int rc = merge_rows_raise_all(&m->state.progress, pullers, &changed);
  return rc ? rc : merge_rows_raise(&m->state.progress, &own, &changed);
}

/* ---- pullers --------------------------------------------------------------------------------------- */

static int decide_pullers(void *arg, struct write_view *v, dw_batch *out) {
  const struct merge_rows *rows = arg;
  struct merge *m;
  bool changed = false;
  int rc = merge_begin(v, &m);
  if (rc) return rc;
  m->trigger->loaded = false;
  EACH_ROW(r, rows, ROW_PULLED) { /* the operator has not given up what a replacement writes */
    if (r->origin.cluster == m->state.cluster && r->number % 2)
      changed |= merge_rows_remove(&m->state.progress, ROW_GIVEN_UP, r->holder, (struct slice){0});
  }
  rc = merge_rows_raise_all(&m->state.progress, rows, &changed);
  if (rc || !changed) return rc;
  if (recovery_is_unfinished(&m->state)) merge_tasks_rescan(m->engine);
  merge_upkeep_settings_changed(m, write_view_lsn(v)); /* for the ROW_CONFIRMED_TIME and `knows_pullers` */
  return merge_save_progress(m, out);
}

static void free_rows(void *rows, int rc, dw_lsn lsn) {
  (void)rc, (void)lsn;
  merge_rows_free(rows);
  free(rows);
}

/* Takes the rows. It writes nothing after an error. */
static void write_news(dw_engine *e, struct merge_rows *news, int rc) {
  if (rc || !news->count ||
      conditional_write_first(e, &(struct conditional_write){decide_pullers, news}, free_rows, news))
    free_rows(news, rc, 0);
}

void merge_note_earlier_pullers(dw_engine *e, const struct merge_state *s) {
  atomic_uint_fast64_t *known = &merge_of(e)->knows_pullers;
  struct merge_rows *news = atomic_load(known) == s->recovery.incarnation ? NULL : calloc(1, sizeof *news);
  if (!news) return;
  const int rc = s->any_linked ? merge_list_direct_pullers(e, news) : DW_OK;
  for (size_t i = news->count; i-- > 0;) {
    news->at[i].kind = ROW_PULLED;
    if (!puller_needs_first_row(s, &news->at[i])) merge_rows_remove_one(news, &news->at[i]);
  }
  if (rc == DW_OK && !news->count) {
    atomic_store(known, s->recovery.incarnation);
    if (s->recovery.is_catching_up) merge_tasks_rescan(e);
  }
  write_news(e, news, rc);
}

/* Once this cluster has extended records, a new puller with an older release must not switch them off. Its link stops
 * at the first one. */
static int add_if_new(dw_engine *e, struct merge_state *s, const struct merge_row *r, struct merge_rows *news) {
  const bool comes_too_late =
      r->kind == ROW_PULLER && !merge_is_upgraded(s, r->holder) && engine_features(e) & BLOCK_FEATURE_EXTENDED_MERGE;
  bool is_new = false;
  if (r->holder == s->cluster || comes_too_late || merge_has_left(&s->progress, r->holder, row_prefix(r))) return DW_OK;
  const int rc = merge_rows_raise(&s->progress, r, &is_new);
  return rc || !is_new ? rc : merge_rows_add(news, r);
}

enum merge_puller_state merge_note_puller(dw_engine *e, const struct merge_filter *hello, struct merge_prefixes p,
                                          bool has_lost_writes) {
  enum merge_puller_state state = MERGE_PULLER_NOTED;
  struct merge_state s = {0};
  struct merge_rows *news = calloc(1, sizeof *news);
  if (!news) return MERGE_PULLER_PENDING;
  int rc = merge_state_read_applied(e, &s);
  EACH_ROW(r, &hello->rows, ROW_UPGRADED) {
    if (rc == DW_OK) rc = add_if_new(e, &s, r, news);
  }
  EACH_ROW(r, &hello->rows, ROW_PULLER) {
    if (rc == DW_OK && r->name[0] && merge_prefixes_match(p, row_prefix(r))) rc = add_if_new(e, &s, r, news);
  }
  EACH_ROW(r, &hello->rows, ROW_PULLED) {
    if (rc == DW_OK && r->origin.cluster != s.cluster && merge_prefixes_match(p, row_prefix(r)))
      rc = add_if_new(e, &s, r, news);
  }
  EACH_ROW(r, &hello->rows, ROW_NAME) {
    for (size_t i = 0; rc == DW_OK && r->number && r->name[0] && i < p.count; i++) {
      struct merge_row row = puller_row(r->name, slice_of_bytes(p.at[i]));
      struct merge_row connected = row;
      const size_t count = news->count;
      if (starts_accept_hello(e, &s, &hello->rows, &connected)) rc = add_if_new(e, &s, &connected, news);
      if (news->count != count && state == MERGE_PULLER_NOTED) state = MERGE_PULLER_PENDING; /* until it is stored */
      if (rc || (rc = add_if_new(e, &s, &row, news)) || merge_links_back(&s.progress, row.holder, row_prefix(&row)))
        continue;
      row.kind = ROW_PULLED;
      const enum merge_puller_state of_prefix = puller_judge(e, &s, &hello->rows, has_lost_writes, &row);
      if (of_prefix > state) state = of_prefix;
      rc = add_if_new(e, &s, &row, news);
      const dw_lsn restart = engine_newest_epochs(e, false).restart;
      if (rc || !puller_lacks_clearance(&s, &row, restart, row_prefix(&row))) continue;
      if (state == MERGE_PULLER_NOTED) state = MERGE_PULLER_PENDING; /* until the row is stored */
      row.kind = ROW_CLEARED, row.origin = (struct merge_origin){0}, row.number = restart;
      if (!has_lost_writes) rc = add_if_new(e, &s, &row, news);
    }
  }
  merge_state_free(&s);
  write_news(e, news, rc);
  return rc ? MERGE_PULLER_PENDING : state;
}
