/* Restricts what a script can access and prevents it from modifying shared state.
 *
 * Lua 5.1 has no read-only tables. Scripts therefore never get the real globals, libraries or string metatable, only
 * a proxy for each: an empty table that forwards reads and rejects writes. The few functions that bypass metatables
 * are wrapped to recognize proxies. With getfenv, setfenv and newproxy removed, a script has no other way to reach
 * state that outlives its run, and cannot install a __gc. A script may change settings that are stored in C, but the
 * interpreter is then not reused. */
#include "replication/server/resp/lua/internal.h"

#include <lua-bitop.h>
#include <lua-cjson.h>
#include <lualib.h>
#include <time.h>

#define PIECE_BYTES 256u /* source bytes between two limit checks; the parser is quadratic in places */

/* ---- read-only proxies ------------------------------------------------------------------------------ */

static int refuse_write(lua_State *L) {
  return luaL_error(L, "Attempt to modify a readonly table");
}

static int refuse_global(lua_State *L) {
  return luaL_error(L, "Script attempted to access nonexistent global variable '%s'", luaL_checkstring(L, 2));
}

/* Replaces the table on top of the stack with a proxy for it. */
static void make_proxy(lua_State *L) {
  lua_newtable(L);
  lua_createtable(L, 0, 3);
  lua_pushvalue(L, -3);
  lua_setfield(L, -2, "__index");
  lua_pushcfunction(L, refuse_write);
  lua_setfield(L, -2, "__newindex");
  lua_pushboolean(L, false);
  lua_setfield(L, -2, "__metatable");
  lua_setmetatable(L, -2);
  lua_replace(L, -2);
}

static bool first_is_proxy(lua_State *L) {
  if (!lua_istable(L, 1) || !luaL_getmetafield(L, 1, "__newindex")) return false;
  const bool proxy = lua_tocfunction(L, -1) == refuse_write;
  lua_pop(L, 1);
  return proxy;
}

/* ---- guards: each wraps a Lua function, which is its upvalue --------------------------------------- */

/* Calls the wrapped function in this frame, so that its errors carry its name. It must have no upvalues. */
static int call_wrapped(lua_State *L) {
  return lua_tocfunction(L, lua_upvalueindex(1))(L);
}

static int writes_raw(lua_State *L) {
  if (!first_is_proxy(L)) return call_wrapped(L);
  lua_pushliteral(L, "Attempt to modify a readonly table");
  return lua_error(L);
}

static int reads_raw(lua_State *L) {
  if (first_is_proxy(L) && luaL_getmetafield(L, 1, "__index")) lua_replace(L, 1);
  return call_wrapped(L);
}

static int changes_setting(lua_State *L) {
  vm_running()->tainted = true;
  lua_pushvalue(L, lua_upvalueindex(1));
  lua_insert(L, 1);
  lua_call(L, lua_gettop(L) - 1, LUA_MULTRET);
  return lua_gettop(L);
}

/* Lua's own unpack overflows when it counts the results. */
static int guard_unpack(lua_State *L) {
  luaL_checktype(L, 1, LUA_TTABLE);
  const long long from = luaL_optint(L, 2, 1), to = luaL_optint(L, 3, (int)lua_objlen(L, 1));
  return to - from >= LUAI_MAXCSTACK ? luaL_error(L, "too many results to unpack") : call_wrapped(L);
}

/* bit.tohex negates the digit count, which can overflow, and then writes that many digits. */
static int guard_tohex(lua_State *L) {
  const lua_Number digits = luaL_optnumber(L, 2, 8);
  if (!(digits >= -8 && digits <= 8)) {
    lua_pushinteger(L, digits < 0 ? -8 : 8);
    lua_replace(L, 2);
  }
  return call_wrapped(L);
}

/* As in Redis, pcall returns the error of redis.call as a string. */
static int guard_pcall(lua_State *L) {
  const int results = call_wrapped(L);
  if (!lua_toboolean(L, 1) && lua_istable(L, -1) && convert_field(L, "err", LUA_TSTRING)) lua_replace(L, -2);
  return results;
}

/* ---- source text ----------------------------------------------------------------------------------- */

struct source {
  const char *at;
  size_t left;
  bool begun;
};

/* Lua detects bytecode by its first byte. Always supplying a space first forces the input to be parsed as source. */
static const char *next_piece(lua_State *L, void *arg, size_t *n) {
  struct source *s = arg;
  (void)L;
  limits_check();
  if (!s->begun) {
    s->begun = true;
    *n = 1;
    return " ";
  }
  *n = s->left < PIECE_BYTES ? s->left : PIECE_BYTES;
  s->left -= *n;
  s->at += *n;
  return s->at - *n;
}

int sandbox_load(lua_State *L, const char *text, size_t n, const char *name) {
  struct source source = {text, n, false};
  lua_pushstring(L, name); /* the parser does not protect it from the collector */
  const int status = lua_load(L, next_piece, &source, name);
  lua_remove(L, -2);
  return status;
}

static int load_string(lua_State *L) {
  size_t n;
  const char *text = luaL_checklstring(L, 1, &n);
  if (sandbox_load(L, text, n, luaL_optstring(L, 2, text)) == 0) return 1;
  lua_pushnil(L);
  lua_insert(L, -2);
  return 2;
}

/* ---- setting up ------------------------------------------------------------------------------------ */

/* The only function of the `os` library. It counts the CPU time of this thread, because others run beside it. */
static int os_clock(lua_State *L) {
  struct timespec t = {0};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
  lua_pushnumber(L, (lua_Number)t.tv_sec + (lua_Number)t.tv_nsec / 1e9);
  return 1;
}

static const struct change {
  const char *library, *name;
  lua_CFunction guard; /* NULL: remove the function */
} changes[] = {
    {"_G", "dofile", NULL},
    {"_G", "loadfile", NULL},
    {"_G", "load", NULL},
    {"_G", "print", NULL},
    {"_G", "getfenv", NULL},
    {"_G", "setfenv", NULL},
    {"_G", "newproxy", NULL},
    {"_G", "loadstring", load_string},
    {"_G", "rawset", writes_raw},
    {"_G", "setmetatable", writes_raw},
    {"_G", "rawget", reads_raw},
    {"_G", "next", reads_raw},
    {"_G", "unpack", guard_unpack},
    {"_G", "pcall", guard_pcall},
    {"_G", "collectgarbage", changes_setting},
    {"string", "dump", NULL},
    {"table", "insert", writes_raw},
    {"bit", "tohex", guard_tohex},
    {"cjson", "new", NULL},
    {"cjson", "encode_keep_buffer", changes_setting},
    {"cjson", "encode_sparse_array", changes_setting},
    {"cjson", "encode_max_depth", changes_setting},
    {"cjson", "decode_max_depth", changes_setting},
    {"cjson", "encode_number_precision", changes_setting},
    {"cjson", "encode_invalid_numbers", changes_setting},
    {"cjson", "decode_invalid_numbers", changes_setting},
};

static void apply(lua_State *L, const struct change *c) {
  lua_getglobal(L, c->library);
  if (c->guard) {
    lua_getfield(L, -1, c->name);
    lua_pushcclosure(L, c->guard, 1);
  } else {
    lua_pushnil(L);
  }
  lua_setfield(L, -2, c->name);
  lua_pop(L, 1);
}

static void open_libraries(lua_State *L) {
  static const luaL_Reg libraries[] = {{"_G", luaopen_base},   {"table", luaopen_table}, {"string", luaopen_string},
                                       {"math", luaopen_math}, {"cjson", luaopen_cjson}, {"bit", luaopen_bit}};
  for (size_t i = 0; i < sizeof libraries / sizeof *libraries; i++) {
    lua_pushcfunction(L, libraries[i].func);
    lua_call(L, 0, 1);
    lua_setglobal(L, libraries[i].name);
  }
  redis_open(L);
  lua_setglobal(L, "redis");
  luaL_register(L, "string", pattern_functions);
  luaL_register(L, "cmsgpack", msgpack_functions);
  luaL_register(L, "struct", struct_functions);
  luaL_register(L, "os", (const luaL_Reg[]){{"clock", os_clock}, {NULL, NULL}});
  for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) apply(L, &changes[i]);
  lua_getglobal(L, "pairs"); /* holds its own reference to `next` */
  lua_getglobal(L, "next");
  lua_setupvalue(L, -2, 1);
  lua_settop(L, 0);
}

static void hide_strings_metatable(lua_State *L) {
  lua_pushliteral(L, "");
  lua_getmetatable(L, -1);
  lua_getglobal(L, "string");
  convert_wrap(L, "__index");
  make_proxy(L);
  lua_setfield(L, -2, "__metatable");
  lua_pop(L, 2);
}

/* Makes it an error to read a missing field of the table on top of the stack. */
static void refuse_missing(lua_State *L) {
  lua_pushcfunction(L, refuse_global);
  convert_wrap(L, "__index");
  lua_setmetatable(L, -2);
}

/* Valkey calls the `redis` table `server`. The globals are on top of the stack. */
static void finish_globals(lua_State *L) {
  lua_getfield(L, -1, "redis");
  lua_setfield(L, -2, "server");
  refuse_missing(L);
}

void sandbox_use_globals(lua_State *L, int at) {
  lua_getmetatable(L, LUA_GLOBALSINDEX);
  lua_pushvalue(L, at);
  lua_setfield(L, -2, "__index");
  lua_pop(L, 1);
}

void sandbox_open(lua_State *L) {
  open_libraries(L);
  lua_pushvalue(L, LUA_GLOBALSINDEX);
  for (lua_pushnil(L); lua_next(L, AT_GLOBALS);) { /* _G is among them */
    if (lua_istable(L, -1)) make_proxy(L);
    lua_setfield(L, AT_GLOBALS, lua_tostring(L, -2));
  }
  hide_strings_metatable(L);
  finish_globals(L);
  lua_getglobal(L, "_G");
  lua_replace(L, LUA_GLOBALSINDEX);
  redis_open_for_loading(L);
  refuse_missing(L);
  make_proxy(L);
  convert_wrap(L, "redis");
  finish_globals(L);
}
