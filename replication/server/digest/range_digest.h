/* Hashes the keys of a range by their content, so that `dabbawal diff` can compare data with different histories.
 *
 * A key's hash covers what commands can read: the string or the elements, and a stream's state, groups, consumer names
 * and pending entries. It does not depend on how they are stored. Expired keys are left out, and so are
 * a shard's copies of keys that it does not serve. Hashes of elements and of
 * keys are combined with XOR, so the hashes of adjacent ranges can be combined too. Nodes of different releases compare
 * these hashes, so their definition must not change. They are not cryptographic.
 *
 * One thread at a time uses a digest. */
#ifndef DW_DIGEST_RANGE_DIGEST_H
#define DW_DIGEST_RANGE_DIGEST_H

#include "engine/collections/collection.h"
#include "replication/server/users/user_record.h"

#define DIGEST_MAX_KEYS 16384u

/* The elements of the reply, which is one array. Each listed key adds DIGEST_KEY_FIELDS more. */
enum { DIGEST_NEXT, DIGEST_COUNT, DIGEST_LSN, DIGEST_TIME, DIGEST_HASH, DIGEST_FIELDS };
enum { DIGEST_KEY, DIGEST_KEY_TYPE, DIGEST_KEY_EXPIRY, DIGEST_KEY_HASH, DIGEST_KEY_FIELDS };

struct digest_request {
  unsigned db;
  struct slice from, to;          /* `to` is excluded; an empty bound means none */
  uint64_t max_keys;              /* 1 to DIGEST_MAX_KEYS; large values end the digest after fewer keys */
  bool list;                      /* also list each key */
  const struct user_record *user; /* only the keys that this user may read; NULL: all keys */
};

struct range_digest;

/* Copies the request, except for the user, who must outlive the digest. Reads nothing. Returns NULL if there is no
 * memory. */
struct range_digest *range_digest_create(dw_engine *, const dw_read_options *, const struct digest_request *);
void range_digest_destroy(struct range_digest *); /* accepts NULL */

/* Hashes a few thousand keys or elements, and may wait for the disk. Call it until *done is true. All steps read one
 * snapshot. Fails with the errors of a read. */
int range_digest_step(struct range_digest *, bool *done);
/* Appends the RESP reply of a finished digest. DIGEST_NEXT is the first key that it does not cover, or empty if it
 * covers the whole range. DIGEST_TIME is the time that decided which keys had expired. Returns DW_OK or DW_NO_MEMORY.
 */
int range_digest_reply(const struct range_digest *, struct buf *out);

#endif
