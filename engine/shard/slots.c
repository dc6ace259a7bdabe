/* See slots.h. */
#include "engine/shard/slots.h"

#include <stdio.h>

#include "wal/base/status.h"

/* CRC-16/XMODEM, with the polynomial 0x1021. The shifts compute the table entry of a byte. */
static uint16_t crc16(const uint8_t *bytes, size_t n) {
  unsigned crc = 0;
  for (size_t i = 0; i < n; i++) {
    unsigned x = (crc >> 8 ^ bytes[i]) & 0xff;
    x ^= x >> 4;
    crc = crc << 8 ^ x << 12 ^ x << 5 ^ x;
  }
  return (uint16_t)crc;
}

/* The hash tag is the text between the first "{" and the next "}", unless that is empty. */
uint16_t key_slot(const void *key, size_t n) {
  const uint8_t *bytes = key, *open = n ? memchr(bytes, '{', n) : NULL;
  const uint8_t *close = open ? memchr(open, '}', n - (size_t)(open - bytes)) : NULL;
  const bool has_tag = close && close > open + 1;
  return (has_tag ? crc16(open + 1, (size_t)(close - open - 1)) : crc16(bytes, n)) % SLOT_COUNT;
}

unsigned slot_set_count(const struct slot_set *s) {
  unsigned count = 0;
  for (size_t i = 0; i < sizeof s->bits; i++) count += (unsigned)__builtin_popcount(s->bits[i]);
  return count;
}

static bool take_slot(const uint8_t *text, size_t n, size_t *at, unsigned *slot) {
  const size_t start = *at;
  for (*slot = 0; *at < n && text[*at] >= '0' && text[*at] <= '9' && *slot < SLOT_COUNT; ++*at)
    *slot = *slot * 10 + (unsigned)(text[*at] - '0');
  return *at > start && *slot < SLOT_COUNT;
}

static void add_range(struct slot_set *s, unsigned first, unsigned last) {
  for (; first <= last && first % 8; first++) slot_set_add(s, first);
  const unsigned bytes = (last + 1 - first) / 8;
  memset(s->bits + first / 8, 0xff, bytes);
  for (first += 8 * bytes; first <= last; first++) slot_set_add(s, first);
}

int slot_set_parse(const void *bytes, size_t n, struct slot_set *s) {
  const uint8_t *text = bytes;
  *s = (struct slot_set){0};
  for (size_t at = 0; at < n;) {
    unsigned first, last;
    bool valid = (!at || text[at++] == ',') && take_slot(text, n, &at, &first);
    if (valid) last = first;
    if (valid && at < n && text[at] == '-') at++, valid = take_slot(text, n, &at, &last) && first <= last;
    if (!valid)
      return dw_fail(DW_INVALID, "the slots must be a list of numbers from 0 to %u and ranges, such as 0-99,512",
                     SLOT_COUNT - 1);
    add_range(s, first, last);
  }
  return DW_OK;
}

int slot_set_format(const struct slot_set *s, struct buf *out) {
  const size_t start = out->len;
  int rc = DW_OK;
  for (unsigned first = 0; rc == DW_OK && first < SLOT_COUNT; first++) {
    if (!slot_set_has(s, first)) continue;
    unsigned last = first;
    while (last + 1 < SLOT_COUNT && slot_set_has(s, last + 1)) last++;
    char text[32];
    int n = snprintf(text, sizeof text, "%s%u", out->len > start ? "," : "", first);
    if (last > first) n += snprintf(text + n, sizeof text - (size_t)n, "-%u", last);
    rc = buf_append(out, text, (size_t)n);
    first = last;
  }
  return rc;
}
