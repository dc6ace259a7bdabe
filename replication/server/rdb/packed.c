/* See packed.h. Numbers are little-endian, except for the string lengths of a ziplist.
 *
 *   listpack := bytes:u32 count:u16 (encoding data back-length)* 0xff
 *   ziplist  := bytes:u32 tail:u32 count:u16 (previous-length encoding data)* 0xff
 *   zipmap   := count:u8 (length field length padding:u8 value byte{padding})* 0xff
 *   intset   := width:u32 count:u32 number*
 *
 * The lengths that serve to walk backwards are skipped without being checked. */
#include "replication/server/rdb/packed.h"

#include <stdio.h>

#include "engine/collections/encoding.h"

#define UNKNOWN_COUNT UINT64_MAX
#define LONG_STRING_HEAD_BYTES 5u

static int malformed(const struct packed *p) {
  static const char *const problems[] = {"a listpack is malformed", "a ziplist is malformed", "a zipmap is malformed",
                                         "an intset is malformed"};
  return rdb_damaged(problems[p->format]);
}

static bool count_fits(const struct packed *p) {
  return p->rest.n || p->expected == UNKNOWN_COUNT || p->expected == p->taken;
}

int packed_open(struct packed *p, enum packed_format format, struct slice bytes) {
  static const size_t header_bytes[] = {LISTPACK_HEADER_BYTES, 10, 1, 8};
  *p = (struct packed){.format = format, .rest = bytes, .expected = UNKNOWN_COUNT};
  const uint8_t *header = rdb_take(&p->rest, header_bytes[format]);
  if (!header) return malformed(p);
  if (format == PACKED_INTSET) {
    p->width = get_u32(header);
    const bool valid = p->width == 2 || p->width == 4 || p->width == 8;
    return valid && p->rest.n == (uint64_t)p->width * get_u32(header + 4) ? DW_OK : malformed(p);
  }
  if (!p->rest.n || p->rest.data[--p->rest.n] != PACKED_END) return malformed(p);
  if (format == PACKED_ZIPMAP) return DW_OK;
  const uint16_t count = get_u16(p->rest.data - 2);
  if (count != UINT16_MAX) p->expected = count;
  return get_u32(header) == bytes.n && count_fits(p) ? DW_OK : malformed(p);
}

/* ---- items ----------------------------------------------------------------------------------------- */

static bool set_number(struct packed_item *item, int64_t number) {
  item->number = number;
  return item->is_number = true;
}

static bool take_number(struct slice *in, size_t width, struct packed_item *item) {
  const uint8_t *p = rdb_take(in, width);
  return p && set_number(item, rdb_signed(p, width));
}

static bool take_text(struct slice *in, uint64_t n, struct packed_item *item) {
  item->text = (struct slice){rdb_take(in, n), (size_t)n};
  return item->text.data != NULL;
}

static bool take_listpack_data(struct slice *in, struct packed_item *item) {
  static const uint8_t widths[] = {2, 3, 4, 8};
  const uint8_t first = *rdb_take(in, 1);
  if (first < 0x80) return set_number(item, first);
  if (first < 0xc0) return take_text(in, first & 0x3fu, item);
  if (first > 0xf0) return first <= 0xf4 && take_number(in, widths[first - 0xf1], item);
  const uint8_t *p = rdb_take(in, first == 0xf0 ? 4 : 1);
  if (!p) return false;
  if (first == 0xf0) return take_text(in, get_u32(p), item);
  const unsigned low = (first & 0x0fu) << 8 | *p;
  if (first >= 0xe0) return take_text(in, low, item);
  return set_number(item, (int64_t)low - (first & 0x10 ? 0x1000 : 0));
}

/* The back-length has 7 bits in each byte. Some servers begin it with an extra zero if all of its bits are set. */
static bool take_listpack_item(struct slice *in, struct packed_item *item) {
  const size_t before = in->n;
  if (!take_listpack_data(in, item) || !in->n) return false;
  size_t back = !in->data[0];
  for (size_t n = before - in->n; n; n >>= 7) back++;
  return rdb_take(in, back) != NULL;
}

static bool take_ziplist_item(struct slice *in, struct packed_item *item) {
  if (in->data[0] == PACKED_END || !rdb_take(in, in->data[0] == 0xfe ? 5 : 1) || !in->n) return false;
  uint64_t n;
  if (in->data[0] <= 0x80) return rdb_take_length(in, &n) == DW_OK && take_text(in, n, item);
  const uint8_t first = *rdb_take(in, 1);
  switch (first) {
  case 0xfe: return take_number(in, 1, item);
  case 0xc0: return take_number(in, 2, item);
  case 0xf0: return take_number(in, 3, item);
  case 0xd0: return take_number(in, 4, item);
  case 0xe0: return take_number(in, 8, item);
  default: return first > 0xf0 && first < 0xfe && set_number(item, first - 0xf1);
  }
}

static bool take_zipmap_item(struct slice *in, bool is_value, struct packed_item *item) {
  const uint8_t first = *rdb_take(in, 1);
  const size_t length_bytes = first == 0xfe ? 4 : 0;
  const uint8_t *p = rdb_take(in, length_bytes + is_value);
  return first != PACKED_END && p && take_text(in, length_bytes ? get_u32(p) : first, item) &&
         (!is_value || rdb_take(in, p[length_bytes]));
}

static int take_item(struct packed *p, struct packed_item *item) {
  *item = (struct packed_item){0};
  if (!p->rest.n) return malformed(p);
  const bool good = p->format == PACKED_LISTPACK  ? take_listpack_item(&p->rest, item)
                    : p->format == PACKED_ZIPLIST ? take_ziplist_item(&p->rest, item)
                    : p->format == PACKED_ZIPMAP  ? take_zipmap_item(&p->rest, p->taken % 2, item)
                                                  : take_number(&p->rest, p->width, item);
  p->taken++;
  return good && count_fits(p) ? DW_OK : malformed(p);
}

int packed_next(struct packed *p, struct packed_item *item) {
  const int rc = take_item(p, item);
  if (rc || !item->is_number) return rc;
  const int n = snprintf(item->digits, sizeof item->digits, "%lld", (long long)item->number);
  item->text = (struct slice){(const uint8_t *)item->digits, (size_t)n};
  return DW_OK;
}

int packed_next_number(struct packed *p, int64_t *number) {
  struct packed_item item;
  const int rc = take_item(p, &item);
  *number = item.number;
  return rc || item.is_number ? rc : malformed(p);
}

/* ---- writing --------------------------------------------------------------------------------------- */

/* Redis 7.0 derives the size of the back-length from the item's size, so the extra zero is required. */
static int append_item(struct buf *out, struct slice encoding, struct slice data) {
  const uint64_t n = encoding.n + data.n;
  uint8_t back[5];
  size_t size = 1;
  while (size < sizeof back && (size == 1 ? n : n + 1) >> 7 * size) size++;
  for (size_t i = 0; i < size; i++) back[i] = (uint8_t)((n >> 7 * (size - 1 - i) & 0x7f) | (i ? 0x80 : 0));
  return buf_splice(out, out->len, 0, (const struct slice[]){encoding, data, {back, size}}, 3);
}

/* Valkey 9.1 and later versions of Redis expect no extra zero. No other encoding of such a string has another size. */
bool listpack_is_ambiguous(struct slice text) {
  const uint64_t item_bytes = LONG_STRING_HEAD_BYTES + text.n;
  return item_bytes == (1u << 14) - 1 || item_bytes == (1u << 21) - 1 || item_bytes == (1u << 28) - 1;
}

int listpack_append_string(struct buf *out, struct slice text) {
  uint8_t encoding[LONG_STRING_HEAD_BYTES] = {text.n < 64 ? (uint8_t)(0x80 | text.n) : 0xf0};
  put_u32(encoding + 1, (uint32_t)text.n);
  return append_item(out, (struct slice){encoding, text.n < 64 ? 1 : sizeof encoding}, text);
}

int listpack_append_number(struct buf *out, int64_t number) {
  const bool tiny = number >= 0 && number < 0x80, small = number >= INT16_MIN && number <= INT16_MAX;
  uint8_t encoding[9] = {tiny ? (uint8_t)number : small ? 0xf1 : 0xf4};
  put_u64(encoding + 1, (uint64_t)number);
  return append_item(out, (struct slice){encoding, tiny ? 1 : small ? 3 : 9}, (struct slice){0});
}
