/* See split_string.h. The count is the number of pieces, and all pieces but the last one are full.
 *
 *   'p' number:u32 -> bytes */
#include "engine/collections/split_string.h"

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/conditional/conditional_write.h"
#include "wal/base/minmax.h"

#define PIECE_KEY_BYTES 5u

_Thread_local struct split_reads split_reads;

static struct slice piece_key(uint64_t number, uint8_t out[PIECE_KEY_BYTES]) {
  out[0] = RECORD_PIECE;
  put_big_endian(out + 1, number, PIECE_KEY_BYTES - 1);
  return (struct slice){out, PIECE_KEY_BYTES};
}

bool split_string_parse_key(struct slice key, int64_t *offset) {
  if (key.n != PIECE_KEY_BYTES || key.data[0] != RECORD_PIECE) return false;
  *offset = (int64_t)(get_big_endian(key.data + 1, PIECE_KEY_BYTES - 1) * PIECE_BYTES);
  return true;
}

/* ---- reading --------------------------------------------------------------------------------------- */

int split_string_damaged(void) {
  return collection_damaged(&(struct collection){.type = VALUE_SPLIT});
}

int split_string_parse(const struct value_head *head, const void *metadata, size_t n, struct split_string *out) {
  struct collection c = {0};
  const int rc = collection_parse(&c, head, &(struct slice){metadata, n});
  if (rc) return rc;
  *out = (struct split_string){.id_n = c.id_n, .length = (size_t)c.bytes};
  memcpy(out->id, c.id, sizeof c.id);
  return FOUND_SPLIT_STRING;
}

static size_t offset_in(size_t length, long long offset) {
  return (size_t)(offset >= 0 ? offset : offset < -(long long)length ? 0 : (long long)length + offset);
}

/* Returns the end of the needed bytes, and sets *from to the start of their first piece. */
static size_t needed_range(const struct split_string *s, size_t *from) {
  *from = 0;
  if (split_reads.need != SPLIT_RANGE) return split_reads.need == SPLIT_WHOLE ? s->length : 0;
  *from = offset_in(s->length, split_reads.first) / PIECE_BYTES * PIECE_BYTES;
  return least(offset_in(s->length, split_reads.last), s->length - 1) + 1;
}

size_t split_string_needed_bytes(const struct split_string *s) {
  size_t from;
  const size_t end = needed_range(s, &from);
  return end > from ? end - from : 0;
}

struct gap {
  uint8_t *data;
  size_t n;
};

static int fill_gap(void *gap, const char *piece, size_t n) {
  const struct gap *g = gap;
  if (n < g->n) return split_string_damaged();
  memcpy(g->data, piece, g->n);
  return DW_OK;
}

int split_string_read(const struct split_string *s, piece_reader_fn read, void *source, struct buf *out) {
  uint8_t key[1 + COLLECTION_ID_BYTES + PIECE_KEY_BYTES] = {NS_ELEMENTS};
  size_t at;
  const size_t end = needed_range(s, &at);
  memcpy(key + 1, s->id, s->id_n);
  out->len = 0;
  int rc = buf_reserve(out, at < end ? s->length : 1);
  for (; rc == DW_OK && at < end; at += PIECE_BYTES) {
    const size_t klen = 1 + s->id_n + piece_key(at / PIECE_BYTES, key + 1 + s->id_n).n;
    rc = read(source, key, klen, fill_gap, &(struct gap){out->data + at, least(PIECE_BYTES, end - at)});
  }
  if (rc == DW_OK && split_reads.need == SPLIT_WHOLE) out->len = s->length;
  return rc;
}

/* ---- writing --------------------------------------------------------------------------------------- */

int split_string_append(struct collection *c, struct slice bytes) {
  int rc = DW_OK;
  c->large = true;
  while (rc == DW_OK && bytes.n) {
    uint8_t room[PIECE_KEY_BYTES];
    const struct slice key = piece_key(c->bytes / PIECE_BYTES, room);
    const size_t used = c->bytes % PIECE_BYTES, added = least(PIECE_BYTES - used, bytes.n);
    struct slice parts[] = {{0}, {bytes.data, added}};
    if (used) rc = records_get(c, key, &parts[0]);
    if (rc == DW_NOT_FOUND || (rc == DW_OK && parts[0].n != used)) return collection_damaged(c);
    if (rc == DW_OK) rc = records_put(c, key, parts, 2);
    c->count += !used;
    c->bytes += added;
    bytes = (struct slice){bytes.data + added, bytes.n - added};
  }
  return rc;
}

int split_string_put(const struct keyspace *k, uint8_t ns, struct slice key, struct slice value, uint64_t deadline_ms) {
  struct collection c;
  collection_init(&c, k, ns, key, VALUE_SPLIT);
  c.may_stage = true;
  c.deadline_ms = deadline_ms;
  int rc = write_view_require_feature(k->log, k->out, BLOCK_FEATURE_SPLIT_STRINGS);
  if (rc == DW_OK) rc = split_string_append(&c, value);
  if (rc == DW_OK) rc = collection_save(&c, DID_SPLIT);
  collection_close(&c);
  return rc;
}
