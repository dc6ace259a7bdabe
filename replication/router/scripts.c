/* See scripts.h. */
#include "replication/router/scripts.h"

#include <ctype.h>
#include <stdlib.h>

#include "replication/client/request.h"
#include "replication/server/resp/exec/script_cache.h"
#include "wal/base/hash.h"
#include "wal/base/minmax.h"

/* Also marks the script as recently used. The result is valid until the cache changes. */
static struct script *find(struct known_scripts *s, const void *digest) {
  struct script *script = s->cache ? script_cache_get(s->cache, digest) : NULL;
  if (script) script->refs--; /* the cache keeps its own reference */
  return script;
}

void known_scripts_add(struct known_scripts *s, struct slice text, bool by_script_load, uint64_t term,
                       size_t max_bytes) {
  char digest[SHA_DIGITS + 1];
  if (text.n > least(max_bytes, SCRIPT_MAX_BYTES)) return;
  if (!s->cache) {
    if (!(s->cache = malloc(sizeof *s->cache))) return;
    script_cache_init(s->cache, max_bytes);
  }
  vm_sha(text.data, text.n, digest);
  if (script_cache_add(s->cache, digest, text.data, text.n, by_script_load) == DW_OK && term)
    find(s, digest)->term = term;
}

static bool normalize(struct slice given, char digest[SHA_DIGITS]) {
  for (size_t i = 0; given.n == SHA_DIGITS && i < SHA_DIGITS; i++) digest[i] = (char)tolower(given.data[i]);
  return given.n == SHA_DIGITS;
}

bool known_scripts_copy(struct known_scripts *to, struct known_scripts *from, struct slice given, size_t max_bytes) {
  char digest[SHA_DIGITS];
  const struct script *script = normalize(given, digest) ? find(from, digest) : NULL;
  if (script && to != from)
    known_scripts_add(to, (struct slice){(const uint8_t *)script->text, script->n}, true, 0, max_bytes);
  return script;
}

void known_scripts_clear(struct known_scripts *s) {
  if (s->cache) script_cache_clear(s->cache);
  free(s->cache);
  s->cache = NULL;
}

static bool is_named(const struct named_scripts *named, const char *digest) {
  for (size_t end = named->digests.len; end; end -= SHA_DIGITS)
    if (memcmp(named->digests.data + end - SHA_DIGITS, digest, SHA_DIGITS) == 0) return true;
  return false;
}

void known_scripts_name(struct known_scripts *s, struct named_scripts *named, struct slice given, uint64_t term) {
  char digest[SHA_DIGITS];
  if (!normalize(given, digest)) return;
  const struct script *script = find(s, digest);
  named->version += script && script->term != term;
  if (is_named(named, digest)) return;
  if (named->digests.len == (size_t)NAMED_SCRIPTS * SHA_DIGITS) buf_consume(&named->digests, SHA_DIGITS);
  if (buf_append(&named->digests, digest, SHA_DIGITS) == DW_OK) named->version += !script;
}

bool known_scripts_missing(struct known_scripts *s, const struct named_scripts *named, uint64_t term) {
  for (size_t at = 0; at < named->digests.len; at += SHA_DIGITS) {
    const struct script *script = find(s, named->digests.data + at);
    if (script && script->term != term) return true;
  }
  return false;
}

static int put(struct buf *out, unsigned *count, const char *subcommand, const void *argument, size_t n) {
  ++*count;
  return resp_command_append(out, 3, (const void *[]){"SCRIPT", subcommand, argument},
                             (size_t[]){6, strlen(subcommand), n});
}

static int preload(const struct script_cache *cache, const struct named_scripts *named, uint64_t term, struct buf *out,
                   unsigned *count) {
  size_t left = cache->count, bytes = cache->bytes;
  int rc = DW_OK;
  for (size_t list = 0; list < 2; list++) { /* in the order of eviction */
    const struct script *script;
    TAILQ_FOREACH(script, &cache->oldest[list], by_age) {
      const bool recent = left <= PRELOADED_SCRIPTS && bytes <= PRELOADED_BYTES;
      if (rc == DW_OK && recent && script->term != term && !is_named(named, script->sha))
        rc = put(out, count, "LOAD", script->text, script->n);
      left--;
      bytes -= script->n;
    }
  }
  return rc;
}

int known_scripts_load(struct known_scripts *s, const struct named_scripts *named, uint64_t term, bool may_ask,
                       struct buf *out, unsigned *count) {
  int rc = s->cache && s->preloaded_term != term ? preload(s->cache, named, term, out, count) : DW_OK;
  if (!*count) s->preloaded_term = term;
  for (size_t at = 0; rc == DW_OK && at < named->digests.len; at += SHA_DIGITS) {
    const struct script *script = find(s, named->digests.data + at);
    if (script && script->term != term) rc = put(out, count, "LOAD", script->text, script->n);
    if (!script && may_ask) rc = put(out, count, "SHOW", named->digests.data + at, SHA_DIGITS);
  }
  return rc;
}

static bool is_digest(struct slice text) {
  for (size_t i = 0; i < text.n; i++)
    if (!isxdigit(text.data[i])) return false;
  return text.n == SHA_DIGITS;
}

/* LOAD returns a digest and SHOW a script. A digest is not valid Lua, so the two cannot be confused. */
void known_scripts_take_reply(struct known_scripts *s, struct slice reply, uint64_t term, size_t max_bytes) {
  if (reply.data[0] != '$' || reply.data[1] == '-') return;
  const uint8_t *body = (const uint8_t *)memchr(reply.data, '\n', reply.n) + 1;
  const struct slice text = {body, reply.n - (size_t)(body - reply.data) - 2};
  if (!is_digest(text)) {
    known_scripts_add(s, text, true, term, max_bytes);
    return;
  }
  struct script *script = find(s, text.data);
  if (script) script->term = term;
}

static uint64_t login_hash(const struct buf *login, uint64_t term) {
  return (login->len ? hash64(login->data, login->len) : 0) + term;
}

void known_scripts_deny(struct known_scripts *s, const struct buf *login, uint64_t term) {
  const uint64_t hash = login_hash(login, term);
  s->denied[hash % DENIED_LOGINS] = hash;
}

bool known_scripts_denied(const struct known_scripts *s, const struct buf *login, uint64_t term) {
  const uint64_t hash = login_hash(login, term);
  return s->denied[hash % DENIED_LOGINS] == hash;
}
