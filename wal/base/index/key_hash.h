/* The hash for in-memory tables of keys and names that users choose. It depends on a secret that differs for each
 * process, so that a client cannot prepare keys that collide.
 *
 * Never store or send this hash, and never let it decide an order that users or the simulator can observe. Use hash64
 * for those purposes. */
#ifndef DW_WAL_BASE_INDEX_KEY_HASH_H
#define DW_WAL_BASE_INDEX_KEY_HASH_H

#include <stddef.h>
#include <stdint.h>

uint64_t key_hash(const void *key, size_t n);

/* Derives the secret from these bytes. This happens with random bytes when the program starts. A test that depends on
 * which keys collide may call it again, while no table exists. */
void key_hash_seed(const void *seed, size_t n);

#endif
