/* Converts RESP replies to Lua values and back, following the rules that Redis documents. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/lua/internal.h"

#define DEPTH_MAX 1000 /* maximum nesting of tables in a reply */

void convert_wrap(lua_State *L, const char *field) {
  lua_createtable(L, 0, 1);
  lua_insert(L, -2);
  lua_setfield(L, -2, field);
}

bool convert_field(lua_State *L, const char *field, int type) {
  lua_pushstring(L, field);
  lua_rawget(L, -2);
  if (lua_type(L, -1) == type) return true;
  lua_pop(L, 1);
  return false;
}

/* ---- what commands answer -------------------------------------------------------------------------- */

/* Pushes one reply and returns a pointer past it. Handles all reply types that key commands produce. */
static const char *push_reply(lua_State *L, const char *at, const char *end) {
  const char *text = at + 1, *next = (const char *)memchr(at, '\r', (size_t)(end - at)) + 2;
  luaL_checkstack(L, 3, "a reply is nested too deeply");
  if (*at == '+' || *at == '-') {
    lua_pushlstring(L, text, (size_t)(next - 2 - text));
    convert_wrap(L, *at == '+' ? "ok" : "err");
    return next;
  }
  if (*at == '_') {
    lua_pushnil(L);
    return next;
  }
  if (*at == ',') {
    lua_pushnumber(L, strtod(text, NULL));
    convert_wrap(L, "double");
    return next;
  }
  const long long n = strtoll(text, NULL, 10);
  if (*at == ':') {
    lua_pushnumber(L, (lua_Number)n);
  } else if (n < 0) {
    lua_pushboolean(L, false);
  } else if (*at == '$') {
    lua_pushlstring(L, next, (size_t)n);
    next += n + 2;
  } else if (*at == '*') {
    lua_createtable(L, (int)n, 0);
    for (int i = 1; i <= n; i++) {
      next = push_reply(L, next, end);
      lua_rawseti(L, -2, i);
    }
  } else if (*at == '%' || *at == '~') {
    lua_newtable(L);
    for (long long i = 0; i < n; i++) {
      next = push_reply(L, next, end);
      if (*at == '%')
        next = push_reply(L, next, end);
      else
        lua_pushboolean(L, true);
      lua_rawset(L, -3);
    }
    convert_wrap(L, *at == '%' ? "map" : "set");
  } else {
    luaL_error(L, "cannot convert a reply of RESP type '%c' to a Lua value", *at);
  }
  return next;
}

void convert_to_lua(lua_State *L, const struct buf *reply) {
  push_reply(L, (const char *)reply->data, (const char *)reply->data + reply->len);
}

/* ---- what scripts answer --------------------------------------------------------------------------- */

static void must(int rc) {
  if (rc) limits_stop(rc);
}

/* Returns the reply buffer after charging n bytes to the script's memory limit. The reply is charged because one
 * small table may appear in it many times. */
static struct buf *reply_for(size_t n) {
  struct vm_task *t = vm_running()->task;
  limits_require_memory(n);
  t->outside += n;
  return t->reply;
}

void convert_line(char kind, const char *text) {
  const size_t n = strlen(text);
  struct buf *out = reply_for(n);
  must(resp_simple(out, text));
  uint8_t *line = out->data + out->len - n - 3;
  line[0] = (uint8_t)kind;
  for (size_t i = 1; i <= n; i++)
    if (line[i] == '\r' || line[i] == '\n') line[i] = ' ';
}

static void reply_value(lua_State *L, int depth);

static void reply_string(lua_State *L) {
  size_t n;
  const char *text = lua_tolstring(L, -1, &n);
  must(resp_bulk(reply_for(n), text, n));
}

/* Returns false if the table on top of the stack is not {format = ..., string = ...}. */
static bool reply_verbatim(lua_State *L, const struct vm_task *t) {
  char format[5];
  if (!convert_field(L, "format", LUA_TSTRING)) return false;
  snprintf(format, sizeof format, "%-3.3s:", lua_tostring(L, -1));
  lua_pop(L, 1);
  if (!convert_field(L, "string", LUA_TSTRING)) return false;
  size_t n;
  const char *text = lua_tolstring(L, -1, &n);
  must(resp_text(reply_for(n), t->proto, text, n));
  if (t->proto == RESP3) memcpy(t->reply->data + t->reply->len - 2 - n - 4, format, 4);
  return true;
}

static void reply_pairs(lua_State *L, const struct vm_task *t, bool map, int depth) {
  size_t count = 0;
  if (luaL_getmetafield(L, -1, "__mode")) { /* a weak table must not lose entries after they are counted */
    lua_pop(L, 1);
    lua_gc(L, LUA_GCSTOP, 0);
    vm_running()->tainted = true;
  }
  for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) count++;
  must(map ? resp_map(t->reply, t->proto, count) : resp_set(t->reply, t->proto, count));
  for (lua_pushnil(L); lua_next(L, -2);) {
    lua_pushvalue(L, -2);
    reply_value(L, depth);
    if (map)
      reply_value(L, depth);
    else
      lua_pop(L, 1);
  }
}

static void reply_list(lua_State *L, const struct vm_task *t, int depth) {
  int count = 0;
  for (; lua_rawgeti(L, -1, count + 1), !lua_isnil(L, -1); lua_pop(L, 1)) count++;
  lua_pop(L, 1);
  must(resp_array(t->reply, (size_t)count));
  for (int i = 1; i <= count; i++) {
    lua_rawgeti(L, -1, i);
    reply_value(L, depth);
  }
}

static void reply_table(lua_State *L, const struct vm_task *t, int depth) {
  const int table = lua_gettop(L);
  if (depth > DEPTH_MAX || !lua_checkstack(L, 6)) {
    convert_line('-', "ERR reached lua stack limit");
  } else if (convert_field(L, "err", LUA_TSTRING)) {
    convert_line('-', lua_tostring(L, -1));
  } else if (convert_field(L, "ok", LUA_TSTRING)) {
    convert_line('+', lua_tostring(L, -1));
  } else if (convert_field(L, "double", LUA_TNUMBER)) {
    must(resp_double(t->reply, t->proto, lua_tonumber(L, -1)));
  } else if (convert_field(L, "big_number", LUA_TSTRING)) {
    if (t->proto == RESP3)
      convert_line('(', lua_tostring(L, -1));
    else
      reply_string(L);
  } else if (convert_field(L, "map", LUA_TTABLE)) {
    reply_pairs(L, t, true, depth);
  } else if (convert_field(L, "set", LUA_TTABLE)) {
    reply_pairs(L, t, false, depth);
  } else if (!convert_field(L, "verbatim_string", LUA_TTABLE) || !reply_verbatim(L, t)) {
    lua_settop(L, table);
    reply_list(L, t, depth);
  }
}

/* Out-of-range values become LLONG_MIN, as in Redis on x86. */
static long long whole(lua_Number x) {
  return x >= -0x1p63 && x < 0x1p63 ? (long long)x : LLONG_MIN;
}

static void reply_value(lua_State *L, int depth) {
  const struct vm *vm = vm_running();
  const int below = lua_gettop(L) - 1, type = lua_type(L, -1);
  struct buf *out = reply_for(32);
  limits_check();
  if (type == LUA_TSTRING)
    reply_string(L);
  else if (type == LUA_TNUMBER)
    must(resp_int(out, whole(lua_tonumber(L, -1))));
  else if (type == LUA_TTABLE)
    reply_table(L, vm->task, depth + 1);
  else if (type == LUA_TBOOLEAN && vm->sees == RESP3)
    must(resp_bool(out, vm->task->proto, lua_toboolean(L, -1)));
  else if (type == LUA_TBOOLEAN && lua_toboolean(L, -1))
    must(resp_int(out, 1));
  else
    must(resp_nil(out, vm->task->proto));
  lua_settop(L, below);
}

void convert_to_reply(lua_State *L) {
  reply_value(L, 0);
}
