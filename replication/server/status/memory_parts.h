/* The parts of an engine's memory, with the names that the metrics and INFO use. */
#ifndef DW_STATUS_MEMORY_PARTS_H
#define DW_STATUS_MEMORY_PARTS_H

#include "dabbawal.h"

#define MEMORY_PARTS 4u

struct memory_part {
  const char *name;
  uint64_t used, limit; /* bytes */
};

static inline void memory_parts_get(const dw_status *s, struct memory_part parts[MEMORY_PARTS]) {
  parts[0] = (struct memory_part){"cache", s->cache_bytes, s->cache_limit_bytes};
  parts[1] = (struct memory_part){"write_buffer", s->write_buffer_bytes, s->write_buffer_limit_bytes};
  parts[2] = (struct memory_part){"log_cache", s->log_cache_bytes, s->log_cache_limit_bytes};
  parts[3] = (struct memory_part){"write_queue", s->write_queue_bytes, s->write_queue_limit_bytes};
}

#endif
