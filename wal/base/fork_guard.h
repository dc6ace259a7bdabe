/* What a forked child has of its parent.
 *
 * Memory and descriptors, but no thread other than the one that forked: an engine that was open there can't be used, and
 * must not seem to be. And what the parent holds by a descriptor, a lock or a port, it holds until the last copy is
 * closed: a child that lives on would keep it from the parent's next start. So children close those.
 */
#ifndef DW_BASE_FORKED_H
#define DW_BASE_FORKED_H

#include <stdatomic.h>

/* How many forks lie between the process that first asked for anything here and this one. */
extern atomic_uint forked_times;

/* Of a descriptor that children close; forked_keep when it is closed here. Where there is no memory for it, they keep it.
 * Any thread. */
void forked_close(int fd);
void forked_keep(int fd);

/* For what a process has once, as its descriptors: no other thread is inside while it forks, so a child finds that whole, and
 * the lock free. For moments, and not within itself. */
void forked_lock(void);
void forked_unlock(void);

#endif
