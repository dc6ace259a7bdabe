/* See encoding.h. */
#include "replication/server/rdb/encoding.h"

#include <lzf.h>
#include <pthread.h>
#include <stdio.h>

#include "wal/base/status.h"

#define LZF_GAIN 88u                    /* the highest compression ratio: 3 bytes expand to at most 264 */
#define CRC_JONES 0x95ac9329ac4bc9b5ull /* reflected */
#define INTEGER_TEXT_BYTES 16u

static uint64_t crc_table[256];

static void fill_crc_table(void) {
  for (unsigned i = 0; i < 256; i++) {
    uint64_t c = i;
    for (int bit = 0; bit < 8; bit++) c = c >> 1 ^ (c & 1 ? CRC_JONES : 0);
    crc_table[i] = c;
  }
}

uint64_t rdb_checksum(uint64_t crc, const uint8_t *p, size_t n) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, fill_crc_table);
  for (size_t i = 0; i < n; i++) crc = crc >> 8 ^ crc_table[(uint8_t)crc ^ p[i]];
  return crc;
}

int rdb_damaged(const char *problem) {
  return dw_fail(DW_CORRUPT, "the RDB data is damaged: %s", problem);
}

uint64_t rdb_unsigned(const uint8_t *p, size_t n) {
  uint64_t v = 0;
  while (n) v = v << 8 | p[--n];
  return v;
}

int64_t rdb_signed(const uint8_t *p, size_t n) {
  const uint64_t sign = 1ull << (8 * n - 1);
  return (int64_t)((rdb_unsigned(p, n) ^ sign) - sign);
}

/* A length is big-endian and has 6, 14, 32 or 64 bits. */
int rdb_take_length(struct slice *in, uint64_t *v) {
  const uint8_t *first = rdb_take(in, 1);
  if (!first) return RDB_MORE;
  if (*first > 0x81) return rdb_damaged("a length has an invalid prefix");
  const size_t more = *first == 0x81 ? 8 : *first == 0x80 ? 4 : *first >> 6;
  if (!rdb_take(in, more)) return RDB_MORE;
  *v = *first < 0x80 ? *first & 0x3f : 0;
  for (size_t i = 1; i <= more; i++) *v = *v << 8 | first[i];
  return DW_OK;
}

int rdb_take_string_head(struct slice *in, struct rdb_string_head *h) {
  *h = (struct rdb_string_head){.form = RDB_PLAIN};
  if (!in->n) return RDB_MORE;
  const uint8_t first = in->data[0];
  if (first >= 0xc0 && first <= 0xc3) h->form = *rdb_take(in, 1) == 0xc3 ? RDB_LZF : RDB_INTEGER;
  if (h->form == RDB_INTEGER) h->stored = 1u << (first & 3);
  const int rc = h->form == RDB_INTEGER ? DW_OK : rdb_take_length(in, &h->stored);
  h->size = h->stored;
  return rc || h->form != RDB_LZF ? rc : rdb_take_length(in, &h->size);
}

int rdb_take_string_body(struct slice *in, const struct rdb_string_head *h, struct buf *out) {
  if (h->form == RDB_LZF && (!h->size || h->stored > 2 * h->size || h->size > h->stored * LZF_GAIN))
    return rdb_damaged("a compressed string has an impossible size");
  const uint8_t *p = rdb_take(in, h->stored);
  if (!p) return RDB_MORE;
  out->len = 0;
  const int rc = buf_reserve(out, h->size + INTEGER_TEXT_BYTES);
  if (rc) return rc;
  if (h->form == RDB_PLAIN) return buf_append(out, p, h->stored);
  if (h->form == RDB_INTEGER) {
    out->len = (size_t)snprintf((char *)out->data, INTEGER_TEXT_BYTES, "%d", (int)rdb_signed(p, h->stored));
    return DW_OK;
  }
  out->len = lzf_decompress(p, (unsigned)h->stored, out->data, (unsigned)h->size);
  return out->len == h->size ? DW_OK : rdb_damaged("a compressed string cannot be decompressed");
}
