/* What the system says of this process, for its status. */
#ifndef DW_CMD_PROCESS_FACTS_H
#define DW_CMD_PROCESS_FACTS_H

#include <stdint.h>

/* 0: not known. */
struct process_facts {
  uint64_t pid, wall_ms, uptime_ms;
  uint64_t open_files, file_limit, resident_bytes;
};

/* Any thread; touches no disk. */
void process_facts_get(struct process_facts *);

#endif
