/* See key_hash.h. */
#include "wal/base/index/key_hash.h"

#include <sys/auxv.h>
#define XXH_INLINE_ALL /* the shared library's function for secrets is much slower for short keys */
#include <xxhash.h>

#define AT_RANDOM_BYTES 16u
#define SHORT_KEY_BYTES 64u

/* XXH3 can also take a 64-bit seed, but some keys collide under many seeds. */
static uint64_t secret[XXH3_SECRET_DEFAULT_SIZE / sizeof(uint64_t)];

void key_hash_seed(const void *seed, size_t n) {
  for (size_t i = 0; i < sizeof secret / sizeof *secret; i++) secret[i] = XXH3_64bits_withSeed(seed, n, i);
}

/* The kernel gives each program random bytes at its start, so this can neither fail nor block. The priority makes it
 * run before an application's constructors, which may already open an engine. */
__attribute__((constructor(101))) static void choose_secret(void) {
  key_hash_seed((const void *)getauxval(AT_RANDOM), AT_RANDOM_BYTES);
}

/* Longer keys need a stack frame. Keeping them out of key_hash saves about 12 instructions for short keys. */
__attribute__((noinline)) static uint64_t hash_long_key(const void *key, size_t n) {
  return XXH3_64bits_withSecret(key, n, secret, sizeof secret);
}

__attribute__((flatten)) uint64_t key_hash(const void *key, size_t n) {
  return n <= SHORT_KEY_BYTES ? XXH3_64bits_withSecret(key, n, secret, sizeof secret) : hash_long_key(key, n);
}
