/* How much memory this process may use. */
#ifndef DW_CMD_MEMORY_LIMIT_H
#define DW_CMD_MEMORY_LIMIT_H

#include <stdint.h>

/* The least of: the machine's memory, the limits of address space and data (ulimit -v, -d), and those of its control groups. */
uint64_t memory_limit(void);
/* Of the control groups alone, version 1 or 2: `self` is /proc/self/cgroup, `mounts` is /sys/fs/cgroup. UINT64_MAX: none. */
uint64_t memory_limit_cgroup(const char *self, const char *mounts);

#endif
