/* See shard_table.h. */
#include "replication/router/shards/shard_table.h"

#include <stdio.h>
#include <stdlib.h>

#include "wal/base/status.h"

#define MAP_INTERVAL_MS 1000u
#define MAP_SOON_MS 10u
#define MAP_REPEAT_MS 100u
#define MAP_REPEATS 2u
#define MAP_TIMEOUT_MS 2000u
#define MAP_REPLY_BYTES (4u << 20)

static struct router *first_router(const struct shard_table *t) {
  return t->shards[0].router;
}

/* ---- owners ---------------------------------------------------------------------------------------- */

/* Only a shard's own map proves that it serves a slot. Two maps can both claim one if they were read at different
 * times.
 */
static void find_owners(struct shard_table *t) {
  memset(t->owner, NO_SHARD, sizeof t->owner);
  for (size_t i = 0; i < t->count; i++) {
    const struct shard_map *map = t->shards[i].map;
    t->shards[i].router->v.slots = 0;
    if (!map || !map->is_confirmed || map->shards[map->self].incarnation < t->shards[i].entry.incarnation) continue;
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
      const uint8_t other = t->owner[slot];
      if (map->slots[slot].state == SLOT_OWNED &&
          (other == NO_SHARD || map->slots[slot].generation > t->shards[other].map->slots[slot].generation))
        t->owner[slot] = (uint8_t)i;
    }
  }
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (t->owner[slot] != NO_SHARD) t->shards[t->owner[slot]].router->v.slots++;
  t->version++;
}

/* A shard without slots may not have the users yet. */
static int home_rank(const struct known_shard *s) {
  const struct router_view *v = &s->router->v;
  return s->entry.is_removed ? 0 : !v->slots ? 1 : !primary_is_up(v) ? 2 : 3;
}

/* The names decide between equals, so that all routers choose the same shard. */
static void choose_home(struct shard_table *t) {
  size_t best = 0;
  for (size_t i = 1; i < t->count; i++) {
    const int lead = home_rank(&t->shards[i]) - home_rank(&t->shards[best]);
    if (lead > 0 || (!lead && strcmp(t->shards[i].entry.name, t->shards[best].entry.name) < 0)) best = i;
  }
  t->version += best != t->home;
  t->home = (uint8_t)best;
}

static void drop_map(struct known_shard *s) {
  free(s->map);
  s->map = NULL;
}

/* ---- entries --------------------------------------------------------------------------------------- */

static void wake_router(void *router) {
  ((struct router *)router)->probe_news = true;
}

static struct known_shard *append_shard(struct shard_table *t, struct router *r) {
  struct known_shard *s = &t->shards[t->count++];
  *s = (struct known_shard){.router = r, .request.wire = {.changed = wake_router, .owner = r}};
  r->shards = t;
  return s;
}

/* Returns NULL if there is no memory or room. */
static struct known_shard *add_shard(struct shard_table *t) {
  const struct router *first = first_router(t);
  struct router *r = t->count < MAX_SHARDS ? calloc(1, sizeof *r) : NULL;
  if (!r) return NULL;
  r->opt = first->opt;
  r->log = first->log;
  r->transport = first->transport;
  r->shared_lock = first->shared_lock;
  r->now_us = first->now_us;
  r->random = first->random + t->count;
  r->v.now_ms = first->v.now_ms;
  r->v.point = (struct read_point){.level = first->v.point.level, .wait_ms = first->v.point.wait_ms};
  r->v.primary = r->report.primary = NO_NODE;
  event_setting_copy(&r->event_setting, &t->shards[t->home].router->event_setting);
  pthread_mutex_lock(r->shared_lock);
  t->shards[t->count - 1].router->next = r;
  pthread_mutex_unlock(r->shared_lock);
  return append_shard(t, r);
}

static void use_named_cluster(struct known_shard *s) {
  char id[DW_CLUSTER_ID_BYTES];
  hash128_hex(&s->entry.history.cluster_id, id);
  if (strcmp(id, s->router->cluster_id) == 0) return;
  drop_map(s);
  members_replace(s->router, id);
}

static bool is_newer(const struct shard_entry *a, const struct shard_entry *b) {
  return a->incarnation != b->incarnation ? a->incarnation > b->incarnation : a->revision > b->revision;
}

static void take_entry(struct shard_table *t, const struct shard_entry *entry, const struct known_shard *sender) {
  struct known_shard *s = t->shards;
  while (s < t->shards + t->count && strcmp(s->entry.name, entry->name) != 0) s++;
  const bool is_new = s == t->shards + t->count;
  if (is_new ? entry->is_removed || !(s = add_shard(t)) : !is_newer(entry, &s->entry)) return;
  const bool is_replaced = is_new || s->entry.is_removed || entry->incarnation != s->entry.incarnation;
  if (is_replaced || entry->is_removed)
    logger_line(s->router->log, DW_LOG_INFO, "shard %s %s%s", entry->name, entry->is_removed ? "was removed" : "is at ",
                entry->is_removed ? "" : entry->addresses);
  s->entry = *entry;
  if (entry->is_removed) return;
  if (is_replaced && s != sender) use_named_cluster(s);
  members_set_seeds(s->router, entry->addresses);
}

/* ---- maps ------------------------------------------------------------------------------------------ */

static void take_first_map(struct shard_table *t, struct known_shard *s, const struct shard_map *map) {
  t->deployment = map->deployment;
  t->is_known = true;
  t->has_left = false;
  s->entry = map->shards[map->self];
  if (!s->router->cluster_id[0] && map->is_confirmed) use_named_cluster(s); /* --nodes may name several shards */
  members_set_seeds(s->router, s->entry.addresses);
}

/* Returns NULL, or the reason why the map cannot be used. */
static const char *take_map(struct shard_table *t, struct known_shard *s, dw_bytes bytes) {
  const uint64_t hash = hash64(bytes.data, bytes.size);
  if (s->map && hash == s->map_hash) return NULL;
  struct shard_map *map = shard_map_create();
  if (!map || shard_map_decode(bytes.data, bytes.size, map) || !map->count) {
    free(map);
    return dw_last_error();
  }
  if (!t->is_known) take_first_map(t, s, map);
  if (!hash128_eq(&map->deployment, &t->deployment) || strcmp(map->shards[map->self].name, s->entry.name) != 0) {
    free(map);
    if (s->map) drop_map(s), find_owners(t);
    use_named_cluster(s);
    members_set_seeds(s->router, s->entry.addresses);
    return "the cluster is another shard, or belongs to another deployment";
  }
  for (size_t i = 0; i < map->count; i++) take_entry(t, &map->shards[i], s);
  /* A follower that has not applied the gain may still have the slot from an earlier time, with old values. */
  if (map->last_gain > s->router->v.mark.lsn) mark_acknowledged(&s->router->v.mark, map->last_gain);
  drop_map(s);
  s->map = map;
  s->map_hash = hash;
  find_owners(t);
  return NULL;
}

static void end_request(struct map_request *q) {
  wire_close(&q->wire);
  q->scan = (struct reply_scan){0};
  q->awaited = 0;
}

static void read_map(struct shard_table *t, struct known_shard *s) {
  struct map_request *q = &s->request;
  struct buf *in = &q->wire.in;
  struct scanned_reply reply;
  const char *why = NULL;
  while (!why && q->awaited && in->len) {
    const int rc = reply_scan(&q->scan, &node_replies, in->data, in->len, &reply);
    if (rc == DW_WOULD_BLOCK && in->len < MAP_REPLY_BYTES) break;
    if (rc) {
      why = "the reply is malformed or too long";
    } else if (reply.kind == '-' || reply.kind == '!') {
      in->data[reply.size - 2] = 0;
      why = (const char *)in->data + 1;
    } else if (!--q->awaited && reply.kind == '$') {
      why = take_map(t, s, reply.text);
      q->has_failed &= why != NULL;
    }
    if (!why) buf_consume(in, reply.size);
  }
  if (why && !q->has_failed)
    logger_line(s->router->log, DW_LOG_WARN, "cannot read the shard map of %s: %s", s->router->v.nodes[q->node].address,
                why);
  q->has_failed |= why != NULL;
  wire_flush(&q->wire);
  wire_read(&q->wire, true);
  if (why || q->wire.error[0] || (q->awaited && s->router->v.now_ms - q->sent_ms > MAP_TIMEOUT_MS)) end_request(q);
}

/* Without a primary, the most advanced follower tells which slots it can serve to readers. */
static int node_to_ask(const struct router_view *v) {
  int best = NO_NODE;
  if (primary_is_up(v)) return v->nodes[v->primary].is_shard ? v->primary : NO_NODE;
  for (int i = 0; i < (int)v->node_count; i++)
    if (v->nodes[i].up && v->nodes[i].is_shard &&
        (best == NO_NODE || v->nodes[i].applied_lsn > v->nodes[best].applied_lsn))
      best = i;
  return best;
}

static void ask_for_map(struct known_shard *s) {
  struct router *r = s->router;
  struct map_request *q = &s->request;
  const int node = node_to_ask(&r->v);
  if (node != q->node) end_request(q);
  if (node == NO_NODE || q->awaited) return;
  const bool has_changed = r->v.nodes[node].shard_changes != q->changes || node != q->node;
  const uint64_t pause_ms = has_changed || q->is_wanted ? MAP_SOON_MS
                            : q->repeats || !s->map     ? MAP_REPEAT_MS
                                                        : MAP_INTERVAL_MS;
  if (r->v.now_ms - q->sent_ms < pause_ms) return;
  if (!q->wire.conn) {
    q->awaited = members_dial(r, &q->wire, r->v.nodes[node].address) + 1;
    wire_command(&q->wire, "DW.ROUTED 0 PROBES");
  }
  wire_command(&q->wire, "DW.SHARD MAP");
  wire_flush(&q->wire);
  q->awaited++;
  q->node = node;
  q->sent_ms = r->v.now_ms;
  q->changes = r->v.nodes[node].shard_changes;
  q->repeats = has_changed ? MAP_REPEATS : q->repeats - (q->repeats > 0);
  q->is_wanted = false;
}

void shard_table_refresh(struct shard_table *t) {
  for (size_t i = 0; i < t->count; i++) t->shards[i].request.is_wanted = true;
}

/* ---- becoming a shard, and leaving ----------------------------------------------------------------- */

/* An ordinary cluster would accept every key, so it gets none unless it had all slots. */
static void take_leave(struct shard_table *t, struct known_shard *s) {
  drop_map(s);
  if (t->is_known && s->router->v.slots < SLOT_COUNT) {
    find_owners(t);
    return;
  }
  for (struct known_shard *other = t->shards; other < t->shards + t->count; other++) {
    other->entry = (struct shard_entry){.is_removed = other != s};
    drop_map(other);
  }
  memset(t->owner, (int)(s - t->shards), sizeof t->owner);
  t->is_known = false;
  t->has_left = true;
  t->version++;
  first_router(t)->is_sharded = s != t->shards;
  logger_line(s->router->log, DW_LOG_INFO, "the cluster is no longer a shard%s",
              s == t->shards ? "" : "; restart the router to lift the limits of sharding");
}

static void run_shard(struct shard_table *t, struct known_shard *s) {
  struct router_view *v = &s->router->v;
  snprintf(v->shard, sizeof v->shard, "%s", s->entry.name);
  v->is_removed = s->entry.is_removed;
  if (s->entry.is_removed) {
    end_request(&s->request);
    if (s->map) drop_map(s), find_owners(t);
    if (!s->lanes && s->router->cluster_id[0]) members_replace(s->router, "");
    return;
  }
  if (primary_is_up(v) && !v->nodes[v->primary].is_shard && (s->map || (!t->is_known && !t->has_left)))
    take_leave(t, s);
  if (s->request.wire.conn || s->request.awaited) read_map(t, s);
  ask_for_map(s);
}

static void start_sharding(struct router *first) {
  struct shard_table *t = first->shards ? first->shards : calloc(1, sizeof *t);
  if (!t) return;
  if (!t->count) {
    append_shard(t, first);
    memset(t->owner, NO_SHARD, sizeof t->owner);
  }
  first->is_sharded = true;
  clients_wake_all(first);
}

void shard_table_run(struct router *first) {
  if (!first->is_sharded && node_to_ask(&first->v) != NO_NODE) start_sharding(first);
  struct shard_table *t = first->shards;
  if (!t) return;
  const uint64_t version = t->version;
  for (size_t i = 0; i < t->count; i++) run_shard(t, &t->shards[i]);
  choose_home(t);
  if (t->version != version) clients_wake_all(first);
}

void shard_table_stop(struct router *first) {
  for (size_t i = 0; first->shards && i < first->shards->count; i++) end_request(&first->shards->shards[i].request);
}

void shard_table_free(struct router *first) {
  struct shard_table *t = first->shards;
  if (!t) return;
  for (size_t i = 0; i < t->count; i++) {
    drop_map(&t->shards[i]);
    known_scripts_clear(&t->shards[i].router->scripts);
    if (i) free(t->shards[i].router);
  }
  free(t->scans);
  free(t);
}
