/* Queues a daemon's audit events and writes them on a dedicated thread.
 *
 *   any thread --audit_record--> rate limit (logins, refusals) --> queue --> thread --> audit_file.h
 *
 * Callers serve clients or renew a lease, so they cannot wait for a stalled disk. Events are timestamped and queued,
 * even while the directory does not exist yet or writes fail. Events that do not fit in the queue are counted in a
 * "lost" line. The WAL is on the same disk, so the writer syncs at most five times a second, unless thousands of
 * lines are waiting.
 */
#ifndef DW_AUDIT_AUDIT_WRITER_H
#define DW_AUDIT_AUDIT_WRITER_H

#include "dabbawal.h"
#include "replication/protocol/audit_anchor.h"
#include "replication/server/audit/audit_line.h"

#define AUDIT_WAITING 4096u      /* queue capacity for each kind, in lines */
#define AUDIT_LOGIN_GROUPS 1000u /* groups per minute: see audit_rate_limit.h */
#define AUDIT_REFUSAL_GROUPS 50u

/* Starts the thread. Write errors are reported to `log`, which may be NULL and must not block. May return
 * DW_NO_MEMORY. */
int audit_writer_start(dw_log_fn log, void *log_arg, struct audit **);
/* Call once, when the directory exists. Arguments and errors are those of audit_file_open. */
int audit_writer_open(struct audit *, const char *dir, uint64_t node_id, uint64_t keep_bytes);
/* Sets the file, line and hash of the last line on disk, or returns false if there is none yet. Safe in any thread. */
bool audit_writer_reached(struct audit *, struct anchor *);
/* Copies the current write error, or "" if there is none. Safe in any thread. */
void audit_writer_problem(struct audit *, char *out, size_t cap);
/* Writes the remaining lines and summaries, but waits only a few seconds for a stalled disk. No thread may record
 * events any more. Accepts NULL. */
void audit_writer_end(struct audit *);

#endif
