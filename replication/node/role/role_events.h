/* A bounded queue of role events, and the thread that passes them to a callback that may be slow or hang. */
#ifndef DW_REPLICATION_NODE_ROLE_ROLE_EVENTS_H
#define DW_REPLICATION_NODE_ROLE_ROLE_EVENTS_H

#include "dabbawal_failover.h"
#include "wal/base/env.h"

#define ROLE_EVENTS_MAX 64u
#define ROLE_EVENTS_CLOSE_MS 2000u

struct role_events;

int role_events_create(struct env *, dw_role_fn, void *arg, struct role_events **); /* DW_NO_MEMORY */
/* Copies the event, and never waits for the callback. A full queue drops its oldest event, because the newest one
 * tells the present role. Any thread. */
void role_events_add(struct role_events *, const dw_role_event *);
/* The same two functions for a queue that reports who the primary is. */
int role_events_create_primary(struct env *, dw_primary_fn, void *arg, struct role_events **);
void role_events_add_primary(struct role_events *, const dw_primary *);
/* Waits at most `timeout_ms` for the remaining events to be delivered, and frees the queue. Accepts NULL. */
void role_events_close(struct role_events *, uint32_t timeout_ms);

#endif
