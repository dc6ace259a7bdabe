#include "replication/server/text/input_encoding.h"

#include "wal/base/status.h"

#define HEAD_BYTES 16u

static bool is_ascii_text(uint8_t c) {
  return (c >= 0x20 && c < 0x7f) || c == '\t' || c == '\n' || c == '\r';
}

/* Returns whether the bytes look like ASCII text in UTF-16. `zero` is the index of the zero byte in each pair. */
static bool ascii_pairs(const uint8_t *p, size_t n, size_t zero) {
  for (size_t i = 0; i < n; i++)
    if (i % 2 == zero ? p[i] != 0 : !is_ascii_text(p[i])) return false;
  return true;
}

static const struct {
  const char *bytes;
  size_t n;
  enum encoding encoding;
} marks[] = {
    {"\xff\xfe\0\0", 4, ENCODING_UTF32}, /* first, because it starts with the UTF-16LE mark */
    {"\0\0\xfe\xff", 4, ENCODING_UTF32}, {"\xef\xbb\xbf", 3, ENCODING_BYTES},
    {"\xff\xfe", 2, ENCODING_UTF16_LE},  {"\xfe\xff", 2, ENCODING_UTF16_BE},
};

/* Sets *mark to the length of the byte-order mark. Returns ENCODING_UNKNOWN if more bytes are needed. */
static enum encoding find_encoding(const uint8_t *p, size_t n, bool end, size_t *mark) {
  *mark = 0;
  for (size_t i = 0; i < sizeof marks / sizeof *marks; i++) {
    size_t has = n < marks[i].n ? n : marks[i].n;
    if (memcmp(p, marks[i].bytes, has) != 0) continue;
    if (has == marks[i].n) {
      *mark = has;
      return marks[i].encoding;
    }
    if (!end) return ENCODING_UNKNOWN;
  }
  size_t looked = n < HEAD_BYTES ? n : HEAD_BYTES;
  bool little = ascii_pairs(p, looked, 1), big = ascii_pairs(p, looked, 0);
  if (!little && !big) return ENCODING_BYTES;
  if (!end && looked < HEAD_BYTES) return ENCODING_UNKNOWN;
  if (looked < 4 || looked % 2) return ENCODING_BYTES;
  return little ? ENCODING_UTF16_LE : ENCODING_UTF16_BE;
}

static size_t put_utf8(uint8_t *p, uint32_t c) {
  if (c < 0x80) {
    p[0] = (uint8_t)c;
    return 1;
  }
  size_t n = c < 0x800 ? 2 : c < 0x10000 ? 3 : 4;
  for (size_t i = n - 1; i > 0; i--, c >>= 6) p[i] = (uint8_t)(0x80 | (c & 0x3f));
  p[0] = (uint8_t)(c | (n == 2 ? 0xc0 : n == 3 ? 0xe0 : 0xf0));
  return n;
}

static int not_utf16(const struct decoder *d) {
  return dw_fail(DW_CORRUPT, "it begins as UTF-16, but is not at byte %llu", (unsigned long long)d->at);
}

static int take_unit(struct decoder *d, uint32_t unit) {
  bool low = unit >= 0xdc00 && unit < 0xe000;
  if (low != (d->high != 0)) return not_utf16(d);
  if (unit >= 0xd800 && unit < 0xdc00) {
    d->high = unit;
  } else {
    uint32_t c = low ? 0x10000 + ((d->high - 0xd800) << 10) + (unit - 0xdc00) : unit;
    d->out.len += put_utf8(d->out.data + d->out.len, c); /* room was made */
    d->high = 0;
  }
  d->at += 2;
  return DW_OK;
}

static int from_utf16(struct decoder *d, const uint8_t *p, size_t n, bool end) {
  d->out.len = 0;
  int rc = buf_reserve(&d->out, 2 * n + 4); /* 3 bytes of two, 4 of four, and what was begun before */
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    if (d->has_odd)
      rc = take_unit(d, d->encoding == ENCODING_UTF16_LE ? (uint32_t)(p[i] << 8 | d->odd)
                                                         : (uint32_t)(d->odd << 8 | p[i]));
    else
      d->odd = p[i];
    d->has_odd = !d->has_odd;
  }
  return rc == DW_OK && end && (d->has_odd || d->high) ? not_utf16(d) : rc;
}

int decoder_run(struct decoder *d, const uint8_t **bytes, size_t *n, bool end) {
  size_t mark = 0;
  if (d->encoding == ENCODING_UNKNOWN) {
    int rc = buf_append(&d->held, *bytes, *n);
    if (rc) return rc;
    if (d->held.len) d->encoding = find_encoding(d->held.data, d->held.len, end, &mark);
    bool known = d->encoding != ENCODING_UNKNOWN;
    *bytes = known ? d->held.data + mark : d->held.data;
    *n = known ? d->held.len - mark : 0;
    d->at = mark;
  }
  if (d->encoding == ENCODING_UTF32)
    return dw_fail(DW_UNSUPPORTED,
                   "the file is in UTF-32, which is not supported; convert it with iconv -f UTF-32 -t UTF-8");
  if (d->encoding == ENCODING_UNKNOWN || d->encoding == ENCODING_BYTES) return DW_OK;
  int rc = from_utf16(d, *bytes, *n, end);
  *bytes = d->out.data;
  *n = d->out.len;
  return rc;
}

void decoder_free(struct decoder *d) {
  buf_free(&d->held);
  buf_free(&d->out);
}
