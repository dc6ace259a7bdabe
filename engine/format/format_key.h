/* The store records that say which format a cluster uses (CLUSTER_FORMAT_KEY and CLUSTER_FEATURE_KEY in wal/format.h).
 *
 * The format record exists from format 2 on, and contains the value tag. Once it exists, stored values may have a
 * header that begins with that tag (value_header.h). In format 3 there is also one record for each required feature.
 * Separate records let commits enable features independently, without overwriting each other. */
#ifndef DW_ENGINE_FORMAT_FORMAT_KEY_H
#define DW_ENGINE_FORMAT_FORMAT_KEY_H

#include "engine/store/store.h"

/* Returns true if the operation writes the format record. */
bool format_key_is(const struct wal_op *);
/* Parses the record's value into *tag. Returns DW_UNSUPPORTED for a format that only a newer release knows. */
int format_key_read(const void *val, size_t n, uint64_t *tag);
/* Returns the feature whose record the operation writes, or 0. */
uint32_t format_key_feature(const struct wal_op *);
/* Adds the operations that raise the store to format 3 and make it require `features`. Errors: DW_NO_MEMORY. */
int format_key_put_features(dw_batch *, uint64_t tag, uint32_t features);
/* Sets the value_tag and the features of a newly opened store from the records, or to 0 if there are none. Errors:
 * DW_UNSUPPORTED, also if the store requires a feature that is not in `supported`; DW_IO, DW_NO_MEMORY. */
int format_key_find(struct store *, uint32_t supported);
/* Returns the value tag of a data directory, which may be in use. Returns 0 if it has none or cannot be read. */
uint64_t format_key_of(struct env *, const char *dir);

/* Returns DW_UNSUPPORTED, with a message that `what` requires the feature `name`. */
int feature_unsupported(const char *what, const char *name);

#endif
