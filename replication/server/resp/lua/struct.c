/* The `struct` library of scripts: packs numbers and strings as a format string describes, as in Redis. */
#include <ctype.h>
#include <limits.h>

#include "replication/server/resp/lua/internal.h"

#define INTEGER_BYTES_MAX 32
#define DEFAULT_ALIGNMENT 8

/* A format string that is being read, and its current item. */
struct format {
  lua_State *L;
  const char *at;
  bool big_endian;
  size_t alignment;
  char letter;
  size_t size, padding; /* size is 0 for `s` and `c0`; the padding comes before the item */
};

static struct format format_open(lua_State *L) {
  return (struct format){L, luaL_checkstring(L, 1), __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__, .alignment = 1};
}

static size_t take_count(struct format *f, size_t otherwise) {
  size_t n = 0;
  if (!isdigit((unsigned char)*f->at)) return otherwise;
  for (; isdigit((unsigned char)*f->at); f->at++)
    if ((n = 10 * n + (size_t)(*f->at - '0')) > INT_MAX) luaL_error(f->L, "integral size overflow");
  return n;
}

static size_t item_size(struct format *f) {
  if (strchr("bBx", f->letter)) return 1;
  if (strchr("hH", f->letter)) return 2;
  if (strchr("lLTd", f->letter)) return 8;
  if (f->letter == 'f') return 4;
  if (f->letter == 's') return 0;
  if (f->letter == 'c') return take_count(f, 1);
  if (!strchr("iI", f->letter)) luaL_argerror(f->L, 1, lua_pushfstring(f->L, "invalid format option '%c'", f->letter));
  const size_t n = take_count(f, 4);
  if (n > INTEGER_BYTES_MAX) luaL_error(f->L, "integral size %d is larger than limit of %d", (int)n, INTEGER_BYTES_MAX);
  return n;
}

/* Advances to the next item, which would start at `offset` without padding. Returns false at the end. */
static bool next_item(struct format *f, size_t offset) {
  for (; limits_check(), *f->at && strchr(" <>!", *f->at);) {
    const char option = *f->at++;
    if (option == '<' || option == '>') f->big_endian = option == '>';
    if (option == '!') f->alignment = take_count(f, DEFAULT_ALIGNMENT);
    if (__builtin_popcountll(f->alignment) != 1)
      luaL_error(f->L, "alignment %d is not a power of 2", (int)f->alignment);
  }
  if (!*f->at) return false;
  f->letter = *f->at++;
  f->size = item_size(f);
  const size_t unit = f->size < f->alignment ? f->size : f->alignment;
  f->padding = unit && f->letter != 'c' ? (unit - (offset & (unit - 1))) & (unit - 1) : 0;
  return true;
}

/* Returns which byte of a number, from the least significant on, is at position i of the item. */
static size_t byte_number(const struct format *f, size_t i) {
  return f->big_endian ? f->size - 1 - i : i;
}

/* ---- packing --------------------------------------------------------------------------------------- */

static uint64_t number_bits(char letter, double v) {
  if (letter == 'f') return (union float_bits){.f32 = (float)v}.u32;
  if (letter == 'd') return (union float_bits){.f64 = v}.u64;
  return v >= 0 && v < 0x1p64 ? (uint64_t)v : v < 0 && v >= -0x1p63 ? (uint64_t)(int64_t)v : 0;
}

/* Returns the number of bytes that it has added. */
static size_t pack_item(const struct format *f, luaL_Buffer *out, int arg) {
  if (f->letter != 'c' && f->letter != 's') {
    const uint64_t bits = f->letter == 'x' ? 0 : number_bits(f->letter, luaL_checknumber(f->L, arg));
    for (size_t i = 0; i < f->size; i++) luaL_addchar(out, byte_number(f, i) < 8 ? bits >> 8 * byte_number(f, i) : 0);
    return f->size;
  }
  size_t n;
  const char *text = luaL_checklstring(f->L, arg, &n);
  luaL_argcheck(f->L, n >= f->size, arg + 1, "string too short");
  n = f->size ? f->size : n + (f->letter == 's'); /* every Lua string is followed by a zero byte */
  lua_pushlstring(f->L, text, n);
  luaL_addvalue(out);
  return n;
}

static int pack(lua_State *L) {
  struct format f = format_open(L);
  luaL_Buffer out;
  lua_pushnil(L); /* so that a missing argument is not taken from the buffer's part of the stack */
  luaL_buffinit(L, &out);
  size_t offset = 0;
  for (int arg = 2; next_item(&f, offset); arg += f.letter != 'x') {
    for (size_t i = 0; i < f.padding; i++) luaL_addchar(&out, 0);
    offset += f.padding + pack_item(&f, &out, arg);
  }
  luaL_pushresult(&out);
  return 1;
}

/* ---- unpacking ------------------------------------------------------------------------------------- */

static double unpack_number(const struct format *f, const char *bytes) {
  uint64_t bits = 0;
  for (size_t i = 0; i < f->size; i++)
    if (byte_number(f, i) < 8) bits |= (uint64_t)(uint8_t)bytes[i] << 8 * byte_number(f, i);
  if (f->letter == 'f') return (union float_bits){.u32 = (uint32_t)bits}.f32;
  if (f->letter == 'd') return (union float_bits){.u64 = bits}.f64;
  const uint64_t sign = f->size && f->size < 8 ? 1ull << (8 * f->size - 1) : 0;
  return isupper((unsigned char)f->letter) ? (double)bits : (double)(int64_t)((bits ^ sign) - sign);
}

/* Pushes a string item, which has at most `left` bytes. Returns how many bytes it took. */
static size_t unpack_string(const struct format *f, const char *bytes, size_t left) {
  size_t n = f->size;
  if (f->letter == 's') {
    n = strnlen(bytes, left);
    if (n == left) luaL_error(f->L, "unfinished string in data");
  } else if (!n) { /* the previous result is the length */
    if (lua_gettop(f->L) == 2 || !lua_isnumber(f->L, -1)) luaL_error(f->L, "format 'c0' needs a previous size");
    const double length = lua_tonumber(f->L, -1);
    luaL_argcheck(f->L, length >= 0 && length <= (double)left, 2, "data string too short");
    lua_pop(f->L, 1);
    n = (size_t)length;
  }
  lua_pushlstring(f->L, bytes, n);
  return n + (f->letter == 's');
}

static int unpack(lua_State *L) {
  struct format f = format_open(L);
  size_t n;
  const char *data = luaL_checklstring(L, 2, &n);
  const lua_Integer start = luaL_optinteger(L, 3, 1);
  luaL_argcheck(L, start > 0, 3, "offset must be 1 or greater");
  size_t offset = (size_t)start - 1;
  lua_settop(L, 2);
  while (next_item(&f, offset)) {
    offset += f.padding;
    luaL_argcheck(L, offset <= n && f.size <= n - offset, 2, "data string too short");
    luaL_checkstack(L, 2, "too many results");
    const bool string = f.letter == 'c' || f.letter == 's';
    if (!string && f.letter != 'x') lua_pushnumber(L, unpack_number(&f, data + offset));
    offset += string ? unpack_string(&f, data + offset, n - offset) : f.size;
  }
  lua_pushnumber(L, (double)offset + 1);
  return lua_gettop(L) - 2;
}

static int size(lua_State *L) {
  struct format f = format_open(L);
  size_t offset = 0;
  for (; next_item(&f, offset); offset += f.padding + f.size) {
    luaL_argcheck(L, f.letter != 's', 1, "option 's' has no fixed size");
    luaL_argcheck(L, f.letter != 'c' || f.size, 1, "option 'c0' has no fixed size");
  }
  lua_pushnumber(L, (double)offset);
  return 1;
}

const luaL_Reg struct_functions[] = {{"pack", pack}, {"unpack", unpack}, {"size", size}, {NULL, NULL}};
