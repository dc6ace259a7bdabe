/* Compares what the clusters show with the writes that the model says they have. */
#include <stdio.h>

#include "engine/collections/zset.h"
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
  if (!item->field && !item->is_list) {
    const int rc = engine_snapshot_look(snapshot, NS_USER, item->key, KEY_BYTES, &head, take_number, &s);
    if (rc != DW_NOT_FOUND) MUST(c, rc);
    s.deadline_ms = s.exists ? head.deadline_ms : 0;
    return s;
  }
  MUST(c, collection_open(&collection, &(struct keyspace){.snapshot = snapshot}, NS_USER,
                          (struct slice){(const uint8_t *)item->key, KEY_BYTES},
                          item->is_list ? VALUE_LIST : merge_rule_type((struct merge_rule){item->rule, 0})));
  if (item->is_list) {
    s.exists = collection.exists;
    if (list_digest(&collection, &s.number))
      links_violation(c->w, c, "the right write wins", "the list %s is damaged: %s", item->key, dw_last_error());
  } else {
    MUST(c, map_find(&collection, (struct slice){(const uint8_t *)&item->field, 1}, &entry));
    if (entry.found) take_number(&s, (const char *)entry.value.data, entry.value.n);
    if (entry.found && item->rule == MERGE_ZSET) s.number = (int64_t)zset_score_of(entry.value);
  }
  s.deadline_ms = s.exists ? collection.deadline_ms : 0;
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

static bool may_win(struct linked_world *w, unsigned i, write_set has, write_set concurrent,
                    const struct model_write *y) {
  if (w->collected_early || (w->has_two_homes && w->items[i].rule == MERGE_HOME)) return true;
  EACH_WRITE(x, w, i, concurrent)
  if (outranks(&w->items[i], x, y) && !model_may_be_gone(w, i, has, x)) return false;
  return true;
}

static bool may_have_expired(struct linked_world *w, unsigned i, write_set has, const struct model_write *put,
                             uint64_t now_ms) {
  EACH_WRITE(x, w, i, model_deadlines(w, i, has, put))
  if (deadline_passed(x->deadline_ms, now_ms)) return true;
  EACH_WRITE(x, w, i, put->logged ? has : 0) /* nothing undoes an expiry whose record was dropped */
  if (x->is_undoable && x->past & WRITE_BIT(w, i, put)) return true;
  return model_may_be_gone(w, i, has, put);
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
  if (x->kind != INCREMENT && w->items[i].counts) cancelled |= x->past;
  EACH_WRITE(x, w, i, has & ~cancelled)
  if (x->kind == INCREMENT) total = (struct increments){true, total.sum + x->number};
  return total;
}

static bool explains(const struct model_write *winner, uint64_t deadline_ms, struct increments added, struct shown s,
                     uint64_t now_ms) {
  if (winner->kind != PUT || deadline_passed(deadline_ms, now_ms))
    return s.exists == added.any && s.number == added.sum;
  return s.exists && s.number == winner->number + added.sum && s.deadline_ms == deadline_ms;
}

static void check_stock(struct cluster *c, unsigned i, write_set has, struct shown s) {
  const struct item *item = &c->w->items[i];
  const int64_t stock = count(c->w, i, has).sum;
  if (s.number != stock)
    links_violation(c->w, c, "no step is lost or doubled", "%s shows %lld, not %lld", item->key, (long long)s.number,
                    (long long)stock);
  if (stock < 0 && (c->writes || !c->w->sales_were_abandoned))
    links_violation(c->w, c, "no stock is oversold", "%s is %lld", item->key, (long long)stock);
}

/* A key that is linked again repeats its value. Equal values are no conflict, and the model cannot tell which of them
 * a TTL change has met. */
static bool is_repeated(struct linked_world *w, unsigned i, write_set has, const struct model_write *put) {
  EACH_WRITE(x, w, i, has)
  if (x != put && x->kind == PUT && x->number == put->number && w->clusters[x->cluster].was_unlinked) return true;
  return false;
}

/* Returns true if every other value is in a conflict log. */
static bool losers_are_logged(struct linked_world *w, unsigned i, write_set has, write_set concurrent,
                              const struct model_write *winner, uint64_t now_ms) {
  EACH_WRITE(x, w, i, concurrent)
  if (x->kind == PUT && !(winner->kind == PUT && x->number == winner->number) && !x->logged &&
      !is_repeated(w, i, has, x) && !may_have_expired(w, i, has, x, now_ms) && w->items[i].rule != MERGE_SET)
    return false;
  return true;
}

static void check_item(struct cluster *c, unsigned i, write_set has, struct shown s, uint64_t now_ms) {
  struct linked_world *w = c->w;
  const struct item *item = &w->items[i];
  /* During a snapshot, another link can bring sums that the snapshot's source has folded or dropped. */
  const bool has_sums = item->counts || item->rule == MERGE_BOUNDED;
  EACH_LINK(l, w)
  if (l->awaits_second_pass || (l->report.state == DW_LINK_SNAPSHOT && has_sums)) return;
  if (item->rule == MERGE_BOUNDED) check_stock(c, i, has, s);
  if (item->rule == MERGE_BOUNDED || item->expires) return;
  const write_set concurrent = model_concurrent(w, i, has);
  const struct increments added = count(w, i, has);
  bool explained = !concurrent && explains(&(struct model_write){.kind = DELETE}, 0, added, s, now_ms),
       logged = explained;
  EACH_WRITE(x, w, i, concurrent) {
    /* The others never hear of such an expiry, so they drop what has lost to the expired value. */
    const bool is_unheard = x->kind == REMOVE && !w->clusters[x->cluster].writes;
    bool fits = false;
    EACH_WRITE(y, w, i, is_repeated(w, i, has, x) ? has : model_deadlines(w, i, has, x))
    fits |= explains(x, y->deadline_ms, added, s, now_ms);
    if (!fits || !(is_unheard || may_win(w, i, has, concurrent, x))) continue;
    explained = true;
    logged |= losers_are_logged(w, i, has, concurrent, x, now_ms);
  }
  if (!explained)
    links_violation(w, c, item->counts ? "no step is lost or doubled" : "the right write wins",
                    "%s%.1s shows %s%lld, but the cluster has the writes %llx, of which %llx are not overwritten",
                    NAME(item), s.exists ? "" : "nothing: ", (long long)s.number, (unsigned long long)has,
                    (unsigned long long)concurrent);
  if (!logged)
    links_violation(w, c, "every losing value is logged", "%s%.1s has the concurrent writes %llx", NAME(item),
                    (unsigned long long)concurrent);
  /* A restored home waits for its lost writes, but a cluster that only pulls cannot return them. */
  const bool home_had_all = !w->collected_early || (!w->lost_tails && !w->absence && !w->late_join && c->writes);
  if (item->rule == MERGE_HOME && concurrent & (concurrent - 1) && home_had_all && !w->has_two_homes) {
    unsigned puts = 0;
    EACH_WRITE(x, w, i, concurrent) puts += x->kind != REMOVE;
    if (puts > 1) links_violation(w, c, "only the home writes", "%s has concurrent writes", item->key);
  }
}

/* ---- conflicts ------------------------------------------------------------------------------------- */

static bool is_ttl_change(const dw_conflict *c) {
  return c->is_description && c->value.size > 5 && !memcmp(c->value.data, "a TTL", 5);
}

static int check_conflict(void *cluster, const dw_conflict *conflict) {
  struct cluster *c = cluster;
  struct linked_world *w = c->w;
  const int i = model_item_of(w, conflict->key, conflict->field);
  const int64_t number = value_number(conflict->value.data, conflict->value.size);
  bool concurrent = false;
  /* A snapshot cannot tell a delete from an expiry. It logs the value if its source has not confirmed a TTL change. */
  bool may_be_unconfirmed = c == &w->twin;
  EACH_LINK(l, w) may_be_unconfirmed |= l->to == c && l->report.snapshots > 1;
  may_be_unconfirmed &= conflict->winner_deleted != 0;
  c->next_conflict = conflict->id + 1;
  for (unsigned k = 0; i < 0 && is_ttl_change(conflict) && k < ITEMS; k++) /* the model has only its elements */
    if (w->items[k].expires && !memcmp(conflict->key.data, w->items[k].key, KEY_BYTES)) return DW_OK;
  if (i < 0) links_violation(w, c, "an overwrite is not a conflict", "a key that was written once has a conflict");
  if (w->items[i].expires) return DW_OK;
  EACH_WRITE(x, w, i, is_ttl_change(conflict) ? ~(write_set)0 : 0) {
    EACH_WRITE(rival, w, i, x->kind == SET_TTL ? ~x->past : 0)
    concurrent |= rival != x && !(rival->past & WRITE_BIT(w, i, x));
  }
  /* The log only describes a list. Of the other values, only a key that was linked again repeats one. */
  EACH_WRITE(x, w, i, c->was_unlinked ? ~(write_set)0 : 0) /* its log keeps the conflicts from before that */
  concurrent |= x->logged && (x->number == number || w->items[i].is_list);
  EACH_WRITE(loser, w, i, c->head->has[i]) {
    if (loser->kind != PUT || (loser->number != number && !w->items[i].is_list)) continue;
    bool has_rival = false;
    EACH_WRITE(x, w, i, c->head->has[i] & ~loser->past)
    has_rival |= x != loser && x->kind != INCREMENT && x->kind != SET_TTL && !(x->past & WRITE_BIT(w, i, loser));
    has_rival |= w->collected_early && model_ttl_was_missed(w, (unsigned)i, loser);
    EACH_WRITE(x, w, i, may_be_unconfirmed ? c->head->has[i] : 0)
    has_rival |= x->kind == SET_TTL && x->past & WRITE_BIT(w, i, loser);
    w->stats->linked_conflicts += has_rival && !loser->logged;
    loser->logged |= has_rival;
    concurrent |= has_rival;
  }
  /* A snapshot cannot tell whether a collection that it removes was created again or has got a new TTL. */
  concurrent |= conflict->has_field && (may_be_unconfirmed || (w->collected_early && conflict->winner_deleted));
  /* A link sends the present record with a list, which may have lost the entries that show what it has overwritten. */
  concurrent |= (w->lost_tails || w->collected_early || !c->writes) && w->items[i].is_list;
  /* A source that has started again lacks the entries of retired origins, which would show what was overwritten. */
  concurrent |= !c->writes && (w->clusters[1].was_unlinked || w->clusters[1].was_replaced);
  /* So can the snapshots with which a twin catches up. */
  concurrent |= c == &w->twin && conflict->has_field;
  if (!concurrent)
    links_violation(w, c, "an overwrite is not a conflict",
                    "the value %lld of %s%.1s is logged, but no write is concurrent with it", (long long)number,
                    NAME(&w->items[i]));
  return DW_OK;
}

/* A source that has started again passes on the records of its snapshots first, and only then what they have dropped.
 */
static bool awaits_drops(const struct cluster *c, unsigned i) {
  const struct cluster *source = &c->w->clusters[1];
  return !c->writes && c->w->items[i].counts && (source->was_unlinked || source->was_replaced);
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
    if (c != &w->twin && !(c->unlinked >> w->items[i].group & 1) && !awaits_drops(c, i))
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

int64_t shown_number(struct cluster *c, unsigned item) {
  return read_now(c, item).number;
}

bool shows_ttl(struct cluster *c, unsigned item) {
  return read_now(c, item).deadline_ms != 0;
}

static void check_rights_return(struct cluster *c) {
  dw_merge_status status;
  MUST(c, dw_merge_get_status(cluster_engine(c), &status));
  if (c->writes && status.recovering) links_violation(c->w, c, "liveness", "it still waits for its rights");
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
      if (awaits_drops(c, i)) check_item(c, i, c->head->has[i], read_now(c, i), dw_now_ms(cluster_engine(c)));
      /* A cluster that only pulls keeps what the others have lost, and they do not see its counters expire. */
      if (!(c->groups >> item->group & 1) || (!c->writes && (w->collected_early || (item->expires && !item->field))))
        continue;
      if (!c->writes && w->changed_family && item->resets) continue; /* nor do they see its delete for the new rule */
      const struct shown s = read_now(c, i);
      if (s.exists != expected.exists || s.number != expected.number || s.deadline_ms != expected.deadline_ms)
        links_violation(w, c, "the clusters end equal", "%s%.1s shows %s%lld until %llu, but %s%lld until %llu in B",
                        NAME(item), s.exists ? "" : "nothing: ", (long long)s.number, (unsigned long long)s.deadline_ms,
                        expected.exists ? "" : "nothing: ", (long long)expected.number,
                        (unsigned long long)expected.deadline_ms);
      check_item(c, i, all | c->head->has[i], s, dw_now_ms(cluster_engine(c)));
    }
  }
  EACH_CLUSTER(c, w) check_ballast(c), check_rights_return(c);
}

static void each_record(struct cluster *c, uint32_t items,
                        void (*visit)(struct cluster *, unsigned item, bool is_ttl, const struct merge_record *)) {
  const uint32_t items_asked = items;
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
    const int owner = k.has_field ? -1 : model_item_of(c->w, (dw_bytes){k.key.data, k.key.n}, (dw_bytes){"x", 1});
    if (owner >= 0 && items_asked >> owner & 1) visit(c, (unsigned)owner, true, &record);
    if (i < 0 || !(items >> i & 1)) continue;
    visit(c, (unsigned)i, false, &record);
    items &= ~(1u << i);
  }
  dw_iter_destroy(it);
  merge_record_clear(&record);
  for (unsigned i = 0; i < ITEMS; i++)
    if (items >> i & 1) visit(c, i, false, &record);
  merge_record_free(&record);
}

/* A record may keep its winner, and an entry and sums for the current origin of each cluster. */
static void check_record_is_small(struct cluster *c, unsigned i, bool is_ttl, const struct merge_record *r) {
  const struct item *item = &c->w->items[i];
  const struct shown s = read_now(c, i);
  unsigned versions = 0;
  const bool has_sibling = c->w->items[(i + 1) % ITEMS].field == 'y' && read_now(c, i + 1).exists;
  if (s.deadline_ms || (is_ttl && has_sibling)) return;
  for (uint32_t k = 0; k < r->entries_n; k++) versions += r->entries[k].kind != MERGE_NO_VERSION;
  if (!s.exists && (r->entries_n || r->sums_n))
    links_violation(c->w, c, "merge state is dropped", "the deleted %s%.1s still has a record%s", NAME(item),
                    is_ttl ? " of its TTL" : "");
  if (versions > 1 || r->entries_n - versions > CLUSTERS)
    links_violation(c->w, c, "merge state is dropped", "the record of %s%.1s still has %u versions and %u origins",
                    NAME(item), versions, r->entries_n);
}

/* Nobody sees the expiries of a cluster that only pulls, so its records wait for DW_MAX_ABSENCE_MS. */
void check_garbage_collected(struct cluster *c) {
  if (c->writes && !c->w->has_diverged_puller) each_record(c, UINT32_MAX, check_record_is_small);
}

/* ---- for traces ------------------------------------------------------------------------------------ */

static void print_dot(struct merge_origin origin, dw_lsn lsn) {
  char name = 'A';
  while (name < 'Z' && merge_cluster_id(&name, 1) != origin.cluster) name++;
  printf(" %c.%03x@%llu", name, (unsigned)(origin.id >> 52), (unsigned long long)lsn);
}

static void print_record(struct cluster *c, unsigned i, bool is_ttl, const struct merge_record *r) {
  printf("%14s%s  record %s%.1s%s:", "", c->name, NAME(&c->w->items[i]), is_ttl ? " (TTL)" : "");
  for (const struct merge_entry *e = r->entries; e < r->entries + r->entries_n; e++) {
    print_dot(e->origin, e->lsn);
    if (e->expired) printf("=expired");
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
  if (r->deadline_time)
    printf(" set at %llx%s", (unsigned long long)r->deadline_time, merge_record_has_expired(r) ? ", expired" : "");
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
