/* The `cmsgpack` library of scripts: MessagePack with the functions, encodings and error messages of Redis's library.
 * All memory belongs to the interpreter, so the limits on a script's time and memory apply. */
#include <math.h>

#include "replication/server/resp/lua/internal.h"

#define PACK_DEPTH 16 /* a deeper table is packed as nil, as in Redis */
#define UNPACK_DEPTH 1000

/* The first byte of a value. The forms with a wider number or length follow the one that is named here. */
enum {
  MP_FIXMAP = 0x80,
  MP_FIXARRAY = 0x90,
  MP_FIXSTR = 0xa0,
  MP_NIL = 0xc0,
  MP_FALSE = 0xc2,
  MP_TRUE = 0xc3,
  MP_FLOAT32 = 0xca,
  MP_FLOAT64 = 0xcb,
  MP_UINT8 = 0xcc,
  MP_INT8 = 0xd0,
  MP_STR8 = 0xd9,
  MP_ARRAY16 = 0xdc,
  MP_MAP16 = 0xde,
  MP_NEGATIVE = 0xe0
};

/* ---- packing --------------------------------------------------------------------------------------- */

/* The output is a userdata in a fixed stack slot, so the collector frees it after an error. A luaL_Buffer would need
 * the top of the stack, which the traversal of tables uses. */
struct packer {
  lua_State *L;
  int slot;
  char *data;
  size_t n, cap;
};

static void put_bytes(struct packer *p, const void *bytes, size_t n) {
  if (n > p->cap - p->n) {
    p->cap = p->n + n + p->cap;
    p->data = memcpy(lua_newuserdata(p->L, p->cap), p->data, p->n);
    lua_replace(p->L, p->slot);
  }
  memcpy(p->data + p->n, bytes, n);
  p->n += n;
}

/* Appends the first byte of a value, then the lowest `width` bytes of `number`. */
static void put_head(struct packer *p, unsigned first, uint64_t number, unsigned width) {
  uint8_t bytes[9] = {(uint8_t)first};
  for (unsigned i = 0; i < width; i++) bytes[width - i] = (uint8_t)(number >> 8 * i);
  put_bytes(p, bytes, 1 + width);
}

/* Returns k such that 2^k bytes are the narrowest form of the number. */
static unsigned width_step(uint64_t number) {
  return number <= UINT8_MAX ? 0 : number <= UINT16_MAX ? 1 : number <= UINT32_MAX ? 2 : 3;
}

static void pack_integer(struct packer *p, int64_t v) {
  const unsigned step = width_step(v < 0 ? ~(uint64_t)v << 1 : (uint64_t)v);
  if (v >= -32 && v <= 127)
    put_head(p, (uint8_t)v, 0, 0);
  else
    put_head(p, (v < 0 ? MP_INT8 : MP_UINT8) + step, (uint64_t)v, 1u << step);
}

static void pack_number(struct packer *p, double v) {
  const union float_bits narrow = {.f32 = (float)v}, wide = {.f64 = v};
  if (v >= -0x1p63 && v < 0x1p63 && v == floor(v))
    pack_integer(p, (int64_t)v);
  else if (narrow.f32 == v)
    put_head(p, MP_FLOAT32, narrow.u32, 4);
  else
    put_head(p, MP_FLOAT64, wide.u64, 8);
}

static void pack_string(struct packer *p, int at) {
  size_t n;
  const char *text = lua_tolstring(p->L, at, &n);
  if (n < 32)
    put_head(p, MP_FIXSTR + (unsigned)n, 0, 0);
  else
    put_head(p, MP_STR8 + width_step(n), n, 1u << width_step(n));
  put_bytes(p, text, n);
}

/* Counts the entries of a table. Returns true if their keys are 1 to *count. */
static bool is_array(lua_State *L, int table, unsigned *count) {
  double highest = 0;
  *count = 0;
  for (lua_pushnil(L); lua_next(L, table); lua_pop(L, 1)) {
    const double key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
    highest = fmax(highest, key >= 1 && key == floor(key) ? key : INFINITY);
    ++*count;
    limits_check();
  }
  return highest == *count;
}

static void pack_value(struct packer *, int at, int depth);

static void pack_table(struct packer *p, int table, int depth) {
  lua_State *L = p->L;
  unsigned count;
  luaL_checkstack(L, 4, "cmsgpack.pack");
  const bool array = is_array(L, table, &count), wide = count > UINT16_MAX;
  if (count < 16)
    put_head(p, (array ? MP_FIXARRAY : MP_FIXMAP) + count, 0, 0);
  else
    put_head(p, (array ? MP_ARRAY16 : MP_MAP16) + (unsigned)wide, count, wide ? 4 : 2);
  for (unsigned i = 1; array && i <= count; i++, lua_pop(L, 1)) {
    lua_rawgeti(L, table, (int)i);
    pack_value(p, lua_gettop(L), depth + 1);
  }
  if (array) return;
  for (lua_pushnil(L); lua_next(L, table); lua_pop(L, 1)) {
    pack_value(p, lua_gettop(L) - 1, depth + 1);
    pack_value(p, lua_gettop(L), depth + 1);
  }
}

static void pack_value(struct packer *p, int at, int depth) {
  const int type = lua_type(p->L, at);
  limits_check();
  if (type == LUA_TSTRING)
    pack_string(p, at);
  else if (type == LUA_TNUMBER)
    pack_number(p, lua_tonumber(p->L, at));
  else if (type == LUA_TTABLE && depth < PACK_DEPTH)
    pack_table(p, at, depth);
  else
    put_head(p, type != LUA_TBOOLEAN ? MP_NIL : lua_toboolean(p->L, at) ? MP_TRUE : MP_FALSE, 0, 0);
}

static int pack(lua_State *L) {
  char first[256];
  struct packer p = {L, lua_gettop(L) + 1, first, 0, sizeof first};
  luaL_argcheck(L, p.slot > 1, 0, "MessagePack pack needs input.");
  lua_pushnil(L);
  for (int i = 1; i < p.slot; i++) pack_value(&p, i, 0);
  lua_pushlstring(L, p.data, p.n);
  return 1;
}

/* ---- unpacking ------------------------------------------------------------------------------------- */

struct unpacker {
  lua_State *L;
  const char *at;
  size_t left;
};

static const char *take_bytes(struct unpacker *u, uint64_t n) {
  if (n > u->left) luaL_error(u->L, "Missing bytes in input.");
  u->left -= n;
  u->at += n;
  return u->at - n;
}

static uint64_t take_number(struct unpacker *u, unsigned width) {
  const char *bytes = take_bytes(u, width);
  uint64_t v = 0;
  for (unsigned i = 0; i < width; i++) v = v << 8 | (uint8_t)bytes[i];
  return v;
}

static double take_signed(struct unpacker *u, unsigned width) {
  const uint64_t sign = 1ull << (8 * width - 1);
  return (double)(int64_t)((take_number(u, width) ^ sign) - sign);
}

static void unpack_string(struct unpacker *u, uint64_t n) {
  lua_pushlstring(u->L, take_bytes(u, n), n);
}

static void unpack_value(struct unpacker *, int depth);

/* `count` comes from the input, so no memory is reserved for it. */
static void unpack_table(struct unpacker *u, uint64_t count, bool array, int depth) {
  if (depth == UNPACK_DEPTH) luaL_error(u->L, "The input has more than %d levels of nesting.", UNPACK_DEPTH);
  lua_newtable(u->L);
  for (uint64_t i = 1; i <= count; i++) {
    if (array)
      lua_pushnumber(u->L, (double)i);
    else
      unpack_value(u, depth + 1);
    unpack_value(u, depth + 1);
    lua_rawset(u->L, -3);
  }
}

static void unpack_value(struct unpacker *u, int depth) {
  lua_State *L = u->L;
  const unsigned first = (unsigned)take_number(u, 1);
  limits_check();
  luaL_checkstack(L, 2, "too many return values at once; use unpack_one or unpack_limit instead.");
  if (first < MP_FIXMAP || first >= MP_NEGATIVE)
    lua_pushnumber(L, (int8_t)first);
  else if (first < MP_FIXSTR)
    unpack_table(u, first % 16, first >= MP_FIXARRAY, depth);
  else if (first < MP_NIL)
    unpack_string(u, first - MP_FIXSTR);
  else if (first == MP_NIL)
    lua_pushnil(L);
  else if (first == MP_FALSE || first == MP_TRUE)
    lua_pushboolean(L, first == MP_TRUE);
  else if (first == MP_FLOAT32)
    lua_pushnumber(L, (union float_bits){.u32 = (uint32_t)take_number(u, 4)}.f32);
  else if (first == MP_FLOAT64)
    lua_pushnumber(L, (union float_bits){.u64 = take_number(u, 8)}.f64);
  else if (first >= MP_UINT8 && first < MP_INT8) /* Redis also reads a number from 2^63 on as negative */
    lua_pushnumber(L, (double)(int64_t)take_number(u, 1u << (first - MP_UINT8)));
  else if (first >= MP_INT8 && first < MP_INT8 + 4)
    lua_pushnumber(L, take_signed(u, 1u << (first - MP_INT8)));
  else if (first >= MP_STR8 && first < MP_ARRAY16)
    unpack_string(u, take_number(u, 1u << (first - MP_STR8)));
  else if (first >= MP_ARRAY16)
    unpack_table(u, take_number(u, first % 2 ? 4 : 2), first < MP_MAP16, depth);
  else
    luaL_error(L, "Bad data format in input.");
}

/* Returns the next offset, or -1 at the end, and then up to `limit` values. If the limit and the offset are both 0,
 * returns all values and no offset. */
static int unpack_values(lua_State *L, lua_Integer limit, lua_Integer offset) {
  size_t n;
  const char *text = luaL_checklstring(L, 1, &n);
  const bool all = !limit && !offset;
  if (offset < 0 || limit < 0)
    return luaL_error(L, "Invalid request to unpack with offset of %d and limit of %d.", (int)offset, (int)limit);
  if ((size_t)offset > n) return luaL_error(L, "Start offset %d greater than input length %d.", (int)offset, (int)n);
  struct unpacker u = {L, text + offset, n - (size_t)offset};
  int count = 0;
  lua_settop(L, 2);
  for (; u.left && (all || count < limit); count++) unpack_value(&u, 0);
  if (all) return count;
  lua_pushinteger(L, u.left ? u.at - text : -1);
  lua_replace(L, 2);
  return count + 1;
}

static int unpack(lua_State *L) {
  return unpack_values(L, 0, 0);
}

static int unpack_one(lua_State *L) {
  return unpack_values(L, 1, luaL_optinteger(L, 2, 0));
}

static int unpack_limit(lua_State *L) {
  const lua_Integer limit = luaL_checkinteger(L, 2);
  return unpack_values(L, limit, luaL_optinteger(L, 3, 0));
}

const luaL_Reg msgpack_functions[] = {
    {"pack", pack}, {"unpack", unpack}, {"unpack_one", unpack_one}, {"unpack_limit", unpack_limit}, {NULL, NULL}};
