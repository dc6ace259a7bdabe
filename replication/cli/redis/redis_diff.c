/* See redis_diff.h. Redis cannot hash a range of keys, so both sides send their values with DUMP. Their encodings
 * differ, so the values are decoded and hashed here. A second scan finds the keys that only side B has. */
#include "replication/cli/redis/redis_diff.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/store/store.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/redis/redis_changes.h"
#include "replication/cli/redis/redis_keys.h"
#include "replication/cli/redis/redis_server.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/routing.h"
#include "replication/server/rdb/payload.h"
#include "replication/server/rdb/value_reader.h"
#include "wal/base/hash.h"
#include "wal/base/minmax.h"
#include "wal/format.h"

#define PROBE_MS 10000u
#define SHARD_PAGE_KEYS 200u

enum { A, B };

struct key_summary {
  bool exists, has_field_ttls;
  uint8_t type;
  uint64_t deadline_ms, elements;
  uint64_t cutoff_ms; /* the fields that expire before this time are left out */
  struct hash128 content;
};

struct side {
  struct redis_server redis;
  struct resp_client *client;
  struct diff_source *node; /* unused for Redis */
  uint32_t databases;       /* that may have keys */
  uint64_t now_ms;          /* after the page was read */
  bool has_field_ttls;      /* in the page */
  struct buf keys;          /* a struct key_summary for each key of the page */
};

struct comparison {
  struct side side[2];
  const char *prefix;
  char *pattern;
  unsigned db;
  key_outcome_fn report;
  void *arg;
};

/* ---- values ---------------------------------------------------------------------------------------- */

static void add_hash(struct key_summary *k, char tag, struct slice name, struct slice value, uint64_t x, uint64_t y) {
  const struct {
    struct hash128 name, value;
    uint64_t numbers[3];
  } parts = {hash128(name.data, name.n), hash128(value.data, value.n), {(uint64_t)tag, x, y}};
  const struct hash128 hash = hash128(&parts, sizeof parts);
  for (size_t i = 0; i < sizeof hash.b; i++) k->content.b[i] ^= hash.b[i];
}

/* The header of a HyperLogLog caches its count, and a read may update that. */
static void add_string(struct key_summary *k, struct slice s) {
  const size_t header = s.n >= 16 && memcmp(s.data, "HYLL", 4) == 0 ? 16 : 0;
  add_hash(k, 'v', (struct slice){s.data, header / 2}, (struct slice){s.data + header, s.n - header}, 0, 0);
}

static void add_element(struct key_summary *k, const struct rdb_item *item) {
  const struct slice none = {0};
  const double score = item->score + 0.0; /* some of Redis's encodings store -0 as 0 */
  uint64_t number = item->type == VALUE_LIST ? k->elements : item->deadline_ms;
  k->has_field_ttls |= item->deadline_ms != 0;
  if (deadline_passed(item->deadline_ms, k->cutoff_ms)) return;
  k->elements++;
  if (item->type == VALUE_ZSET) memcpy(&number, &score, sizeof number);
  add_hash(k, 'e', item->element, item->type == VALUE_HASH ? item->value : none, number, 0);
}

/* Idle consumers, and the counters and times of deliveries, are left out. Redis does not replicate all their changes.
 */
static int add_item(void *arg, const struct rdb_item *item) {
  struct key_summary *k = arg;
  const struct slice none = {0}, group = item->group.name;
  if (item->kind != RDB_OMITTED) k->type = item->type;
  switch (item->kind) {
  case RDB_STRING: add_string(k, item->value); break;
  case RDB_ELEMENT: add_element(k, item); break;
  case RDB_ENTRY: add_hash(k, 'f', item->entry.strings, none, item->entry.id.ms, item->entry.id.seq); break;
  case RDB_STATE: add_hash(k, 's', none, none, item->state.last_id.ms, item->state.last_id.seq); break;
  case RDB_GROUP: add_hash(k, 'g', group, none, item->group.last_id.ms, item->group.last_id.seq); break;
  case RDB_PENDING: add_hash(k, 'p', group, item->pending.consumer, item->pending.id.ms, item->pending.id.seq); break;
  case RDB_REFUSED: k->type = UINT8_MAX; break;
  default: break;
  }
  return DW_OK;
}

/* ---- keys ------------------------------------------------------------------------------------------ */

static int read_keys(struct side *s, unsigned db, const struct key_page *page, bool values, uint64_t cutoff_ms) {
  const bool has_keys = s->databases >> db & 1;
  int rc = DW_OK;
  s->keys.len = 0;
  s->has_field_ttls = false;
  for (size_t i = 0; rc == DW_OK && has_keys && i < page->count; i++)
    if (key_page_at(page, i).n) rc = redis_request_key(s->client, key_page_at(page, i), values);
  for (size_t i = 0; rc == DW_OK && i < page->count; i++) {
    struct dumped_key key = {.exists = !key_page_at(page, i).n && s->redis.address[0]}; /* nodes refuse an empty key */
    if (has_keys && key_page_at(page, i).n) rc = redis_read_key(s->client, values, &key);
    struct key_summary k = {.exists = key.exists, .deadline_ms = key.deadline_ms, .cutoff_ms = cutoff_ms};
    if (rc == DW_OK && key.exists && key.payload.n) rc = rdb_payload_items(key.payload, add_item, &k);
    s->has_field_ttls |= k.has_field_ttls;
    if (k.type == VALUE_HASH && !k.elements) k = (struct key_summary){0};
    if (rc == DW_OK) rc = buf_append(&s->keys, &k, sizeof k);
  }
  return rc ? rc : redis_read_time(s->client, &s->now_ms);
}

static const struct key_summary *summary_at(const struct side *s, size_t i) {
  return (const struct key_summary *)(const void *)s->keys.data + i;
}

static enum key_outcome compare_key(const struct comparison *c, size_t i) {
  const struct key_summary *a = summary_at(&c->side[A], i), *b = summary_at(&c->side[B], i);
  if (!b->exists && a->exists) return deadline_passed(a->deadline_ms, c->side[B].now_ms) ? KEY_EXPIRED : KEY_ONLY_IN_A;
  if (!a->exists && b->exists) return deadline_passed(b->deadline_ms, c->side[A].now_ms) ? KEY_EXPIRED : KEY_ONLY_IN_B;
  if (a->type != b->type) return KEY_TYPE_DIFFERS;
  if (!hash128_eq(&a->content, &b->content)) return KEY_VALUE_DIFFERS;
  return a->exists && a->deadline_ms != b->deadline_ms ? KEY_EXPIRY_DIFFERS : KEY_EQUAL;
}

static uint64_t latest_time(const struct comparison *c) {
  return greatest(c->side[A].now_ms, c->side[B].now_ms);
}

/* The sides remove expired fields at different times, so those that expire before both have answered are left out. */
static int read_page(struct comparison *c, const struct key_page *page, bool values) {
  for (uint64_t margin_ms = 100;; margin_ms *= 2) {
    const uint64_t cutoff_ms = latest_time(c) + margin_ms;
    int rc = read_keys(&c->side[A], c->db, page, values, cutoff_ms);
    if (rc == DW_OK) rc = read_keys(&c->side[B], c->db, page, values, cutoff_ms);
    if (rc || !(c->side[A].has_field_ttls || c->side[B].has_field_ttls) || latest_time(c) <= cutoff_ms) return rc;
  }
}

static int compare_page(struct comparison *c, const struct key_page *page, int scanned) {
  const struct slice feed_key = {(const uint8_t *)REDIS_FEED_KEY, strlen(REDIS_FEED_KEY)};
  int rc = read_page(c, page, scanned == A);
  for (size_t i = 0; rc == DW_OK && i < page->count; i++) {
    const enum key_outcome outcome = compare_key(c, i);
    if ((scanned == A || (!summary_at(&c->side[A], i)->exists && outcome != KEY_EQUAL)) &&
        !slice_equal(key_page_at(page, i), feed_key))
      rc = c->report(c->arg, c->db, key_page_at(page, i), outcome);
  }
  return rc;
}

/* A SCAN of each shard would miss or repeat the keys of a slot that moves. Digests list each key once. */
static int compare_keys_of_shards(struct comparison *c, int side) {
  const struct slice prefix = {(const uint8_t *)c->prefix, strlen(c->prefix)};
  struct diff_source *shards = c->side[side].node;
  struct key_page page = {0};
  struct buf from = {0}, to = {0};
  int rc = append_slice(&from, prefix);
  if (rc == DW_OK) rc = append_slice(&to, prefix);
  to.len = prefix_end(to.data, to.len);
  while (rc == DW_OK && !page.is_last) {
    rc = diff_source_digest(shards,
                            &(struct digest_request){0, buf_slice(&from), buf_slice(&to), SHARD_PAGE_KEYS, true, NULL});
    from.len = 0;
    if (rc == DW_OK) rc = append_slice(&from, shards->next);
    if (rc == DW_OK) rc = key_page_take(&page, shards);
    if (rc == DW_OK) rc = compare_page(c, &page, side);
  }
  key_page_free(&page);
  buf_free(&from);
  buf_free(&to);
  return rc;
}

static int compare_database(struct comparison *c) {
  int rc = DW_OK;
  for (int i = A; rc == DW_OK && i <= B; i++)
    if (c->side[i].databases >> c->db & 1) rc = redis_select(c->side[i].client, c->db);
  for (int i = A; i <= B; i++) {
    struct key_page page = {.is_last = !(c->side[i].databases >> c->db & 1)};
    if (rc == DW_OK && !page.is_last && c->side[i].node->owners) rc = compare_keys_of_shards(c, i);
    while (rc == DW_OK && !page.is_last && !c->side[i].node->owners)
      if ((rc = key_page_next(&page, c->side[i].client, c->pattern)) == DW_OK) rc = compare_page(c, &page, i);
    key_page_free(&page);
  }
  return rc;
}

/* ---- the two sides --------------------------------------------------------------------------------- */

/* Redis reports an unknown command before it asks for a login. */
bool redis_diff_applies(const char *side) {
  struct buf reply = {0};
  char kind;
  if (!redis_is_url(side)) return false;
  char *node = strchr(side, '@') ? NULL : cli_node(side);
  const bool is_redis =
      !node || (resp_call_as(node, &(struct dial_access){0}, PROBE_MS, "DW.LSN", &kind, &reply) == DW_INVALID &&
                dw_error_reason() == REASON_UNKNOWN_COMMAND);
  free(node);
  buf_free(&reply);
  return is_redis;
}

static int open_redis(struct side *s, const char *url) {
  struct redis_info info = {0};
  int rc = redis_server_init(&s->redis, url);
  if (rc == DW_OK) rc = redis_connect(&s->redis, &s->client);
  if (rc == DW_OK) rc = redis_read_info(s->client, &info);
  s->databases = info.databases;
  return rc;
}

static int open_node(struct side *s, const char *name, struct diff_options o) {
  bool is_sharded = false;
  int rc = diff_source_open_node(s->node, name, o);
  if (rc == DW_OK && s->node->part.name[0])
    return dw_fail(DW_UNSUPPORTED, "Redis cannot be compared with one shard; name a running node, without --one-shard");
  if (rc == DW_OK) rc = resp_client_open_as(s->node->address, NULL, PROBE_MS, &s->client);
  if (rc == DW_OK && s->node->owners) rc = routing_attach(s->client, s->node->address, o.timeout_ms, &is_sharded);
  if (rc == DW_OK && o.strong) rc = resp_client_ask(s->client, WORDS("DW.READ", "STRONG", "WAIT", "60000"), NULL);
  s->databases = is_sharded ? 1 : UINT32_MAX;
  return rc;
}

/* Returns NULL if there is no memory. */
static char *pattern_of(const char *prefix) {
  char *pattern = malloc(2 * strlen(prefix) + 2), *at = pattern;
  if (!pattern) return NULL;
  for (; *prefix; prefix++) {
    if (strchr("*?[]\\", *prefix)) *at++ = '\\';
    *at++ = *prefix;
  }
  memcpy(at, "*", 2);
  return pattern;
}

int redis_diff(const char *const sides[2], const char *prefix, struct diff_options options, struct diff_source nodes[2],
               key_outcome_fn report, void *arg) {
  struct comparison c = {.side = {{.node = &nodes[A]}, {.node = &nodes[B]}},
                         .prefix = prefix,
                         .pattern = pattern_of(prefix),
                         .report = report,
                         .arg = arg};
  int rc = c.pattern ? DW_OK : dw_fail_nomem(strlen(prefix));
  for (int i = A; rc == DW_OK && i <= B; i++) {
    rc = redis_diff_applies(sides[i]) ? open_redis(&c.side[i], sides[i]) : open_node(&c.side[i], sides[i], options);
    if (rc == DW_OK) resp_client_patience(c.side[i].client, options.timeout_ms);
  }
  for (; rc == DW_OK && c.db < DATABASES; c.db++) rc = compare_database(&c);
  for (int i = A; i <= B; i++) {
    resp_client_close(c.side[i].client);
    redis_server_free(&c.side[i].redis);
    buf_free(&c.side[i].keys);
  }
  free(c.pattern);
  return rc;
}
