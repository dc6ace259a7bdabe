/* Compares what the clusters show with the writes that the model says they have. */
#include <stdio.h>

#include "engine/collections/map.h"
#include "engine/merge/state.h"
#include "tests/sim/links/sim_links.h"

#define NAME(item) (item)->key, &(item)->field /* for "%s%.1s" */

struct shown {
  bool exists;
  int64_t number;
  uint64_t deadline_ms;
};

static int take_number(void *shown, const char *value, size_t n) {
  *(struct shown *)shown = (struct shown){true, value_number(value, n), 0};
  return DW_OK;
}

static struct shown read_item(struct cluster *c, dw_snapshot *snapshot, const struct item *item) {
  struct shown s = {0};
  struct value_head head = {0};
  struct collection collection;
  struct map_entry entry;
  if (!item->field) {
    const int rc = engine_snapshot_look(snapshot, NS_USER, item->key, KEY_BYTES, &head, take_number, &s);
    if (rc != DW_NOT_FOUND) MUST(c, rc);
    s.deadline_ms = s.exists ? head.deadline_ms : 0;
    return s;
  }
  MUST(c, collection_open(&collection, &(struct keyspace){.snapshot = snapshot}, NS_USER,
                          (struct slice){(const uint8_t *)item->key, KEY_BYTES},
                          item->rule == MERGE_HASH ? VALUE_HASH : VALUE_SET));
  MUST(c, map_find(&collection, (struct slice){(const uint8_t *)&item->field, 1}, &entry));
  if (entry.found) take_number(&s, (const char *)entry.value.data, entry.value.n);
  collection_close(&collection);
  return s;
}

/* ---- values ---------------------------------------------------------------------------------------- */

/* Returns true if the rule certainly ranks x above the concurrent write y. */
static bool outranks(const struct item *item, const struct model_write *x, const struct model_write *y) {
  if (x->kind == REMOVE || y->kind == REMOVE) return x->kind != REMOVE;
  if (item->rule == MERGE_PREFER && (x->cluster == 1) != (y->cluster == 1)) return x->cluster == 1;
  return x->earliest_ms > y->latest_ms;
}

static bool may_win(struct linked_world *w, unsigned i, write_set concurrent, const struct model_write *y) {
  EACH_WRITE(x, w, i, concurrent)
  if (!w->collected_early && outranks(&w->items[i], x, y)) return false;
  return true;
}

static bool has_expired(const struct model_write *x, uint64_t now_ms) {
  return deadline_passed(x->deadline_ms, now_ms);
}

/* The increments that no SET or DEL has seen. */
struct increments {
  bool any;
  int64_t sum;
};

static struct increments count(struct linked_world *w, unsigned i, write_set has) {
  struct increments total = {0};
  write_set cancelled = 0;
  EACH_WRITE(x, w, i, has)
  if (x->kind != INCREMENT && w->items[i].rule == MERGE_COUNTER) cancelled |= x->past;
  EACH_WRITE(x, w, i, has & ~cancelled)
  if (x->kind == INCREMENT) total = (struct increments){true, total.sum + x->number};
  return total;
}

static bool explains(const struct model_write *winner, struct increments added, struct shown s, uint64_t now_ms) {
  if (winner->kind != PUT || has_expired(winner, now_ms)) return s.exists == added.any && s.number == added.sum;
  return s.exists && s.number == winner->number + added.sum && s.deadline_ms == winner->deadline_ms;
}

static void check_stock(struct cluster *c, unsigned i, write_set has, struct shown s) {
  const struct item *item = &c->w->items[i];
  const int64_t stock = count(c->w, i, has).sum;
  if (s.number != stock)
    links_violation(c->w, c, "no step is lost or doubled", "%s shows %lld, not %lld", item->key, (long long)s.number,
                    (long long)stock);
  if (stock < 0) links_violation(c->w, c, "no stock is oversold", "%s is %lld", item->key, (long long)stock);
}

/* Returns true if every other value is in a conflict log. */
static bool losers_are_logged(struct linked_world *w, unsigned i, write_set concurrent,
                              const struct model_write *winner, uint64_t now_ms) {
  EACH_WRITE(x, w, i, concurrent)
  if (x != winner && x->kind == PUT && !x->logged && !has_expired(x, now_ms) && w->items[i].rule != MERGE_SET)
    return false;
  return true;
}

static void check_item(struct cluster *c, unsigned i, write_set has, struct shown s, uint64_t now_ms) {
  struct linked_world *w = c->w;
  const struct item *item = &w->items[i];
  if (item->rule == MERGE_BOUNDED) check_stock(c, i, has, s);
  if (item->rule == MERGE_BOUNDED || item->expires) return;
  const write_set concurrent = model_concurrent(w, i, has);
  const struct increments added = count(w, i, has);
  bool explained = !concurrent && explains(&(struct model_write){.kind = DELETE}, added, s, now_ms), logged = explained;
  EACH_WRITE(x, w, i, concurrent) {
    /* The others never hear of such an expiry, so they drop what has lost to the expired value. */
    const bool is_unheard = x->kind == REMOVE && !w->clusters[x->cluster].writes;
    if (!explains(x, added, s, now_ms) || !(is_unheard || may_win(w, i, concurrent, x))) continue;
    explained = true;
    logged |= losers_are_logged(w, i, concurrent, x, now_ms);
  }
  if (!explained)
    links_violation(w, c, item->rule == MERGE_COUNTER ? "no step is lost or doubled" : "the right write wins",
                    "%s%.1s shows %s%lld, but the cluster has the writes %llx, of which %llx are not overwritten",
                    NAME(item), s.exists ? "" : "nothing: ", (long long)s.number, (unsigned long long)has,
                    (unsigned long long)concurrent);
  if (!logged)
    links_violation(w, c, "every losing value is logged", "%s%.1s has the concurrent writes %llx", NAME(item),
                    (unsigned long long)concurrent);
  /* A restored home waits for its lost writes, but a cluster that only pulls cannot return them. */
  const bool home_had_all = !w->collected_early || (!w->lost_tails && !w->absence && !w->late_join && c->writes);
  if (item->rule == MERGE_HOME && concurrent & (concurrent - 1) && home_had_all) {
    unsigned puts = 0;
    EACH_WRITE(x, w, i, concurrent) puts += x->kind != REMOVE;
    if (puts > 1) links_violation(w, c, "only the home writes", "%s has concurrent writes", item->key);
  }
}

/* ---- conflicts ------------------------------------------------------------------------------------- */

static int check_conflict(void *cluster, const dw_conflict *conflict) {
  struct cluster *c = cluster;
  struct linked_world *w = c->w;
  const int i = model_item_of(w, conflict->key, conflict->field);
  const int64_t number = value_number(conflict->value.data, conflict->value.size);
  struct model_write *loser = NULL;
  bool concurrent = false;
  c->next_conflict = conflict->id + 1;
  if (i < 0) links_violation(w, c, "an overwrite is not a conflict", "a key that was written once has a conflict");
  if (w->items[i].expires) return DW_OK;
  EACH_WRITE(x, w, i, c->head->has[i])
  if (x->kind == PUT && x->number == number) loser = x;
  EACH_WRITE(x, w, i, loser ? c->head->has[i] & ~loser->past : 0)
  concurrent |= x != loser && x->kind != INCREMENT && !(x->past >> (loser - w->writes[i]) & 1);
  if (!concurrent)
    links_violation(w, c, "an overwrite is not a conflict",
                    "the value %lld of %s%.1s is logged, but no write is concurrent with it", (long long)number,
                    NAME(&w->items[i]));
  w->stats->linked_conflicts += !loser->logged;
  loser->logged = true;
  return DW_OK;
}

/* Runs after each applied commit. A commit that arrives in part does not match any position of its source. */
void check_cluster(struct cluster *c) {
  struct linked_world *w = c->w;
  dw_engine *e = cluster_engine(c);
  struct engine_positions at;
  dw_snapshot *snapshot;
  engine_positions(e, &at);
  if (at.applied.lsn == c->checked_lsn || !w->linked) return;
  c->checked_lsn = at.applied.lsn;
  if (w->trace && at.applied.lsn == c->head->lsn) print_records(c, c->unprinted), c->unprinted = 0;
  MUST(c, dw_conflicts_list(e, c->next_conflict, SIZE_MAX, check_conflict, c));
  MUST(c, dw_snapshot_create(e, NULL, &snapshot));
  const struct commit *applied = model_commit_at(c, at.applied.lsn);
  for (unsigned i = 0; i < ITEMS; i++)
    check_item(c, i, applied->has[i], read_item(c, snapshot, &w->items[i]), dw_now_ms(e));
  dw_snapshot_destroy(snapshot);
}

/* ---- at the end ------------------------------------------------------------------------------------ */

static struct shown read_now(struct cluster *c, unsigned i) {
  dw_snapshot *snapshot;
  MUST(c, dw_snapshot_create(cluster_engine(c), NULL, &snapshot));
  const struct shown s = read_item(c, snapshot, &c->w->items[i]);
  dw_snapshot_destroy(snapshot);
  return s;
}

static void check_ballast(struct cluster *c) {
  dw_iter *it;
  unsigned n = 0;
  MUST(c, engine_iter(cluster_engine(c), NULL, NS_USER, &(dw_range){"kam", 3, "kan", 3}, false, &it));
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) n++;
  dw_iter_destroy(it);
  if (n != (c->w->ballast && c->groups & 1 ? BALLAST_KEYS : 0))
    links_violation(c->w, c, "the clusters end equal", "it has %u of the keys that never change", n);
}

/* B is in every group. */
void check_clusters_equal(struct linked_world *w) {
  for (unsigned i = 0; i < ITEMS; i++) {
    const struct item *item = &w->items[i];
    const struct shown expected = read_now(&w->clusters[1], i);
    write_set all = 0;
    for (struct cluster *c = w->clusters; c < w->clusters + CLUSTERS; c++)
      if (c->writes >> item->group & 1) all |= c->head->has[i];
    EACH_WRITE(x, w, i, ~all)
    if (x->promised) links_violation(w, NULL, "no stock is oversold", "an acknowledged sale of %s is lost", item->key);
    for (struct cluster *c = w->clusters; c < w->clusters + CLUSTERS; c++) {
      /* A cluster that only pulls keeps what the others have lost, and they do not see its counters expire. */
      if (!(c->groups >> item->group & 1) || (!c->writes && (w->collected_early || item->expires))) continue;
      const struct shown s = read_now(c, i);
      if (s.exists != expected.exists || s.number != expected.number || s.deadline_ms != expected.deadline_ms)
        links_violation(w, c, "the clusters end equal", "%s%.1s shows %lld, but %lld in B", NAME(item),
                        (long long)s.number, (long long)expected.number);
      check_item(c, i, all | c->head->has[i], s, dw_now_ms(cluster_engine(c)));
    }
  }
  for (struct cluster *c = w->clusters; c < w->clusters + CLUSTERS; c++) check_ballast(c);
}

static void each_record(struct cluster *c, uint32_t items,
                        void (*visit)(struct cluster *, unsigned item, const struct merge_record *)) {
  struct merge_record record = {0};
  struct merge_key k;
  struct slice key;
  size_t n;
  dw_iter *it;
  MUST(c, engine_iter(cluster_engine(c), NULL, NS_MERGE_STATE, NULL, true, &it));
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    const char *bytes = dw_iter_value(it, &n);
    MUST(c, merge_key_parse(key, &k) ? merge_record_decode(&record, bytes, n) : DW_CORRUPT);
    const int i = model_item_of(c->w, (dw_bytes){k.key.data, k.key.n}, (dw_bytes){k.field.data, k.field.n});
    if (i < 0 || !(items >> i & 1)) continue;
    visit(c, (unsigned)i, &record);
    items &= ~(1u << i);
  }
  dw_iter_destroy(it);
  merge_record_clear(&record);
  for (unsigned i = 0; i < ITEMS; i++)
    if (items >> i & 1) visit(c, i, &record);
  merge_record_free(&record);
}

/* A record may keep its winner, and an entry and sums for the current origin of each cluster. */
static void check_record_is_small(struct cluster *c, unsigned i, const struct merge_record *r) {
  const struct item *item = &c->w->items[i];
  const struct shown s = read_now(c, i);
  unsigned versions = 0;
  if (s.deadline_ms) return;
  for (uint32_t k = 0; k < r->entries_n; k++) versions += r->entries[k].kind != MERGE_NO_VERSION;
  if (!s.exists && (r->entries_n || r->sums_n))
    links_violation(c->w, c, "merge state is dropped", "the deleted %s%.1s still has a record", NAME(item));
  if (versions > 1 || r->entries_n - versions > CLUSTERS)
    links_violation(c->w, c, "merge state is dropped", "the record of %s%.1s still has %u versions and %u origins",
                    NAME(item), versions, r->entries_n);
}

/* Nobody sees the expiries of a cluster that only pulls, so its records wait for DW_MAX_ABSENCE_MS. */
void check_garbage_collected(struct cluster *c) {
  if (c->writes) each_record(c, UINT32_MAX, check_record_is_small);
}

/* ---- for traces ------------------------------------------------------------------------------------ */

static void print_dot(struct merge_origin origin, dw_lsn lsn) {
  char name = 'A';
  while (name < 'Z' && merge_cluster_id(&name, 1) != origin.cluster) name++;
  printf(" %c.%03x@%llu", name, (unsigned)(origin.id >> 52), (unsigned long long)lsn);
}

static void print_record(struct cluster *c, unsigned i, const struct merge_record *r) {
  printf("%14s%s  record %s%.1s:", "", c->name, NAME(&c->w->items[i]));
  for (const struct merge_entry *e = r->entries; e < r->entries + r->entries_n; e++) {
    print_dot(e->origin, e->lsn);
    if (e->kind == MERGE_TOMBSTONE) printf("=deleted");
    if (e->kind == MERGE_VALUE || e->kind == MERGE_FOLDED)
      printf("=%s%lld", e->kind == MERGE_FOLDED ? "folded:" : "", (long long)value_number(e->value, e->vlen));
  }
  for (const struct merge_sum *s = r->sums; s < r->sums + r->sums_n; s++) {
    print_dot(s->origin, s->lsn);
    printf("(account %x from %llu: %llu-%llu steps, %lld)", (unsigned)(s->account & 0xff),
           (unsigned long long)s->first_lsn, (unsigned long long)s->steps, (unsigned long long)s->reset_steps,
           (long long)(s->total - s->reset_total));
  }
  if (r->deadline_ms) printf(" until %llu", (unsigned long long)r->deadline_ms);
  printf("\n");
}

void print_progress(struct cluster *c) {
  struct merge_state s = {0};
  if (cluster_engine(c) && merge_state_read_applied(cluster_engine(c), &s) != DW_OK) s.progress.count = 0;
  for (size_t i = 0; i < s.progress.count; i++) {
    const struct merge_row *r = &s.progress.at[i];
    if (!r->number) continue;
    printf("%14s%s  progress '%c' \"%.*s\" %s:", "", c->name, r->kind, r->prefix_n, r->prefix,
           r->holder > EVERY_CLUSTER ? merge_cluster_name(&s, r->holder).text
           : r->holder               ? "all"
                                     : "");
    print_dot(r->origin, r->number);
    printf("\n");
  }
  merge_state_free(&s);
}

void print_records(struct cluster *c, uint32_t items) {
  if (items) each_record(c, items, print_record);
}
