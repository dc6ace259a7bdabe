/* Divides a memory limit (dw_options.memory_bytes, --memory) among the caches, buffers and queues of a node. This
 * module only calculates. docs/operations/deploy/memory.md describes the result for operators. All sizes are bytes. */
#ifndef DW_ENGINE_CORE_MEMORY_PLAN_H
#define DW_ENGINE_CORE_MEMORY_PLAN_H

#include <stdbool.h>
#include <stdint.h>

#include "dabbawal.h"

#define MEMORY_MIN_BYTES (128ull << 20)
#define MEMORY_MAX_BYTES (1ull << 50)
#define MEMORY_AUTO UINT64_MAX /* in a request: the plan chooses this size */

struct memory_request {
  uint64_t limit;                            /* 0: no limit, so every part has its default size */
  uint64_t cache, memtable, clients, script; /* each is an explicit size or MEMORY_AUTO */
  bool serves_clients;                       /* the process has a Redis server */
  bool archives;
  uint64_t eviction_limit; /* dw_options.max_bytes, which determines the size of the eviction table */
};

struct memory_plan {
  uint64_t limit;         /* 0: none */
  uint64_t reserve;       /* for the program, thread stacks, compactions, the archive and the allocator's overhead */
  uint64_t cache;         /* the block, row and range caches together */
  uint64_t memtable;      /* the data in the write buffers; their indexes and sort space need as much again */
  uint64_t log_cache;     /* the newest blocks of the WAL */
  uint64_t queue;         /* each of: writes not yet logged, and completed writes that wait for their callbacks */
  uint64_t queue_count;   /* the most writes that are not yet logged */
  uint64_t pending;       /* logged writes that are not yet answered */
  uint64_t recent_writes; /* the index for conditional writes */
  uint64_t replay;        /* one batch of a log replay or of a follower's catch-up */
  uint64_t clients;       /* the commands and replies of Redis clients; 0: the server chooses */
  uint64_t script;        /* one running Lua script */
  uint64_t script_cache;
};

/* Returns the request of an embedded engine. A size that still has its default value counts as MEMORY_AUTO. */
struct memory_request memory_request_of(const dw_options *);

/* Explicit sizes are kept, and the other parts shrink to fit around them. The cache gets what remains. Returns DW_OK,
 * or DW_INVALID if the limit is out of range or too small for the request. */
int memory_plan_make(const struct memory_request *, struct memory_plan *);

/* These return the most memory of the write buffers with their indexes, and of the writes that are not yet answered. */
uint64_t memory_plan_write_buffers(const struct memory_plan *);
uint64_t memory_plan_write_queue(const struct memory_plan *);
/* Returns the memory that the process needs if all parts are full at the same time. */
uint64_t memory_plan_total(const struct memory_plan *);

/* Returns the plan that the engine was opened with. It is constant and lives as long as the engine. */
const struct memory_plan *engine_memory_plan(const dw_engine *);

#endif
