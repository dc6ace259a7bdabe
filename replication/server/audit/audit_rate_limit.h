/* Limits how many audit events of one kind get their own line. No I/O, clock or locking.
 *
 * Events that differ only in time and port form a group. A one-minute window starts with the first event. In it, the
 * first AUDIT_LINES_PER_GROUP events of each group are written, and the rest become one summary line when the window
 * ends. Groups beyond the limit share a single summary. So a window has at most (AUDIT_LINES_PER_GROUP + 1) * groups
 * + 1 lines, and the lines and counts add up to the number of events.
 */
#ifndef DW_AUDIT_AUDIT_RATE_LIMIT_H
#define DW_AUDIT_AUDIT_RATE_LIMIT_H

#include "replication/server/audit/audit_line.h"

#define AUDIT_LINES_PER_GROUP 3u
#define AUDIT_MINUTE_NS 60000000000ull

struct audit_group;

/* Set `most` and `others_event`, and zero the rest. */
struct audit_rate_limit {
  uint32_t most; /* maximum number of groups */
  const char *others_event;
  uint64_t ends_ns; /* end of the window; 0 if none has started */
  uint32_t count;
  struct audit_group *first;
  struct audit_entry others;
};

/* Returns true if the event should be written, or false if it was counted for a summary. */
bool audit_rate_limit_admit(struct audit_rate_limit *, const struct audit_entry *, uint64_t now_ns);
/* Ends the window, calls `sum` for each summary line, and frees all memory. */
void audit_rate_limit_end(struct audit_rate_limit *, void (*sum)(void *arg, const struct audit_entry *), void *arg);

#endif
