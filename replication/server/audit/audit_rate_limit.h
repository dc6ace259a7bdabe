/* Which events of a kind get a line of their own, and which are counted; no I/O, no clock.
 *
 * Events are alike if only time and port differ. In each minute, from its first event on, the first few of a sort get
 * their lines, and the others one line together when the minute is over. Sorts beyond the limit are all counted as one.
 * So a minute has at most (AUDIT_ALIKE + 1) * sorts + 1 lines, and lines and counts add up to what happened.
 */
#ifndef DW_CMD_AUDIT_TALLY_H
#define DW_CMD_AUDIT_TALLY_H

#include "replication/server/audit/audit_line.h"

#define AUDIT_ALIKE 3u
#define AUDIT_MINUTE_NS 60000000000ull

struct audit_sort;

/* Set `most` and `others_event`; zero for the rest. */
struct audit_tally {
  uint32_t most; /* sorts */
  const char *others_event;
  uint64_t ends_ns; /* of the minute; 0: none has begun */
  uint32_t count;
  struct audit_sort *first;
  struct audit_entry others;
};

/* True: it gets a line. False: it was counted. */
bool audit_tally_admit(struct audit_tally *, const struct audit_entry *, uint64_t now_ns);
/* Ends the minute: `sum` gets a line for each count. The tally holds no memory afterwards. */
void audit_tally_end(struct audit_tally *, void (*sum)(void *arg, const struct audit_entry *), void *arg);

#endif
