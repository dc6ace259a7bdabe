/* How a stored value shows that it has a header: it begins with the cluster's value tag, 8 random bytes that were drawn when
 * format 2 began. What was stored before can't begin with them but by a chance of one in 2^64, and what is stored later and
 * does gets an empty header. So a get compares 8 bytes that it copies anyway, nothing old is rewritten, and the log, the store
 * and every cache in between go on handling plain puts.
 *
 *   value  := tag:8  type:u8  n:u8  fields:n  bytes
 *   fields := deadline:u64  first_reserved:u64            a missing field is 0; a release skips the fields that it does not know
 */
#ifndef DW_VALUE_H
#define DW_VALUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define VALUE_HEAD_BYTES 26u /* at most, as written here; a read one has up to 265 */

enum { VALUE_BYTES = 0 }; /* types; others are to come */

struct value_head {
  uint8_t type;
  uint64_t deadline_ms;    /* since the Unix epoch; 0: none */
  uint64_t first_reserved; /* of a counter: the LSN of the first reservation in its lifetime (reservations.h); 0: none */
};

static inline bool value_needs_head(const struct value_head *head) {
  return head->deadline_ms || head->first_reserved;
}

/* A value lives through the millisecond of its deadline, so it has all the time that it was given. */
static inline bool deadline_passed(uint64_t deadline_ms, uint64_t now_ms) {
  return deadline_ms && now_ms > deadline_ms;
}

/* Does it begin with the tag? tag 0: the cluster has none yet. */
static inline bool value_tagged(uint64_t tag, const void *val, size_t n) {
  return tag && n >= sizeof tag && memcmp(val, &tag, sizeof tag) == 0;
}

/* Bytes of the header of a stored value, 0 if it has none; *head (may be NULL) says what is in it. */
size_t value_head_get(uint64_t tag, const void *val, size_t n, struct value_head *head);
static inline size_t value_head_bytes(uint64_t tag, const void *val, size_t n) {
  return value_tagged(tag, val, n) ? value_head_get(tag, val, n, NULL) : 0;
}
/* What to store in front of a value; bytes written. */
size_t value_head_put(uint64_t tag, const struct value_head *, uint8_t out[VALUE_HEAD_BYTES]);

#endif
