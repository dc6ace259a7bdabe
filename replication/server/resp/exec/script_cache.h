/* A cache of script texts, indexed by their SHA-1. The caller provides the locking.
 *
 * A full cache evicts the least recently used script. Scripts that came with EVAL are evicted before those from
 * SCRIPT LOAD, because their clients still have the text. */
#ifndef DW_RESP_EXEC_SCRIPT_CACHE_H
#define DW_RESP_EXEC_SCRIPT_CACHE_H

#include <sys/queue.h>

#include "replication/server/resp/lua/vm.h"

#define SCRIPT_MAX_BYTES (1u << 20)
#define SCRIPT_CACHE_COUNT 10000u
#define SCRIPT_CACHE_BUCKETS 4096u

struct script {
  LIST_ENTRY(script) in_bucket;
  TAILQ_ENTRY(script) by_age;
  unsigned refs; /* one for the cache, and one for each run in progress */
  bool loaded;
  uint64_t term; /* only in a router: the primary_term in which the primary had the script */
  char sha[SHA_DIGITS];
  size_t n;
  uint8_t text[];
};

struct script_cache {
  LIST_HEAD(, script) buckets[SCRIPT_CACHE_BUCKETS];
  TAILQ_HEAD(, script) oldest[2]; /* LRU lists, indexed by `loaded` */
  size_t count, bytes, max_bytes;
};

void script_cache_init(struct script_cache *, size_t max_bytes); /* at least SCRIPT_MAX_BYTES */
void script_cache_clear(struct script_cache *);
/* Copies the text into the cache. `loaded` is true for SCRIPT LOAD. Returns DW_OK or DW_NO_MEMORY. */
int script_cache_add(struct script_cache *, const char *sha, const uint8_t *text, size_t n, bool loaded);
/* Returns a reference that the caller releases with script_unref, or NULL if the script is unknown. */
struct script *script_cache_get(struct script_cache *, const char *sha);
void script_unref(struct script *); /* accepts NULL */

#endif
