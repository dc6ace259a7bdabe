/* Operations on hashes, sets, lists, sorted sets, streams and expiry times, alone or in a transaction. The conventions
 * of dabbawal.h and dabbawal_collections.h apply.
 *
 *   dw_element job = {.value = {"resize", 6}};
 *   dw_operation push = {.kind = DW_OP_LIST_PUSH, .key = {"jobs", 4}, .elements = &job, .element_count = 1};
 *   int rc = dw_operate(db, NULL, NULL, &push, NULL, NULL);
 *
 * A missing key counts as an empty collection, and a key of another type gives DW_WRONG_TYPE. A write keeps the key's
 * expiry time, and serves Redis clients that are blocked on the key. No operation waits for elements. */
#ifndef DABBAWAL_OPERATIONS_H
#define DABBAWAL_OPERATIONS_H

#include "dabbawal_collections.h"
#include "dabbawal_feed.h" /* for dw_stream_id */

#ifdef __cplusplus
extern "C" {
#endif

#define DW_ALL 9223372036854775807u /* as `stop` or `limit`: all remaining elements */

/* An element of a collection, or one field of a stream's entry. Members that do not apply are 0. */
typedef struct {
  dw_bytes name;       /* of a field, or the member of a set or sorted set */
  dw_bytes value;      /* of a field, or the element of a list */
  double score;        /* in a sorted set; never NaN */
  dw_stream_id id;     /* of a stream's entry. In a result, consecutive fields with one ID are one entry */
  uint64_t deliveries; /* in a result: how often the consumer group has delivered the entry, including this time */
} dw_element;

/* Each comment names the members of dw_operation that the operation uses besides `key`. The result's `count` is the
 * size of the collection for a read. For a write, it is the number of elements or entries that were added, removed,
 * delivered or acknowledged, unless the comment says otherwise. Lookups skip the names that they do not find. */
typedef enum {
  DW_OP_HASH_GET = 1,        /* reads the fields that `elements` names */
  DW_OP_HASH_RANGE,          /* reads the fields from `start` to `stop`, in an arbitrary order */
  DW_OP_HASH_PUT,            /* stores `elements` */
  DW_OP_HASH_DELETE,         /* removes the fields that `elements` names */
  DW_OP_SET_FIND,            /* reads the members that `elements` names */
  DW_OP_SET_RANGE,           /* reads the members from `start` to `stop`, in an arbitrary order */
  DW_OP_SET_ADD,             /* adds `elements` */
  DW_OP_SET_REMOVE,          /* removes `elements` */
  DW_OP_LIST_RANGE,          /* reads the elements from `start` to `stop` */
  DW_OP_LIST_PUSH,           /* adds `elements` at the tail, or with `reverse` at the head; `count` is the new length */
  DW_OP_LIST_POP,            /* takes up to `limit` elements from the head, or with `reverse` from the tail */
  DW_OP_LIST_REMOVE,         /* removes the first occurrence of each of `elements` */
  DW_OP_LIST_TRIM,           /* keeps only the elements from `start` to `stop` */
  DW_OP_ZSET_GET,            /* reads the members that `elements` names */
  DW_OP_ZSET_RANGE,          /* reads the ranks from `start` to `stop`; `reverse` begins at the highest score */
  DW_OP_ZSET_RANGE_BY_SCORE, /* the same, among the members whose scores are from `min` to `max`, both included */
  DW_OP_ZSET_ADD,            /* adds `elements`, or changes their scores */
  DW_OP_ZSET_REMOVE,         /* removes `elements` */
  DW_OP_ZSET_POP,            /* takes up to `limit` members with the lowest scores, or with `reverse` the highest */
  DW_OP_STREAM_RANGE,        /* reads up to `limit` entries after `id`, or with `reverse` before it; 0-0 reads all */
  DW_OP_STREAM_ADD,          /* appends an entry with the fields in `elements`; an `id` of 0-0 takes the next one */
  DW_OP_STREAM_DELETE,       /* removes the entries that have the IDs in `elements` */
  DW_OP_STREAM_TRIM,         /* keeps only the newest `limit` entries */
  DW_OP_GROUP_CREATE,        /* creates `group`, which starts after `id`, and the stream; `count` is 0 if it exists */
  DW_OP_GROUP_READ,          /* delivers up to `limit` new entries of `group` to `consumer` */
  DW_OP_GROUP_CLAIM,         /* the same for entries that have been waiting `ms` or longer for an acknowledgement */
  DW_OP_GROUP_ACK,           /* acknowledges the IDs in `elements` for `group` */
  DW_OP_EXPIRE_AFTER,        /* a key of any type expires `ms` after the commit; `count` is 1 if the key exists */
  DW_OP_EXPIRE_AT,           /* the same at `ms` since the Unix epoch; a time in the past deletes the key */
  DW_OP_PERSIST              /* a key of any type no longer expires; `count` is 1 if the key exists */
} dw_operation_kind;

/* Set the members that the operation does not use to 0. A trim refuses a `limit` of 0, or a range from 0 to 0, with
 * DW_INVALID. To remove all elements on purpose, also set `start` to DW_ALL. */
typedef struct {
  dw_operation_kind kind;
  int reverse;
  dw_bytes key;
  const dw_element *elements;
  size_t element_count;
  int64_t start, stop; /* indexes from 0; `stop` is excluded, and a negative index counts from the end */
  uint64_t limit;
  double min, max;
  dw_stream_id id;
  dw_bytes group, consumer; /* at most 500 bytes each */
  uint64_t ms;              /* a TTL or an expiry time must be from 1 to DW_MAX_DEADLINE_MS */
  uint64_t reserved[4];
} dw_operation;

/* The elements and their bytes are valid until dw_result_release. */
typedef struct {
  uint64_t count;
  dw_stream_id id;            /* of the entry that DW_OP_STREAM_ADD has added */
  const dw_element *elements; /* that were read, taken or delivered */
  size_t element_count;
} dw_result;
DW_API void dw_result_release(dw_result *); /* any thread; accepts NULL */

/* These two run an operation that only reads. They zero the result if they fail.
 * Errors: those of dw_get without DW_NOT_FOUND, DW_WRONG_TYPE, and DW_INVALID for an operation that writes. */
DW_API int dw_query(dw_engine *, const dw_read_options *, const dw_operation *, dw_result *);
DW_API int dw_snapshot_query(dw_snapshot *, const dw_operation *, dw_result *);

/* Runs an operation that writes, in one atomic commit, and blocks like dw_write. The token, the result and the LSN may
 * be NULL. The result is set after DW_OK and for a write in doubt, and is zeroed otherwise.
 *
 * The token works as with dw_hash_put. Its record cannot hold elements, so an operation that takes or delivers them
 * refuses a token. If such a write is in doubt, use its elements only after dw_wait has succeeded.
 * Errors: those of dw_hash_put, DW_NOT_FOUND (no such group), and DW_INVALID for an operation that only reads or for an
 * ID that is not greater than the stream's last one. */
DW_API int dw_operate(dw_engine *, const dw_write_options *, const dw_token *, const dw_operation *, dw_result *,
                      dw_lsn *);

/* Runs any operation in a transaction, and returns its result at once. The result may be NULL, and is zeroed after an
 * error. The operation sees the transaction's earlier writes, and its own change is committed with them. The key counts
 * as read, so a change of any of its elements by another writer makes the commit fail with DW_CONFLICT. So does a key
 * that expires between a change and the commit. Iterators that show collections do not see these changes.
 *
 * If the transaction has a token and takes or delivers elements, its commit fails with DW_INVALID. A transaction that
 * repeats a committed token changes nothing, and the counts and stream IDs that it has seen are not the original ones.
 *
 * Errors: those of dw_txn_get, and DW_WRONG_TYPE, DW_NOT_FOUND and DW_INVALID as above. The transaction can continue
 * after them, unless a read error or a lack of memory has interrupted a change; it has then ended without a commit. The
 * commit has the remaining errors of dw_operate. */
DW_API int dw_txn_operate(dw_txn *, const dw_operation *, dw_result *);

#ifdef __cplusplus
}
#endif

#endif
