/* Creation of Lua strings, with a hash of every byte.
 *
 * Lua 5.1 keeps one copy of each string, in a hash table, and hashes at most 32 of its bytes. Long strings that differ
 * only in other bytes, such as records with an id, all collide, so creating n of them takes n * n comparisons.
 * lua.cmake redirects the interpreter's calls of luaS_newlstr here, which works with an unmodified Lua.
 *
 * Distributions do not install Lua's internal headers, so the fields that are needed are declared below. They are the
 * same in all releases of 5.1, and strings_check_layout tests them before the first long string is created. */
#include <stdint.h>
#include <string.h>

#include "replication/server/resp/lua/internal.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

_Static_assert(LUA_VERSION_NUM == 501, "the structures below are those of Lua 5.1");

#define FULLY_HASHED_BYTES 31u /* Lua itself hashes every byte of strings up to this length */
#define WHITE_BITS 3u          /* the collector's two colors for "not reached", which alternate between its cycles */

/* TString. The bytes and a terminating zero follow it. */
union string {
  LUAI_USER_ALIGNMENT_T alignment;
  struct {
    union string *next; /* in its bucket */
    unsigned char type, color, keyword;
    unsigned hash;
    size_t length;
  };
};

/* The beginning of global_State. */
struct shared_state {
  union string **buckets;
  LUAI_UINT32 string_count;
  int bucket_count; /* a power of two */
  lua_Alloc allocate;
  void *allocate_arg;
  unsigned char current_white;
};

/* The beginning of lua_State. */
struct thread_state {
  void *next;
  unsigned char type, color, status;
  void *top, *base;
  struct shared_state *shared;
};

/* Lua's internal functions. */
union string *luaS_newlstr(lua_State *, const char *text, size_t n);
void luaS_resize(lua_State *, int bucket_count);
void *luaM_realloc_(lua_State *, void *block, size_t old_size, size_t size);

static struct shared_state *shared_state(lua_State *L) {
  return ((struct thread_state *)(void *)L)->shared;
}

void strings_check_layout(lua_State *L) {
  static const char sample[] = "layout";
  const struct shared_state *state = shared_state(L);
  const union string *s = luaS_newlstr(L, sample, sizeof sample - 1);
  void *arg;
  if (state->allocate != lua_getallocf(L, &arg) || state->allocate_arg != arg || s->type != LUA_TSTRING ||
      s->length != sizeof sample - 1 || memcmp(s + 1, sample, sizeof sample) != 0)
    limits_stop(dw_fail(DW_UNSUPPORTED, "scripts cannot run: this program was linked with a modified Lua 5.1. Build it "
                                        "with an unmodified one"));
}

static union string **bucket(const struct shared_state *state, unsigned hash) {
  return &state->buckets[hash & ((unsigned)state->bucket_count - 1)];
}

static union string *create(lua_State *L, const char *text, size_t n, unsigned hash) {
  struct shared_state *state = shared_state(L);
  union string *s = luaM_realloc_(L, NULL, 0, sizeof *s + n + 1);
  char *bytes = (char *)(s + 1);
  *s = (union string){.next = *bucket(state, hash),
                      .type = LUA_TSTRING,
                      .color = state->current_white & WHITE_BITS,
                      .hash = hash,
                      .length = n};
  memcpy(bytes, text, n);
  bytes[n] = 0;
  *bucket(state, hash) = s;
  if (++state->string_count > (LUAI_UINT32)state->bucket_count && state->bucket_count < INT32_MAX / 2)
    luaS_resize(L, 2 * state->bucket_count);
  return s;
}

union string *bounded_luaS_newlstr(lua_State *L, const char *text, size_t n) {
  if (n <= FULLY_HASHED_BYTES) return luaS_newlstr(L, text, n);
  limits_check();
  const struct shared_state *state = shared_state(L);
  const unsigned hash = (unsigned)hash64(text, n);
  for (union string *s = *bucket(state, hash); s; s = s->next) {
    if (s->hash != hash || s->length != n || memcmp(s + 1, text, n) != 0) continue;
    if (s->color & ~state->current_white & WHITE_BITS) s->color ^= WHITE_BITS; /* garbage that is not freed yet */
    return s;
  }
  return create(L, text, n, hash);
}
