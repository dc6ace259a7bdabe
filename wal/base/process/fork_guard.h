/* Limits what a forked child inherits from its parent.
 *
 * A child inherits memory and descriptors, but only the thread that called fork. An engine that was open in the
 * parent is therefore unusable in the child, and must be recognized as such. Also, a file lock or a port stays in
 * use until the last copy of its descriptor is closed, so a long-lived child could prevent the parent from
 * restarting. Children therefore close those descriptors. */
#ifndef DW_WAL_BASE_PROCESS_FORK_GUARD_H
#define DW_WAL_BASE_PROCESS_FORK_GUARD_H

#include <stdatomic.h>

/* The number of forks between the first process that used this module and the current process. */
extern atomic_uint fork_guard_count;

/* fork_guard_add_fd registers a descriptor that children must close. Call fork_guard_remove_fd when this process
 * closes it. If there is no memory to register it, children keep the descriptor. Thread-safe. */
void fork_guard_add_fd(int fd);
void fork_guard_remove_fd(int fd);

/* A lock for process-wide state. It is held during fork, so a child finds the state consistent and the lock free.
 * Hold it only briefly. It is not recursive. */
void fork_guard_lock(void);
void fork_guard_unlock(void);

#endif
