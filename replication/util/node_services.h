/* The background services that a node runs beside its engine. node.c allocates this struct, and the engine only stores
 * the pointer (engine_services). */
#ifndef DW_REPLICATION_UTIL_NODE_SERVICES_H
#define DW_REPLICATION_UTIL_NODE_SERVICES_H

/* Each member is NULL while that service does not exist. Any thread may read them. */
struct node_services {
  struct link_service *_Atomic links;
  struct resolver *_Atomic resolver;
  struct shard_peers *_Atomic shard_peers;
  struct shard_mover *_Atomic shard_mover;
};

#endif
