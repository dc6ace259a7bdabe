/* Enforces a script's time, memory and stack limits.
 *
 * A script is stopped by a longjmp straight back to vm_run, so no pcall, error handler or coroutine can intercept
 * it. The interpreter is never entered again, not even to close it: all its memory is in one list and is freed from
 * there. A script can therefore be stopped anywhere, even in the parser or the garbage collector.
 *
 * Lua's hook sees instructions and calls, but not the work inside one of them. Every such operation that can take
 * long calls one of a few functions repeatedly, and lua.cmake redirects those calls to the bounded_* functions
 * below:
 *
 *   lua_rawgeti, lua_next   table.sort, insert, remove, concat; cjson.encode
 *   luaL_addlstring         string.rep
 *   strcoll, strtod         comparing long strings, converting them to numbers
 *   memcmp, luaS_newlstr    creating a string that already exists, or whose hash collides (strings.c)
 *   strchr                  the collector, for each table with a __mode
 *   malloc, realloc, free   cjson, which would allocate without limit and exit on failure
 *
 * Only Lua's pattern matcher makes no such calls, so pattern.c replaces it. */
#include <pthread.h>
#include <stdalign.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "replication/server/resp/lua/internal.h"
#include "wal/base/status.h"

#define HOOK_INSTRUCTIONS 200
#define STACK_SPARE ((size_t)128 << 10) /* reserved for a command, and for recursion between two checks */

/* Of one allocation, whatever --script-memory allows. This keeps CVE-2022-24834 out of reach: cjson 2.1.0 reserves six
 * bytes for each byte of a string that it encodes, adds what its buffer holds, and doubles the buffer's size from 1023
 * until that fits, all in an int. From about 341 MiB a string overflows that int, and then the buffer. */
#define BLOCK_MAX_BYTES ((size_t)256 << 20)
_Static_assert(7 * BLOCK_MAX_BYTES + 3 <= (size_t)1023 << 21, "cjson's buffer sizes must fit into an int");

/* Debian's archives address libc's streams in a way that only a program can link, so they get copies of the pointers.
 * That lets them be part of libdabbawal-server. Scripts cannot reach the functions that use the streams. */
__attribute__((visibility("hidden"))) FILE *bounded_stdin, *bounded_stdout, *bounded_stderr;
__attribute__((constructor)) static void copy_streams(void) {
  bounded_stdin = stdin;
  bounded_stdout = stdout;
  bounded_stderr = stderr;
}

static _Thread_local struct vm *running;

struct vm *vm_running(void) {
  return running;
}

void limits_stop(int rc) {
  running->rc = rc;
  _longjmp(running->stop, 1);
}

/* ---- time and stack -------------------------------------------------------------------------------- */

/* Accurate to a few milliseconds, and cheap enough to read on every call. */
static uint64_t coarse_ns(void) {
  struct timespec t = {0};
  clock_gettime(CLOCK_MONOTONIC_COARSE, &t);
  return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static uintptr_t stack_floor(void) {
  static _Thread_local void *lowest;
  pthread_attr_t attr;
  size_t bytes;
  if (!lowest) {
    if (pthread_getattr_np(pthread_self(), &attr) != 0) limits_stop(dw_fail_nomem(sizeof attr));
    pthread_attr_getstack(&attr, &lowest, &bytes);
    pthread_attr_destroy(&attr);
  }
  return (uintptr_t)lowest + STACK_SPARE;
}

void limits_begin(struct vm *vm) {
  struct vm_task *t = vm->task;
  running = vm;
  if (!*t->began_ns) *t->began_ns = coarse_ns();
  vm->most = vm->used + t->memory;
  vm->stack_floor = stack_floor();
}

int vm_check_interrupt(const struct vm_task *t) {
  if (atomic_load_explicit(&t->killed, memory_order_relaxed))
    return dw_fail(DW_INVALID, "Script killed by user with %s KILL... nothing was done",
                   t->kind == VM_SCRIPT ? "SCRIPT" : "FUNCTION");
  if (coarse_ns() <= *t->began_ns + t->timeout_ms * 1000000ull) return t->step ? t->step(t) : DW_OK;
  return dw_fail(DW_INVALID, "%snothing was done: the script ran for more than %u ms (--script-timeout)",
                 t->kind == VM_LOAD_LIBRARY ? "FUNCTION LOAD timeout: " : "", t->timeout_ms);
}

void limits_check(void) {
  const struct vm *vm = running;
  const int rc = vm_check_interrupt(vm->task);
  if (rc) limits_stop(rc);
  if ((uintptr_t)__builtin_frame_address(0) < vm->stack_floor)
    limits_stop(dw_fail(DW_INVALID, "nothing was done: the script nests too deeply for a thread's stack (ulimit -s)"));
}

static void hook(lua_State *L, lua_Debug *where) {
  (void)L, (void)where;
  limits_check();
}

/* ---- memory ---------------------------------------------------------------------------------------- */

struct vm_block {
  alignas(max_align_t) LIST_ENTRY(vm_block) link;
  size_t bytes; /* including this header */
};

size_t limits_require_memory(size_t needed) {
  const struct vm *vm = running;
  const size_t taken = vm->used + vm->task->outside;
  if (taken > vm->most || needed > vm->most - taken)
    limits_stop(dw_fail(DW_INVALID,
                        "nothing was done: the script needs more than its memory limit of %zu bytes (--script-memory)",
                        vm->task->memory));
  return vm->most - taken;
}

void bounded_free(void *p) {
  if (!p) return;
  struct vm_block *b = (struct vm_block *)p - 1;
  running->used -= b->bytes;
  LIST_REMOVE(b, link);
  free(b);
}

void *bounded_realloc(void *p, size_t n) {
  struct vm *vm = running;
  struct vm_block *old = p ? (struct vm_block *)p - 1 : NULL;
  const size_t had = old ? old->bytes : 0;
  limits_check();
  if (n > had) limits_require_memory(n - had);
  if (n > BLOCK_MAX_BYTES)
    limits_stop(dw_fail(
        DW_INVALID,
        "nothing was done: a string, table or buffer of the script would exceed the fixed size limit of %zu bytes",
        BLOCK_MAX_BYTES));
  if (old) LIST_REMOVE(old, link);
  struct vm_block *b = realloc(old, sizeof *b + n);
  if (!b) {
    free(old);
    limits_stop(dw_fail_nomem(n));
  }
  b->bytes = sizeof *b + n;
  vm->used += b->bytes - had;
  LIST_INSERT_HEAD(&vm->blocks, b, link);
  return b + 1;
}

void *bounded_malloc(size_t n) {
  return bounded_realloc(NULL, n);
}

static void *allocate(void *arg, void *p, size_t had, size_t n) {
  (void)arg, (void)had;
  if (n) return bounded_realloc(p, n);
  bounded_free(p);
  return NULL;
}

void limits_free_all(struct vm *vm) {
  for (struct vm_block *b = LIST_FIRST(&vm->blocks), *next; b; b = next) {
    next = LIST_NEXT(b, link);
    free(b);
  }
}

/* Handles an error outside any pcall, after which Lua would exit the process. */
static int panic(lua_State *L) {
  limits_stop(dw_fail(DW_INVALID, "nothing was done: %s", lua_isstring(L, -1) ? lua_tostring(L, -1) : "Lua failed"));
}

lua_State *limits_new_state(struct vm *vm) {
  lua_State *L = lua_newstate(allocate, vm);
  lua_atpanic(L, panic);
  strings_check_layout(L);
  lua_sethook(L, hook, LUA_MASKCALL | LUA_MASKCOUNT, HOOK_INSTRUCTIONS); /* coroutines inherit it */
  return L;
}

/* ---- what Lua's and cjson's C code calls ----------------------------------------------------------- */

void bounded_lua_rawgeti(lua_State *L, int table, int i) {
  limits_check();
  lua_rawgeti(L, table, i);
}

int bounded_lua_next(lua_State *L, int table) {
  limits_check();
  return lua_next(L, table);
}

void bounded_luaL_addlstring(luaL_Buffer *b, const char *text, size_t n) {
  limits_check();
  luaL_addlstring(b, text, n);
}

int bounded_strcoll(const char *a, const char *b) {
  limits_check();
  return strcmp(a, b); /* the same on every node, whatever its locale */
}

double bounded_strtod(const char *text, char **end) {
  limits_check();
  return strtod(text, end);
}

int bounded_memcmp(const void *a, const void *b, size_t n) {
  if (n > 16) limits_check(); /* skip the check for short strings such as field names */
  return memcmp(a, b, n);
}

const char *bounded_strchr(const char *text, int c) {
  limits_check();
  return strchr(text, c);
}

/* math.random: each run has its own generator, of the same kind as in Redis. */
int bounded_rand(void) {
  return (int)nrand48(running->random);
}

void bounded_srand(unsigned seed) {
  const unsigned short as_srand48[3] = {0x330e, (unsigned short)seed, (unsigned short)(seed >> 16)};
  memcpy(running->random, as_srand48, sizeof as_srand48);
}
