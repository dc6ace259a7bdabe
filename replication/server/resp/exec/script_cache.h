/* The texts of the scripts that a server knows, by their SHA-1. Whoever uses it locks it.
 *
 * When it is full the script goes that has not run for longest: first of those that came with EVAL, whose senders have the text at
 * hand, then of those that were loaded. */
#ifndef DW_RESP_SCRIPT_CACHE_H
#define DW_RESP_SCRIPT_CACHE_H

#include <sys/queue.h>

#include "replication/server/resp/lua/vm.h"

#define SCRIPT_MAX_BYTES (1u << 20)
#define SCRIPT_CACHE_COUNT 10000u
#define SCRIPT_CACHE_BYTES (32u << 20)
#define SCRIPT_CACHE_BUCKETS 4096u

struct script {
  LIST_ENTRY(script) in_bucket;
  TAILQ_ENTRY(script) by_age;
  unsigned refs; /* the cache, and who runs it */
  bool loaded;
  char sha[SHA_DIGITS];
  size_t n;
  uint8_t text[];
};

struct script_cache {
  LIST_HEAD(, script) buckets[SCRIPT_CACHE_BUCKETS];
  TAILQ_HEAD(, script) oldest[2]; /* by `loaded` */
  size_t count, bytes;
};

void script_cache_init(struct script_cache *);
void script_cache_clear(struct script_cache *);
int script_cache_add(struct script_cache *, const char *sha, const uint8_t *text, size_t n, bool loaded); /* DW_NO_MEMORY */
struct script *script_cache_get(struct script_cache *, const char *sha); /* NULL: unknown. It stays valid until... */
void script_unref(struct script *);                                      /* NULL is fine */

#endif
