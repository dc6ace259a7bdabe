/* CLUSTER, READONLY, READWRITE and ASKING. The replies have the shapes of Redis 7. */
#include <stdarg.h>
#include <stdio.h>

#include "engine/shard/shard.h"
#include "engine/shard/start.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/protocol/map_entries.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/topology.h"

#define NOT_A_SHARD "ERR This instance has cluster support disabled"

struct slot_range {
  unsigned first, last;
};

/* Finds the shard's next range. Start with *from = 0. Returns false after the last one. */
static bool next_range(const struct shard_map *map, unsigned index, unsigned *from, struct slot_range *range) {
  while (*from < SLOT_COUNT && map->slots[*from].owner != index) ++*from;
  range->first = *from;
  while (*from < SLOT_COUNT && map->slots[*from].owner == index) ++*from;
  range->last = *from - 1;
  return range->first < SLOT_COUNT;
}

static unsigned count_slots(const struct shard_map *map, unsigned index, unsigned *ranges) {
  struct slot_range range;
  unsigned slots = 0;
  *ranges = 0;
  for (unsigned from = 0; next_range(map, index, &from, &range); ++*ranges) slots += range.last - range.first + 1;
  return slots;
}

static bool is_listed(const struct shard_map *map, unsigned index) {
  return !map->shards[index].is_removed || index == map->self || count_slots(map, index, &(unsigned){0});
}

/* Runs a subcommand that describes the map. During a hand-over to this shard it waits a moment, because the source may
 * already send clients here. */
static enum handled describe(struct conn *c, void (*reply)(struct conn *, const struct shard_map *)) {
  if (!c->txn.open && topology_awaits_hand_over(c)) return HANDLE_LATER;
  const struct shard_map *map = topology_map(c->l);
  if (!map) return conn_error(c, "OOM out of memory; cannot describe the shards");
  if (!map->count) return conn_error(c, NOT_A_SHARD);
  reply(c, map);
  return HANDLED;
}

/* ---- SLOTS and SHARDS ------------------------------------------------------------------------------ */

static void reply_slots_nodes(struct conn *c, const struct cluster_shard *shard, struct slot_range range) {
  struct buf *out = &c->output.buf;
  size_t count = 1;
  for (unsigned i = 1; i < shard->count; i++) count += shard->nodes[i].is_online;
  resp_array(out, 2 + count);
  resp_int(out, range.first);
  resp_int(out, range.last);
  for (unsigned i = 0; i < shard->count; i++) {
    if (i && !shard->nodes[i].is_online) continue;
    resp_array(out, 4);
    resp_bulk_str(out, shard->nodes[i].host);
    resp_int(out, shard->nodes[i].port);
    resp_bulk_str(out, shard->nodes[i].id);
    resp_map(out, c->proto, 0);
  }
}

/* Some clients refuse a map with gaps. So if a slot's owner has no known address, they get this shard's CLUSTERDOWN. */
static void reply_slots(struct conn *c, const struct shard_map *map) {
  struct cluster_shard shard;
  struct slot_range range;
  size_t ranges = 1;
  for (unsigned slot = 1; slot < SLOT_COUNT; slot++) ranges += map->slots[slot].owner != map->slots[slot - 1].owner;
  resp_array(&c->output.buf, ranges);
  for (unsigned from = 0; from < SLOT_COUNT;) {
    const unsigned owner = map->slots[from].owner;
    (void)next_range(map, owner, &from, &range);
    topology_shard(c, map, owner, &shard);
    if (!shard.nodes[0].port) topology_shard(c, map, map->self, &shard);
    reply_slots_nodes(c, &shard, range);
  }
}

static void reply_shards_node(struct conn *c, const struct cluster_node *node, bool is_primary) {
  struct buf *out = &c->output.buf;
  resp_map(out, c->proto, c->tls ? 8 : 7);
  map_add_text(out, "id", node->id);
  map_add_number(out, "port", (uint64_t)node->port);
  if (c->tls) map_add_number(out, "tls-port", (uint64_t)node->port);
  map_add_text(out, "ip", node->host);
  map_add_text(out, "endpoint", node->host);
  map_add_text(out, "role", is_primary ? "master" : "replica");
  map_add_number(out, "replication-offset", node->applied_lsn);
  map_add_text(out, "health", node->is_online ? "online" : is_primary ? "fail" : "loading");
}

static void reply_shards(struct conn *c, const struct shard_map *map) {
  struct buf *out = &c->output.buf;
  struct cluster_shard shard;
  struct slot_range range;
  unsigned count = 0, ranges;
  for (unsigned index = 0; index < map->count; index++) count += is_listed(map, index);
  resp_array(out, count);
  for (unsigned index = 0; index < map->count; index++) {
    if (!is_listed(map, index)) continue;
    (void)count_slots(map, index, &ranges);
    topology_shard(c, map, index, &shard);
    resp_map(out, c->proto, 2);
    resp_bulk_str(out, "slots");
    resp_array(out, 2 * (size_t)ranges);
    for (unsigned from = 0; next_range(map, index, &from, &range);) {
      resp_int(out, range.first);
      resp_int(out, range.last);
    }
    resp_bulk_str(out, "nodes");
    resp_array(out, shard.count);
    for (unsigned i = 0; i < shard.count; i++) reply_shards_node(c, &shard.nodes[i], i == 0);
  }
}

/* ---- NODES and INFO -------------------------------------------------------------------------------- */

__attribute__((format(printf, 2, 3))) static void add(struct buf *text, const char *fmt, ...) {
  char line[400];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  resp_raw(text, line, strlen(line));
}

static void send_text(struct conn *c, struct buf *text) {
  resp_text(&c->output.buf, c->proto, text->data, text->len);
  buf_free(text);
}

/* There is no cluster bus, so its port is 0, and so are the times of its messages. */
static void add_node_line(struct buf *text, const struct shard_map *map, unsigned index,
                          const struct cluster_shard *shard, unsigned i) {
  const struct cluster_node *node = &shard->nodes[i];
  const bool is_up = node->is_online || node->is_myself;
  struct slot_range range;
  add(text, "%s %s:%d@0 %s%s%s %s 0 0 %llu %s", node->id, node->host, node->port, node->is_myself ? "myself," : "",
      i ? "slave" : "master", is_up ? "" : ",fail?", i ? shard->nodes[0].id : "-", (unsigned long long)shard->term,
      is_up ? "connected" : "disconnected");
  for (unsigned from = 0; !i && next_range(map, index, &from, &range);) {
    add(text, " %u", range.first);
    if (range.last != range.first) add(text, "-%u", range.last);
  }
  add(text, "\n");
}

static void reply_nodes(struct conn *c, const struct shard_map *map) {
  struct cluster_shard shard;
  struct buf text = {0};
  for (unsigned index = 0; index < map->count; index++) {
    if (!is_listed(map, index)) continue;
    topology_shard(c, map, index, &shard);
    for (unsigned i = 0; i < shard.count; i++) add_node_line(&text, map, index, &shard, i);
  }
  send_text(c, &text);
}

/* The state stays "ok" while other shards are down, because clients would otherwise not use any shard. */
static void reply_info(struct conn *c, const struct shard_map *map) {
  struct cluster_shard shard;
  struct buf text = {0};
  unsigned unreachable = 0, unserved = 0, nodes = 0, size = 0;
  unsigned long long newest_term = 0, own_term = 0;
  const bool waits = shard_is_waiting(c->s->e);
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    unserved +=
        map->slots[slot].owner == map->self && (waits || shard_slot_service(c->s->e, (uint16_t)slot) == SLOT_UNSERVED);
  for (unsigned index = 0; index < map->count; index++) {
    if (!is_listed(map, index)) continue;
    const unsigned slots = count_slots(map, index, &(unsigned){0});
    topology_shard(c, map, index, &shard);
    if (!shard.nodes[0].is_online) unreachable += index == map->self ? slots - unserved : slots;
    nodes += shard.count;
    size += slots != 0;
    if (shard.term > newest_term) newest_term = shard.term;
    if (index == map->self) own_term = shard.term;
  }
  add(&text,
      "cluster_state:%s\r\ncluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\ncluster_slots_pfail:%u\r\n"
      "cluster_slots_fail:%u\r\ncluster_known_nodes:%u\r\ncluster_size:%u\r\ncluster_current_epoch:%llu\r\n"
      "cluster_my_epoch:%llu\r\ncluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n",
      shard_is_confirmed(c->s->e) && !waits ? "ok" : "fail", SLOT_COUNT, SLOT_COUNT - unreachable - unserved,
      unreachable, unserved, nodes, size, newest_term, own_term);
  send_text(c, &text);
}

/* ---- the commands ---------------------------------------------------------------------------------- */

static void reply_id(struct conn *c, const struct shard_map *map) {
  char id[CLUSTER_ID_BYTES];
  topology_node_id(map, map->self, loop_view(c->l, false)->node_id, id);
  resp_bulk_str(&c->output.buf, id);
}

static void reply_shard_id(struct conn *c, const struct shard_map *map) {
  char id[CLUSTER_ID_BYTES];
  topology_shard_id(map, map->self, id);
  resp_bulk_str(&c->output.buf, id);
}

#define DESCRIBES(handler, reply)                                                                                      \
  static enum handled handler(struct conn *c, const struct cmd *cmd) {                                                 \
    (void)cmd;                                                                                                         \
    return describe(c, reply);                                                                                         \
  }
DESCRIBES(cluster_slots, reply_slots)
DESCRIBES(cluster_shards, reply_shards)
DESCRIBES(cluster_nodes, reply_nodes)
DESCRIBES(cluster_info, reply_info)
DESCRIBES(cluster_myid, reply_id)
DESCRIBES(cluster_myshardid, reply_shard_id)

static enum handled cluster_keyslot(struct conn *c, const struct cmd *cmd) {
  resp_int(&c->output.buf, key_slot(cmd->argv[2], cmd->argl[2]));
  return HANDLED;
}

static enum handled refuse_keys_in_slot(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  return conn_error(c, "ERR this command is not supported, because keys are not stored by slot. Use SCAN and CLUSTER "
                       "KEYSLOT");
}

static enum handled cmd_cluster(struct conn *c, const struct cmd *cmd) {
  return shard_in_use(c->s->e) ? cmd_container(c, cmd) : conn_error(c, NOT_A_SHARD);
}

static enum handled cmd_asking(struct conn *c, const struct cmd *cmd) {
  return shard_in_use(c->s->e) ? reply_ok(c, cmd) : conn_error(c, NOT_A_SHARD);
}

static enum handled cmd_read_mode(struct conn *c, const struct cmd *cmd) {
  if (!shard_in_use(c->s->e)) return conn_error(c, NOT_A_SHARD);
  c->cluster.reads_here = cmd_is(cmd, 0, "readonly");
  c->cluster.is_cluster_client = true;
  return reply_ok(c, cmd);
}

/* clang-format off */
static const struct subcommand subs[] = {
    {"slots", 2, ANY_USER, cluster_slots, "", "Returns each range of slots with its primary and its followers.", 0},
    {"shards", 2, ANY_USER, cluster_shards, "", "Returns each shard with its slots and its nodes.", 0},
    {"nodes", 2, ANY_USER, cluster_nodes, "", "Returns a line of text for each node of all shards.", 0},
    {"info", 2, ANY_USER, cluster_info, "", "Returns the numbers of slots, shards and nodes.", 0},
    {"myid", 2, ANY_USER, cluster_myid, "", "Returns the id of this node in those replies.", 0},
    {"myshardid", 2, ANY_USER, cluster_myshardid, "", "Returns an id that all nodes of this shard have in common.", 0},
    {"keyslot", 3, ANY_USER, cluster_keyslot, "<key>", "Returns the slot of a key.", 0},
    {"countkeysinslot", 3, ANY_USER, refuse_keys_in_slot, "<slot>", "Always returns an error, because keys are not stored by slot.", 0},
    {"getkeysinslot", 4, ANY_USER, refuse_keys_in_slot, "<slot> <count>", "Always returns an error, because keys are not stored by slot.", 0},
};

#define ONLY_ON_SHARDS "Returns an error unless the cluster is a shard."
static struct cmd_spec specs[] = {
    {"cluster", -2, 0, ANY_USER, cmd_cluster, NULL, NO_KEY, "cluster", "subcommand [argument ...]", "Describes the shards to Redis Cluster clients.", ONLY_ON_SHARDS " `dabbawal shard` replaces the subcommands that change a cluster.", SUBCOMMANDS(subs), 0, 0},
    COMMAND("readonly", 1, 0, ANY_USER, cmd_read_mode, NULL, NO_KEY, "cluster", "", "Lets this connection read from a shard's follower, which otherwise redirects it to the primary.", ONLY_ON_SHARDS " Other followers serve reads without this command. DW.READ has the same effect."),
    COMMAND("readwrite", 1, 0, ANY_USER, cmd_read_mode, NULL, NO_KEY, "cluster", "", "Ends the effect of READONLY.", ONLY_ON_SHARDS),
    COMMAND("asking", 1, CMD_PIPELINE, ANY_USER, cmd_asking, NULL, NO_KEY, "cluster", "", "Does nothing, because a shard never sends the redirect ASK.", ONLY_ON_SHARDS),
};
/* clang-format on */
COMMAND_LIST(cluster_commands, specs);
