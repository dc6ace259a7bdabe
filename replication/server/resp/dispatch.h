/* Running a command: the checks that all commands share, error replies and read consistency. All functions run on the
 * connection's event loop. */
#ifndef DW_RESP_DISPATCH_H
#define DW_RESP_DISPATCH_H

#include "dabbawal.h"
#include "replication/server/resp/command.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

enum handled resp_dispatch(struct conn *, const struct cmd *); /* runs one parsed command */
/* Checks and runs the command that DW.ONCE wraps. The spec is NULL for an unknown command. */
enum handled resp_run_inner(struct conn *, const struct cmd *, const struct cmd_spec *);
/* Call when a command was refused before all of it was read. `name` is NULL if the name had not arrived. */
void resp_refused_unread(struct conn *, const uint8_t *name, size_t n);
void spoil_multi(struct conn *); /* frees the open transaction's commands and makes its EXEC fail */

/* Sends the reply to an engine error, and counts it. Only the outcome in `why` decides whether the reply says that the
 * write is in doubt. `why` may be dw_error(). */
void reply_rc(struct conn *, int rc, const struct dw_message *why);
/* Likewise for a question about an earlier write, which is not counted as another write in doubt. */
void reply_outcome(struct conn *, int rc, const struct dw_message *why);
/* As reply_rc, for an administrative change, which gets OK for DW_OK. If the change is in doubt, the reply begins with
 * INDOUBT also on a fenced node, and no router repeats it. */
void reply_change(struct conn *, int rc, const struct dw_message *why);
/* As reply_change, for the commands whose refusals say LOCKED or a plain ERR instead of naming the result code. */
void reply_setting(struct conn *, int rc, const struct dw_message *why);
/* Sends an error reply and counts it. Returns HANDLED, so that a handler can end with it. */
enum handled conn_error(struct conn *, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

bool waits_in_thread(dw_consistency); /* true if a read at this level may block, so the event loop must not start it */
/* The connection's read options for a read that must not wait. Dispatch has already satisfied STRONG. */
dw_read_options read_now(const struct conn *);
/* True if rc is DW_STALE and there is time left to wait. The handler must then return HANDLE_LATER. */
bool read_later(struct conn *, int rc);
/* Has the timer retry the command, until `ms` after it was first postponed. False: that time is over. */
bool wait_more(struct conn *, uint32_t ms);
/* Call before giving a read to a worker, which does not wait for fresh data. False: the handler must return *h. */
bool may_count(struct conn *, enum handled *h);

/* Notes the LSN of a write; 0 means none. Call it just before the reply is appended. */
void conn_wrote(struct conn *, dw_lsn);
/* Tells a router that a retry may overcome the error at offset `at` of `out`. Does nothing for other clients. */
void conn_mark_retryable(struct conn *, struct buf *out, size_t at);
/* True if another node, or this one a little later, may accept a command that has failed with this status. */
bool router_may_retry(const struct conn *, int rc);

#endif
