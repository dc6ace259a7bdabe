/* Helps to read a data directory that a running node may change at the same time. The node deletes table files after a
 * compaction, and replaces the whole store after an erasure, so a reader must expect to miss files and try again. */
#ifndef DW_ENGINE_LIFECYCLE_BESIDE_WRITER_H
#define DW_ENGINE_LIFECYCLE_BESIDE_WRITER_H

#include "engine/store/store.h"
#include "wal/base/status.h"

/* Zero it before the first attempt. */
struct read_attempts {
  unsigned count, same_errors;
  struct dw_message last_error;
};
/* Call after a failed attempt, while this thread has its error. Returns the nanoseconds to wait before the next
 * attempt, or 0 if the error has persisted and is therefore damage. */
uint64_t read_attempts_next_pause(struct read_attempts *);

/* Opens the files of the directory's store for reading, and sleeps between attempts. The caller closes the store. */
int store_open_beside_writer(struct env *, const char *dir, struct store **);

#endif
