/* How a feature takes part in the life of an engine, without the core calling it by name. list.h has the modules.
 *
 * The hooks here are not on the path of a write. A module that must see writes registers in `init` with
 * commit/write_rules.h, conditional/write_trigger.h or conditional/key_locks.h, which cost nothing while it is unused.
 * `mu` is the engine's commit mutex. */
#ifndef DW_ENGINE_MODULES_MODULES_H
#define DW_ENGINE_MODULES_MODULES_H

#include <stdbool.h>

#include "dabbawal.h"
#include "engine/modules/list.h"

struct retention_in;
struct sweep_record;
struct system_record;
struct wal_block;
struct write_view;

/* Every member may be zero. The engine calls a hook without mu, unless its comment says otherwise. */
struct engine_module {
  size_t state_bytes;                 /* the engine allocates this much zeroed state, and frees it after `destroy` */
  const struct system_record *record; /* system_records.h */

  int (*init)(dw_engine *);     /* before the options and the directory are read; an error fails the open */
  int (*start)(dw_engine *);    /* at the end of the open of an engine with threads; likewise */
  void (*stop)(dw_engine *);    /* such an engine closes; waits for the module's own jobs */
  void (*destroy)(dw_engine *); /* only for a module with state; also after `init` has failed */

  /* A node that becomes primary first calls `forget_tail`, and then `read_tail` with each block that is not applied
   * yet. It calls `forget_tail` again, with mu, when it is demoted. */
  int (*read_tail)(dw_engine *, const struct wal_block *);
  void (*forget_tail)(dw_engine *);

  /* Each round of the maintenance job calls `maintain`, which must be quick. The scrub job calls `scan`, which may read
   * much of the store. The other two run with mu, and return the monotonic time by which that is due, or UINT64_MAX. */
  void (*maintain)(dw_engine *, bool has_log);
  uint64_t (*maintain_due_ns)(dw_engine *);
  void (*scan)(dw_engine *);
  uint64_t (*scan_due_ns)(dw_engine *);
  void (*retain_log)(dw_engine *, struct retention_in *); /* says which part of the log must stay, or must go */

  /* For the sweep job of a primary (expiry/sweep.h). `sweep` returns the monotonic time of its next step, or
   * UINT64_MAX. A key for which `pins_key` returns true is never evicted. An expired key is not deleted while
   * `holds_expiry` returns true. */
  uint64_t (*sweep)(dw_engine *, uint64_t epoch);
  bool (*pins_key)(dw_engine *, const void *key, size_t klen);
  bool (*holds_expiry)(dw_engine *, const struct sweep_record *, uint64_t now_ms);
  /* For the sweep's decide function, if it logs data that it has read at `scanned_lsn` without reading it again. After
   * an error, the sweep logs nothing and repeats the scan. */
  int (*check_scan)(struct write_view *, dw_lsn scanned_lsn);
  /* Returns the LSN in the ids of collections whose records the module logs before their keys, or UINT64_MAX. Any
   * thread. See long_writes_bound. */
  dw_lsn (*unfinished_from)(dw_engine *);

  void (*status)(dw_engine *, dw_status *, size_t size); /* fills its members, as far as they lie within `size` bytes */
};

#define MODULE_ID(name) MODULE_##name,
enum { ENGINE_MODULES(MODULE_ID) MODULE_COUNT };

extern const struct engine_module *const engine_modules[MODULE_COUNT + 1]; /* ends with NULL */
#define EACH_MODULE(m) for (const struct engine_module *const *m##_at = engine_modules, *(m); ((m) = *m##_at); m##_at++)

/* A decoded system record, and the LSN of its block. The LSN is 0 for a record from the store. */
struct found_record {
  void *decoded; /* NULL if there is none */
  dw_lsn lsn;
};

/* The first member of struct dw_engine, so that a module finds its state without knowing the rest. */
struct modules {
  void *state[MODULE_COUNT];                   /* constant while the engine is open */
  struct found_record installed[MODULE_COUNT]; /* mu */
  uint32_t record_features;                    /* the BLOCK_FEATURE_* flags of all system records */
};
#define MODULE_STATE(e, name) ((struct name *)((const struct modules *)(const void *)(e))->state[MODULE_##name])

/* Allocates and initializes all modules. Call modules_destroy afterwards, also after an error. */
int modules_create(dw_engine *, struct modules *);
void modules_destroy(dw_engine *, struct modules *);

#endif
