/* Client-side caching (docs/guides/notifications.md): tells clients when keys that they have read change.
 *
 *   a read adds its keys to the table -> a commit is applied -> the tracker's inbox -> its loop -> its output buffer
 *                                                                                     with REDIRECT: the target's inbox
 * Three rules keep stale values out of caches:
 *
 * - A key enters the table before it is read, and a commit is looked up after it has become readable. So a read either
 *   sees the commit or gets an invalidation.
 * - An inbox waits while its connection has replies in progress, because they may hold the old value. No further
 *   command starts in the meantime.
 * - Whatever cannot be reported key by key is reported as a change of all keys, or the connection is closed.
 *
 * The functions that take a connection run on its loop, and require that it has a tracker. Any thread may call the
 * others. */
#ifndef DW_RESP_NOTIFY_TRACKING_H
#define DW_RESP_NOTIFY_TRACKING_H

#include "dabbawal.h"
#include "replication/server/resp/command.h"

struct applied_commit;
struct job;
struct resp_loop;
struct resp_server;
struct tracker; /* of a connection that has used tracking or is a target; valid until the connection is freed */
struct tracking;

/* ---- the server (tracking.c) ----------------------------------------------------------------------- */

struct tracking *tracking_create(struct resp_server *); /* NULL: out of memory */
void tracking_free(struct tracking *);                  /* all connections must have been freed; accepts NULL */
void tracking_applied(struct tracking *, const struct applied_commit *);
void tracking_invalidate_all(struct tracking *);
void tracking_limits_changed(struct tracking *);

struct tracking_counts {
  size_t clients, keys, items, prefixes, bytes;
};
struct tracking_counts tracking_counts(struct tracking *);

/* Adds the keys of the command if it only reads. Call it before the command runs. Accepts a NULL tracker. */
void tracker_add_keys(struct tracker *, const struct cmd *, const struct cmd_spec *);
/* Returns -1 if tracking is off, 0 if it is on without REDIRECT, or else the target's ID. Accepts NULL. */
long long tracker_redirect(struct tracker *);
void tracker_release(struct tracker *); /* call when its connection is freed; accepts NULL */

/* ---- a loop and its connections (tracking_delivery.c) ---------------------------------------------- */

void tracking_run(struct resp_loop *); /* call after a wake-up */
/* Call at each tick of the loop's watch timer. `out_of_date`: the node does not get the primary's commits. */
void tracking_watch(struct resp_loop *, bool out_of_date);

/* Call before each attempt to run a command. False: the connection now waits for its queue, or has been closed. */
bool tracking_before_command(struct conn *);
void tracking_after_command(struct conn *, const struct cmd_spec *); /* the spec is NULL if the command is unknown */
struct tracker *tracking_of_reads(struct conn *);         /* NULL: the reads of the current command are not tracked */
void tracking_add_job(struct conn *, const struct job *); /* adds the keys of its reads; call it before it runs */
void tracking_wrote(struct conn *, dw_lsn);               /* call when one of its writes has been committed */
void tracking_deliver(struct conn *);                     /* call before its output is sent; may close the connection */
void tracking_off(struct conn *);                         /* it remains the target of other connections */
void tracking_close(struct conn *);                       /* call when it can receive nothing more; may be repeated */
/* Call when a router's listener is set up. Invalidations that went to its predecessor may be lost. */
void tracking_listener_ready(struct conn *);

/* ---- subcommands of CLIENT (tracking_commands.c); they accept a connection without a tracker ---------- */

enum handled client_tracking(struct conn *, const struct cmd *);
enum handled client_caching(struct conn *, const struct cmd *);
enum handled client_getredir(struct conn *, const struct cmd *);
enum handled client_trackinginfo(struct conn *, const struct cmd *);

#endif
