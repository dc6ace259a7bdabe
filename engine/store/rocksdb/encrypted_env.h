/* A RocksDB environment that encrypts new files with the key ring's current key, and reads both plain and encrypted
 * files. RocksDB's own encrypted file system cannot mix them, and damages ingested files. */
#ifndef DW_ENGINE_STORE_ROCKSDB_ENCRYPTED_ENV_H
#define DW_ENGINE_STORE_ROCKSDB_ENCRYPTED_ENV_H

#include <rocksdb/c.h>

#ifdef __cplusplus
extern "C" {
#endif

#define ENCRYPTED_ENV_ERROR "IO error: encryption: " /* begins RocksDB's message if a file's key is unavailable */

struct encrypted_env;
struct key_ring;

/* Returns NULL if there is no memory. The ring must outlive the result. With a NULL ring, new files are plain, and
 * existing ones may use any ring that is open in this process. */
struct encrypted_env *encrypted_env_create(const struct key_ring *);
void encrypted_env_destroy(struct encrypted_env *); /* accepts NULL; call it after all of its users are gone */

/* Returns a copy of the options that uses this environment, or NULL on failure. Destroys `options` in both cases. */
rocksdb_options_t *encrypted_env_attach(struct encrypted_env *, rocksdb_options_t *options);

#ifdef __cplusplus
}
#endif

#endif
