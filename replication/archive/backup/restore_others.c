/* See restore_others.h. */
#include "replication/archive/backup/restore_others.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/shard/shard.h"
#include "replication/archive/log/catalog.h"
#include "replication/archive/log/removed_shards.h"
#include "wal/base/minmax.h"
#include "wal/base/rfc3339.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define SAME_TIME_MS                                                                                                   \
  60000u /* two shards record one event within this time, including the difference of their clocks                     \
          */

struct cluster {
  struct archived_cluster archived;
  bool is_unread;    /* some of its records cannot be read */
  bool is_known;     /* the restored map names it as a shard, so it is not a copy */
  bool is_member;    /* it has been a shard of the restored deployment, or is a copy of one */
  bool is_doubtful;  /* it may be a copy for tests */
  bool is_successor; /* it has recorded `departure` for the restored data */
  struct shard_departure departure;
  /* These two are set only for members. */
  bool has_log;    /* it has archived its log here, and not only base backups */
  uint64_t end_ms; /* the time of its last commit in that log, or else in those backups */
};

struct survey {
  struct env *env;
  struct bucket *bucket;
  const struct restore_options *opt;
  uint64_t point_ms;
  struct shard_map *map;     /* the restored one; it is empty if the cluster was not a shard at that point */
  struct hash128 deployment; /* whose data is restored; zero if the cluster had left */
  bool has_own_departure;    /* the restored data has the record of it */
  struct erasure_set chosen;
  size_t count;
  struct cluster all[CATALOG_MAX_CLUSTERS + 1]; /* the restored cluster is the first */
};

#define EACH_CLUSTER(c, s) for (struct cluster * (c) = (s)->all; (c) < (s)->all + (s)->count; (c)++)
#define EACH_OTHER(c, s) for (struct cluster * (c) = (s)->all + 1; (c) < (s)->all + (s)->count; (c)++)

__attribute__((format(printf, 2, 3))) static void say(const struct survey *s, const char *fmt, ...) {
  char line[1200 + BUCKET_URL_MAX];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  if (s->opt->say) s->opt->say(s->opt->arg, line);
}

static bool is_same_time(uint64_t a_ms, uint64_t b_ms) {
  return greatest(a_ms, b_ms) - least(a_ms, b_ms) <= SAME_TIME_MS;
}

/* ---- reading --------------------------------------------------------------------------------------- */

static int add_cluster(void *arg, const struct hash128 *id) {
  struct survey *s = arg;
  struct archived_cluster *c = &s->all[s->count++].archived;
  c->id = *id;
  return archive_erasures_list_all(s->bucket, id, &c->names);
}

static bool lists_purge(const struct cluster *c) {
  const struct erasure_name *name = (const struct erasure_name *)(const void *)c->archived.names.data;
  for (size_t left = c->archived.names.len / sizeof *name; left; left--, name++)
    if (erasure_id_is_purge(&name->id)) return true;
  return false;
}

static bool lists_own_departure(const struct survey *s, const struct cluster *c) {
  return archived_cluster_lists_departure(&c->archived, &s->opt->cluster);
}

/* A deployment's id is the cluster id of its first shard, whose earlier data became the deployment's. */
static int read_restored_data(struct survey *s, dw_engine *shard) {
  struct erasure_set inherited = {0};
  int rc = (s->map = shard_map_create()) ? DW_OK : DW_NO_MEMORY;
  if (rc == DW_OK && shard) rc = shard_map_read(shard, s->map);
  if (rc == DW_OK && shard) rc = erasures_inherited(shard, &inherited);
  if (rc == DW_OK) s->deployment = shard ? s->map->deployment : s->opt->cluster;
  erasure_set_sort_by_id(&inherited);
  s->has_own_departure = removed_shard_departure(&inherited, &s->opt->cluster, &(struct shard_departure){0});
  buf_free(&inherited.bytes);
  return rc;
}

static bool has_record_of_deployment(const struct survey *s, const struct cluster *c) {
  for (size_t i = 0; i < erasure_set_count(&c->archived.records); i++) {
    const struct erasure *r = erasure_set_at(&c->archived.records, i);
    if (!erasure_id_ends(&r->id, REMOVAL_ID_SUFFIX)) continue;
    const struct shard_departure d = inherited_departure_of(r);
    if (hash128_eq(&d.deployment, &s->deployment)) return true;
  }
  return false;
}

static int read_end(struct bucket *bucket, struct cluster *c) {
  struct catalog log = {0};
  struct bases bases = {0};
  int rc = catalog_load(&log, bucket, &c->archived.id, CATALOG_RECENT);
  c->has_log = log.run_count != 0;
  if (rc == DW_OK && !c->has_log) rc = bases_list(bucket, &c->archived.id, NULL, NULL, &bases);
  for (size_t i = 0; i < log.run_count; i++) c->end_ms = greatest(c->end_ms, log.runs[i].last_ns / NS_PER_MS);
  for (size_t i = 0; i < bases.count; i++) c->end_ms = greatest(c->end_ms, bases.all[i].time_ns / NS_PER_MS);
  bases_free(&bases);
  catalog_free(&log);
  return rc;
}

static int read_cluster(struct survey *s, struct cluster *c) {
  struct archived_cluster *a = &c->archived;
  char id[33];
  c->is_unread = archived_cluster_read_records(s->env, s->bucket, s->opt->key, a) != DW_OK;
  hash128_hex(&a->id, id);
  if (c->is_unread && c != s->all && lists_own_departure(s, c))
    say(s, "warning: cannot read the erasures of the shard with cluster id %s, so erased keys may be back: %s", id,
        dw_error_keep().text);
  c->is_known = c == s->all;
  for (const struct shard_entry *entry = s->map->shards; entry < s->map->shards + s->map->count; entry++)
    c->is_known |= !entry->is_removed && hash128_eq(&entry->history.cluster_id, &a->id);
  c->is_member =
      c->is_known || has_record_of_deployment(s, c) || archived_cluster_lists_departure(&s->all->archived, &a->id);
  c->is_successor = c != s->all && removed_shard_departure(&a->records, &s->opt->cluster, &c->departure) &&
                    hash128_eq(&c->departure.deployment, &s->deployment);
  return c->is_member ? read_end(s->bucket, c) : DW_OK;
}

/* ---- copies for tests ------------------------------------------------------------------------------ */

static bool is_witnessed(struct survey *s, const struct cluster *departed, uint64_t wall_ms) {
  struct shard_departure d;
  EACH_CLUSTER(c, s) {
    if (c->is_known && removed_shard_departure(&c->archived.records, &departed->archived.id, &d) &&
        is_same_time(d.wall_ms, wall_ms))
      return true;
  }
  return false;
}

/* A copy that is confirmed in an isolated network replaces or removes shards that go on. Only it records that. */
static bool may_be_copy(struct survey *s, const struct cluster *c) {
  struct shard_departure d;
  EACH_CLUSTER(original, s) {
    if (!c->is_known && original->is_member &&
        removed_shard_departure(&c->archived.records, &original->archived.id, &d) && d.incarnation &&
        original->end_ms > d.wall_ms && !is_witnessed(s, original, d.wall_ms))
      return true;
  }
  return false;
}

/* ---- the erasures of one cluster ------------------------------------------------------------------- */

/* Returns true if the cluster has removed itself after the restore point. Its archive then has all of its parts. */
static bool has_purged_since(const struct survey *s) {
  const struct erasure_set *own = &s->all->archived.records;
  for (size_t i = 0; i < erasure_set_count(own); i++)
    if (erasure_id_is_purge(&erasure_set_at(own, i)->id) && erasure_set_at(own, i)->recorded_ms >= s->point_ms)
      return true;
  return false;
}

/* Returns true if the cluster was a shard again at the restore point. It has had its own parts since its return. */
static bool has_returned(const struct survey *s, const struct shard_departure *d) {
  const struct shard_entry *own = &s->map->shards[s->map->self];
  return s->has_own_departure || (s->map->count && d->incarnation && own->incarnation > d->incarnation &&
                                  hash128_eq(&own->history.cluster_id, &s->opt->cluster));
}

/* Returns true if a shard has inherited the record, or if its restore has applied it. Another cluster has made it. */
static bool is_taken_over(const struct erasure *r) {
  return erasure_id_is_special(&r->id) || r->requested_ms != r->recorded_ms;
}

/* A cluster whose time is frozen gives that time to its own erasures too. */
static bool follows(const struct erasure *r, const struct shard_departure *d) {
  return r->requested_ms >= (is_taken_over(r) ? greatest(d->wall_ms, d->commit_ms) : d->commit_ms);
}

/* An erasure that must be reported, unless the restored cluster has a part of it. */
struct part {
  uint64_t ms;
  uint32_t prefix_len;
  bool is_paired, is_harmless;
  struct hash128 id;
};

static int add_part(struct buf *parts, const struct erasure *r, bool is_harmless) {
  return buf_append(parts, &(struct part){r->requested_ms, r->prefix_len, false, is_harmless, r->id},
                    sizeof(struct part));
}

static int by_length_and_time(const void *x, const void *y) {
  const struct part *a = x, *b = y;
  if (a->prefix_len != b->prefix_len) return a->prefix_len < b->prefix_len ? -1 : 1;
  return (a->ms > b->ms) - (a->ms < b->ms);
}

/* Each shard has its own secret, so only the length and the time show that two records are parts of one erasure. */
static void pair_parts(struct part *theirs, size_t their_count, struct part *own, size_t own_count) {
  if (!their_count || !own_count) return;
  qsort(theirs, their_count, sizeof *theirs, by_length_and_time);
  qsort(own, own_count, sizeof *own, by_length_and_time);
  for (size_t i = 0, k = 0; i < their_count && k < own_count;) {
    if (theirs[i].prefix_len == own[k].prefix_len && is_same_time(theirs[i].ms, own[k].ms))
      theirs[i++].is_paired = true, k++;
    else if (by_length_and_time(&theirs[i], &own[k]) < 0)
      i++;
    else
      k++;
  }
}

static int report_unpaired(const struct survey *s, const struct cluster *c, struct buf *parts, struct buf *unapplied) {
  const struct erasure_set *records = &s->all->archived.records;
  struct part *theirs = (struct part *)(void *)parts->data;
  const size_t count = parts->len / sizeof *theirs;
  struct buf own = {0};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(records); i++) {
    const struct erasure *r = erasure_set_at(records, i);
    if (!erasure_id_is_special(&r->id) && !erasure_set_find(&c->archived.records, &r->id)) rc = add_part(&own, r, true);
  }
  /* A shard that was added after the departure has not recorded it, but has parts of the erasures that are applied. */
  for (size_t i = 0; rc == DW_OK && !c->is_successor && i < erasure_set_count(&s->chosen); i++)
    rc = add_part(&own, erasure_set_at(&s->chosen, i), true);
  pair_parts(theirs, count, (struct part *)(void *)own.data, own.len / sizeof *theirs);
  for (size_t i = 0; rc == DW_OK && i < count; i++)
    if (!theirs[i].is_paired && !theirs[i].is_harmless)
      rc = buf_append(unapplied, &(struct erasure_name){c->archived.id, theirs[i].id}, sizeof(struct erasure_name));
  buf_free(&own);
  return rc;
}

/* A restored cluster has no part of the erasures that its original makes before the confirmation. */
static bool may_be_original(const struct survey *s, const struct cluster *c) {
  const struct hash128 replacement = erasure_replacement_id(c->archived.id);
  return hash128_eq(&s->map->shards[s->map->self].history.cluster_id, &c->archived.id) ||
         erasure_set_find(&s->all->archived.records, &replacement);
}

/* For an erasure from before any departure. The restored cluster has a part of it, or was added later. */
static bool is_covered(const struct survey *s, const struct cluster *c, const struct erasure *r, bool has_all_parts) {
  const struct archived_cluster *own = &s->all->archived;
  const struct hash128 copy = erasure_id_with(r->id, INHERITED_ID_SUFFIX);
  if (erasure_set_find(&own->records, &copy)) return true;
  return c->is_member && !may_be_original(s, c) && (has_all_parts || r->requested_ms + SAME_TIME_MS < s->all->end_ms);
}

static bool is_foreign_erasure(const struct survey *s, const struct erasure *r) {
  if (erasure_id_is_special(&r->id)) return erasure_id_ends(&r->id, INHERITED_ID_SUFFIX);
  return !erasure_set_find(&s->all->archived.records, &r->id);
}

static int sort_erasures(struct survey *s, const struct cluster *c, struct buf *unapplied) {
  const bool is_back = c->is_successor && has_returned(s, &c->departure);
  const bool has_all_parts = c->is_member && has_purged_since(s);
  /* Only the clocks show that an erasure follows the data of a cluster that has returned, so this leaves a margin. */
  const uint64_t first_ms = !is_back ? 0 : has_all_parts ? s->point_ms : s->all->end_ms + SAME_TIME_MS;
  struct buf parts = {0};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&c->archived.records); i++) {
    struct erasure r = *erasure_set_at(&c->archived.records, i);
    if (!is_foreign_erasure(s, &r)) continue;
    const bool is_later = c->is_successor && follows(&r, &c->departure);
    r.recorded_lsn = UINT64_MAX; /* it follows all restored commits */
    if (is_later && !c->is_doubtful && r.requested_ms >= first_ms)
      rc = erasure_set_add(&s->chosen, &r);
    else if (is_later) /* a shard that has removed itself can return only without keys */
      rc = add_part(&parts, &r, !c->is_doubtful && !c->departure.incarnation && r.requested_ms < s->point_ms);
    else if (c->is_member ? !is_taken_over(&r) : !erasure_id_is_special(&r.id))
      rc = add_part(&parts, &r, is_covered(s, c, &r, has_all_parts));
  }
  if (rc == DW_OK) rc = report_unpaired(s, c, &parts, unapplied);
  buf_free(&parts);
  return rc;
}

/* Reports the cluster's own erasures that have not been read. */
static int report_unread(const struct cluster *c, struct buf *unapplied) {
  const struct erasure_name *name = (const struct erasure_name *)(const void *)c->archived.names.data;
  int rc = DW_OK;
  for (size_t left = c->archived.names.len / sizeof *name; rc == DW_OK && left; left--, name++)
    if (!erasure_id_is_special(&name->id) && !erasure_set_find(&c->archived.records, &name->id))
      rc = buf_append(unapplied, name, sizeof *name);
  return rc;
}

static int check_cluster(struct survey *s, const struct cluster *c, struct buf *unapplied) {
  const size_t chosen = erasure_set_count(&s->chosen);
  char id[33];
  const bool has_departure = lists_own_departure(s, c);
  if (has_departure && !c->is_successor) return DW_OK; /* the restored data has never been that deployment's */
  int rc = sort_erasures(s, c, unapplied);
  if (rc == DW_OK && !has_departure) rc = report_unread(c, unapplied);
  hash128_hex(&c->archived.id, id);
  if (erasure_set_count(&s->chosen) > chosen && !c->is_known && c->departure.incarnation &&
      !is_witnessed(s, s->all, c->departure.wall_ms))
    say(s,
        "cluster %s has taken over from this shard at %s, so the restore applies its later erasures. If it is only a "
        "copy for tests, run `dabbawal archive retire %s --cluster %s`, and restore again",
        id, rfc3339_format(c->departure.wall_ms * NS_PER_MS).text, s->bucket->url, id);
  return rc;
}

/* Several clusters can have one erasure, or copies of it, whose ids share the first half. */
static int add_chosen(struct survey *s, struct erasure_set *out) {
  int rc = DW_OK;
  erasure_set_sort_by_id(&s->chosen);
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&s->chosen); i++) {
    const struct erasure *r = erasure_set_at(&s->chosen, i);
    if (!i || get_u64(r->id.b) != get_u64(r[-1].id.b)) rc = erasure_set_add(out, r);
  }
  return rc;
}

/* ---- erasures that the archive may lack ------------------------------------------------------------ */

/* Returns true if the cluster seems to be a shard still, and to archive each of its erasures here. */
static bool is_archiving(struct survey *s, const struct cluster *c) {
  EACH_CLUSTER(other, s) {
    if (other->is_member && !other->is_doubtful && archived_cluster_lists_departure(&other->archived, &c->archived.id))
      return false;
  }
  return c->has_log && !lists_purge(c);
}

static void warn_if_incomplete(struct survey *s) {
  bool has_departed = has_purged_since(s), is_unrelated = false;
  uint64_t end_ms = 0;
  EACH_OTHER(c, s) {
    has_departed |= c->is_successor && !c->is_doubtful && !has_returned(s, &c->departure);
    is_unrelated |= !s->map->count && !c->is_successor && lists_own_departure(s, c);
  }
  if (is_unrelated || (s->map->count ? s->map->shards[s->map->self].is_removed : !has_departed)) return;
  EACH_OTHER(c, s) {
    if (c->is_doubtful || !(has_departed ? c->is_successor : c->is_member)) continue;
    if (is_archiving(s, c)) return;
    end_ms = greatest(end_ms, c->end_ms);
  }
  say(s,
      "warning: %s, erased keys may be back. No other running shard is known to archive here, so the archive lacks the "
      "deployment's later erasures%s%s. To apply them, run `dabbawal backup %s --from NODE` with a node of a running "
      "shard, and restore again",
      has_departed ? "because this shard has been removed or replaced" : "if this shard has been removed or replaced",
      end_ms ? ", if there are any after " : "", end_ms ? rfc3339_format(end_ms * NS_PER_MS).text : "", s->bucket->url);
}

/* ---- all clusters ---------------------------------------------------------------------------------- */

static int check_shard(struct survey *s, dw_engine *shard, struct restore_dir_end *end) {
  int rc = read_restored_data(s, shard);
  EACH_CLUSTER(c, s) rc = rc ? rc : read_cluster(s, c);
  EACH_OTHER(c, s) c->is_doubtful = may_be_copy(s, c);
  EACH_OTHER(c, s) if (rc == DW_OK && c->is_successor) rc = check_cluster(s, c, &end->unapplied);
  EACH_OTHER(c, s) if (rc == DW_OK && !c->is_successor) rc = check_cluster(s, c, &end->unapplied);
  if (rc == DW_OK) rc = add_chosen(s, end->erasures);
  if (rc == DW_OK) warn_if_incomplete(s);
  return rc;
}

int restore_others_check(struct env *env, struct bucket *bucket, const struct restore_options *opt, uint64_t point_ms,
                         dw_engine *shard, struct restore_dir_end *end) {
  if (shard && opt->rejoin) return DW_OK; /* the node gets the shard's own parts when it catches up */
  struct survey *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  s->env = env, s->bucket = bucket, s->opt = opt, s->point_ms = point_ms;
  int rc = add_cluster(s, &opt->cluster);
  /* After an error, the clusters that were found still count. */
  const int listed = rc ? rc : catalog_other_clusters(bucket, &opt->cluster, add_cluster, s);
  const struct dw_message why = dw_error_keep();
  bool is_ever_shard = shard || lists_purge(s->all);
  EACH_OTHER(c, s) is_ever_shard |= lists_own_departure(s, c);
  if (rc == DW_OK && is_ever_shard && !opt->rejoin)
    rc = check_shard(s, shard, end);
  else
    EACH_OTHER(c, s) rc = rc ? rc : report_unread(c, &end->unapplied);
  EACH_CLUSTER(c, s) archived_cluster_free(&c->archived);
  buf_free(&s->chosen.bytes);
  free(s->map);
  free(s);
  return rc || !listed ? rc : dw_fail_again(listed, &why);
}
