/* See value_reader.h. The layout of each type is a string, its "shape". The reader handles one character at a time,
 * either completely or, if the input is too short, not at all.
 *
 *   s  a string              l  a length                   1 4 8  a little-endian number of that many bytes
 *   x  a string, skipped     d  a score as text            i      a stream ID, as two numbers
 *   m  a module's fields     a  an element of an array     ?      a length, if the latest number is not 0
 *   (  a count, and that many repetitions of everything up to the matching )
 *   [  the same, but the count is the number before the latest one
 *
 * A capital letter reads nothing. It turns the latest strings and numbers into items. */
#include "replication/server/rdb/value_reader.h"

#include <math.h>
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "replication/server/rdb/packed.h"
#include "wal/base/status.h"

struct rdb_layout {
  const char *shape;
  uint8_t type;
  enum packed_format packing;
  const char *refused; /* what the value is, if it is never stored */
};

#define STREAM(consumer_times, after_consumers)                                                                        \
  "(ssN)llllllllS(slllG(i8lP)(s" consumer_times "(iA))" after_consumers "U)"
#define PRODUCERS "ll(Ix(xll))ll"

/* clang-format off */
static const struct rdb_layout layouts[256] = {
    [RDB_TYPE_STRING] = {"sB", VALUE_BYTES, 0, NULL},

    [RDB_TYPE_LIST] = {"(sE)", VALUE_LIST, 0, NULL},
    [10] = {"sK", VALUE_LIST, PACKED_ZIPLIST, NULL},
    [14] = {"(sK)", VALUE_LIST, PACKED_ZIPLIST, NULL},
    [18] = {"(lsQ)", VALUE_LIST, PACKED_LISTPACK, NULL},

    [RDB_TYPE_SET] = {"(sE)", VALUE_SET, 0, NULL},
    [11] = {"sK", VALUE_SET, PACKED_INTSET, NULL},
    [20] = {"sK", VALUE_SET, PACKED_LISTPACK, NULL},

    [3] = {"(sdE)", VALUE_ZSET, 0, NULL},
    [RDB_TYPE_ZSET] = {"(s8E)", VALUE_ZSET, 0, NULL},
    [12] = {"sK", VALUE_ZSET, PACKED_ZIPLIST, NULL},
    [17] = {"sK", VALUE_ZSET, PACKED_LISTPACK, NULL},

    [RDB_TYPE_HASH] = {"(ssE)", VALUE_HASH, 0, NULL},
    [9] = {"sK", VALUE_HASH, PACKED_ZIPMAP, NULL},
    [13] = {"sK", VALUE_HASH, PACKED_ZIPLIST, NULL},
    [16] = {"sK", VALUE_HASH, PACKED_LISTPACK, NULL},
    /* Each field has an expiry time or 0. In type 24, it is 1 more than the distance from the earliest one. */
    [22] = {"(lssT)", VALUE_HASH, 0, NULL},
    [23] = {"sL", VALUE_HASH, PACKED_LISTPACK, NULL},
    [24] = {"8M(lssT)", VALUE_HASH, 0, NULL},
    [25] = {"8sL", VALUE_HASH, PACKED_LISTPACK, NULL},
    /* Redis 8.10 keeps the field names in a template (template_reader.c). */
    [29] = {"lY", VALUE_HASH, 0, NULL},
    [30] = {"sJ", VALUE_HASH, 0, NULL},
    [31] = {"lW", VALUE_HASH, 0, NULL},
    [32] = {"lO[sZ)", VALUE_HASH, 0, NULL},
    [242] = {"lD(sH)", 0, 0, NULL},

    [15] = {"(ssN)lllR(sllF(i8lP)(s8C(iA))U)", VALUE_STREAM, 0, NULL},
    [RDB_TYPE_STREAM] = {STREAM("8C", ""), VALUE_STREAM, 0, NULL},
    [21] = {STREAM("8C8", ""), VALUE_STREAM, 0, NULL},
    [26] = {STREAM("8C8", "") PRODUCERS, VALUE_STREAM, 0, NULL},
    [27] = {STREAM("8C8", "(i)W") PRODUCERS, VALUE_STREAM, 0, NULL},

    [245] = {"sX", 0, 0, NULL},

    [7] = {"lm", 0, 0, "module value"},
    [28] = {"ll?[la)", 0, 0, "Redis array"},
    [247] = {"lllm", 0, 0, "module state"},

    /* The metadata that modules attach to the next key, slot sizes, idle time, access frequency, database sizes. */
    [243] = {"(4m)", 0, 0, NULL}, [244] = {"lll", 0, 0, NULL}, [248] = {"l", 0, 0, NULL}, [249] = {"1", 0, 0, NULL},
    [251] = {"ll", 0, 0, NULL},
};
/* The numbers from 22 to 243 in Valkey's versions. */
static const struct rdb_layout valkey_layouts[244] = {
    [RDB_TYPE_VALKEY_HASH] = {"(ss8V)", VALUE_HASH, 0, NULL}, /* each field has an expiry time or -1 */
    [23] = {"(x(xx))", 0, 0, "Valkey path hash"},
    [243] = {"x(ll)", 0, 0, "slot migration in progress"},
};
/* clang-format on */

int rdb_value_begin(struct rdb_value *r, uint8_t type) {
  const bool differs = r->valkey && type >= 22 && type <= 243;
  r->layout = differs ? &valkey_layouts[type] : &layouts[type];
  if (!r->layout->shape) return dw_fail(DW_UNSUPPORTED, "the RDB type %u is unknown", type);
  r->shape = r->layout->shape;
  r->refused = false;
  r->earliest_ms = 1;
  r->templates.has_own = false;
  r->stream.count = 0;
  r->stream.first_id = r->stream.last_id = STREAM_MIN_ID;
  return r->layout->refused ? rdb_value_refuse(r, r->layout->refused) : DW_OK;
}

void rdb_value_free(struct rdb_value *r) {
  buf_free(&r->strings[0]);
  buf_free(&r->strings[1]);
  buf_free(&r->stream.strings);
  buf_free(&r->stream.group);
  buf_free(&r->stream.pending);
  hash_index_free(&r->templates.by_id);
  buf_free(&r->templates.names);
}

/* ---- items ----------------------------------------------------------------------------------------- */

int rdb_value_emit(struct rdb_value *r, struct rdb_item *item) {
  item->type = r->layout->type;
  return r->refused ? DW_OK : r->sink(r->arg, item);
}

int rdb_value_refuse(struct rdb_value *r, const char *what) {
  const int rc = rdb_value_emit(r, &(struct rdb_item){.kind = RDB_REFUSED, .what = what});
  r->refused = true;
  return rc;
}

int rdb_value_emit_element(struct rdb_value *r, struct rdb_item item) {
  if (isnan(item.score)) return rdb_damaged("a score is not a number");
  if (item.deadline_ms > DW_MAX_DEADLINE_MS) return rdb_damaged("a hash field has an invalid expiry time");
  if (item.element.n > (r->layout->type == VALUE_LIST ? COLLECTION_VALUE_BYTES : COLLECTION_MEMBER_BYTES) ||
      item.value.n > COLLECTION_VALUE_BYTES)
    return rdb_value_refuse(r, RDB_ELEMENT_TOO_LARGE);
  item.kind = RDB_ELEMENT;
  return rdb_value_emit(r, &item);
}

static int emit_latest_field(struct rdb_value *r, uint64_t deadline_ms) {
  return rdb_value_emit_element(r, (struct rdb_item){.element = buf_slice(&r->strings[1]),
                                                     .value = buf_slice(&r->strings[0]),
                                                     .deadline_ms = deadline_ms});
}

static int emit_latest(struct rdb_value *r) {
  double score = 0;
  if (r->layout->type == VALUE_HASH) return emit_latest_field(r, 0);
  if (r->layout->type == VALUE_ZSET) memcpy(&score, &r->numbers[0], sizeof score);
  return rdb_value_emit_element(r, (struct rdb_item){.element = buf_slice(&r->strings[0]), .score = score});
}

static double parse_score(struct slice text) { /* NaN if it is not a number */
  char copy[256], *end;
  if (!text.n || text.n >= sizeof copy) return NAN;
  memcpy(copy, text.data, text.n);
  copy[text.n] = 0;
  const double score = strtod(copy, &end);
  return end == copy + text.n ? score : (double)NAN;
}

static int emit_packed(struct rdb_value *r, bool with_ttls) {
  const uint8_t type = r->layout->type;
  struct packed p;
  int rc = packed_open(&p, r->layout->packing, buf_slice(&r->strings[0]));
  while (rc == DW_OK && p.rest.n && !r->refused) {
    struct packed_item first, second = {0};
    int64_t deadline_ms = 0;
    rc = packed_next(&p, &first);
    if (rc == DW_OK && (type == VALUE_HASH || type == VALUE_ZSET)) rc = packed_next(&p, &second);
    if (rc == DW_OK && with_ttls) rc = packed_next_number(&p, &deadline_ms);
    if (rc) return rc;
    struct rdb_item item = {.element = first.text, .deadline_ms = (uint64_t)deadline_ms};
    if (type == VALUE_ZSET) item.score = parse_score(second.text);
    if (type == VALUE_HASH) item.value = second.text;
    rc = rdb_value_emit_element(r, item);
  }
  return rc;
}

static int act(struct rdb_value *r, char action) {
  enum { PLAIN_NODE = 1, PACKED_NODE = 2 };
  const uint64_t number = r->numbers[0];
  switch (action) {
  case 'B': return rdb_value_emit(r, &(struct rdb_item){.kind = RDB_STRING, .value = buf_slice(&r->strings[0])});
  case 'E': return emit_latest(r);
  case 'K': return emit_packed(r, false);
  case 'L': return emit_packed(r, true);
  case 'Q':
    return number == PLAIN_NODE    ? emit_latest(r)
           : number == PACKED_NODE ? emit_packed(r, false)
                                   : rdb_damaged("a list has a node of an unknown kind");
  case 'M': r->earliest_ms = number; return DW_OK;
  case 'T': return emit_latest_field(r, number ? r->earliest_ms + number - 1 : 0);
  case 'V': return emit_latest_field(r, number == UINT64_MAX ? 0 : number ? number : 1);
  case 'X': return rdb_value_emit(r, &(struct rdb_item){.kind = RDB_FUNCTION, .value = buf_slice(&r->strings[0])});
  default: return (r->layout->type == VALUE_STREAM ? rdb_stream_action : rdb_template_action)(r, action);
  }
}

/* ---- strings and numbers --------------------------------------------------------------------------- */

static int push_number(struct rdb_value *r, uint64_t number) {
  memmove(r->numbers + 1, r->numbers, sizeof r->numbers - sizeof *r->numbers);
  r->numbers[0] = number;
  return DW_OK;
}

static int read_length(struct rdb_value *r, struct slice *in) {
  uint64_t n = 0;
  const int rc = rdb_take_length(in, &n);
  return rc ? rc : push_number(r, n);
}

static int read_string(struct rdb_value *r, struct slice *in, bool keep) {
  struct rdb_string_head head;
  int rc = rdb_take_string_head(in, &head);
  if (rc == DW_OK && keep && head.size > DW_MAX_VALUE_BYTES)
    rc = rdb_value_refuse(r, r->layout->type == VALUE_BYTES ? "string of more than 64 MiB" : RDB_ELEMENT_TOO_LARGE);
  if (rc) return rc;
  if (!keep || r->refused) {
    r->skip = head.stored;
    return DW_OK;
  }
  if ((rc = rdb_take_string_body(in, &head, &r->strings[1]))) return rc;
  const struct buf latest = r->strings[1];
  r->strings[1] = r->strings[0];
  r->strings[0] = latest;
  r->bytes += latest.len;
  return DW_OK;
}

static int read_text_score(struct rdb_value *r, struct slice *in) {
  enum { NOT_A_NUMBER = 253, PLUS_INFINITY, MINUS_INFINITY };
  uint64_t bits;
  const uint8_t *n = rdb_take(in, 1);
  if (!n || (*n < NOT_A_NUMBER && !rdb_take(in, *n))) return RDB_MORE;
  const double score = *n == PLUS_INFINITY    ? HUGE_VAL
                       : *n == MINUS_INFINITY ? -HUGE_VAL
                                              : parse_score((struct slice){n + 1, *n == NOT_A_NUMBER ? 0u : *n});
  memcpy(&bits, &score, sizeof bits);
  return push_number(r, bits);
}

static int read_fixed(struct rdb_value *r, struct slice *in, size_t n) {
  const uint8_t *p = rdb_take(in, n);
  if (!p) return RDB_MORE;
  if (n != RDB_ID_BYTES) return push_number(r, rdb_unsigned(p, n));
  push_number(r, get_big_endian(p, 8));
  return push_number(r, get_big_endian(p + 8, 8));
}

/* ---- what is only skipped -------------------------------------------------------------------------- */

static int skip_module_field(struct rdb_value *r, struct slice *in) {
  enum { LAST, SIGNED, UNSIGNED, FLOAT, DOUBLE, STRING };
  uint64_t kind = 0;
  const int rc = rdb_take_length(in, &kind);
  if (rc) return rc;
  switch (kind) {
  case LAST: r->shape++; return DW_OK;
  case SIGNED:
  case UNSIGNED: return read_length(r, in);
  case FLOAT: return read_fixed(r, in, 4);
  case DOUBLE: return read_fixed(r, in, 8);
  case STRING: return read_string(r, in, false);
  default: return rdb_damaged("a module's data has a field of an unknown kind");
  }
}

static int skip_array_element(struct rdb_value *r, struct slice *in) {
  enum { STRING, INTEGER, FLOAT, SHORT_STRING };
  uint64_t kind = 0;
  const int rc = rdb_take_length(in, &kind);
  if (rc || kind > SHORT_STRING) return rc ? rc : rdb_damaged("an array has an element of an unknown kind");
  return kind == INTEGER || kind == FLOAT ? read_fixed(r, in, 8) : read_string(r, in, false);
}

/* ---- shapes ---------------------------------------------------------------------------------------- */

static void enter_loop(struct rdb_value *r, uint64_t times) {
  if (times) {
    r->loops[r->depth].begin = r->shape;
    r->loops[r->depth++].left = times;
    return;
  }
  for (int open = 1; open;) {
    r->shape++;
    open += (*r->shape == '(') - (*r->shape == ')');
  }
}

static int step(struct rdb_value *r, struct slice *in) {
  int rc = DW_OK;
  switch (*r->shape) {
  case 'm': return skip_module_field(r, in);
  case 'a': rc = skip_array_element(r, in); break;
  case 's':
  case 'x': rc = read_string(r, in, *r->shape == 's'); break;
  case 'l': rc = read_length(r, in); break;
  case '?': rc = r->numbers[0] ? rdb_take_length(in, &(uint64_t){0}) : DW_OK; break;
  case 'd': rc = read_text_score(r, in); break;
  case 'i': rc = read_fixed(r, in, RDB_ID_BYTES); break;
  case '1':
  case '4':
  case '8': rc = read_fixed(r, in, (size_t)(*r->shape - '0')); break;
  case '(':
    if ((rc = read_length(r, in)) == DW_OK) enter_loop(r, r->numbers[0]);
    break;
  case '[': enter_loop(r, r->numbers[1]); break;
  case ')':
    if (--r->loops[r->depth - 1].left)
      r->shape = r->loops[r->depth - 1].begin;
    else
      r->depth--;
    break;
  default: rc = r->refused ? DW_OK : act(r, *r->shape);
  }
  if (rc == DW_OK) r->shape++;
  return rc;
}

int rdb_value_feed(struct rdb_value *r, struct slice *in) {
  for (;;) {
    const uint64_t skipped = r->skip < in->n ? r->skip : in->n;
    if (skipped) rdb_take(in, skipped);
    if ((r->skip -= skipped)) return RDB_MORE;
    if (!*r->shape) return rdb_value_emit(r, &(struct rdb_item){.kind = RDB_END});
    if (r->max_bytes && r->bytes > r->max_bytes)
      return dw_fail(DW_INVALID, "the value has more than %llu bytes", (unsigned long long)r->max_bytes);
    struct slice rest = *in;
    const int rc = step(r, &rest);
    if (rc) return rc;
    *in = rest;
  }
}
