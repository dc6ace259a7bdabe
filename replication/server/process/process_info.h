/* Operating system statistics of this process, for the status output. */
#ifndef DW_CMD_PROCESS_FACTS_H
#define DW_CMD_PROCESS_FACTS_H

#include <stdint.h>

/* A field is 0 if its value is unknown. */
struct process_facts {
  uint64_t pid, wall_ms, uptime_ms;
  uint64_t open_files, file_limit, resident_bytes;
};

/* Safe in any thread. Does no disk I/O. */
void process_facts_get(struct process_facts *);

#endif
