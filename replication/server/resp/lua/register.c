/* Runs the code of a library, which registers its functions. The errors use Valkey's wording. */
#include "replication/server/resp/functions/library.h"
#include "replication/server/resp/lua/internal.h"

#define NAME "server.register_function"

/* The stack slots of register_function. Its two positional arguments are in the first two. */
enum { AT_NAME = 1, AT_CALLBACK, AT_DESCRIPTION, AT_ARGUMENTS };

static struct slice slice_at(lua_State *L, int at) {
  struct slice s;
  s.data = (const uint8_t *)lua_tolstring(L, at, &s.n);
  return s;
}

/* Reads the list on top of the stack. Returns an error text or NULL. */
static const char *read_flags(lua_State *L, uint64_t *flags) {
  if (!lua_istable(L, -1)) return "flags argument to " NAME " must be a table representing function flags";
  for (int k = 1; lua_rawgeti(L, -1, k), !lua_isnil(L, -1); lua_pop(L, 1), k++) {
    const char *flag = lua_isstring(L, -1) ? lua_tostring(L, -1) : "";
    size_t i = 0;
    while (script_flag_names[i] && strcasecmp(script_flag_names[i], flag) != 0) i++;
    if (!script_flag_names[i]) return "unknown flag given";
    *flags |= 1ull << i;
  }
  lua_pop(L, 1);
  return NULL;
}

/* Pops the value of a named argument into its slot. */
static const char *take_named(lua_State *L, const char *key, uint64_t *flags) {
  if (strcasecmp(key, "function_name") == 0) {
    if (!lua_isstring(L, -1)) return "function_name argument given to " NAME " must be a string";
    lua_replace(L, AT_NAME);
  } else if (strcasecmp(key, "callback") == 0) {
    if (!lua_isfunction(L, -1)) return "callback argument given to " NAME " must be a function";
    lua_replace(L, AT_CALLBACK);
  } else if (strcasecmp(key, "description") == 0) {
    if (!lua_isstring(L, -1)) return "description argument given to " NAME " must be a string";
    lua_replace(L, AT_DESCRIPTION);
  } else {
    const char *error = strcasecmp(key, "flags") == 0 ? read_flags(L, flags) : "unknown argument given to " NAME;
    lua_pop(L, 1);
    return error;
  }
  return NULL;
}

static const char *read_named(lua_State *L, uint64_t *flags) {
  if (!lua_istable(L, 1))
    return "calling " NAME " with a single argument is only applicable to Lua table (representing named arguments).";
  for (int i = AT_NAME; i < AT_ARGUMENTS; i++) {
    lua_pushnil(L);
    lua_insert(L, 1);
  }
  for (lua_pushnil(L); lua_next(L, AT_ARGUMENTS);) {
    if (lua_type(L, -2) != LUA_TSTRING) return "named argument key given to " NAME " is not a string";
    const char *error = take_named(L, lua_tostring(L, -2), flags);
    if (error) return error;
  }
  if (lua_isnil(L, AT_NAME)) return NAME " must get a function name argument";
  return lua_isnil(L, AT_CALLBACK) ? NAME " must get a callback argument" : NULL;
}

static const char *read_arguments(lua_State *L, uint64_t *flags) {
  if (lua_gettop(L) == 1) return read_named(L, flags);
  if (lua_gettop(L) != 2) return "wrong number of arguments to " NAME;
  if (!lua_isstring(L, AT_NAME)) return "first argument to " NAME " must be a string";
  lua_pushnil(L); /* the description */
  return lua_isfunction(L, AT_CALLBACK) ? NULL : "second argument to " NAME " must be a function";
}

/* The record is charged to the memory limit, because one long description may be given many times. */
static void append_to_record(struct vm_task *t, const struct function *f) {
  const size_t bytes = f->name.n + f->description.n;
  limits_require_memory(bytes);
  t->outside += bytes;
  const int rc = function_append(t->record, f);
  if (rc) limits_stop(rc);
}

int register_function(lua_State *L) {
  const struct vm *vm = vm_running();
  struct function f = {0};
  if (!vm->callbacks) return redis_raise(L, NAME " can only be called on FUNCTION LOAD command");
  const char *error = read_arguments(L, &f.flags);
  if (error) return redis_raise(L, error);
  f.name = slice_at(L, AT_NAME); /* also converts a number to a string */
  f.description = slice_at(L, AT_DESCRIPTION);
  lua_rawgeti(L, LUA_REGISTRYINDEX, vm->callbacks);
  lua_pushvalue(L, AT_NAME);
  lua_rawget(L, -2);
  if (!lua_isnil(L, -1)) return redis_raise(L, "Function already exists in the library");
  lua_pushvalue(L, AT_NAME);
  lua_pushvalue(L, AT_CALLBACK);
  lua_rawset(L, -4);
  if (vm->task->record) append_to_record(vm->task, &f);
  return 0;
}

bool register_library(lua_State *L) {
  struct vm *vm = vm_running();
  if (sandbox_load(L, (const char *)vm->task->body, vm->task->body_n, "@user_function") != 0) {
    convert_line('-', lua_pushfstring(L, "ERR Error compiling function: %s", lua_tostring(L, -1)));
    return false;
  }
  lua_newtable(L);
  lua_insert(L, -2);
  lua_pushvalue(L, -2);
  vm->callbacks = luaL_ref(L, LUA_REGISTRYINDEX);
  sandbox_use_globals(L, AT_LOAD_GLOBALS);
  const int status = lua_pcall(L, 0, 0, 0);
  sandbox_use_globals(L, AT_GLOBALS);
  luaL_unref(L, LUA_REGISTRYINDEX, vm->callbacks);
  vm->callbacks = 0;
  if (status == 0) return true;
  const bool has_code = lua_istable(L, -1) && convert_field(L, "err", LUA_TSTRING);
  convert_line('-', lua_pushfstring(L, "ERR Error registering functions: %s%s", has_code ? "" : "ERR ",
                                    lua_isstring(L, -1) ? lua_tostring(L, -1) : "unknown error"));
  return false;
}
