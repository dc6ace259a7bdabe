/* The integer encodings of stored collections. */
#ifndef DW_ENGINE_COLLECTIONS_ENCODING_H
#define DW_ENGINE_COLLECTIONS_ENCODING_H

#include "engine/collections/collection.h"

#define VARINT64_BYTES 10u

/* Writes an unsigned LEB128 number and returns its length. */
static inline size_t varint64_put(uint8_t *out, uint64_t v) {
  size_t n = 0;
  for (; v >= 0x80; v >>= 7) out[n++] = (uint8_t)(v | 0x80);
  out[n++] = (uint8_t)v;
  return n;
}

/* These two remove an item from the front of *in. They return false if the input is too short. */
static inline bool take_varint(struct slice *in, uint64_t *v) {
  *v = 0;
  for (unsigned shift = 0; in->n && shift < 64; shift += 7) {
    const uint8_t byte = *in->data++;
    in->n--;
    *v |= (uint64_t)(byte & 0x7f) << shift;
    if (byte < 0x80) return true;
  }
  return false;
}
static inline bool take_bytes(struct slice *in, struct slice *out) { /* a varint length, then the bytes */
  uint64_t n;
  if (!take_varint(in, &n) || n > in->n) return false;
  *out = (struct slice){in->data, (size_t)n};
  *in = (struct slice){in->data + n, in->n - (size_t)n};
  return true;
}

/* Big-endian numbers of n bytes, which sort like their values. */
static inline void put_big_endian(uint8_t *out, uint64_t v, size_t n) {
  for (; n; v >>= 8) out[--n] = (uint8_t)v;
}
static inline uint64_t get_big_endian(const uint8_t *in, size_t n) {
  uint64_t v = 0;
  for (size_t i = 0; i < n; i++) v = v << 8 | in[i];
  return v;
}

/* Replaces `removed` bytes at offset `at` with the concatenation of `count` parts, which must not point into the
 * buffer. Returns DW_OK or DW_NO_MEMORY. */
static inline int buf_splice(struct buf *b, size_t at, size_t removed, const struct slice *parts, size_t count) {
  size_t added = 0;
  for (size_t i = 0; i < count; i++) added += parts[i].n;
  const int rc = buf_reserve(b, added + 1);
  if (rc) return rc;
  memmove(b->data + at + added, b->data + at + removed, b->len - at - removed);
  for (size_t i = 0; i < count; at += parts[i++].n)
    if (parts[i].n) memcpy(b->data + at, parts[i].data, parts[i].n);
  b->len = b->len + added - removed;
  return DW_OK;
}

static inline struct slice buf_slice(const struct buf *b) {
  return (struct slice){b->data, b->len};
}

static inline int append_slice(struct buf *out, struct slice s) {
  return s.n ? buf_append(out, s.data, s.n) : DW_OK;
}

static inline int append_with_length(struct buf *out, struct slice s) {
  uint8_t length[VARINT64_BYTES];
  const int rc = buf_append(out, length, varint64_put(length, s.n));
  return rc ? rc : append_slice(out, s);
}

#endif
