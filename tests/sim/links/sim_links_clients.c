/* The keys, the rules and the clients of the linked worlds. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/map.h"
#include "engine/commit/batch_v2.h"
#include "engine/expiry/ttl.h"
#include "tests/sim/links/sim_links.h"

#define MAX_VALUE_BYTES 4096u
#define SPARE_WRITES 40u /* of an item, for expiries, resolvers and writes that are already queued */

/* The first six are in the range that DELETE_RANGE deletes. */
static const struct item group_items[ITEMS_PER_GROUP] = {
    {"c0", .rule = MERGE_COUNTER, .resets = true},
    {"c1", .rule = MERGE_COUNTER, .resets = true, .expires = true},
    {"h0", 'x', .rule = MERGE_HASH},
    {"h0", 'y', .rule = MERGE_HASH},
    {"l0", .rule = MERGE_LWW},
    {"l1", .rule = MERGE_LWW},
    {"b0", .rule = MERGE_BOUNDED},
    {"n0", .rule = MERGE_COUNTER},
    {"o0", .rule = MERGE_HOME},
    {"p0", .rule = MERGE_PREFER},
    {"r0", .rule = MERGE_SCRIPT},
    {"s0", 'x', .rule = MERGE_SET},
    {"s0", 'y', .rule = MERGE_SET},
};

void clients_make_items(struct linked_world *w) {
  for (unsigned i = 0; i < ITEMS; i++) {
    const struct item *like = &group_items[i % ITEMS_PER_GROUP];
    w->items[i] = *like;
    w->items[i].group = i / ITEMS_PER_GROUP;
    memcpy(w->items[i].key, (char[]){'k', (char)('a' + w->items[i].group), like->key[0], like->key[1]}, KEY_BYTES);
  }
}

int64_t value_number(const void *value, size_t n) {
  char text[24];
  snprintf(text, sizeof text, "%.*s", (int)least(n, sizeof text - 1), n ? (const char *)value : "");
  return strtoll(text, NULL, 10);
}

/* The text is valid until the next call. */
static struct slice value_text(const struct linked_world *w, const struct change *x) {
  static char text[MAX_VALUE_BYTES];
  const enum merge_rule_kind rule = w->items[x->item].rule;
  const size_t digits = (size_t)snprintf(text, sizeof text, "%lld", (long long)x->number);
  const size_t n = rule == MERGE_SET ? 0 : rule == MERGE_COUNTER ? digits : greatest(digits, w->value_bytes);
  if (n > digits) memset(text + digits, '.', n - digits);
  return (struct slice){(const uint8_t *)text, n};
}

int clients_resolve(void *world, const dw_merge_conflict *conflict, dw_merge_version *result) {
  static char text[24];
  struct linked_world *w = world;
  (void)conflict;
  *result =
      (dw_merge_version){.value = {text, (size_t)snprintf(text, sizeof text, "%lld", (long long)++w->last_value)}};
  return DW_OK;
}

/* ---- requests -------------------------------------------------------------------------------------- */

static int change_collection(const struct linked_world *w, const struct change *x, struct write_view *v,
                             dw_batch *out) {
  const struct item *item = &w->items[x->item];
  const struct slice key = {(const uint8_t *)item->key, KEY_BYTES}, field = {(const uint8_t *)&item->field, 1};
  const bool hash = item->rule == MERGE_HASH;
  struct collection c;
  uint64_t n = 0;
  int rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER, key, hash ? VALUE_HASH : VALUE_SET);
  if (rc == DW_OK) rc = x->kind == PUT ? map_put(&c, field, value_text(w, x), &n) : map_remove(&c, field, &n);
  if (rc == DW_OK && x->kind == PUT && (hash || n)) rc = collection_save(&c, hash ? DID_HSET : DID_SADD);
  if (rc == DW_OK && x->kind != PUT && n) rc = collection_save(&c, hash ? DID_HDEL : DID_SREM);
  collection_close(&c);
  return rc;
}

static int copy_value(void *to, const struct value_head *head, const char *value, size_t n) {
  (void)head;
  return buf_append(to, value, n);
}

static int set_ttl(const char *key, uint64_t ttl_ms, struct write_view *v, dw_batch *out) {
  struct buf value = {0};
  int rc = write_view_get(v, NS_USER, key, KEY_BYTES, copy_value, &value);
  if (rc == DW_OK)
    rc = ttl_put(v, out, NS_USER, key, KEY_BYTES, value.data, value.len, ttl_ms ? write_view_now_ms(v) + ttl_ms : 0);
  buf_free(&value);
  return rc;
}

static bool needs_decide(const struct linked_world *w, const struct change *x) {
  return x->kind == SET_TTL || (w->items[x->item].field && (x->kind == PUT || x->kind == DELETE));
}

static int decide(void *request, struct write_view *v, dw_batch *out) {
  const struct request *q = request;
  int rc = DW_OK;
  for (const struct change *x = q->changes; rc == DW_OK && x < q->changes + q->n; x++)
    rc = x->kind == SET_TTL ? set_ttl(q->w->items[x->item].key, x->ttl_ms, v, out) : change_collection(q->w, x, v, out);
  return rc;
}

static int add_to_batch(const struct linked_world *w, const struct change *x, dw_batch *b) {
  const char *key = w->items[x->item].key;
  const struct slice value = value_text(w, x);
  if (x->kind == INCREMENT) return dw_batch_add(b, key, KEY_BYTES, x->number, NULL);
  if (x->kind == DELETE_RANGE)
    return batch_delete_range(b, NS_USER, &(dw_range){(char[]){'k', key[1], 'c'}, 3, (char[]){'k', key[1], 'm'}, 3});
  if (x->kind != PUT) return dw_batch_delete(b, key, KEY_BYTES);
  if (x->ttl_ms) return dw_batch_put_for(b, key, KEY_BYTES, value.data, value.n, x->ttl_ms);
  return dw_batch_put(b, key, KEY_BYTES, value.data, value.n);
}

static void answered(void *request, int rc, dw_lsn lsn) {
  const struct request *q = request;
  (void)lsn;
  if (rc) links_trace(q->w, &q->w->clusters[q->cluster], "request %td: %s", q - q->w->requests, dw_last_error());
  for (unsigned i = 0; rc == DW_OK && i < q->n; i++)
    if (q->sales[i]) q->sales[i]->promised = true, q->w->stats->linked_sales++;
}

static void submit(struct cluster *c, const struct change *changes, unsigned n) {
  static const char filler[MAX_VALUE_BYTES * 4];
  struct linked_world *w = c->w;
  if (w->requests_n == MAX_REQUESTS) return;
  const uint32_t number = w->requests_n++;
  struct request *q = &w->requests[number];
  dw_batch *b = dw_batch_create();
  *q = (struct request){.w = w, .cluster = c->index, .n = n};
  memcpy(q->changes, changes, n * sizeof *changes);
  MUST(c, dw_batch_put(b, REQUEST_KEY, strlen(REQUEST_KEY), &number, sizeof number));
  MUST(c, dw_batch_put(b, "filler", 6, filler, w->filler_bytes));
  const bool decides = needs_decide(w, changes);
  for (unsigned i = 0; !decides && i < n; i++) MUST(c, add_to_batch(w, &changes[i], b));
  const int rc = decides ? conditional_write_async(cluster_engine(c), NULL, b, &(struct conditional_write){decide, q},
                                                   true, answered, q)
                         : dw_write_try(cluster_engine(c), NULL, b, answered, q);
  if (rc) answered(q, rc, 0);
  dw_batch_destroy(b);
}

static struct change draw_change(struct linked_world *w, unsigned index) {
  struct rng *r = &w->r_work;
  const struct item *item = &w->items[index];
  struct change x = {PUT, index, ++w->last_value, 0};
  const bool counts = item->rule == MERGE_COUNTER, takes_ttl = counts ? item->expires : !item->field;
  if (item->rule == MERGE_BOUNDED) {
    x.kind = rng_percent(r, 95) ? INCREMENT : DELETE;
    x.number = rng_percent(r, 20) ? (int64_t)rng_between(r, 1, 20) : -(int64_t)rng_between(r, 1, 6);
  } else if (counts && (!item->resets || rng_percent(r, 60))) {
    x.kind = item->expires && rng_percent(r, 30) ? SET_TTL : INCREMENT;
    x.number = (int64_t)rng_below(r, 1u << 30) - (1 << 29);
  } else if (rng_percent(r, 40)) {
    x.kind = item->field && rng_percent(r, 30) ? DELETE_COLLECTION : DELETE;
    if (index % ITEMS_PER_GROUP < 6 && rng_percent(r, 10)) x.kind = DELETE_RANGE;
  }
  if (takes_ttl && (x.kind == SET_TTL || x.kind == PUT) && rng_percent(r, item->expires ? 70 : 20))
    x.ttl_ms = PICK(r, 100, 1000, 5000, 100 * DAY / MS);
  return x;
}

static bool may_write(const struct cluster *c, unsigned item) {
  return c->writes >> c->w->items[item].group & 1 && c->w->writes_n[item] < MAX_WRITES - SPARE_WRITES;
}

/* The changes of one request are to different keys, except that any may follow the put of a string. */
static bool fits(const struct linked_world *w, const struct change *x, const struct change *others, unsigned n) {
  for (const struct change *other = others; other < others + n; other++)
    if (x->kind == DELETE_RANGE || other->kind == DELETE_RANGE || needs_decide(w, x) != needs_decide(w, other) ||
        (strcmp(w->items[x->item].key, w->items[other->item].key) == 0 &&
         (other->kind != PUT || w->items[x->item].field)))
      return false;
  return true;
}

void clients_write(struct cluster *c) {
  struct linked_world *w = c->w;
  struct change changes[MAX_CHANGES];
  unsigned n = 0;
  for (uint64_t tries = rng_between(&w->r_work, 1, MAX_CHANGES); tries; tries--) {
    /* Each seed concentrates on other items. */
    const unsigned item = (unsigned)((w->seed + 7 * rng_below(&w->r_work, w->busy_items)) % ITEMS);
    const struct change x = draw_change(w, item);
    if (may_write(c, item) && fits(w, &x, changes, n)) changes[n++] = x;
  }
  if (n && cluster_engine(c)) submit(c, changes, n);
}

void clients_delete_all(struct cluster *c) {
  for (unsigned i = 0; i < ITEMS; i++)
    if (c->writes >> c->w->items[i].group & 1)
      submit(c, &(struct change){.kind = c->w->items[i].field ? DELETE_COLLECTION : DELETE, .item = i}, 1);
}

/* ---- settings -------------------------------------------------------------------------------------- */

static void rule_changed(void *change, int rc, dw_lsn lsn) {
  (void)rc, (void)lsn;
  free(change);
}

/* Only the current home accepts this. If a restore lost the move and it made another, an operator would have to choose
 * one. */
void clients_move_home(struct cluster *c) {
  static const char *const rules[CLUSTERS] = {"home:A", "home:B", "home:C"};
  struct linked_world *w = c->w;
  const uint64_t to = rng_below(&w->r_work, CLUSTERS);
  if (!cluster_engine(c) || !(c->writes & w->clusters[to].writes & 1)) return;
  if (w->home_moves++ && w->restores) return;
  struct merge_rule_change *change = malloc(sizeof *change);
  *change = (struct merge_rule_change){.prefix = {"kao", 3}, .rule = rules[to]};
  links_trace(w, c, "the rule of kao is set to %s", rules[to]);
  MUST(c, conditional_write_async(cluster_engine(c), NULL, NULL, &(struct conditional_write){merge_decide_rule, change},
                                  true, rule_changed, change));
}

/* The model need not know of this change, because a rule that prefers no existing cluster merges like lww. */
void clients_set_rule(struct cluster *c, bool differs) {
  struct merge_rule_change *change = malloc(sizeof *change);
  *change = (struct merge_rule_change){.prefix = {"kal", 3}, .rule = differs ? "prefer:nobody" : "lww"};
  links_trace(c->w, c, "the rule of kal is set to %s", change->rule);
  MUST(c, conditional_write_async(cluster_engine(c), NULL, NULL, &(struct conditional_write){merge_decide_rule, change},
                                  true, rule_changed, change));
}

static int put_ballast(void *arg, struct write_view *v, dw_batch *out) {
  char key[16];
  int rc = DW_OK;
  (void)arg, (void)v;
  for (unsigned i = 0; rc == DW_OK && i < BALLAST_KEYS; i++)
    rc = dw_batch_put(out, key, (size_t)snprintf(key, sizeof key, "kam%03u", i), "", 0);
  return rc;
}

static int link_groups(void *cluster, struct write_view *v, dw_batch *out) {
  const struct cluster *c = cluster;
  dw_bytes prefixes[MAX_LINKS];
  size_t n = 0;
  for (const struct linked_link *l = c->w->links; l < c->w->links + c->w->links_n; l++)
    if (l->from == c || l->to == c) prefixes[n++] = group_prefix(l->groups);
  return merge_link_prefixes(v, out, (struct merge_prefixes){prefixes, n}, 0);
}

/* Some keys exist before they are linked. B is in every group, so the rules name it. */
void clients_set_up(struct cluster *c) {
  static const char *const rules[] = {"lww", "prefer:B", "home:B", "counter", "set", "hash", "bounded", "script:B"};
  struct linked_world *w = c->w;
  dw_merge_status status = {.pending_prefixes = 1};
  cluster_write_now(c, merge_decide_name, c->name);
  for (unsigned i = 0; i < ITEMS; i++) {
    const struct item *item = &w->items[i];
    const struct change x = {item->rule == MERGE_BOUNDED ? INCREMENT : PUT, i, ++w->last_value, 0};
    cluster_write_now(c, merge_decide_rule,
                      &(struct merge_rule_change){.prefix = {item->key, 3}, .rule = rules[item->rule]});
    if (may_write(c, i) && item->rule != MERGE_HOME && rng_percent(&w->r_work, 15)) submit(c, &x, 1);
  }
  if (w->ballast && c->index == 1) cluster_write_now(c, put_ballast, NULL);
  cluster_write_now(c, link_groups, c);
  for (unsigned i = 0; status.pending_prefixes; i++) {
    if (i == 1000) links_violation(w, c, "liveness", "the existing keys do not get their merge records");
    w->now += MS;
    cluster_step(c);
    MUST(c, dw_merge_get_status(cluster_engine(c), &status));
  }
  MUST(c, wal_sync(engine_wal(cluster_engine(c)), NULL));
}
