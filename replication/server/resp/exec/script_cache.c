/* See script_cache.h. */
#include "replication/server/resp/exec/script_cache.h"

#include <stdlib.h>

#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

void script_cache_init(struct script_cache *c, size_t max_bytes) {
  memset(c, 0, sizeof *c);
  c->max_bytes = max_bytes;
  TAILQ_INIT(&c->oldest[0]);
  TAILQ_INIT(&c->oldest[1]);
}

void script_unref(struct script *s) {
  if (s && --s->refs == 0) free(s);
}

static void evict(struct script_cache *c, size_t count, size_t bytes) {
  for (int loaded = 0; loaded < 2; loaded++) {
    for (struct script *s = TAILQ_FIRST(&c->oldest[loaded]), *next; s; s = next) {
      if (c->count + count <= SCRIPT_CACHE_COUNT && c->bytes + bytes <= c->max_bytes) return;
      next = TAILQ_NEXT(s, by_age);
      TAILQ_REMOVE(&c->oldest[loaded], s, by_age);
      LIST_REMOVE(s, in_bucket);
      c->count--;
      c->bytes -= s->n;
      script_unref(s);
    }
  }
}

void script_cache_clear(struct script_cache *c) {
  evict(c, SCRIPT_CACHE_COUNT, 0);
}

static size_t bucket_of(const char *sha) {
  return key_hash(sha, SHA_DIGITS) % SCRIPT_CACHE_BUCKETS;
}

/* Finds the script and marks it as the most recently used. */
static struct script *touch(struct script_cache *c, const char *sha, bool loaded) {
  struct script *s = LIST_FIRST(&c->buckets[bucket_of(sha)]);
  while (s && memcmp(s->sha, sha, SHA_DIGITS) != 0) s = LIST_NEXT(s, in_bucket);
  if (!s) return NULL;
  TAILQ_REMOVE(&c->oldest[s->loaded], s, by_age);
  s->loaded |= loaded;
  TAILQ_INSERT_TAIL(&c->oldest[s->loaded], s, by_age);
  return s;
}

struct script *script_cache_get(struct script_cache *c, const char *sha) {
  struct script *s = touch(c, sha, false);
  if (s) s->refs++;
  return s;
}

int script_cache_add(struct script_cache *c, const char *sha, const uint8_t *text, size_t n, bool loaded) {
  if (touch(c, sha, loaded)) return DW_OK;
  struct script *s = malloc(sizeof *s + n);
  if (!s) return dw_fail_nomem(n);
  *s = (struct script){.refs = 1, .loaded = loaded, .n = n};
  memcpy(s->sha, sha, SHA_DIGITS);
  if (n) memcpy(s->text, text, n);
  evict(c, 1, n);
  LIST_INSERT_HEAD(&c->buckets[bucket_of(sha)], s, in_bucket);
  TAILQ_INSERT_TAIL(&c->oldest[loaded], s, by_age);
  c->count++;
  c->bytes += n;
  return DW_OK;
}
