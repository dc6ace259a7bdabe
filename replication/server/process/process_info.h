/* Operating system statistics of this process, for the status output. */
#ifndef DW_PROCESS_PROCESS_INFO_H
#define DW_PROCESS_PROCESS_INFO_H

#include <stdint.h>

/* A field is 0 if its value is unknown. */
struct process_info {
  uint64_t pid, wall_ms, uptime_ms;
  uint64_t open_files, file_limit, resident_bytes;
  uint64_t memory_limit; /* what the machine, the cgroup and ulimit allow; see process_memory_limit.h */
};

/* Safe in any thread. Does no disk I/O. */
void process_info_get(struct process_info *);

#endif
