/* See feed_nodes.h. */
#include "replication/cli/feed/feed_nodes.h"

#include <stdlib.h>
#include <string.h>

#include "replication/cli/cluster/member.h"
#include "replication/cli/connect_options.h"
#include "replication/client/node_info.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

#define INFO_MS 3000u
#define WRITE_MS 30000u

/* Returns the node's index, or PEERS_MAX if the list is full. */
static size_t add_node(struct feed_nodes *n, const char *address) {
  size_t i = 0;
  while (i < n->count && strcmp(n->at[i], address) != 0) i++;
  if (i == n->count && i < PEERS_MAX) snprintf(n->at[n->count++], ADDRESS_BYTES, "%s", address);
  return i;
}

int feed_nodes_init(struct feed_nodes *n, const char *text) {
  const bool several = strchr(text, ',') != NULL;
  char *list = several ? parse_addresses(text) : cli_node(text), one[ADDRESS_BYTES];
  if (!list) return DW_INVALID;
  n->count = 0;
  n->primary = NULL;
  if (!several) add_node(n, list);
  for (const char *rest = list; several && address_next(&rest, one);) add_node(n, one);
  n->named = n->count;
  free(list);
  return n->count ? DW_OK : dw_fail(DW_INVALID, "give the address of at least one node");
}

void feed_nodes_free(struct feed_nodes *n) {
  feed_client_close(n->primary);
  n->primary = NULL;
}

static size_t add_reported(struct feed_nodes *n, const char *reported, const char *from) {
  char address[MSG_ADDRESS_BYTES];
  return member_reachable_address(reported, from, address) ? add_node(n, address) : PEERS_MAX;
}

static int get_info(struct feed_client *node, dw_bytes *reply) {
  return feed_client_call(node, (const char *[]){"INFO", "replication", NULL}, INFO_MS, reply);
}

bool feed_node_is_cut_off(struct feed_client *node) {
  char link[8];
  dw_bytes info;
  if (get_info(node, &info)) return true;
  return node_info_text(info, "master_link_status", link, sizeof link) && strcmp(link, "down") == 0;
}

/* Adds the nodes that INFO names. Returns DW_READ_ONLY if the node is not the primary, and then sets *primary to the
 * index of the node that is, or to PEERS_MAX. */
static int ask(struct feed_nodes *n, struct feed_client *node, const char *from, size_t *primary) {
  char address[ADDRESS_BYTES], any_cluster[DW_CLUSTER_ID_BYTES] = "";
  dw_bytes info;
  *primary = PEERS_MAX;
  const int rc = get_info(node, &info);
  if (rc) return rc;
  for (unsigned i = 0; node_info_next_follower(info, &i, address);) add_reported(n, address, from);
  if (node_info_standing(info, any_cluster, 0) == NODE_IS_PRIMARY) return DW_OK;
  if (node_info_text(info, "dw_primary", address, sizeof address)) *primary = add_reported(n, address, from);
  return dw_fail(DW_READ_ONLY, "%s does not know of a working primary", from);
}

static int try_node(struct feed_nodes *n, size_t i, size_t *primary) {
  *primary = PEERS_MAX;
  int rc = feed_client_open(n->at[i], NULL, &n->primary);
  if (rc == DW_OK) rc = ask(n, n->primary, n->at[i], primary);
  if (rc) feed_nodes_free(n);
  n->primary_index = i;
  return rc;
}

int feed_nodes_discover(struct feed_nodes *n, size_t first) {
  size_t next;
  int rc = n->primary ? ask(n, n->primary, n->at[n->primary_index], &next) : DW_NOT_FOUND;
  if (rc) feed_nodes_free(n);
  for (size_t i = 0, count = n->count; rc && i < count; i++) {
    rc = try_node(n, (first + i) % count, &next);
    if (next < PEERS_MAX) rc = try_node(n, next, &next);
  }
  return rc;
}

int feed_nodes_write(struct feed_nodes *n, size_t first, const char *const *words) {
  int rc = n->primary ? DW_OK : feed_nodes_discover(n, first);
  if (rc == DW_OK) rc = feed_client_call(n->primary, words, WRITE_MS, NULL);
  if (rc) feed_nodes_free(n);
  return rc;
}
