/* SENTINEL: every node answers as a Redis Sentinel would that watches this cluster under one name (--cluster-name), so
 * that clients which can be pointed at Sentinels find the primary by asking any node's RESP port, and follow it.
 *
 * Except for FAILOVER, these commands only show what the node knows of the others (the members in its status), which
 * may be out of date if it has lost contact with them. All nodes count as each other's Sentinels.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/role/removed.h"
#include "replication/health/delay_status.h"
#include "replication/server/resp/commands/failover.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"

#define RUN_ID_BYTES 41

static void run_id(uint64_t node_id, char out[RUN_ID_BYTES]) {
  snprintf(out, RUN_ID_BYTES, "%040llx", (unsigned long long)node_id);
}

/* A map as Sentinel replies it: names and texts. Built aside, since its length comes first. */
struct map {
  struct buf items;
  size_t pairs;
};
static void put(struct map *m, const char *name, const char *value) {
  resp_bulk_str(&m->items, name);
  resp_bulk_str(&m->items, value);
  m->pairs++;
}
static void put_number(struct map *m, const char *name, unsigned long long v) {
  char text[24];
  snprintf(text, sizeof text, "%llu", v);
  put(m, name, text);
}
static void map_end(struct map *m, struct conn *c) {
  resp_map(&c->output.buf, c->proto, m->pairs);
  resp_raw(&c->output.buf, m->items.data, m->items.len);
  buf_free(&m->items);
}

/* Who is asked about. */
struct cluster {
  const dw_status *v;
  char host[DW_ADDRESS_BYTES]; /* of the primary */
  int port;
  bool known, down;
  bool removed; /* this node's knowledge is outdated for good, so it names no node, and clients ask the next one */
};

static void look(struct conn *c, struct cluster *k) {
  char at[DW_ADDRESS_BYTES];
  c->asked_sentinel = true;
  k->v = loop_view(c->l, true);
  conn_reach(c, k->v->primary_client, at);
  k->removed = engine_removed(c->s->e);
  k->known = address_split(k->removed ? "" : at, k->host, &k->port);
  bool linked = k->v->primary_state == DW_PEER_STREAMING || k->v->primary_state == DW_PEER_CATCHING_UP ||
                k->v->primary_state == DW_PEER_BOOTSTRAPPING;
  k->down = !k->known || (k->v->role == DW_FOLLOWER && !linked);
}

/* What Sentinel says of any instance. */
static void instance(struct map *m, const char *name, const char *host, int port, uint64_t node_id, const char *flags) {
  char id[RUN_ID_BYTES];
  run_id(node_id, id);
  put(m, "name", name);
  put(m, "ip", host);
  put_number(m, "port", (unsigned)port);
  put(m, "runid", id);
  put(m, "flags", flags);
  put(m, "link-pending-commands", "0");
  put(m, "link-refcount", "1");
  put(m, "last-ping-sent", "0");
  put(m, "last-ok-ping-reply", "0");
  put(m, "last-ping-reply", "0");
  put(m, "down-after-milliseconds", "5000");
}

/* The reachable ones among the others: replicas, or all. */
static bool counts(struct conn *c, const struct cluster *k, uint32_t i, bool replicas, char host[DW_ADDRESS_BYTES],
                   int *port) {
  char at[DW_ADDRESS_BYTES];
  const dw_member *m = &k->v->members[i];
  if (k->removed) return false;
  if (replicas ? m->role == DW_PRIMARY || m->node_id == k->v->primary_node : m->node_id == k->v->node_id) return false;
  if (replicas && delay_status_has(k->v, m->node_id)) return false; /* clients read from whoever is named */
  conn_reach(c, m->client_address, at);
  return address_split(at, host, port);
}

static unsigned count(struct conn *c, const struct cluster *k, bool replicas) {
  char host[DW_ADDRESS_BYTES];
  int port;
  unsigned n = 0;
  for (uint32_t i = 0; i < k->v->member_count; i++) n += counts(c, k, i, replicas, host, &port);
  return n;
}

static void master(struct conn *c, const struct cluster *k) {
  struct map m = {0};
  instance(&m, c->s->cluster_name, k->host, k->port, k->v->primary_node, k->down ? "master,s_down" : "master");
  put(&m, "info-refresh", "0");
  put(&m, "role-reported", "master");
  put(&m, "role-reported-time", "0");
  put_number(&m, "config-epoch", k->v->epoch);
  put_number(&m, "num-slaves", count(c, k, true));
  put_number(&m, "num-other-sentinels", count(c, k, false));
  put(&m, "quorum", "1");
  put(&m, "failover-timeout", "180000");
  put(&m, "parallel-syncs", "1");
  map_end(&m, c);
}

static dw_lsn applied_of(const dw_status *v, uint64_t node_id) {
  if (node_id == v->node_id) return v->applied_lsn;
  for (uint32_t i = 0; i < v->follower_count; i++)
    if (v->followers[i].node_id == node_id) return v->followers[i].applied_lsn;
  return 0;
}

static void other(struct conn *c, const struct cluster *k, const dw_member *o, const char *host, int port,
                  bool replica) {
  char name[DW_ADDRESS_BYTES + 16];
  struct map m = {0};
  snprintf(name, sizeof name, strchr(host, ':') ? "[%s]:%d" : "%s:%d", host, port);
  instance(&m, name, host, port, o->node_id, replica ? "slave" : "sentinel");
  if (replica) {
    put(&m, "role-reported", "slave");
    put(&m, "master-link-down-time", "0");
    put(&m, "master-link-status", k->down ? "err" : "ok");
    put(&m, "master-host", k->known ? k->host : "?");
    put_number(&m, "master-port", (unsigned)k->port);
    put_number(&m, "slave-priority", o->priority);
    put_number(&m, "slave-repl-offset", applied_of(k->v, o->node_id));
    put(&m, "replica-announced", "1");
  }
  map_end(&m, c);
}

static void others(struct conn *c, const struct cluster *k, bool replicas) {
  char host[DW_ADDRESS_BYTES];
  int port;
  resp_array(&c->output.buf, count(c, k, replicas));
  for (uint32_t i = 0; i < k->v->member_count; i++)
    if (counts(c, k, i, replicas, host, &port)) other(c, k, &k->v->members[i], host, port, replicas);
}

/* ---- the commands ------------------------------------------------------------------------------------ */

static bool ours(struct conn *c, const struct cmd *cmd) {
  const char *name = c->s->cluster_name;
  return cmd->argl[2] == strlen(name) && memcmp(cmd->argv[2], name, cmd->argl[2]) == 0;
}

static bool known_name(struct conn *c, const struct cmd *cmd) {
  if (ours(c, cmd)) return true;
  conn_error(c, "ERR No such master with that name");
  return false;
}

static enum handled get_master_addr(struct conn *c, const struct cmd *cmd) {
  struct cluster k;
  char port[16];
  look(c, &k);
  if (!ours(c, cmd) || !k.known) {
    resp_nil_array(&c->output.buf, c->proto);
    return HANDLED;
  }
  snprintf(port, sizeof port, "%d", k.port);
  resp_array(&c->output.buf, 2);
  resp_bulk_str(&c->output.buf, k.host);
  resp_bulk_str(&c->output.buf, port);
  return HANDLED;
}

static enum handled masters(struct conn *c, const struct cmd *cmd) {
  struct cluster k;
  (void)cmd;
  look(c, &k);
  resp_array(&c->output.buf, 1);
  master(c, &k);
  return HANDLED;
}

static enum handled one_master(struct conn *c, const struct cmd *cmd) {
  struct cluster k;
  look(c, &k);
  if (known_name(c, cmd)) master(c, &k);
  return HANDLED;
}

static enum handled replicas(struct conn *c, const struct cmd *cmd) {
  struct cluster k;
  look(c, &k);
  if (known_name(c, cmd)) others(c, &k, true);
  return HANDLED;
}

static enum handled sentinels(struct conn *c, const struct cmd *cmd) {
  struct cluster k;
  look(c, &k);
  if (known_name(c, cmd)) others(c, &k, false);
  return HANDLED;
}

static enum handled ckquorum(struct conn *c, const struct cmd *cmd) {
  struct cluster k;
  char text[100];
  look(c, &k);
  if (!known_name(c, cmd)) return HANDLED;
  if (k.down) {
    conn_error(c, "NOQUORUM this node is not connected to the primary, or does not know the primary's address");
    return HANDLED;
  }
  snprintf(text, sizeof text, "OK %u usable Sentinels: every connected node acts as a Sentinel",
           count(c, &k, false) + 1);
  resp_simple(&c->output.buf, text);
  return HANDLED;
}

static enum handled failover(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc > 4 || (cmd->argc == 4 && !cmd_is(cmd, 3, "COORDINATED"))) return conn_error(c, SYNTAX_ERROR);
  return known_name(c, cmd) ? sentinel_failover(c, cmd) : HANDLED;
}

static enum handled my_id(struct conn *c, const struct cmd *cmd) {
  char id[RUN_ID_BYTES];
  (void)cmd;
  run_id(loop_view(c->l, false)->node_id, id);
  resp_bulk_str(&c->output.buf, id);
  return HANDLED;
}

static const struct subcommand subs[] = {
    {"get-master-addr-by-name", 3, ANY_USER, get_master_addr, "<master-name>",
     "Returns the host and port of the primary.", 0},
    {"masters", 2, ANY_USER, masters, "", "Returns a list with one entry, which describes the primary of this cluster.",
     0},
    {"master", 3, ANY_USER, one_master, "<master-name>", "Describes the primary of the named cluster.", 0},
    {"replicas", 3, ANY_USER, replicas, "<master-name>",
     "Lists the followers of the named cluster, except delayed followers.", 0},
    {"slaves", 3, ANY_USER, replicas, "<master-name>",
     "Lists the followers of the named cluster. An alias of SENTINEL REPLICAS.", 0},
    {"sentinels", 3, ANY_USER, sentinels, "<master-name>",
     "Lists the other nodes of the cluster, each of which acts as a Sentinel.", 0},
    {"ckquorum", 3, ANY_USER, ckquorum, "<master-name>",
     "Returns OK if this node is the primary or is connected to the primary.", 0},
    {"failover", -3, PERM_ADMIN, failover, "<master-name> [COORDINATED]",
     "Starts a switchover. The primary chooses the best follower, and a follower chooses itself.", 0},
    {"get-primary-addr-by-name", 3, ANY_USER, get_master_addr, "<master-name>",
     "An alias of SENTINEL GET-MASTER-ADDR-BY-NAME.", 0},
    {"primaries", 2, ANY_USER, masters, "", "An alias of SENTINEL MASTERS.", 0},
    {"primary", 3, ANY_USER, one_master, "<master-name>", "An alias of SENTINEL MASTER.", 0},
    {"myid", 2, ANY_USER, my_id, "", "Returns the ID of this node.", 0},
};

/* clang-format off */
static struct cmd_spec specs[] = {
    CONTAINER("sentinel", CMD_SENTINEL, NULL, "sentinel", "Tells Sentinel clients which node is the primary and which nodes are followers.", "Every node answers SENTINEL, so there are no separate Sentinel processes. FAILOVER is always a switchover, so it needs a running primary.", subs),
};
/* clang-format on */
COMMAND_LIST(sentinel_commands, specs);
