#include "replication/server/text/input_encoding.h"

#include <errno.h>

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

static int open_converter(struct decoder *d) {
  const bool named = d->encoding == ENCODING_NAMED;
  const iconv_t converter = iconv_open("UTF-8", named                              ? d->charset
                                                : d->encoding == ENCODING_UTF16_LE ? "UTF-16LE"
                                                                                   : "UTF-16BE");
  if ((intptr_t)converter == -1 && named) return dw_fail_errno(errno, "cannot convert the file from %s", d->charset);
  if ((intptr_t)converter == -1)
    return errno == EINVAL
               ? dw_fail(DW_UNSUPPORTED, "this system's iconv cannot convert UTF-16; save the file as UTF-8")
               : dw_fail_errno(errno, "cannot convert the file from UTF-16 (iconv_open)");
  d->converter = converter;
  return DW_OK;
}

/* Converts d->pending into d->out. An incomplete last character stays pending. */
static int convert(struct decoder *d, bool end) {
  d->out.len = 0;
  if (!d->pending.len && !end) return DW_OK;
  size_t in_left = d->pending.len, out_left = 4 * in_left + 16; /* a character has at most four bytes */
  int rc = d->converter ? DW_OK : open_converter(d);
  if (rc == DW_OK) rc = buf_reserve(&d->out, out_left);
  if (rc) return rc;
  char *in = (char *)d->pending.data, *out = (char *)d->out.data;
  const bool invalid =
      in_left && iconv(d->converter, &in, &in_left, &out, &out_left) == (size_t)-1 && (errno != EINVAL || end);
  if (end) iconv(d->converter, NULL, NULL, &out, &out_left); /* it may hold back a letter that can take an accent */
  d->out.len = (size_t)(out - (char *)d->out.data);
  d->offset += d->pending.len - in_left;
  buf_consume(&d->pending, d->pending.len - in_left);
  if (!invalid) return DW_OK;
  if (d->encoding == ENCODING_NAMED)
    return dw_fail(DW_CORRUPT, "byte %llu is not valid in the encoding %s", (unsigned long long)d->offset, d->charset);
  return dw_fail(DW_CORRUPT, "the file starts as UTF-16, but has an invalid or incomplete character at byte %llu",
                 (unsigned long long)d->offset);
}

int decoder_run(struct decoder *d, const uint8_t **bytes, size_t *n, bool end) {
  if (d->encoding == ENCODING_BYTES) return DW_OK;
  int rc = buf_append(&d->pending, *bytes, *n);
  if (rc) return rc;
  if (d->encoding == ENCODING_UNKNOWN && d->pending.len) {
    size_t mark;
    d->encoding = find_encoding(d->pending.data, d->pending.len, end, &mark);
    buf_consume(&d->pending, mark);
    d->offset = mark;
    if (d->encoding == ENCODING_BYTES && !mark && d->charset) d->encoding = ENCODING_NAMED;
  }
  if (d->encoding == ENCODING_UTF32)
    return dw_fail(DW_UNSUPPORTED,
                   "the file is in UTF-32, which is not supported; convert it with iconv -f UTF-32 -t UTF-8");
  if (d->encoding != ENCODING_UNKNOWN && d->encoding != ENCODING_BYTES) rc = convert(d, end);
  const struct buf *result = d->encoding == ENCODING_BYTES ? &d->pending : &d->out;
  *bytes = result->data;
  *n = result->len;
  return rc;
}

void decoder_free(struct decoder *d) {
  if (d->converter) iconv_close(d->converter);
  buf_free(&d->pending);
  buf_free(&d->out);
}
