/* How much memory this process may use. */
#ifndef DW_PROCESS_PROCESS_MEMORY_LIMIT_H
#define DW_PROCESS_PROCESS_MEMORY_LIMIT_H

#include <stdint.h>

/* Returns the smallest of physical memory, the address space and data limits (ulimit -v, -d), and the cgroup limits,
 * in bytes. */
uint64_t memory_limit(void);
/* Returns the cgroup limit (version 1 or 2), or UINT64_MAX if there is none. `self` is normally /proc/self/cgroup,
 * and `mounts` /sys/fs/cgroup. */
uint64_t memory_limit_cgroup(const char *self, const char *mounts);

#endif
