/* See vm.h. */
#include <sha1.h>
#include <stdlib.h>

#include "replication/server/resp/lua/internal.h"
#include "wal/base/env.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

/* An interpreter that holds more than this after a run, as garbage or compiled scripts, is discarded. */
#define KEPT_BYTES ((size_t)8 << 20)

void vm_sha(const void *text, size_t n, char sha[SHA_DIGITS + 1]) {
  SHA1Data(text, n, sha);
}

/* Formats a script's error as Redis does, while the stack still shows where it was raised. */
static int describe_error(lua_State *L) {
  lua_Debug at;
  if (lua_istable(L, 1)) {
    if (!convert_field(L, "err", LUA_TSTRING)) lua_pushliteral(L, "ERR unknown error");
  } else if (lua_isboolean(L, 1)) {
    lua_pushstring(L, lua_toboolean(L, 1) ? "ERR true" : "ERR false");
  } else {
    lua_pushfstring(L, "ERR %s", lua_isstring(L, 1) ? lua_tostring(L, 1) : luaL_typename(L, 1));
  }
  bool known = lua_getstack(L, 1, &at) && lua_getinfo(L, "Sl", &at);
  if (known && *at.what == 'C') known = lua_getstack(L, 2, &at) && lua_getinfo(L, "Sl", &at);
  if (!known) return 1;
  const struct vm_task *t = vm_running()->task;
  lua_pushlstring(L, t->function ? t->function : t->sha, t->function ? t->function_n : SHA_DIGITS);
  lua_pushfstring(L, "%s script: %s, on %s:%d.", lua_tostring(L, -2), lua_tostring(L, -1), at.source, at.currentline);
  return 1;
}

static void open_state(struct vm *vm) {
  int rc = env_posix()->ops->random(env_posix(), &vm->seed, sizeof vm->seed);
  if (rc) limits_stop(rc);
  vm->L = limits_new_state(vm);
  sandbox_open(vm->L);
  lua_newtable(vm->L); /* AT_COMPILED */
  lua_newtable(vm->L); /* AT_LIBRARIES */
  lua_pushcfunction(vm->L, describe_error);
}

/* Pushes the compiled script. If it does not compile, writes an error reply and returns false. */
static bool push_script(lua_State *L, const struct vm_task *t) {
  lua_getfield(L, AT_COMPILED, t->sha);
  if (!lua_isnil(L, -1)) return true;
  if (sandbox_load(L, (const char *)t->body, t->body_n, "@user_script") != 0) {
    convert_line('-', lua_pushfstring(L, "ERR Error compiling script (new function): %s", lua_tostring(L, -1)));
    return false;
  }
  lua_pushvalue(L, -1);
  lua_setfield(L, AT_COMPILED, t->sha);
  return true;
}

/* Pushes the functions of the task's library. If it does not load, writes an error reply and returns false. */
static bool push_library(lua_State *L, const struct vm_task *t) {
  lua_getfield(L, AT_LIBRARIES, t->sha);
  if (t->kind == VM_CALL_FUNCTION && !lua_isnil(L, -1)) return true;
  if (!register_library(L)) return false;
  lua_pushvalue(L, -1);
  lua_setfield(L, AT_LIBRARIES, t->sha);
  return true;
}

static void push_list(lua_State *L, const struct cmd *words) {
  lua_createtable(L, (int)words->argc, 0);
  for (size_t i = 0; i < words->argc; i++) {
    lua_pushlstring(L, (const char *)words->argv[i], words->argl[i]);
    lua_rawseti(L, -2, (int)i + 1);
  }
}

/* A script gets its keys and arguments as globals, and a function as parameters. A function must not see those of an
 * earlier script. Returns the number of parameters. */
static int pass_arguments(lua_State *L, const struct vm_task *t) {
  const bool is_function = t->kind == VM_CALL_FUNCTION;
  if (is_function) {
    lua_pushlstring(L, t->function, t->function_n);
    lua_rawget(L, -2);
  }
  push_list(L, &t->keys);
  push_list(L, &t->args);
  if (is_function) {
    lua_pushnil(L);
    lua_pushnil(L);
  }
  lua_setfield(L, AT_GLOBALS, "ARGV");
  lua_setfield(L, AT_GLOBALS, "KEYS");
  return is_function ? 2 : 0;
}

static void call_script(struct vm *vm) {
  lua_State *L = vm->L;
  vm->seed = hash64(&vm->seed, sizeof vm->seed);
  memcpy(vm->random, &vm->seed, sizeof vm->random);
  vm->sees = RESP2;
  const int status = lua_pcall(L, pass_arguments(L, vm->task), 1, AT_HANDLER);
  if (status == 0)
    convert_to_reply(L);
  else if (status == LUA_ERRRUN)
    convert_line('-', lua_tostring(L, -1));
  else
    convert_line('-', lua_pushfstring(L, "ERR Error running script %s, %s", vm->task->sha, lua_tostring(L, -1)));
}

static int run(struct vm *vm) {
  if (_setjmp(vm->stop)) return vm->rc;
  limits_begin(vm);
  if (!vm->L) open_state(vm);
  struct vm_task *t = vm->task;
  vm->logged = 0;
  t->compiled = t->kind == VM_SCRIPT ? push_script(vm->L, t) : push_library(vm->L, t);
  if (t->compiled && !t->compiles_only && t->kind != VM_LOAD_LIBRARY) call_script(vm);
  lua_settop(vm->L, AT_HANDLER);
  return DW_OK;
}

int vm_run(struct vm **kept, struct vm_task *task) {
  struct vm *vm = *kept ? *kept : calloc(1, sizeof *vm);
  if (!vm) return dw_fail_nomem(sizeof *vm);
  vm->task = task;
  const int rc = run(vm);
  *kept = rc || vm->tainted || vm->used + vm->answer.cap > KEPT_BYTES ? NULL : vm;
  if (!*kept) vm_free(vm);
  return rc;
}

void vm_free(struct vm *vm) {
  if (!vm) return;
  limits_free_all(vm);
  buf_free(&vm->answer);
  free(vm);
}
