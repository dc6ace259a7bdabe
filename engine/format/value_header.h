/* The optional header of a stored value, which holds metadata such as the expiry time.
 *
 * A value has a header if it begins with the cluster's value tag: 8 random bytes that were generated at the upgrade to
 * format 2. An older value begins with them only with a probability of 1 in 2^64, and a newer user value that does is
 * given an empty header. So a get only compares 8 bytes that it copies anyway, old data is never rewritten, and the
 * log, the store and the caches still handle ordinary puts.
 *
 *   value  := tag:8  type:u8  n:u8  fields:n  bytes
 *   fields := deadline:u64  first_reserved:u64  first_field_expiry:u64  last_field_expiry:u64
 *
 * A missing field is 0. A reader skips fields that it does not know. */
#ifndef DW_ENGINE_FORMAT_VALUE_HEADER_H
#define DW_ENGINE_FORMAT_VALUE_HEADER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define VALUE_HEAD_BYTES 42u /* the largest header that this release writes; one that it reads can have 265 bytes */

/* The types of values. The numbers are stored. All but VALUE_BYTES, a string, are collections (engine/collections/).
 * Reads present VALUE_SPLIT as a string. */
enum { VALUE_BYTES = 0, VALUE_HASH, VALUE_LIST, VALUE_SET, VALUE_ZSET, VALUE_STREAM, VALUE_SPLIT };

const char *value_type_name(uint8_t type); /* as the Redis command TYPE reports it */
int value_wrong_type(uint8_t type);        /* returns DW_WRONG_TYPE, with a message that names the key's type */

struct value_head {
  uint8_t type;
  uint64_t deadline_ms;    /* expiry time since the Unix epoch, or 0 for none */
  uint64_t first_reserved; /* for a counter, the LSN of its first reservation (reservations.h), or 0 */
  uint64_t first_field_ms; /* for a hash, the earliest expiry time of a field, or 0 */
  uint64_t last_field_ms;  /* the latest one if all fields have a TTL, and otherwise 0 */
  /* Not stored: the time that the read has compared with the expiry time, or 0 if it shows expired values. The fields
   * of a hash are compared with the same time. */
  uint64_t read_ms;
};

static inline bool value_needs_head(const struct value_head *head) {
  return head->type || head->deadline_ms || head->first_reserved;
}

/* Returns true if the value has expired. A value is still valid during the millisecond of its expiry time, so that
 * it gets its full TTL. */
static inline bool deadline_passed(uint64_t deadline_ms, uint64_t now_ms) {
  return deadline_ms && now_ms > deadline_ms;
}

/* Returns the earlier of two expiry times, where 0 means never. */
static inline uint64_t earlier_expiry(uint64_t a_ms, uint64_t b_ms) {
  return a_ms && (!b_ms || a_ms < b_ms) ? a_ms : b_ms;
}

/* Returns the time after which reads treat the key as missing, or 0 for never. A hash ends with its last field. */
static inline uint64_t value_expiry_ms(const struct value_head *head) {
  return earlier_expiry(head->deadline_ms, head->last_field_ms);
}

/* Returns true if the value begins with the tag. A tag of 0 means that the cluster has none yet. */
static inline bool value_tagged(uint64_t tag, const void *val, size_t n) {
  return tag && n >= sizeof tag && memcmp(val, &tag, sizeof tag) == 0;
}

/* Parses a stored value's header into *head, which may be NULL. Returns the header's length, or 0 if there is none. */
size_t value_head_get(uint64_t tag, const void *val, size_t n, struct value_head *head);
static inline size_t value_head_bytes(uint64_t tag, const void *val, size_t n) {
  return value_tagged(tag, val, n) ? value_head_get(tag, val, n, NULL) : 0;
}
/* Encodes the header that precedes a value. Returns its length. */
size_t value_head_put(uint64_t tag, const struct value_head *, uint8_t out[VALUE_HEAD_BYTES]);

#endif
