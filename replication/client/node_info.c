/* See node_info.h. */
#include "replication/client/node_info.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/client/reply_scan.h"

dw_bytes node_info_value(dw_bytes info, const char *name) {
  char start[40];
  const size_t n = (size_t)snprintf(start, sizeof start, "\n%s:", name); /* the first line is the section's title */
  const char *line = info.size ? memmem(info.data, info.size, start, n) : NULL;
  if (!line) return (dw_bytes){NULL, 0};
  const char *value = line + n, *end = value;
  while (end < (const char *)info.data + info.size && *end != '\r' && *end != '\n') end++;
  return (dw_bytes){value, (size_t)(end - value)};
}

bool node_info_text(dw_bytes info, const char *name, char *out, size_t cap) {
  reply_copy_printable(out, cap, node_info_value(info, name));
  return out[0];
}

uint64_t node_info_number(dw_bytes info, const char *name) {
  char text[24];
  node_info_text(info, name, text, sizeof text);
  return strtoull(text, NULL, 10);
}

bool node_info_has_id(dw_bytes ids, uint64_t id) {
  char text[24];
  const size_t n = (size_t)snprintf(text, sizeof text, "%llu", (unsigned long long)id);
  for (const char *at = ids.data, *end = at + ids.size, *comma;; at = comma + 1) {
    comma = memchr(at, ',', (size_t)(end - at));
    if ((size_t)((comma ? comma : end) - at) == n && memcmp(at, text, n) == 0) return true;
    if (!comma) return false;
  }
}

bool node_info_next_follower(dw_bytes info, unsigned *index, char address[ADDRESS_BYTES]) {
  char name[24], text[ADDRESS_BYTES];
  struct address a;
  while (*index < PEERS_MAX) {
    snprintf(name, sizeof name, "slave%u", (*index)++);
    if (!node_info_text(info, name, text, sizeof text)) break;
    if (sscanf(text, "ip=%255[^,],port=%5[0-9]", a.host, a.port) == 2 && address_join(&a, address, ADDRESS_BYTES))
      return true;
  }
  return false;
}

uint64_t node_info_time_offset(dw_bytes info, uint64_t now_ms) {
  const uint64_t cluster_ms = node_info_number(info, "dw_id_time_ms");
  return cluster_ms ? cluster_ms - now_ms : 0;
}

enum node_standing node_info_standing(dw_bytes info, char cluster[DW_CLUSTER_ID_BYTES], uint64_t min_epoch) {
  char role[16], id[DW_CLUSTER_ID_BYTES] = "";
  node_info_text(info, "role", role, sizeof role);
  node_info_text(info, "master_replid", id, sizeof id); /* it begins with the cluster's id */
  if (cluster[0] && strcmp(id, cluster) != 0) return NODE_IN_OTHER_CLUSTER;
  if (strcmp(role, "master") != 0) return NODE_IS_FOLLOWER;
  if (node_info_number(info, "dw_epoch") < min_epoch) return NODE_IS_REPLACED;
  memcpy(cluster, id, sizeof id);
  return NODE_IS_PRIMARY;
}
