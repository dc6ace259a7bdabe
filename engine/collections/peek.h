/* Inspects a stored collection without opening it, for background jobs that scan the store or the log. */
#ifndef DW_ENGINE_COLLECTIONS_PEEK_H
#define DW_ENGINE_COLLECTIONS_PEEK_H

#include "engine/collections/collection.h"

struct collection_summary {
  uint64_t bytes;  /* the total size of the elements */
  struct slice id; /* points into the metadata; empty if the collection is small */
  bool renamed;    /* the operation that wrote the metadata has renamed the key */
  bool staged;     /* earlier commits have logged its elements */
  bool shrinks;    /* that operation can only remove data */
};

/* Parses the metadata, which is the stored value after its header. Returns false for a string, and for metadata that is
 * damaged or from a newer release. May change this thread's error message. */
bool collection_peek(const struct value_head *, const void *metadata, size_t n, struct collection_summary *);

/* Returns the range of NS_ELEMENTS that holds a large collection's records. It points to the id and to `end`. */
dw_range collection_record_range(struct slice id, uint8_t end[COLLECTION_ID_BYTES]);

/* Returns true if a key may yet come to refer to the id, and sets *lsn to an LSN before its records. `bound` is from
 * long_writes_bound. */
bool collection_may_be_unfinished(struct slice id, dw_lsn bound, dw_lsn *lsn);

/* What copied metadata says about its commit. */
enum metadata_origin {
  METADATA_AS_LOGGED,
  METADATA_NEW_WHOLE, /* the collection replaces its key, and the commit has all of its records */
  METADATA_NEW_STAGED /* the same, but earlier commits have them */
};
/* Puts a copy of the metadata under the key, for the cluster of the batch's value tag. `id` is the copy's, and is empty
 * for a small collection. Errors: those of batch_put_head, DW_CORRUPT. */
int collection_put_metadata_copy(dw_batch *, uint8_t ns, struct slice key, const struct value_head *,
                                 struct slice metadata, struct slice id, enum metadata_origin);

#endif
