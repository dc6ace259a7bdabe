/* The keys, the rules and the clients of the linked worlds. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/clock/cluster_time.h"
#include "engine/collections/list.h"
#include "engine/collections/zset.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/write_trigger.h"
#include "engine/expiry/ttl.h"
#include "engine/merge/state.h"
#include "engine/txn/token_mark.h"
#include "tests/sim/links/sim_links.h"

#define MAX_VALUE_BYTES 4096u
#define MAX_UNANSWERED 60u /* a stalled cluster would otherwise queue more writes than the model can hold */
#define SPARE_WRITES 40u   /* of an item, for expiries, resolvers and writes that are already queued */

/* The first six are in the range that DELETE_RANGE deletes. */
static const struct item group_items[ITEMS_PER_GROUP] = {
    {"c0", .rule = MERGE_COUNTER, .counts = true, .resets = true},
    {"c1", .rule = MERGE_COUNTER, .counts = true, .resets = true, .expires = true},
    {"h0", 'x', .rule = MERGE_HASH},
    {"h0", 'y', .rule = MERGE_HASH},
    {"l0", .rule = MERGE_LWW},
    {"l1", .rule = MERGE_LWW},
    {"b0", .rule = MERGE_BOUNDED},
    {"n0", .rule = MERGE_COUNTER, .counts = true},
    {"o0", .rule = MERGE_HOME},
    {"p0", .rule = MERGE_PREFER},
    {"r0", .rule = MERGE_SCRIPT},
    {"s0", 'x', .rule = MERGE_SET},
    {"s0", 'y', .rule = MERGE_SET},
};

static const struct item typed_items[ITEMS_PER_GROUP] = {
    {"h0", 'x', .rule = MERGE_HASH, .counts = true, .resets = true},
    {"h1", 'x', .rule = MERGE_HASH, .counts = true, .resets = true, .expires = true},
    {"h1", 'y', .rule = MERGE_HASH, .expires = true},
    {"i0", 'x', .rule = MERGE_ZSET, .counts = true, .resets = true},
    {"i0", 'y', .rule = MERGE_ZSET},
    {"l0", .rule = MERGE_LWW, .touched = true},
    {"b0", .rule = MERGE_BOUNDED},
    {"n0", 'x', .rule = MERGE_HASH, .counts = true},
    {"o0", .rule = MERGE_HOME, .is_list = true},
    {"o1", .rule = MERGE_HOME, .is_list = true},
    {"p0", .rule = MERGE_PREFER, .touched = true},
    {"s0", 'x', .rule = MERGE_SET, .expires = true},
    {"z0", 'x', .rule = MERGE_ZSET, .counts = true},
};

void clients_make_items(struct linked_world *w) {
  for (unsigned i = 0; i < ITEMS; i++) {
    const struct item *like = &(links_have_all_types(w) ? typed_items : group_items)[i % ITEMS_PER_GROUP];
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
  const size_t n = rule == MERGE_SET ? 0 : w->items[x->item].counts ? digits : greatest(digits, w->value_bytes);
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

static struct slice key_of(const struct item *item) {
  return (struct slice){(const uint8_t *)item->key, KEY_BYTES};
}

static int change_element(const struct linked_world *w, struct change x, struct collection *c) {
  const bool hash = c->type == VALUE_HASH, zset = c->type == VALUE_ZSET, adds = x.kind == INCREMENT;
  struct map_entry e;
  int rc = map_find(c, (struct slice){(const uint8_t *)&w->items[x.item].field, 1}, &e);
  if (rc || (x.kind == DELETE ? !e.found : e.found && !hash && !zset)) return rc;
  if (x.kind == DELETE) {
    rc = zset ? zset_erase(c, &e) : map_erase(c, &e);
    return rc ? rc : collection_save(c, hash ? DID_HDEL : zset ? DID_ZREM : DID_SREM);
  }
  if (adds && e.found) x.number += zset ? (int64_t)zset_score_of(e.value) : value_number(e.value.data, e.value.n);
  rc = zset ? zset_store(c, &e, (double)x.number) : map_store(c, &e, value_text(w, &x));
  if (adds) return rc ? rc : collection_save(c, hash ? DID_HINCRBY : DID_ZINCR);
  return rc ? rc : collection_save(c, hash ? DID_HSET : zset ? DID_ZADD : DID_SADD);
}

static int change_collection(const struct linked_world *w, const struct change *x, struct write_view *v,
                             dw_batch *out) {
  const struct item *item = &w->items[x->item];
  struct collection c;
  int rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER, key_of(item),
                           merge_rule_type((struct merge_rule){item->rule, 0}));
  if (rc == DW_OK && x->kind != SET_TTL) {
    rc = change_element(w, *x, &c);
  } else if (rc == DW_OK) {
    c.deadline_ms = x->ttl_ms ? write_view_now_ms(v) + x->ttl_ms : 0;
    rc = c.exists ? collection_save(&c, x->ttl_ms ? DID_EXPIRE : DID_PERSIST) : dw_fail(DW_NOT_FOUND, "no such key");
  }
  collection_close(&c);
  return rc;
}

int list_digest(struct collection *c, int64_t *digest) {
  struct slice element;
  uint64_t hash = 0;
  for (uint64_t i = 0; i < c->count; i++) {
    const int rc = list_get(c, i, &element);
    if (rc) return rc;
    hash = mix64(hash ^ hash64(element.data, element.n));
  }
  *digest = (int64_t)(hash >> 24);
  return DW_OK;
}

/* The change's number selects the command. A list is large from 65 elements or 1 KiB on. */
static int edit_list(const struct linked_world *w, const struct change *x, struct collection *c) {
  const uint64_t r = mix64((uint64_t)x->number ^ w->seed << 20), how = r % 8, index = c->count ? r / 8 % c->count : 0;
  struct slice element = value_text(w, x);
  int rc = DW_OK;
  if (!c->count || how < 3) {
    for (unsigned n = !c->count && how % 2 && w->value_bytes < 1024 ? 70 : how ? 1 : 30; rc == DW_OK && n; n--)
      rc = list_push(c, LIST_RIGHT, element);
    return rc ? rc : collection_save(c, DID_RPUSH);
  }
  if (how == 3) return (rc = list_set(c, index, element)) ? rc : collection_save(c, DID_LSET);
  if (how == 4) return (rc = list_insert(c, index, element)) ? rc : collection_save(c, DID_LINSERT);
  if (how == 5) return (rc = list_trim(c, index, c->count - index)) ? rc : collection_save(c, DID_LTRIM);
  return (rc = list_pop(c, LIST_LEFT, &element)) ? rc : collection_save(c, DID_LPOP);
}

/* Replaces the request's changes with the puts and deletes that they amount to. */
static int change_list(struct request *q, struct write_view *v, dw_batch *out) {
  struct change *x = q->changes;
  const struct item *item = &q->w->items[x->item];
  const unsigned other = item->key[3] == '0' ? x->item + 1 : x->item - 1;
  struct collection c;
  int rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER, key_of(item), VALUE_LIST);
  const bool renames = c.exists && rng_percent(&q->w->r_work, 10) && q->w->writes_n[other] < MAX_WRITES - SPARE_WRITES;
  if (rc == DW_OK && !renames) rc = edit_list(q->w, x, &c);
  if (rc == DW_OK) rc = list_digest(&c, &x->number);
  x->kind = c.count ? PUT : DELETE;
  if (rc == DW_OK && renames) {
    rc = collection_rename(&c, NS_USER, key_of(&q->w->items[other]), DID_RENAME);
    q->changes[q->n++] = (struct change){.kind = DELETE, .item = x->item};
    x->item = other;
  }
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
  return rc ? rc : write_view_note_ttl_change(v, dw_batch_count(out) - 1);
}

static bool needs_decide(const struct linked_world *w, const struct change *x) {
  if (x->kind == DELETE_RANGE || x->kind == DELETE_COLLECTION) return false;
  return x->kind == SET_TTL || x->kind == CHANGE_LIST || w->items[x->item].field;
}

static int decide(void *request, struct write_view *v, dw_batch *out) {
  struct request *q = request;
  int rc = DW_OK;
  if (q->changes->kind == CHANGE_LIST) return change_list(q, v, out);
  for (const struct change *x = q->changes; rc == DW_OK && x < q->changes + q->n; x++)
    rc = q->w->items[x->item].field ? change_collection(q->w, x, v, out)
                                    : set_ttl(q->w->items[x->item].key, x->ttl_ms, v, out);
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
  q->w->unanswered[q->cluster]--;
  if (rc) links_trace(q->w, &q->w->clusters[q->cluster], "request %td: %s", q - q->w->requests, dw_last_error());
  for (unsigned i = 0; rc == DW_OK && i < q->n; i++)
    if (q->sales[i]) q->sales[i]->promised = true, q->w->stats->linked_sales++;
}

static void attempt(struct cluster *c, struct request *q) {
  static const char filler[MAX_VALUE_BYTES * 4];
  struct linked_world *w = c->w;
  const uint32_t number = (uint32_t)(q - w->requests);
  dw_batch *b = dw_batch_create();
  MUST(c, dw_batch_put(b, REQUEST_KEY, strlen(REQUEST_KEY), &number, sizeof number));
  MUST(c, dw_batch_put(b, "filler", 6, filler, w->filler_bytes));
  if (q->has_token) MUST(c, dw_batch_token(b, &q->token));
  const bool decides = needs_decide(w, q->changes);
  w->unanswered[q->cluster]++;
  for (unsigned i = 0; !decides && i < q->n; i++) MUST(c, add_to_batch(w, &q->changes[i], b));
  const int rc = decides ? conditional_write_async(cluster_engine(c), NULL, b, &(struct conditional_write){decide, q},
                                                   true, answered, q)
                         : dw_write_try(cluster_engine(c), NULL, b, answered, q);
  if (rc) answered(q, rc, 0);
  dw_batch_destroy(b);
}

/* Does what dw_prepared_make_id does, without random bits. A token without a mark has the time of its client, which may
 * be fast. */
static void make_token(struct cluster *c, struct request *q) {
  struct linked_world *w = c->w;
  const bool has_mark = rng_percent(&w->r_work, 50);
  const uint64_t lead_ms = w->seed % 2 && w->requests_n % 3 == 0 ? (w->seed % 4 == 1 ? 4500 : 600000) : 0;
  const uint64_t client_ms = (FIRST_WALL_NS + w->now) / MS + lead_ms;
  put_big_endian(q->token.bytes, has_mark ? cluster_time_for_id_ms(cluster_engine(c)) : client_ms, 6);
  put_big_endian(q->token.bytes + 6, 0x700080 | w->requests_n << 8, 3);
  if (has_mark) token_mark_epoch(&q->token, engine_epoch_hash_upto(cluster_engine(c), 0));
}

static bool takes_token(const struct linked_world *w, const struct request *q) {
  return links_retry(w) && w->linked && q->n == 1 && q->changes->kind == INCREMENT && !needs_decide(w, q->changes);
}

static void submit(struct cluster *c, const struct change *changes, unsigned n) {
  struct linked_world *w = c->w;
  if (w->requests_n == MAX_REQUESTS || w->unanswered[c->index] >= MAX_UNANSWERED) return;
  struct request *q = &w->requests[w->requests_n++];
  *q = (struct request){.w = w, .cluster = c->index, .n = n};
  memcpy(q->changes, changes, n * sizeof *changes);
  q->has_token = c != &w->twin && takes_token(w, q);
  if (q->has_token) make_token(c, q);
  attempt(c, q);
}

static struct change draw_change(struct linked_world *w, unsigned index) {
  struct rng *r = &w->r_work;
  const struct item *item = &w->items[index];
  struct change x = {PUT, index, ++w->last_value, 0};
  const bool counts = item->counts, takes_ttl = counts ? item->expires && !item->field : !item->field;
  if (item->is_list) {
    x.kind = rng_percent(r, 92) ? CHANGE_LIST : DELETE;
  } else if ((item->touched || (item->expires && item->field)) && rng_percent(r, item->touched ? 50 : 30)) {
    return (struct change){SET_TTL, index, 0, PICK(r, 0, 100, 100, 1000, 5000, 100 * DAY / MS)};
  } else if (item->rule == MERGE_BOUNDED) {
    x.kind = rng_percent(r, 95) ? INCREMENT : DELETE;
    x.number = rng_percent(r, 20) ? (int64_t)rng_between(r, 1, 20) : -(int64_t)rng_between(r, 1, 6);
  } else if (counts && (!item->resets || rng_percent(r, 60))) {
    x.kind = takes_ttl && rng_percent(r, 30) ? SET_TTL : INCREMENT;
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
  if (c->w->items[item].is_frozen || c->unlinked >> c->w->items[item].group & 1) return false;
  return c->writes >> c->w->items[item].group & 1 && c->w->writes_n[item] < MAX_WRITES - SPARE_WRITES;
}

/* The changes of one request are to different keys, except that any may follow the put of a string. */
static bool fits(const struct linked_world *w, const struct change *x, const struct change *others, unsigned n) {
  for (const struct change *other = others; other < others + n; other++)
    if (x->kind == DELETE_RANGE || other->kind == DELETE_RANGE || x->kind == CHANGE_LIST ||
        other->kind == CHANGE_LIST || needs_decide(w, x) != needs_decide(w, other) ||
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

/* Repeats one of the last requests that have made a write in a cluster with this name. */
void clients_retry(struct cluster *c) {
  struct linked_world *w = c->w;
  uint64_t skipped = rng_below(&w->r_work, 3);
  if (w->twin.w && w->twin.index != c->index) return; /* it cannot wait for a twin that pulls from it unnoticed */
  for (unsigned i = w->requests_n; cluster_engine(c) && i--;) {
    struct request *q = &w->requests[i];
    if (q->cluster != c->index || !q->has_token || !q->attempts || skipped--) continue;
    q->sales[0] = NULL; /* that write may be lost, and the answer can come before the model reads the new one */
    if (may_write(c, q->changes->item)) attempt(c, q);
    return;
  }
}

void clients_write_item(struct cluster *c, unsigned item) {
  const struct change x = draw_change(c->w, item);
  if (may_write(c, item) && cluster_engine(c)) submit(c, &x, 1);
}

void clients_delete(struct cluster *c, unsigned item) {
  submit(c, &(struct change){.kind = c->w->items[item].field ? DELETE_COLLECTION : DELETE, .item = item}, 1);
}

void clients_delete_all(struct cluster *c) {
  for (unsigned i = 0; i < ITEMS; i++)
    if (c->writes >> c->w->items[i].group & 1) clients_delete(c, i);
}

/* ---- settings -------------------------------------------------------------------------------------- */

static void rule_changed(void *change, int rc, dw_lsn lsn) {
  (void)rc, (void)lsn;
  free(change);
}

/* Only the current home accepts this. If a restore lost the move and it made another, an operator would have to choose
 * one. The same holds for a forced move and any other. */
void clients_move_home(struct cluster *c) {
  static const char *const rules[CLUSTERS] = {"home:A", "home:B", "home:C"};
  struct linked_world *w = c->w;
  uint64_t to = rng_below(&w->r_work, CLUSTERS);
  if (!cluster_engine(c) || !(c->writes & w->clusters[to].writes & 1)) return;
  if (w->forced_move || (w->home_moves++ && (w->restores || links_change_lives(w)))) return;
  w->forced_move = links_have_all_types(w) && w->home_moves == 1 && rng_percent(&w->r_work, 50);
  w->has_two_homes |= w->forced_move;
  if (w->forced_move) to = c->index;
  struct merge_rule_change *change = malloc(sizeof *change);
  *change =
      (struct merge_rule_change){.prefix = {"kao", 3}, .rule = rules[to], .flags = w->forced_move ? DW_MERGE_FORCE : 0};
  links_trace(w, c, "the rule of kao is set to %s%s", rules[to], w->forced_move ? " by force" : "");
  MUST(c, conditional_write_async(cluster_engine(c), NULL, NULL, &(struct conditional_write){merge_decide_rule, change},
                                  true, rule_changed, change));
  for (unsigned i = 0; w->forced_move && i < ITEMS_PER_GROUP; i++) /* the old and the new home both write */
    EACH_CLUSTER(each, w) if (w->items[i].is_list) clients_write_item(each, i);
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

void clients_link(struct cluster *c) {
  dw_merge_status status = {.pending_prefixes = 1};
  cluster_write_now(c, link_groups, c);
  for (unsigned i = 0; status.pending_prefixes; i++) {
    if (i == 1000) links_violation(c->w, c, "liveness", "the existing keys do not get their merge records");
    c->w->now += MS;
    cluster_step(c);
    MUST(c, dw_merge_get_status(cluster_engine(c), &status));
  }
  MUST(c, wal_sync(engine_wal(cluster_engine(c)), NULL));
}

/* Some keys exist before they are linked. B is in every group, so the rules name it. */
void clients_set_up(struct cluster *c) {
  static const char *const rules[] = {"lww",  "prefer:B", "home:B",   "counter", "set",
                                      "hash", "bounded",  "script:B", "zset"};
  struct linked_world *w = c->w;
  cluster_write_now(c, merge_decide_name, c->name);
  if (c->was_replaced) links_declare_now(c, c);
  for (unsigned i = 0; i < ITEMS; i++) {
    const struct item *item = &w->items[i];
    const struct change x = {item->rule == MERGE_BOUNDED ? INCREMENT : PUT, i, ++w->last_value, 0};
    cluster_write_now(c, merge_decide_rule,
                      &(struct merge_rule_change){.prefix = {item->key, 3}, .rule = rules[item->rule]});
    if (!w->linked && may_write(c, i) && item->rule != MERGE_HOME && rng_percent(&w->r_work, 15)) submit(c, &x, 1);
  }
  if (w->ballast && c->index == 1) cluster_write_now(c, put_ballast, NULL);
  clients_link(c);
}
