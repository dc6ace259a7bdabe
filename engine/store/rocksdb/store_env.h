/* The RocksDB environment of a store. It can encrypt files, and stop a compaction before it fills the disk. */
#ifndef DW_ENGINE_STORE_ROCKSDB_STORE_ENV_H
#define DW_ENGINE_STORE_ROCKSDB_STORE_ENV_H

#include <rocksdb/c.h>
#include <stdbool.h>

#ifdef __cplusplus
extern "C" {
#endif
/* The sanitizer builds let tests call internal functions, but keep the other symbols of C++ files hidden. */
#ifdef DW_EXPORT_FOR_TESTS
#pragma GCC visibility push(default)
#endif

#define STORE_ENV_KEY_ERROR "IO error: encryption: " /* begins RocksDB's message if a file's key is unavailable */

struct key_ring;
struct store_env;

/* Returns NULL if there is no memory. The ring must outlive the result. With `encrypted` and a NULL ring, new files are
 * plain, and existing ones may use any ring that is open in this process. */
struct store_env *store_env_create(bool encrypted, const struct key_ring *);
void store_env_destroy(struct store_env *); /* accepts NULL; call it after all of its users are gone */

/* Returns a copy of the options that uses this environment, or NULL on failure. Destroys `options` in both cases. */
rocksdb_options_t *store_env_attach(struct store_env *, rocksdb_options_t *options);

/* From now on, each compaction calls `may_write` before it writes, one call at a time. If that returns false, the
 * compaction fails and removes its output. RocksDB counts a background error, but keeps working, and repeats an
 * automatic compaction after a second. A NULL function ends the calls, and waits for a call in progress. */
void store_env_limit_compactions(struct store_env *, bool (*may_write)(void *arg, size_t bytes), void *arg);

#ifdef DW_EXPORT_FOR_TESTS
#pragma GCC visibility pop
#endif
#ifdef __cplusplus
}
#endif

#endif
