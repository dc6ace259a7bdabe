/* The store record that marks a cluster's upgrade to format 2 (CLUSTER_FORMAT_KEY in wal/format.h). It contains the
 * value tag. Once the record exists, stored values may have a header that begins with that tag (value_header.h). */
#ifndef DW_ENGINE_FORMAT_FORMAT_KEY_H
#define DW_ENGINE_FORMAT_FORMAT_KEY_H

#include "engine/store/store.h"

/* Returns true if the operation writes the record. */
bool format_key_is(const struct wal_op *);
/* Parses the record's value into *tag. Returns DW_UNSUPPORTED for a format that only a newer release knows. */
int format_key_read(const void *val, size_t n, uint64_t *tag);
/* Sets the value_tag of a newly opened store from the record, or to 0 if there is none. Errors: DW_UNSUPPORTED,
 * DW_IO, DW_NO_MEMORY. */
int format_key_find(struct store *);
/* Returns the value tag of a data directory, which may be in use. Returns 0 if it has none or cannot be read. */
uint64_t format_key_of(struct env *, const char *dir);

#endif
