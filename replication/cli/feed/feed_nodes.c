/* See feed_nodes.h. */
#include "replication/cli/feed/feed_nodes.h"

#include <stdlib.h>
#include <string.h>

#include "replication/cli/cluster/member.h"
#include "replication/cli/connect_options.h"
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
  static const char down[] = "master_link_status:down";
  dw_bytes info;
  return get_info(node, &info) != DW_OK || (info.size && memmem(info.data, info.size, down, sizeof down - 1));
}

/* Adds the nodes that INFO names. Returns DW_READ_ONLY if the node is not the primary, and then sets *primary to the
 * index of the node that is, or to PEERS_MAX. */
static int ask(struct feed_nodes *n, struct feed_client *node, const char *from, size_t *primary) {
  dw_bytes reply;
  *primary = PEERS_MAX;
  int rc = get_info(node, &reply);
  if (rc) return rc;
  char *info = strndup(reply.size ? reply.data : "", reply.size), *rest = NULL, joined[ADDRESS_BYTES];
  if (!info) return dw_fail_nomem(reply.size);
  rc = dw_fail(DW_READ_ONLY, "%s does not know of a working primary", from);
  for (char *line = strtok_r(info, "\r\n", &rest); line; line = strtok_r(NULL, "\r\n", &rest)) {
    struct address a;
    if (strcmp(line, "role:master") == 0) rc = DW_OK;
    if (rc && sscanf(line, "dw_primary:%299s", joined) == 1) *primary = add_reported(n, joined, from);
    if (sscanf(line, "slave%*[0-9]:ip=%255[^,],port=%7[0-9]", a.host, a.port) == 2 &&
        address_join(&a, joined, sizeof joined))
      add_reported(n, joined, from);
  }
  free(info);
  return rc;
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
