/* A daemon's events on their way to its audit log, written by a thread of their own.
 *
 *   any thread --audit_record--> tally (log-ins, refusals) --> queue --> thread --> audit_file.h
 *
 * Who records serves clients or renews a lease, and can't wait for a disk that stalls. So events wait here, with the time
 * at which they happened, also while there is no directory yet or the disk takes nothing. What finds no room is counted,
 * and a line "lost" says how many they were. The log of commits is on the same disk: there are five syncs a second at most,
 * unless lines come in thousands.
 */
#ifndef DW_CMD_AUDIT_WRITER_H
#define DW_CMD_AUDIT_WRITER_H

#include "dabbawal.h"
#include "replication/protocol/audit_anchor.h"
#include "replication/server/audit/audit_line.h"

#define AUDIT_WAITING 4096u      /* lines of each kind */
#define AUDIT_LOG_IN_SORTS 1000u /* in a minute: audit_rate_limit.h */
#define AUDIT_REFUSAL_SORTS 50u

/* What can't be written is said to `log` (may be NULL), which must not wait. DW_NO_MEMORY. */
int audit_writer_start(dw_log_fn log, void *log_arg, struct audit **);
/* The directory is there now. Once; as audit_file_open. */
int audit_writer_open(struct audit *, const char *dir, uint64_t node_id, uint64_t keep_bytes);
/* Fills in file, line and hash of the last line that is on disk. False: there is none yet. Any thread, as the next. */
bool audit_writer_reached(struct audit *, struct anchor *);
/* Why lines can't be written just now; "": they can. */
void audit_writer_problem(struct audit *, char *out, size_t cap);
/* Writes what is left, counts too, but waits only some seconds for a disk that hangs. Nobody records any more. NULL is
 * fine. */
void audit_writer_end(struct audit *);

#endif
