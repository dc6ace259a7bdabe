/* See file_reader.h. Each step either reads one complete part, or returns RDB_MORE and leaves the state unchanged. */
#include "replication/server/rdb/file_reader.h"

#include "engine/collections/encoding.h"
#include "wal/base/status.h"

#define HEADER_BYTES 9u

enum { FIRST_OPCODE = 240, METADATA = 243, AUX = 250, DEADLINE_MS = 252, DEADLINE_S = 253, DATABASE = 254, END = 255 };

static bool is(struct slice s, const char *text) {
  return slice_equal(s, (struct slice){(const uint8_t *)text, strlen(text)});
}

static int on_item(void *arg, const struct rdb_item *item) {
  struct rdb_file *f = arg;
  const struct slice key = buf_slice(&f->key);
  if (f->type == AUX && item->kind == RDB_STRING && (is(key, "aof-base") || is(key, "aof-preamble")))
    f->of_aof |= is(item->value, "1");
  return f->has_key || item->kind == RDB_REFUSED || item->kind == RDB_FUNCTION ? f->item(f->arg, item) : DW_OK;
}

/* Valkey 9.2 can compress a whole dump. It then begins with "VCS", the version 1 and the number of the codec. */
static bool is_compressed(const uint8_t *p, size_t n) {
  return n >= 4 && memcmp(p, "VCS\1", 4) == 0;
}

bool rdb_file_begins(const uint8_t *p, size_t n) {
  if (is_compressed(p, n)) return true;
  if (n <= HEADER_BYTES || (memcmp(p, "REDIS0", 6) != 0 && memcmp(p, "VALKEY", 6) != 0)) return false;
  for (size_t i = 6; i < HEADER_BYTES; i++)
    if (p[i] < '0' || p[i] > '9') return false;
  return p[HEADER_BYTES] >= AUX; /* a text file would not continue with such a byte */
}

static int read_header(struct rdb_file *f, struct slice *in) {
  const uint8_t *p = rdb_take(in, HEADER_BYTES);
  if (!p) return RDB_MORE;
  if (is_compressed(p, HEADER_BYTES))
    return dw_fail(DW_UNSUPPORTED,
                   "Valkey has compressed the whole dump%s, which is not supported; run CONFIG SET rdbcompression yes "
                   "there, and save the dump again",
                   p[4] == 1 ? " with LZ4" : "");
  for (size_t i = 6; i < HEADER_BYTES; i++) f->version = 10 * f->version + (p[i] & 15u);
  f->value = (struct rdb_value){.sink = on_item, .arg = f, .valkey = p[0] == 'V'};
  f->state = RDB_AT_ENTRY;
  return DW_OK;
}

static int read_deadline(struct rdb_file *f, struct slice *in) {
  const uint8_t *p = rdb_take(in, f->type == DEADLINE_MS ? 8 : 4);
  if (!p) return RDB_MORE;
  const int64_t ms = f->type == DEADLINE_MS ? (int64_t)get_u64(p) : (int64_t)get_u32(p) * 1000;
  f->deadline_ms = ms > 0 ? (uint64_t)ms : 1;
  return DW_OK;
}

static int read_entry(struct rdb_file *f, struct slice *in) {
  const uint8_t *type = rdb_take(in, 1);
  if (!type) return RDB_MORE;
  f->type = *type;
  if (*type == DEADLINE_MS || *type == DEADLINE_S) return read_deadline(f, in);
  if (*type == DATABASE) {
    uint64_t db = 0;
    const int rc = rdb_take_length(in, &db);
    return rc ? rc : f->database(f->arg, db);
  }
  if (*type == END) {
    f->state = f->version >= 5 ? RDB_AT_CHECKSUM : RDB_DONE;
    return DW_OK;
  }
  f->has_metadata |= *type == METADATA && !f->value.valkey;
  f->state = *type < FIRST_OPCODE || *type == AUX ? RDB_AT_KEY : RDB_AT_VALUE;
  return f->state == RDB_AT_KEY ? DW_OK : rdb_value_begin(&f->value, *type);
}

static int read_key(struct rdb_file *f, struct slice *in) {
  struct rdb_string_head head;
  int rc = rdb_take_string_head(in, &head);
  if (rc == DW_OK && head.size > DW_MAX_VALUE_BYTES)
    rc = dw_fail(DW_UNSUPPORTED, "a key name in the RDB data is larger than 64 MiB, which is not supported");
  if (rc || (rc = rdb_take_string_body(in, &head, &f->key))) return rc;
  f->state = RDB_AT_VALUE;
  f->has_key = f->type != AUX;
  if (f->has_metadata) rc = on_item(f, &(struct rdb_item){.kind = RDB_OMITTED, .what = "metadata of a module"});
  f->has_metadata = false;
  return rc ? rc : rdb_value_begin(&f->value, f->has_key ? f->type : RDB_TYPE_STRING);
}

static int read_value(struct rdb_file *f, struct slice *in) {
  const int rc = rdb_value_feed(&f->value, in);
  if (rc) return rc;
  if (f->has_key) f->deadline_ms = 0;
  f->has_key = false;
  f->state = RDB_AT_ENTRY;
  return DW_OK;
}

static int read_checksum(struct rdb_file *f, struct slice *in) {
  const uint8_t *p = rdb_take(in, 8);
  if (!p) return RDB_MORE;
  if (get_u64(p) && get_u64(p) != f->crc)
    return dw_fail(DW_CORRUPT, "the RDB checksum does not match, so the data that was loaded may be damaged");
  f->state = RDB_DONE;
  return DW_OK;
}

static int step(struct rdb_file *f, struct slice *in) {
  switch (f->state) {
  case RDB_AT_HEADER: return read_header(f, in);
  case RDB_AT_ENTRY: return read_entry(f, in);
  case RDB_AT_KEY: return read_key(f, in);
  case RDB_AT_VALUE: return read_value(f, in);
  default: return read_checksum(f, in);
  }
}

int rdb_file_feed(struct rdb_file *f, const uint8_t *data, size_t n, size_t *used) {
  struct slice in = {data, n};
  int rc = DW_OK;
  for (*used = 0; rc == DW_OK && f->state != RDB_DONE;) {
    const bool keeps_progress = f->state == RDB_AT_VALUE;
    rc = step(f, &in);
    if (rc && !keeps_progress) break;
    f->crc = rdb_checksum(f->crc, data + *used, n - in.n - *used);
    *used = n - in.n;
  }
  return rc == RDB_MORE ? DW_OK : rc;
}

void rdb_file_free(struct rdb_file *f) {
  buf_free(&f->key);
  rdb_value_free(&f->value);
}
