/* See restore_others.h. */
#include "replication/archive/backup/restore_others.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/erasure/interface/parts.h"
#include "engine/shard/shard.h"
#include "replication/archive/log/catalog.h"
#include "replication/archive/log/removed_shards.h"
#include "wal/base/minmax.h"
#include "wal/base/rfc3339.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define RECENT_MS 600000u /* a shard whose last archived commit is older may have stopped using the archive */
#define BRING_ERASURES                                                                                                 \
  "run `dabbawal backup %s --from NODE --one-shard` with a node that serves slots, and restore again"
#define ID_DIGITS ((size_t)32)

struct cluster {
  struct archived_cluster archived;
  bool is_unread;    /* some of its records cannot be read */
  bool is_known;     /* the restored map names it as a shard, so it is not a copy */
  bool is_member;    /* it has been a shard of the restored deployment, or is a copy of one */
  bool is_doubtful;  /* it may be a copy for tests */
  bool needs_choice; /* it is doubtful, and its erasures would be applied otherwise */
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
  struct buf own_tags; /* the parts in the archive of the restored cluster */
  struct buf settled;  /* see is_settled in struct part_record */
  size_t count;
  struct cluster all[CATALOG_MAX_CLUSTERS + 1]; /* the restored cluster is the first */
};

#define EACH_CLUSTER(c, s) for (struct cluster * (c) = (s)->all; (c) < (s)->all + (s)->count; (c)++)
#define EACH_OTHER(c, s) for (struct cluster * (c) = (s)->all + 1; (c) < (s)->all + (s)->count; (c)++)

__attribute__((format(printf, 2, 3))) static void say(const struct restore_options *opt, const char *fmt, ...) {
  char line[1200 + BUCKET_URL_MAX];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  if (opt->say) opt->say(opt->arg, line);
}

/* ---- reading --------------------------------------------------------------------------------------- */

static int add_cluster(void *arg, const struct hash128 *id) {
  struct survey *s = arg;
  struct archived_cluster *c = &s->all[s->count++].archived;
  c->id = *id;
  return archive_erasures_list_all(s->bucket, id, &c->names);
}

static bool lists_any(const struct cluster *c, bool (*test)(const struct hash128 *id)) {
  const struct erasure_name *name = (const struct erasure_name *)(const void *)c->archived.names.data;
  for (size_t left = c->archived.names.len / sizeof *name; left; left--, name++)
    if (test(&name->id)) return true;
  return false;
}

static bool is_ordinary(const struct hash128 *id) {
  return !erasure_id_is_special(id);
}

static bool lists_purge(const struct cluster *c) {
  return lists_any(c, erasure_id_is_purge);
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
  c->is_known = c == s->all;
  for (const struct shard_entry *entry = s->map->shards; entry < s->map->shards + s->map->count; entry++)
    c->is_known |= !entry->is_removed && hash128_eq(&entry->history.cluster_id, &a->id);
  hash128_hex(&a->id, id);
  if (c->is_unread && c != s->all && (lists_own_departure(s, c) || (c->is_known && lists_any(c, is_ordinary))))
    say(s->opt, "warning: cannot read the erasures of the shard with cluster id %s, so erased keys may be back: %s", id,
        dw_error_keep().text);
  c->is_member =
      c->is_known || has_record_of_deployment(s, c) || archived_cluster_lists_departure(&s->all->archived, &a->id);
  c->is_successor = c != s->all && removed_shard_departure(&a->records, &s->opt->cluster, &c->departure) &&
                    hash128_eq(&c->departure.deployment, &s->deployment);
  return c->is_member ? read_end(s->bucket, c) : DW_OK;
}

/* ---- copies for tests ------------------------------------------------------------------------------ */

/* Calls `visit`, which may be NULL, for each id in the list until it fails. */
static int each_named(const char *list, int (*visit)(void *arg, const struct hash128 *cluster), void *arg) {
  int rc = DW_OK;
  for (bool has_more = list && strcmp(list, "none") != 0; rc == DW_OK && has_more;) {
    struct hash128 id;
    has_more = strchr(list, ',') != NULL;
    if (!archive_name_hash(&list, has_more ? ',' : '\0', &id))
      return dw_fail(DW_INVALID, "the successors must be full cluster ids, separated by commas, or the word none");
    if (visit) rc = visit(arg, &id);
  }
  return rc;
}

int restore_check_successors(const char *list) {
  return each_named(list, NULL, NULL);
}

struct preview {
  struct bucket *bucket;
  const struct restore_options *opt;
};

static int check_successor(void *arg, const struct hash128 *cluster) {
  const struct preview *p = arg;
  char id[ID_DIGITS + 1];
  if (removed_shard_find(p->bucket, cluster, &p->opt->cluster) != DW_NOT_FOUND) return DW_OK;
  hash128_hex(cluster, id);
  return dw_fail(DW_CONFLICT,
                 "--successors names cluster %s, which has not recorded the removal or replacement of this shard in "
                 "this archive",
                 id);
}

static int announce_successor(void *arg, const struct hash128 *cluster) {
  const struct preview *p = arg;
  char id[ID_DIGITS + 1];
  hash128_hex(cluster, id);
  say(p->opt,
      "cluster %s has recorded the removal or replacement of this shard. The restore may apply its erasures, or ask "
      "for --successors; a dry run does not check that",
      id);
  return DW_OK;
}

int restore_others_preview(struct bucket *bucket, const struct restore_options *opt) {
  struct preview p = {bucket, opt};
  if (opt->rejoin) return DW_OK;
  const int rc = each_named(opt->successors, check_successor, &p);
  if (rc == DW_OK && opt->say) (void)removed_shard_each_successor(bucket, &opt->cluster, announce_successor, &p);
  return rc;
}

static bool is_named(const struct survey *s, const struct cluster *c) {
  char id[ID_DIGITS + 1];
  hash128_hex(&c->archived.id, id);
  return s->opt->successors && strstr(s->opt->successors, id);
}

static bool is_witnessed(struct survey *s, const struct erasure *departure) {
  const uint64_t ms = inherited_departure_of(departure).wall_ms;
  EACH_CLUSTER(c, s) {
    const struct erasure *same = c->is_known ? erasure_set_find(&c->archived.records, &departure->id) : NULL;
    const uint64_t same_ms = same ? inherited_departure_of(same).wall_ms : 0;
    if (same && greatest(ms, same_ms) - least(ms, same_ms) <= SAME_EVENT_MS) return true;
  }
  return false;
}

/* A copy that is confirmed in an isolated network replaces shards, or removes them by force. Only it records that. */
static bool may_be_copy(struct survey *s, const struct cluster *c) {
  for (size_t i = 0; !c->is_known && i < erasure_set_count(&c->archived.records); i++) {
    const struct erasure *r = erasure_set_at(&c->archived.records, i);
    if (erasure_id_ends(&r->id, REMOVAL_ID_SUFFIX) && inherited_departure_of(r).incarnation && !is_witnessed(s, r))
      return true;
  }
  return false;
}

/* Only the operator can choose. The erasures of a copy would delete keys that must stay, but without those of a real
 * successor, erased keys return. */
static int check_choice(struct survey *s) {
  char ids[4 * (ID_DIGITS + 1)] = "", id[ID_DIGITS + 1];
  size_t n = 0, named = 0;
  bool has_more = false;
  EACH_OTHER(c, s) {
    named += c->is_successor && is_named(s, c);
    if (!c->needs_choice || s->opt->successors) continue;
    hash128_hex(&c->archived.id, id);
    has_more = n + ID_DIGITS + 2 > sizeof ids; /* an error message has little room */
    if (has_more)
      say(s->opt, "cluster %s may also be a replacement of this shard or a copy for tests", id);
    else
      n += (size_t)snprintf(ids + n, sizeof ids - n, "%s%s", n ? "," : "", id);
  }
  if (s->opt->successors && named < (strlen(s->opt->successors) + 1) / (ID_DIGITS + 1))
    return dw_fail(DW_CONFLICT,
                   "--successors names a cluster twice, or one that has not recorded the removal or replacement of "
                   "this shard in this archive, or one whose records cannot be read. Run the command without that "
                   "option to see the candidates");
  if (!n) return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "these clusters have erased keys, and the archive does not show whether they have replaced this shard "
                 "or are copies for tests: %s%s. Run the command again with --successors and the ids of the real "
                 "replacements, which erases those keys here too. If all are copies, give --successors none, which "
                 "keeps the keys",
                 ids, has_more ? ", and those above" : "");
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

/* Returns false if a shard has inherited the record, or if its restore has applied it. */
static bool is_own(const struct erasure *r) {
  return !erasure_id_is_special(&r->id) && r->requested_ms == r->recorded_ms;
}

/* A cluster whose time is frozen gives that time to its own erasures too. */
static bool follows(const struct erasure *r, const struct shard_departure *d) {
  return r->requested_ms >= (is_own(r) ? d->commit_ms : greatest(d->wall_ms, d->commit_ms));
}

static bool has_record(const struct cluster *c, const struct erasure *r) {
  const struct hash128 id = inherited_original_id(r);
  return !erasure_id_is_special(&id) && erasure_set_find(&c->archived.records, &id);
}

static int add_part(struct buf *parts, const struct erasure *r, bool is_covered) {
  struct part_record p = part_of(r);
  p.is_covered = is_covered;
  return buf_append(parts, &p, sizeof p);
}

/* Reports the parts of the other cluster that neither the restored one has, nor the erasures that are applied. */
static int report_missed(const struct survey *s, const struct cluster *c, struct buf *parts, struct buf *unapplied) {
  const struct erasure_set *records = &s->all->archived.records;
  struct buf own = {0};
  if (!parts->len) return DW_OK;
  int rc = buf_append(&own, s->settled.data, s->settled.len);
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(records); i++) {
    const struct erasure *r = erasure_set_at(records, i);
    if (erasure_is_part(r) && !erasure_set_find(&c->archived.records, &r->id)) rc = add_part(&own, r, true);
  }
  /* A shard that was added after the departure has not recorded it, but has parts of the erasures that are applied. */
  for (size_t i = 0; rc == DW_OK && (!c->is_successor || c->is_doubtful) && i < erasure_set_count(&s->chosen); i++)
    rc = add_part(&own, erasure_set_at(&s->chosen, i), true);
  parts_match(parts, &own);
  for (size_t i = 0; rc == DW_OK && i < parts_count(parts); i++)
    if (!parts_at(parts, i)->is_covered)
      rc = buf_append(unapplied, &(struct erasure_name){c->archived.id, parts_at(parts, i)->id},
                      sizeof(struct erasure_name));
  buf_free(&own);
  return rc;
}

/* The restored cluster stores the record under the original's id, which has the tag. The erasure also joins the other
 * parts, because it may repeat one of them. */
static int choose(struct survey *s, struct erasure r, struct buf *parts) {
  const int rc = add_part(parts, &r, true);
  r.id = inherited_original_id(&r);
  r.recorded_lsn = UINT64_MAX; /* it follows all restored commits */
  return rc ? rc : erasure_set_add(&s->chosen, &r);
}

/* Without a tag, a part that another cluster has made could only be compared by that cluster's clock. */
static bool can_be_matched(const struct erasure *r) {
  const struct part_record p = part_of(r);
  return erasure_is_part(r) && (is_own(r) || part_is_tagged(&p));
}

/* `dabbawal erase --part` can make a part long after the restored cluster has had that erasure. If the successor's time
 * was frozen then, the part even seems to follow the departure. */
static bool is_late_part(const struct survey *s, const struct cluster *c, const struct erasure *r) {
  const struct part_record p = part_of(r), *own = parts_find_tag(&s->own_tags, &p);
  return own && (own->lsn || r->requested_ms == c->departure.commit_ms);
}

static int choose_or_report(struct survey *s, struct cluster *c, struct buf *unapplied) {
  const bool is_back = c->is_successor && has_returned(s, &c->departure);
  const bool has_all_parts = c->is_member && has_purged_since(s);
  /* Only the clocks show that an erasure follows the data of a cluster that has returned, so this leaves a margin. */
  const uint64_t first_ms = !is_back ? 0 : has_all_parts ? s->point_ms : s->all->end_ms + SAME_EVENT_MS;
  const unsigned empty_slots =
      shard_map_slots(s->map, SLOT_FOREIGN, NULL) + shard_map_slots(s->map, SLOT_GARBAGE, NULL);
  const bool is_empty = c->is_member && empty_slots == SLOT_COUNT;
  struct buf parts = {0}, if_successor = {0};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&c->archived.records); i++) {
    const struct erasure *r = erasure_set_at(&c->archived.records, i);
    if (has_record(s->all, r)) continue;
    const bool is_later = c->is_successor && erasure_is_part(r) && follows(r, &c->departure) && !is_late_part(s, c, r);
    if (is_later && r->requested_ms >= first_ms)
      rc = c->is_doubtful ? add_part(&if_successor, r, false) : choose(s, *r, &parts);
    else if (is_later) /* a shard that has removed itself can return only without keys */
      rc = add_part(&parts, r, !c->is_doubtful && !c->departure.incarnation && r->requested_ms < s->point_ms);
    else if (c->is_member ? can_be_matched(r) : !erasure_id_is_special(&r->id))
      rc = add_part(&parts, r, has_all_parts || is_empty);
  }
  const size_t reported = unapplied->len;
  if (rc == DW_OK) rc = report_missed(s, c, &if_successor, unapplied);
  c->needs_choice = unapplied->len > reported;
  if (rc == DW_OK) rc = report_missed(s, c, &parts, unapplied);
  if (rc == DW_OK && c->is_member && !c->is_doubtful) rc = parts_add_settled(&parts, &s->settled);
  buf_free(&parts);
  buf_free(&if_successor);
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

static int check_cluster(struct survey *s, struct cluster *c, struct buf *unapplied) {
  const bool has_departure = lists_own_departure(s, c);
  if (has_departure && !c->is_successor) return DW_OK; /* the restored data has never been that deployment's */
  const int rc = choose_or_report(s, c, unapplied);
  return rc || has_departure || c->is_known ? rc : report_unread(c, unapplied);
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
  return c->has_log && !lists_purge(c) && c->end_ms + RECENT_MS > s->env->ops->wall_ns(s->env) / NS_PER_MS;
}

static bool was_first_shard(const struct survey *s) {
  return archived_cluster_lists(&s->all->archived, inherited_event_id(SHARD_WAS_FIRST, s->opt->cluster));
}

/* No archive can show that it is complete, because shards may leave it without a trace. So this is never silent about
 * the data of a deployment. */
static void say_what_may_lack(struct survey *s) {
  bool has_departed = has_purged_since(s), is_unrelated = false, is_current = false;
  uint64_t end_ms = 0;
  EACH_OTHER(c, s) {
    has_departed |= c->is_successor && !c->is_doubtful && !has_returned(s, &c->departure);
    is_unrelated |= !s->map->count && !c->is_successor && lists_own_departure(s, c);
  }
  if (s->map->count ? s->map->shards[s->map->self].is_removed : !was_first_shard(s) && (is_unrelated || !has_departed))
    return;
  EACH_OTHER(c, s) {
    if (c->is_doubtful || !(has_departed ? c->is_successor : c->is_member)) continue;
    is_current |= is_archiving(s, c);
    end_ms = greatest(end_ms, c->end_ms);
  }
  const struct rfc3339_text end = rfc3339_format(end_ms * NS_PER_MS);
  if (is_current)
    say(s->opt,
        "the archive has the other shards' erasures up to %s. If those shards have moved to another archive "
        "since, " BRING_ERASURES,
        end.text, s->bucket->url);
  else
    say(s->opt,
        "warning: %s this shard has been removed or replaced, erased keys may be back. No other running shard is known "
        "to archive here, so the archive may lack the deployment's erasures%s%s. If there are any, " BRING_ERASURES,
        has_departed ? "because" : "if", end_ms ? " after " : "", end_ms ? end.text : "", s->bucket->url);
}

/* ---- all clusters ---------------------------------------------------------------------------------- */

static int find_own_tags(struct survey *s) {
  const struct erasure_set *own = &s->all->archived.records;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(own); i++)
    if (erasure_is_part(erasure_set_at(own, i))) rc = add_part(&s->own_tags, erasure_set_at(own, i), true);
  parts_drop_duplicates(&s->own_tags);
  return rc;
}

static int check_clusters(struct survey *s, struct buf *unapplied) {
  int rc = DW_OK;
  s->chosen.bytes.len = 0;
  EACH_OTHER(c, s) if (rc == DW_OK && c->is_successor && !c->is_doubtful) rc = check_cluster(s, c, unapplied);
  EACH_OTHER(c, s) if (rc == DW_OK && (!c->is_successor || c->is_doubtful)) rc = check_cluster(s, c, unapplied);
  return rc;
}

static int check_shard(struct survey *s, dw_engine *shard, struct restore_dir_end *end) {
  int rc = read_restored_data(s, shard);
  EACH_CLUSTER(c, s) rc = rc ? rc : read_cluster(s, c);
  EACH_OTHER(c, s) c->is_doubtful = may_be_copy(s, c) && !is_named(s, c);
  const size_t reported = end->unapplied.len;
  if (rc == DW_OK) rc = find_own_tags(s);
  if (rc == DW_OK) rc = check_clusters(s, &end->unapplied);
  if (rc == DW_OK &&
      end->unapplied.len > reported) { /* a later cluster may have settled what an earlier one reported */
    end->unapplied.len = reported;
    rc = check_clusters(s, &end->unapplied);
  }
  if (rc == DW_OK) rc = check_choice(s);
  if (rc == DW_OK) rc = add_chosen(s, end->erasures);
  if (rc == DW_OK) say_what_may_lack(s);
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
  bool is_ever_shard = shard || lists_purge(s->all) || was_first_shard(s);
  EACH_OTHER(c, s) is_ever_shard |= lists_own_departure(s, c);
  if (rc == DW_OK && is_ever_shard && !opt->rejoin)
    rc = check_shard(s, shard, end);
  else
    EACH_OTHER(c, s) rc = rc ? rc : report_unread(c, &end->unapplied);
  EACH_CLUSTER(c, s) archived_cluster_free(&c->archived);
  buf_free(&s->chosen.bytes);
  buf_free(&s->settled);
  buf_free(&s->own_tags);
  free(s->map);
  free(s);
  return rc || !listed ? rc : dw_fail_again(listed, &why);
}
