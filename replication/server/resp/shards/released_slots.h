/* Tells the clients that depend on a slot when this shard stops serving it: blocked clients, client-side caches and the
 * subscribers of sharded channels. */
#ifndef DW_RESP_SHARDS_RELEASED_SLOTS_H
#define DW_RESP_SHARDS_RELEASED_SLOTS_H

struct resp_loop;
struct resp_server;

void released_slots_start(struct resp_server *); /* call after creating the loops */
void released_slots_stop(struct resp_server *);  /* call before stopping them, also without a start */
void released_slots_run(struct resp_loop *);     /* call on the loop after a wake-up */

#endif
