/* Little-endian integers, varints and a growing byte buffer: the vocabulary of every format here. */
#ifndef DW_BASE_BYTES_H
#define DW_BASE_BYTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* On-disk and on-wire integers are little-endian, unaligned. Written out, since compilers make one load or store of
 * that, but not of a loop. */
static inline void put_u16(void *p, uint16_t v) {
  uint8_t *b = p;
  b[0] = (uint8_t)v, b[1] = (uint8_t)(v >> 8);
}
static inline void put_u32(void *p, uint32_t v) {
  uint8_t *b = p;
  b[0] = (uint8_t)v, b[1] = (uint8_t)(v >> 8), b[2] = (uint8_t)(v >> 16), b[3] = (uint8_t)(v >> 24);
}
static inline void put_u64(void *p, uint64_t v) {
  uint8_t *b = p;
  b[0] = (uint8_t)v, b[1] = (uint8_t)(v >> 8), b[2] = (uint8_t)(v >> 16), b[3] = (uint8_t)(v >> 24);
  b[4] = (uint8_t)(v >> 32), b[5] = (uint8_t)(v >> 40), b[6] = (uint8_t)(v >> 48), b[7] = (uint8_t)(v >> 56);
}
static inline uint16_t get_u16(const void *p) {
  const uint8_t *b = p;
  return (uint16_t)(b[0] | (b[1] << 8));
}
static inline uint32_t get_u32(const void *p) {
  const uint8_t *b = p;
  return (uint32_t)b[0] | (uint32_t)b[1] << 8 | (uint32_t)b[2] << 16 | (uint32_t)b[3] << 24;
}
static inline uint64_t get_u64(const void *p) {
  const uint8_t *b = p;
  return (uint64_t)b[0] | (uint64_t)b[1] << 8 | (uint64_t)b[2] << 16 | (uint64_t)b[3] << 24 | (uint64_t)b[4] << 32 |
         (uint64_t)b[5] << 40 | (uint64_t)b[6] << 48 | (uint64_t)b[7] << 56;
}

/* LEB128 of at most 5 bytes for 32 bits. Readers accept the shortest form only, so that equal values
 * have equal bytes. put returns the bytes written (dst needs 5); get returns bytes used, 0 if bad. */
static inline size_t varint32_put(uint8_t *dst, uint32_t v) {
  size_t n = 0;
  while (v >= 0x80) dst[n++] = (uint8_t)(v | 0x80), v >>= 7;
  dst[n++] = (uint8_t)v;
  return n;
}
size_t varint32_get_long(const uint8_t *p, size_t avail, uint32_t *v); /* of any length; the next one asks it */
static inline size_t varint32_get(const uint8_t *p, size_t avail, uint32_t *v) {
  /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): p is NULL only if avail is 0 */
  if (avail == 0 || *p >= 0x80) return varint32_get_long(p, avail, v);
  *v = *p; /* most are that short */
  return 1;
}

#define LARGE_PAGE ((size_t)2 << 20)
/* Of n bytes that malloc gave, and that are about to be written for the first time: if there are many megabytes, the
 * kernel is asked for pages of 2 MiB. With small ones it has to be entered every 4 KiB, which in a virtual machine
 * takes several times as long as filling them. */
void large_pages(void *, size_t n);

/* A growing buffer. Zero-initialise; functions that grow return DW_NO_MEMORY and leave it unchanged. */
struct buf {
  uint8_t *data;
  size_t len, cap;
};
int buf_reserve(struct buf *, size_t extra);
int buf_append(struct buf *, const void *, size_t);
void buf_consume(struct buf *, size_t n); /* drops the first n bytes */
void buf_free(struct buf *);              /* leaves it zeroed */

static inline size_t align8(size_t n) {
  return (n + 7) & ~(size_t)7;
}

#endif
