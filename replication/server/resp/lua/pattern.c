/* string.find, match, gmatch and gsub, with the patterns of the Lua 5.1 manual.
 *
 * Lua's own matcher can backtrack almost forever, recurses without limit and cannot be interrupted. This one counts
 * its steps and checks the script's limits regularly. It reads the pattern item by item. If an item could match more
 * or fewer bytes, it records a choice point and continues. If an item fails, it backtracks to the last choice point.
 * Patterns have no loops or alternatives, so captures are simply recorded again after backtracking. As in Lua 5.1, a
 * pattern ends at a zero byte. */
#include <ctype.h>

#include "replication/server/resp/lua/internal.h"

#define CHOICES_MAX 200u
#define CHECK_STEPS 4096u

/* The matcher's position in the text and the pattern. */
struct place {
  const char *text, *pattern;
  unsigned captures; /* number of captures started */
  uint32_t open;     /* one bit for each unfinished capture */
};

struct choice {
  struct place after; /* the position after the item, as last tried */
  const char *lazy;   /* a lazy item, which takes one more byte per retry; NULL for a greedy one, which returns one */
  const char *least;  /* the shortest match of a greedy item ends here */
};

struct matcher {
  lua_State *L;
  const char *begin, *end; /* of the text */
  const char *pattern;
  bool anchored;
  const char *from; /* start of the match; at.text is its end */
  struct place at;
  struct {
    const char *from, *to; /* to is NULL for a position capture */
  } captured[LUA_MAXCAPTURES];
  struct choice choices[CHOICES_MAX];
  unsigned choice_count;
  size_t steps;
};

static void spend(struct matcher *m, size_t steps) {
  m->steps += steps;
  if (m->steps < CHECK_STEPS) return;
  m->steps = 0;
  limits_check();
}

/* ---- one byte -------------------------------------------------------------------------------------- */

static int is_zero(int c) {
  return c == 0;
}

/* %letter */
static bool in_class(uint8_t c, uint8_t letter) {
  static int (*const classes[256])(int) = {
      ['a'] = isalpha, ['c'] = iscntrl, ['d'] = isdigit, ['l'] = islower,  ['p'] = ispunct,
      ['s'] = isspace, ['u'] = isupper, ['w'] = isalnum, ['x'] = isxdigit, ['z'] = is_zero};
  const uint8_t lower = letter | 32;
  return classes[lower] ? (classes[lower](c) != 0) == (letter == lower) : c == letter;
}

/* Tests c against the set between [ and ]. */
static bool in_set(uint8_t c, const uint8_t *p, const uint8_t *end) {
  const bool negated = *p == '^';
  bool found = false;
  for (p += negated; p < end && !found;) {
    if (*p == '%')
      found = in_class(c, p[1]), p += 2;
    else if (p + 2 < end && p[1] == '-')
      found = p[0] <= c && c <= p[2], p += 3;
    else
      found = *p++ == c;
  }
  return found != negated;
}

static bool fits(struct matcher *m, char c, const char *item, const char *end) {
  spend(m, (size_t)(end - item));
  if (*item == '%') return in_class((uint8_t)c, (uint8_t)item[1]);
  if (*item == '[') return in_set((uint8_t)c, (const uint8_t *)item + 1, (const uint8_t *)end - 1);
  return *item == '.' || *item == c;
}

static const char *item_end(struct matcher *m, const char *item) {
  if (*item == '%' && !item[1]) luaL_error(m->L, "malformed pattern (ends with '%%')");
  if (*item != '[') return item + (*item == '%' ? 2 : 1);
  const char *first = item + (item[1] == '^' ? 2 : 1), *p = first;
  while (*p && (*p != ']' || p == first)) p += *p == '%' && p[1] ? 2 : 1;
  if (!*p) luaL_error(m->L, "malformed pattern (missing ']')");
  spend(m, (size_t)(p - item));
  return p + 1;
}

/* ---- items: each advances m->at past itself, or returns false ------------------------------------- */

static bool push_choice(struct matcher *m, const char *lazy, const char *least) {
  if (m->choice_count == CHOICES_MAX) return luaL_error(m->L, "pattern too complex");
  m->choices[m->choice_count++] = (struct choice){m->at, lazy, least};
  return true;
}

static bool take_bytes(struct matcher *m) {
  const char *item = m->at.pattern, *end = item_end(m, item), *from = m->at.text;
  const bool many = *end == '*' || *end == '+', optional = *end == '*' || *end == '?' || *end == '-';
  m->at.pattern = end + (many || optional);
  if (*end == '-') return push_choice(m, item, NULL);
  while (m->at.text < m->end && (many || m->at.text == from) && fits(m, *m->at.text, item, end)) m->at.text++;
  const char *least = from + !optional;
  return m->at.text > least ? push_choice(m, NULL, least) : m->at.text == least;
}

static bool begin_capture(struct matcher *m) {
  const bool position = m->at.pattern[1] == ')';
  const unsigned i = m->at.captures++;
  if (i >= LUA_MAXCAPTURES) return luaL_error(m->L, "too many captures");
  m->captured[i].from = m->at.text;
  m->captured[i].to = NULL;
  if (!position) m->at.open |= 1u << i;
  m->at.pattern += position ? 2 : 1;
  return true;
}

static bool end_capture(struct matcher *m) {
  if (!m->at.open) return luaL_error(m->L, "invalid pattern capture");
  const int innermost = 31 - __builtin_clz(m->at.open);
  m->captured[innermost].to = m->at.text;
  m->at.open &= ~(1u << innermost);
  m->at.pattern++;
  return true;
}

/* %1 */
static bool take_again(struct matcher *m) {
  const unsigned i = (unsigned)(m->at.pattern[1] - '1');
  if (i >= m->at.captures || m->at.open >> i & 1) return luaL_error(m->L, "invalid capture index");
  if (!m->captured[i].to) return false;
  const size_t n = (size_t)(m->captured[i].to - m->captured[i].from);
  spend(m, n);
  if (n > (size_t)(m->end - m->at.text) || memcmp(m->captured[i].from, m->at.text, n) != 0) return false;
  m->at.text += n;
  m->at.pattern += 2;
  return true;
}

/* %b() */
static bool take_balanced(struct matcher *m) {
  const char *pair = m->at.pattern + 2;
  if (!pair[0] || !pair[1]) return luaL_error(m->L, "unbalanced pattern");
  if (*m->at.text++ != pair[0]) return false; /* safe at the end: Lua strings are NUL-terminated */
  long depth = 1;
  for (; depth && m->at.text < m->end; m->at.text++) {
    spend(m, 1);
    depth += *m->at.text == pair[1] ? -1 : *m->at.text == pair[0];
  }
  m->at.pattern += 4;
  return !depth;
}

/* %f[set] */
static bool at_frontier(struct matcher *m) {
  const char *set = m->at.pattern + 2, *before = m->at.text > m->begin ? m->at.text - 1 : "";
  if (*set != '[') return luaL_error(m->L, "missing '[' after '%%f' in pattern");
  m->at.pattern = item_end(m, set);
  return !fits(m, *before, set, m->at.pattern) && fits(m, *m->at.text, set, m->at.pattern);
}

static bool take_item(struct matcher *m) {
  const char *p = m->at.pattern;
  spend(m, 1);
  if (*p == '(') return begin_capture(m);
  if (*p == ')') return end_capture(m);
  if (*p == '%' && p[1] == 'b') return take_balanced(m);
  if (*p == '%' && p[1] == 'f') return at_frontier(m);
  if (*p == '%' && isdigit((uint8_t)p[1])) return take_again(m);
  if (*p != '$' || p[1]) return take_bytes(m);
  m->at.pattern++;
  return m->at.text == m->end;
}

/* ---- matching -------------------------------------------------------------------------------------- */

/* Retries the last choice point that has an alternative left. Returns false if there is none. */
static bool backtrack(struct matcher *m) {
  for (; m->choice_count; m->choice_count--) {
    struct choice *c = &m->choices[m->choice_count - 1];
    const char *text = c->after.text;
    if (c->lazy ? text == m->end || !fits(m, *text, c->lazy, c->after.pattern - 1) : text == c->least) continue;
    c->after.text += c->lazy ? 1 : -1;
    m->at = c->after;
    return true;
  }
  return false;
}

/* Finds the first match that starts at or after `from`. */
static bool search(struct matcher *m, const char *from) {
  for (m->from = from; m->from <= m->end; m->from++) {
    bool alive = true;
    m->at = (struct place){.text = m->from, .pattern = m->pattern};
    m->choice_count = 0;
    spend(m, 1);
    while (alive && *m->at.pattern) alive = take_item(m) || backtrack(m);
    if (alive || m->anchored) return alive;
  }
  return false;
}

/* Returns where the next search starts, so that an empty match is not found twice. */
static const char *after_match(const struct matcher *m) {
  return m->at.text + (m->at.text == m->from);
}

static void prepare(struct matcher *m, lua_State *L, int text, int pattern, bool may_anchor) {
  size_t n;
  m->L = L;
  m->begin = luaL_checklstring(L, text, &n);
  m->end = m->begin + n;
  m->pattern = luaL_checkstring(L, pattern);
  m->anchored = may_anchor && *m->pattern == '^';
  m->pattern += m->anchored;
  m->steps = 0;
}

static void push_match(const struct matcher *m) {
  lua_pushlstring(m->L, m->from, (size_t)(m->at.text - m->from));
}

/* If the pattern has no captures, capture 0 is the whole match. */
static void push_capture(const struct matcher *m, unsigned i) {
  if (i == 0 && !m->at.captures)
    push_match(m);
  else if (i >= m->at.captures)
    luaL_error(m->L, "invalid capture index");
  else if (m->at.open >> i & 1)
    luaL_error(m->L, "unfinished capture");
  else if (m->captured[i].to)
    lua_pushlstring(m->L, m->captured[i].from, (size_t)(m->captured[i].to - m->captured[i].from));
  else
    lua_pushinteger(m->L, m->captured[i].from - m->begin + 1);
}

static int push_captures(const struct matcher *m, unsigned at_least) {
  const unsigned count = m->at.captures ? m->at.captures : at_least;
  luaL_checkstack(m->L, (int)count, "too many captures");
  for (unsigned i = 0; i < count; i++) push_capture(m, i);
  return (int)count;
}

/* ---- the functions --------------------------------------------------------------------------------- */

/* Returns the start position given by the third argument of find and match. */
static const char *start_of(const struct matcher *m) {
  const lua_Integer n = m->end - m->begin, given = luaL_optinteger(m->L, 3, 1), i = given < 0 ? n + given : given - 1;
  return m->begin + (i < 0 ? 0 : i > n ? n : i);
}

static int no_match(lua_State *L) {
  lua_pushnil(L);
  return 1;
}

static int find(lua_State *L) {
  struct matcher m;
  size_t n;
  prepare(&m, L, 1, 2, true);
  const char *start = start_of(&m), *pattern = lua_tolstring(L, 2, &n);
  if (lua_toboolean(L, 4) || !strpbrk(pattern, "$%(*+-.?[^")) {
    if (!(m.from = memmem(start, (size_t)(m.end - start), pattern, n))) return no_match(L);
    m.at = (struct place){.text = m.from + n};
  } else if (!search(&m, start)) {
    return no_match(L);
  }
  lua_pushinteger(L, m.from - m.begin + 1);
  lua_pushinteger(L, m.at.text - m.begin);
  return 2 + push_captures(&m, 0);
}

static int match(lua_State *L) {
  struct matcher m;
  prepare(&m, L, 1, 2, true);
  return search(&m, start_of(&m)) ? push_captures(&m, 1) : no_match(L);
}

/* Upvalues: the text, the pattern, and the offset of the next search. */
static int next_match(lua_State *L) {
  struct matcher m;
  prepare(&m, L, lua_upvalueindex(1), lua_upvalueindex(2), false);
  if (!search(&m, m.begin + lua_tointeger(L, lua_upvalueindex(3)))) return 0;
  lua_pushinteger(L, after_match(&m) - m.begin);
  lua_replace(L, lua_upvalueindex(3));
  return push_captures(&m, 1);
}

static int gmatch(lua_State *L) {
  for (int i = 1; i <= 2; i++) luaL_checkstring(L, i);
  lua_settop(L, 3);
  lua_pushinteger(L, 0);
  lua_replace(L, 3);
  lua_pushcclosure(L, next_match, 3);
  return 1;
}

static void replace_by_text(struct matcher *m, luaL_Buffer *out) {
  size_t n;
  for (const char *p = lua_tolstring(m->L, 3, &n), *end = p + n; p < end; p++) {
    const bool escaped = *p == '%';
    spend(m, 1);
    p += escaped;
    if (!escaped || !isdigit((uint8_t)*p)) {
      luaL_addchar(out, *p);
      continue;
    }
    if (*p == '0')
      push_match(m);
    else
      push_capture(m, (unsigned)(*p - '1'));
    luaL_addvalue(out);
  }
}

/* Takes the replacement from a table or a function. false or nil keeps the matched text. */
static void replace_by_asking(struct matcher *m, luaL_Buffer *out) {
  lua_State *L = m->L;
  if (lua_istable(L, 3)) {
    limits_check(); /* a chain of metatables makes no call that the hook would see */
    push_capture(m, 0);
    lua_gettable(L, 3);
  } else {
    lua_pushvalue(L, 3);
    lua_call(L, push_captures(m, 1), 1);
  }
  if (!lua_toboolean(L, -1)) {
    lua_pop(L, 1);
    push_match(m);
  }
  if (!lua_isstring(L, -1)) luaL_error(L, "invalid replacement value (a %s)", luaL_typename(L, -1));
  luaL_addvalue(out);
}

static int gsub(lua_State *L) {
  struct matcher m;
  luaL_Buffer out;
  prepare(&m, L, 1, 2, true);
  lua_Integer most = luaL_optinteger(L, 4, PTRDIFF_MAX), count = 0;
  luaL_argcheck(L, lua_isstring(L, 3) || lua_istable(L, 3) || lua_isfunction(L, 3), 3,
                "string/function/table expected");
  if (m.anchored && most > 1) most = 1;
  luaL_buffinit(L, &out);
  const char *copied = m.begin;
  for (const char *from = m.begin; count < most && search(&m, from); from = after_match(&m), count++) {
    luaL_addlstring(&out, copied, (size_t)(m.from - copied));
    if (lua_isstring(L, 3))
      replace_by_text(&m, &out);
    else
      replace_by_asking(&m, &out);
    copied = m.at.text;
  }
  luaL_addlstring(&out, copied, (size_t)(m.end - copied));
  luaL_pushresult(&out);
  lua_pushinteger(L, count);
  return 2;
}

const luaL_Reg pattern_functions[] = {{"find", find},    {"match", match}, {"gmatch", gmatch},
                                      {"gfind", gmatch}, {"gsub", gsub},   {NULL, NULL}};
