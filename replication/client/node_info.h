/* Reads a node's reply to INFO REPLICATION, and decides whether the node is the primary. Pure; any bytes are accepted.
 * Each caller chooses which nodes to ask, because only it knows where its credentials may go. */
#ifndef DW_CLIENT_NODE_INFO_H
#define DW_CLIENT_NODE_INFO_H

#include <stdbool.h>

#include "dabbawal_collections.h"
#include "dabbawal_prepared.h"
#include "replication/util/address.h"

/* Returns the value of the line "name:value". It points into `info`, and is {NULL, 0} if there is no such line. */
dw_bytes node_info_value(dw_bytes info, const char *name);
/* Copies the start of a value as printable ASCII, or "". Returns true unless the copy is empty. */
bool node_info_text(dw_bytes info, const char *name, char *out, size_t cap);
/* Returns 0 if the field is missing, and UINT64_MAX for -1, which means "unknown". */
uint64_t node_info_number(dw_bytes info, const char *name);
bool node_info_has_id(dw_bytes ids, uint64_t id); /* `ids` is a value that lists node ids, separated by commas */
/* Copies the Redis address of the next follower. Start with *index = 0. Returns false after the last one. */
bool node_info_next_follower(dw_bytes info, unsigned *index, char address[ADDRESS_BYTES]);
/* Returns the cluster's time for tokens minus `now_ms`, or 0 if the node's release does not report that time. */
uint64_t node_info_time_offset(dw_bytes info, uint64_t now_ms);

enum node_standing {
  NODE_IN_OTHER_CLUSTER,
  NODE_IS_FOLLOWER, /* or a fenced primary */
  NODE_IS_REPLACED, /* it claims to be the primary, but in an epoch below `min_epoch` */
  NODE_IS_PRIMARY
};
/* If `cluster` is empty, any cluster is accepted, and the first primary stores its id there. */
enum node_standing node_info_standing(dw_bytes info, char cluster[DW_CLUSTER_ID_BYTES], uint64_t min_epoch);

#endif
