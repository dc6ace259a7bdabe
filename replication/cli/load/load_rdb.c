/* See load_rdb.h. Each step either reads one complete item, or returns MORE and leaves the state unchanged. */
#include "replication/cli/load/load_rdb.h"

#include <lzf.h>
#include <stdio.h>

#include "dabbawal.h"
#include "wal/base/status.h"

#define MORE DW_WOULD_BLOCK
#define HEADER_BYTES 9u
#define NEWEST_VERSION 12u
#define LZF_GAIN 88u                    /* maximum compression ratio: 3 bytes expand to at most 264 */
#define CRC_JONES 0x95ac9329ac4bc9b5ull /* reflected */

enum { TYPE_STRING = 0, FIRST_OPCODE = 240, AUX = 250, DEADLINE_MS = 252, DEADLINE_S = 253, DATABASE = 254, END = 255 };

/* The layouts ("shapes") of the entries that are skipped. s: a string; l: a length; d: a number as text; m: a
 * module's fields; a digit: that many bytes; (...): a count, then that many repetitions. An entry without a kind is
 * only a hint and is skipped silently. */
/* clang-format off */
static const struct {
  const char *kind, *shape;
} entries[256] = {
    [1] = {"list", "(s)"}, [10] = {"list", "s"}, [14] = {"list", "(s)"}, [18] = {"list", "(ls)"},
    [2] = {"set", "(s)"}, [11] = {"set", "s"}, [20] = {"set", "s"},
    [3] = {"sorted set", "(sd)"}, [5] = {"sorted set", "(s8)"}, [12] = {"sorted set", "s"}, [17] = {"sorted set", "s"},
    [4] = {"hash", "(ss)"}, [9] = {"hash", "s"}, [13] = {"hash", "s"}, [16] = {"hash", "s"},
    [24] = {"hash", "8(lss)"}, [25] = {"hash", "8s"}, /* with per-field expiry */
    /* nodes, ids and counts, then the groups with their pending entries and consumers */
    [15] = {"stream", "(ss)lll(sll(888l)(s8(88)))"},
    [19] = {"stream", "(ss)llllllll(slll(888l)(s8(88)))"},
    [21] = {"stream", "(ss)llllllll(slll(888l)(s88(88)))"},
    [7] = {"module value", "lm"}, [247] = {"module state", "lllm"}, [245] = {"function library", "s"},
    /* cluster slot sizes, idle time, access frequency, database sizes */
    [244] = {NULL, "lll"}, [248] = {NULL, "l"}, [249] = {NULL, "1"}, [251] = {NULL, "ll"},
};
/* clang-format on */

/* ---- numbers and strings ------------------------------------------------------------------------- */

struct bytes {
  const uint8_t *p;
  size_t n;
};

/* Consumes n bytes. Returns NULL if fewer are available. */
static const uint8_t *take(struct bytes *in, uint64_t n) {
  if (n > in->n) return NULL;
  in->p += n;
  in->n -= n;
  return in->p - n;
}

/* Reads a big-endian length of 6, 14, 32 or 64 bits. */
static int length(struct bytes *in, uint64_t *v) {
  const uint8_t *first = take(in, 1);
  if (!first) return MORE;
  if (*first > 0x81) return dw_fail(DW_CORRUPT, "the RDB data is damaged: invalid length prefix %#x", *first);
  const size_t more = *first == 0x81 ? 8 : *first == 0x80 ? 4 : *first >> 6;
  if (!take(in, more)) return MORE;
  *v = *first < 0x80 ? *first & 0x3f : 0;
  for (size_t i = 1; i <= more; i++) *v = *v << 8 | first[i];
  return DW_OK;
}

struct string_head {
  enum { PLAIN, INTEGER, LZF } form;
  uint64_t stored, unpacked;
};

static int string_head(struct bytes *in, struct string_head *h) {
  *h = (struct string_head){.form = PLAIN};
  if (!in->n) return MORE;
  const uint8_t first = in->p[0];
  if (first < 0xc0 || first > 0xc3) return length(in, &h->stored);
  take(in, 1);
  if (first < 0xc3) {
    *h = (struct string_head){.form = INTEGER, .stored = 1u << (first & 3)};
    return DW_OK;
  }
  h->form = LZF;
  int rc = length(in, &h->stored);
  return rc ? rc : length(in, &h->unpacked);
}

static bool too_large(const struct string_head *h) {
  return h->stored > DW_MAX_VALUE_BYTES || h->unpacked > DW_MAX_VALUE_BYTES;
}

static int string_body(struct bytes *in, const struct string_head *h, struct buf *out) {
  const uint8_t *p = take(in, h->stored);
  if (!p) return MORE;
  if (h->form == LZF && (!h->unpacked || h->unpacked > h->stored * LZF_GAIN))
    return dw_fail(DW_CORRUPT, "the RDB data is damaged: a compressed string has an impossible size");
  out->len = 0;
  int rc = buf_reserve(out, h->unpacked + 16);
  if (rc) return rc;
  if (h->form == PLAIN) return buf_append(out, p, h->stored);
  if (h->form == INTEGER) {
    const int32_t v = h->stored == 1 ? (int8_t)p[0] : h->stored == 2 ? (int16_t)get_u16(p) : (int32_t)get_u32(p);
    out->len = (size_t)snprintf((char *)out->data, 16, "%d", v);
    return DW_OK;
  }
  out->len = lzf_decompress(p, (unsigned)h->stored, out->data, (unsigned)h->unpacked);
  return out->len == h->unpacked
             ? DW_OK
             : dw_fail(DW_CORRUPT, "a compressed string is damaged, so the rest of the RDB data cannot be read");
}

/* ---- skipping ------------------------------------------------------------------------------------ */

static int skip_string(struct rdb *r, struct bytes *in) {
  struct string_head h;
  int rc = string_head(in, &h);
  if (rc == DW_OK) r->skip = h.stored;
  return rc;
}

static int skip_module_field(struct rdb *r, struct bytes *in) {
  enum { LAST, SIGNED, UNSIGNED, FLOAT, DOUBLE, STRING };
  uint64_t what = 0;
  int rc = length(in, &what);
  if (rc) return rc;
  switch (what) {
  case LAST: r->shape++; return DW_OK;
  case SIGNED:
  case UNSIGNED: return length(in, &what);
  case FLOAT: r->skip = 4; return DW_OK;
  case DOUBLE: r->skip = 8; return DW_OK;
  case STRING: return skip_string(r, in);
  default:
    return dw_fail(DW_CORRUPT,
                   "a Redis module value has a field of unknown type, so the rest of the RDB data cannot be read");
  }
}

static void enter_loop(struct rdb *r, uint64_t times) {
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

static int skip_next(struct rdb *r, struct bytes *in) {
  uint64_t n = 0;
  int rc = DW_OK;
  switch (*r->shape) {
  case 'm': return skip_module_field(r, in);
  case 's': rc = skip_string(r, in); break;
  case 'l': rc = length(in, &n); break;
  case 'd':
    if (!in->n) return MORE;
    r->skip = 1u + (in->p[0] < 253 ? in->p[0] : 0u); /* 253 and above mean NaN or infinity */
    break;
  case '(':
    rc = length(in, &n);
    if (rc == DW_OK) enter_loop(r, n);
    break;
  case ')':
    if (--r->loops[r->depth - 1].left)
      r->shape = r->loops[r->depth - 1].begin;
    else
      r->depth--;
    break;
  default: r->skip = (uint64_t)(*r->shape - '0');
  }
  if (rc == DW_OK) r->shape++;
  return rc;
}

/* ---- entries ------------------------------------------------------------------------------------- */

bool rdb_begins(const uint8_t *p, size_t n) {
  if (n <= HEADER_BYTES || (memcmp(p, "REDIS0", 6) != 0 && memcmp(p, "VALKEY", 6) != 0)) return false;
  for (size_t i = 6; i < HEADER_BYTES; i++)
    if (p[i] < '0' || p[i] > '9') return false;
  return p[HEADER_BYTES] >= AUX; /* a text file would not continue with such a byte */
}

static int header(struct rdb *r, struct bytes *in) {
  const uint8_t *p = take(in, HEADER_BYTES);
  if (!p) return MORE;
  for (size_t i = 6; i < HEADER_BYTES; i++) r->version = 10 * r->version + (p[i] & 15u);
  if (r->version > NEWEST_VERSION)
    return dw_fail(DW_UNSUPPORTED,
                   "RDB version %u is not supported (the newest supported is %u); load an append-only file written "
                   "with aof-use-rdb-preamble no instead",
                   r->version, NEWEST_VERSION);
  for (unsigned i = 0; i < 256; i++) {
    uint64_t c = i;
    for (int bit = 0; bit < 8; bit++) c = c >> 1 ^ (c & 1 ? CRC_JONES : 0);
    r->crc_table[i] = c;
  }
  r->state = RDB_ENTRY;
  return DW_OK;
}

static int deadline(struct rdb *r, struct bytes *in) {
  const uint8_t *p = take(in, r->type == DEADLINE_MS ? 8 : 4);
  if (!p) return MORE;
  const int64_t ms = r->type == DEADLINE_MS ? (int64_t)get_u64(p) : (int64_t)get_u32(p) * 1000;
  r->deadline_ms = ms > 0 ? (uint64_t)ms : 1;
  return DW_OK;
}

static int entry(struct rdb *r, struct bytes *in) {
  const uint8_t *type = take(in, 1);
  if (!type) return MORE;
  r->type = *type;
  if (*type == DEADLINE_MS || *type == DEADLINE_S) return deadline(r, in);
  if (*type == DATABASE) {
    uint64_t db = 0;
    int rc = length(in, &db);
    return rc ? rc : r->sink.database(r->sink.arg, db);
  }
  if (*type == END) {
    r->state = r->version >= 5 ? RDB_CHECKSUM : RDB_DONE;
    return DW_OK;
  }
  if (*type != TYPE_STRING && *type != AUX && !entries[*type].shape)
    return dw_fail(DW_UNSUPPORTED, "unknown RDB entry type %u; the rest of the dump cannot be read", *type);
  if (*type < FIRST_OPCODE || *type == AUX) {
    r->state = RDB_KEY;
    return DW_OK;
  }
  r->shape = entries[*type].shape;
  return entries[*type].kind ? r->sink.other(r->sink.arg, entries[*type].kind, NULL) : DW_OK;
}

static int key(struct rdb *r, struct bytes *in) {
  struct string_head h;
  int rc = string_head(in, &h);
  if (rc == DW_OK)
    rc = too_large(&h)
             ? dw_fail(DW_UNSUPPORTED, "a key name in the RDB data is larger than 64 MiB, which is not supported")
             : string_body(in, &h, &r->key);
  if (rc == DW_OK) r->state = RDB_VALUE;
  return rc;
}

static bool is(const struct buf *b, const char *text) {
  return b->len == strlen(text) && memcmp(b->data, text, b->len) == 0;
}

static int string_value(struct rdb *r, struct bytes *in) {
  struct string_head h;
  int rc = string_head(in, &h);
  if (rc) return rc;
  if (too_large(&h)) {
    r->skip = h.stored;
    return r->sink.other(r->sink.arg, "string of more than 64 MiB", &r->key);
  }
  rc = string_body(in, &h, &r->value);
  if (rc) return rc;
  if (r->type == TYPE_STRING) return r->sink.string(r->sink.arg, &r->key, &r->value, r->deadline_ms);
  if (is(&r->key, "aof-base") || is(&r->key, "aof-preamble")) r->of_aof |= is(&r->value, "1");
  return DW_OK;
}

static int value(struct rdb *r, struct bytes *in) {
  r->shape = entries[r->type].shape;
  int rc = r->shape ? r->sink.other(r->sink.arg, entries[r->type].kind, &r->key) : string_value(r, in);
  if (rc) return rc;
  r->deadline_ms = 0;
  r->state = RDB_ENTRY;
  return DW_OK;
}

static int checksum(struct rdb *r, struct bytes *in) {
  const uint8_t *p = take(in, 8);
  if (!p) return MORE;
  if (get_u64(p) && get_u64(p) != r->crc)
    return dw_fail(DW_CORRUPT, "the RDB checksum does not match, so the data that was loaded may be damaged");
  r->state = RDB_DONE;
  return DW_OK;
}

static int step(struct rdb *r, struct bytes *in) {
  if (r->skip) {
    const uint64_t n = r->skip < in->n ? r->skip : in->n;
    r->skip -= n;
    return n && take(in, n) ? DW_OK : MORE;
  }
  if (r->shape && *r->shape) return skip_next(r, in);
  switch (r->state) {
  case RDB_HEADER: return header(r, in);
  case RDB_ENTRY: return entry(r, in);
  case RDB_KEY: return key(r, in);
  case RDB_VALUE: return value(r, in);
  default: return checksum(r, in);
  }
}

int rdb_feed(struct rdb *r, const uint8_t *data, size_t n, size_t *used) {
  struct bytes in = {data, n};
  for (*used = 0; r->state != RDB_DONE;) {
    int rc = step(r, &in);
    if (rc) return rc == MORE ? DW_OK : rc;
    for (; *used < n - in.n; ++*used) r->crc = r->crc >> 8 ^ r->crc_table[(uint8_t)r->crc ^ data[*used]];
  }
  return DW_OK;
}

void rdb_free(struct rdb *r) {
  buf_free(&r->key);
  buf_free(&r->value);
}
