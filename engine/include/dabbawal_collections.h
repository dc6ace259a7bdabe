/* The types of keys, and access to hashes and sets. The conventions of dabbawal.h apply.
 *
 * A key holds either a string, which is what dw_put stores, or a collection. These are the same collections that Redis
 * clients see in database 0. A collection is created with its first element, and is deleted with its last one or by
 * dw_delete. The functions of dabbawal.h treat a collection as follows:
 *
 * - dw_put, dw_delete and their variants replace or delete it in constant time.
 * - dw_get and its variants return DW_WRONG_TYPE. In a transaction, the key counts as read.
 * - dw_get_many puts DW_WRONG_TYPE in `rcs`, and reads the other keys.
 * - dw_get_deadline gives the expiry time if `value` is NULL.
 * - dw_batch_if_present holds, and dw_batch_if_absent and dw_batch_if_value fail.
 * - For dw_batch_if_unchanged, a change of any element is a change of the key.
 * - dw_add, dw_batch_add and dw_reserve give DW_WRONG_TYPE.
 * - If a collection has replaced a counter, its reservations end without a refund.
 *
 * Any thread may call these functions. Those that read may also return the errors of dw_get. */
#ifndef DABBAWAL_COLLECTIONS_H
#define DABBAWAL_COLLECTIONS_H

#include "dabbawal.h"

#ifdef __cplusplus
extern "C" {
#endif

#define DW_MAX_MEMBER_BYTES 1048576u       /* of a field's name or a set's member; both may be empty */
#define DW_MAX_FIELD_VALUE_BYTES 65011712u /* of a field's value */

typedef enum { DW_TYPE_STRING, DW_TYPE_HASH, DW_TYPE_LIST, DW_TYPE_SET, DW_TYPE_ZSET, DW_TYPE_STREAM } dw_type;

/* Borrowed bytes. `data` may be NULL if `size` is 0. */
typedef struct {
  const void *data;
  size_t size;
} dw_bytes;

typedef struct {
  dw_bytes name, value;
} dw_field;

/* ---- types ----------------------------------------------------------------------------------- */

typedef struct {
  dw_type type;
  uint64_t count;       /* the number of elements; 0 for a string */
  uint64_t bytes;       /* the size of the string, or the total size of the elements */
  uint64_t deadline_ms; /* the expiry time since the Unix epoch, or 0 for none */
  uint64_t reserved[4];
} dw_key_info;

/* Describes a key of any type, without reading a collection's elements. Errors: DW_NOT_FOUND. */
DW_API int dw_key_describe(dw_engine *, const dw_read_options *, const void *key, size_t klen, dw_key_info *);

/* Iterators skip collections. If `show` is not 0, this one also visits their keys, from its next move on. dw_iter_value
 * is empty for such a key. Accepts NULL. */
DW_API void dw_iter_show_collections(dw_iter *, int show);
/* Returns the type of the current key, or DW_TYPE_STRING if the iterator is not valid. */
DW_API dw_type dw_iter_type(const dw_iter *);

/* ---- reading one element --------------------------------------------------------------------- */

/* Reads a field's value, which the caller releases with dw_value_release.
 * Errors: DW_NOT_FOUND (no such key or field), DW_WRONG_TYPE. */
DW_API int dw_hash_get(dw_engine *, const dw_read_options *, const void *key, size_t klen, const void *name,
                       size_t name_len, dw_value *);
/* Returns DW_OK if the set has the member. Errors: DW_NOT_FOUND (no such key or member), DW_WRONG_TYPE. */
DW_API int dw_set_find(dw_engine *, const dw_read_options *, const void *key, size_t klen, const void *member,
                       size_t member_len);

/* ---- reading many elements ------------------------------------------------------------------- */

/* Reads a hash or a set as a snapshot has it. A set's members are fields with empty values. One thread at a time may
 * use a reader. */
typedef struct dw_fields dw_fields;

/* `type` is DW_TYPE_HASH or DW_TYPE_SET. A missing key has no fields. The reader borrows the snapshot, and the caller
 * releases the reader with dw_fields_destroy. Errors: DW_WRONG_TYPE, DW_CLOSED (the engine was closed). */
DW_API int dw_fields_create(dw_snapshot *, const void *key, size_t klen, dw_type type, dw_fields **);
DW_API void dw_fields_destroy(dw_fields *);         /* accepts NULL */
DW_API uint64_t dw_fields_count(const dw_fields *); /* 0 for NULL */
/* These two read the field at an index below the count, and the value of a named field. The order of fields is
 * arbitrary. The results belong to the reader, and are valid until its next call.
 * Errors: DW_NOT_FOUND (no such index or field), DW_CLOSED. */
DW_API int dw_fields_at(dw_fields *, uint64_t index, dw_field *);
DW_API int dw_fields_find(dw_fields *, const void *name, size_t name_len, dw_bytes *value);

/* ---- writing --------------------------------------------------------------------------------- */

/* Each of these changes `n` elements in one atomic commit, keeps the key's expiry time, and blocks like dw_write.
 * dabbawal_operations.h has the other types, and these changes as part of a transaction.
 *
 * The token, the count and the LSN may be NULL. The token works as with dw_batch_token, and a retry returns the
 * original count, or 0 once an erasure has removed it. The count is the number of elements that were new, or that were
 * removed. It is set after DW_OK and for a write in doubt. The LSN is 0 if there was nothing to write.
 *
 * The first element that is added permanently upgrades the cluster to data format 3, which older releases cannot read.
 * Errors: those of dw_write and dw_batch_token, DW_INVALID (an element or the whole change is too large),
 * DW_WRONG_TYPE, and DW_UNSUPPORTED while a node does not support collections. */
DW_API int dw_hash_put(dw_engine *, const dw_write_options *, const dw_token *, const void *key, size_t klen,
                       const dw_field *fields, size_t n, uint64_t *added, dw_lsn *);
DW_API int dw_hash_delete(dw_engine *, const dw_write_options *, const dw_token *, const void *key, size_t klen,
                          const dw_bytes *names, size_t n, uint64_t *removed, dw_lsn *);
DW_API int dw_set_add(dw_engine *, const dw_write_options *, const dw_token *, const void *key, size_t klen,
                      const dw_bytes *members, size_t n, uint64_t *added, dw_lsn *);
DW_API int dw_set_remove(dw_engine *, const dw_write_options *, const dw_token *, const void *key, size_t klen,
                         const dw_bytes *members, size_t n, uint64_t *removed, dw_lsn *);

#ifdef __cplusplus
}
#endif

#endif
