/* Disk space: segment preparation, log trimming and the handling of a full disk. `mu` is the engine's mutex
 * (core/internal.h). */
#ifndef DW_ENGINE_MAINTENANCE_DISK_SPACE_H
#define DW_ENGINE_MAINTENANCE_DISK_SPACE_H

#include "engine/core/engine.h"

/* Allocates the module's state, which the engine releases with free. Returns DW_NO_MEMORY on failure. */
int disk_space_create(dw_engine *);

/* ---- Call these without mu. ---- */

/* Prepares the file for the next segment. For the maintenance job. */
void disk_space_prepare_segment(dw_engine *);
/* Measures the disk, flushes the store and trims the log. For the maintenance job. */
void disk_space_step(dw_engine *, struct store *, const struct store_health *, const struct wal_pos *persisted);
/* Returns the segment size for a log that is about to be opened. Sets *most to the size that segments may grow to. */
uint64_t disk_space_segment_bytes(dw_engine *, uint64_t *most);
/* If rc is DW_NO_SPACE, replaces this thread's error message with one that says how much space is needed and what uses
 * the disk. `by_log` tells whether the log or the store failed. Returns rc. */
int disk_space_refused(dw_engine *, int rc, bool by_log);
/* Notes the free space that the rewrite of a file outside the store is waiting for, or 0. Any thread. */
void disk_space_note_file_rewrite(dw_engine *, uint64_t needed_bytes);
/* Returns true if a store that is opened now must start with its compactions paused. */
bool disk_space_pauses_compactions(const dw_engine *);
/* Returns the flag for store_options.writes_refused. */
const atomic_bool *disk_space_writes_refused(const dw_engine *);

/* ---- These require mu. ---- */

/* Returns the reason why the log refuses writes for lack of space, or NULL if it accepts them. */
const char *disk_space_refusal(const dw_engine *);
/* Returns true if the disk is so full that only deletes are accepted. */
bool disk_space_deletes_only(const dw_engine *);
/* Returns true if an append may need the reserve file (disk_reserve.h). */
bool disk_space_needs_reserve(const dw_engine *);
/* Returns true if the log is kept for followers, so that it can shrink when the disk fills up. */
bool disk_space_can_shrink_log(const dw_engine *);
/* Returns true if the maintenance job must look again soon: space or a segment is lacking, or a flush that was
 * requested less than flush_ns ago has not finished. The engine must have a log. */
bool disk_space_busy(const dw_engine *, uint64_t flush_ns);
/* Clears the result of engine_pin_log until disk_space_step computes it again. */
void disk_space_clear_crowded(dw_engine *);
/* Tell whether the reserve needs the store to be reopened, and report that an attempt was made. */
bool disk_space_wants_reopen(const dw_engine *);
void disk_space_reopen_tried(dw_engine *);

#endif
