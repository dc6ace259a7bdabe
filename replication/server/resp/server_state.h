/* The state that a server's event loops share. Each part says how it is synchronized. The interface for the rest of the
 * program is server.h. */
#ifndef DW_RESP_SERVER_STATE_H
#define DW_RESP_SERVER_STATE_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/shard/shard.h"
#include "replication/net/listener.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/exec/scan_cursors.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/monitor.h"
#include "replication/server/resp/server.h"
#include "replication/server/resp/stats.h"

#define CLUSTER_NAME_BYTES 64u

struct resp_server {
  dw_engine *e;
  struct lua_resolver *resolver;
  struct resp_options opt;
  char cluster_name[CLUSTER_NAME_BYTES];
  atomic_bool stop, finish;
  atomic_bool switching_over; /* commands/failover.c */
  struct monitors monitors;
  struct {
    pthread_mutex_t mu; /* guards the other fields */
    pthread_cond_t moved;
    unsigned loops; /* the number that have finished */
  } finished;
  uint16_t port;
  char run_id[41];
  uint64_t started_ns;

  struct resp_loop *loops[RESP_MAX_THREADS];
  unsigned loop_count;
  bool processor_to_spare; /* there are more CPUs than loops */

  /* Used by the first loop */
  struct listener listener;
  uint64_t accepts_failed;
  struct admin_listener *local; /* the admin socket, or NULL */

  atomic_uint unauthenticated_count; /* unauthenticated connections of all loops */

  struct {
    struct channels *channels;
    struct node *node;                    /* relays messages between nodes (pubsub_relay.h) */
    atomic_bool heard;                    /* the relay has messages for the first loop */
    atomic_uint_fast64_t slow_disconnect; /* slow subscribers that were disconnected */
    struct broadcast *broadcast;          /* sends messages to the other shards */
    pthread_mutex_t relaying;             /* held while the primary's messages are passed to `channels` */
  } delivery;

  struct budget memory;
  size_t usual_memory; /* the budget's limit if --client-memory is not set */
  struct room room;
  struct clients clients;
  struct statistics stats;
  struct cursors cursors;
  struct work_pool *pool;
  struct io_pool *io;
  struct scripts *scripts;
  struct notifications *notify;
  struct tracking *tracking;
  struct shard_listener shard_listener; /* shards/released_slots.c */
};

uint64_t server_now_ns(void); /* monotonic */
void server_log(const struct resp_server *, dw_log_level, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

#endif
