/* What the disk was asked for and has not answered yet: a disk that hangs fails no call, it just does not return.
 *
 * Whoever calls notes when he began; anybody may look, without a lock and without touching the disk. Pure.
 */
#ifndef DW_DISK_CALLS_H
#define DW_DISK_CALLS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A busy disk keeps a sync waiting for some seconds now and then, and then the same primary goes on: it is the better one all the
 * same. docs/concepts/failover.md, "A disk that hangs", says what becomes of one that takes longer. */
#define DISK_HANG_NS 8000000000ull

/* Each by one thread at a time. */
enum disk_call { DISK_APPEND, DISK_SYNC, DISK_SYNC_LATER, DISK_APPLY, DISK_NODE, DISK_TOUCH, DISK_CALLS };

struct disk_calls {
  atomic_uint_fast64_t since_ns[DISK_CALLS]; /* 0: none under way */
};

void disk_call_begin(struct disk_calls *, enum disk_call, uint64_t now_ns);
void disk_call_end(struct disk_calls *, enum disk_call);

bool disk_asked(const struct disk_calls *); /* is any under way? */

/* Has a call been under way for DISK_HANG_NS? `why` says which one; may be NULL. store_waits: the store holds writes back
 * to catch up, so that one of them takes long means nothing. */
bool disk_hangs(const struct disk_calls *, uint64_t now_ns, bool store_waits, char *why, size_t cap);

#endif
