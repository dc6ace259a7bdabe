/* Deadlines while Redis's append-only file is replayed.
 *
 * That file is a history. A session that was set yesterday for an hour and renewed ever since would end at its first command, and
 * the renewals would find nothing. So each deadline is written POSTPONED_MS later, which nothing reaches; what did expire Redis has
 * logged as a delete. At the end one walk over the keys brings them forward again. The server so carries them through RENAME, COPY and
 * KEEPTTL, and this program remembers no key. */
#ifndef DW_LOAD_DEADLINES_H
#define DW_LOAD_DEADLINES_H

#include <stdint.h>

#define POSTPONED_MS (3ull << 46)      /* some 6,700 years */
#define POSTPONED_BELOW_MS (1ull << 43) /* deadlines from the year 2248 on are far enough as they are */

/* On a connection of its own. *count: keys whose deadlines were brought forward. Errors: replication/server/resp/client/call.h; DW_INVALID: it was refused. */
int load_restore_deadlines(const char *address, unsigned timeout_ms, uint64_t *count);

#endif
