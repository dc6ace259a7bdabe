/* The record by which a cluster goes over to format 2 (wal/format.h: CLUSTER_FORMAT_KEY), as stores hold it. Where it is there,
 * stored values may have headers that begin with the tag in it (value_header.h). */
#ifndef DW_FORMAT_KEY_H
#define DW_FORMAT_KEY_H

#include "engine/store/store.h"

bool format_key_is(const struct wal_op *);
/* DW_UNSUPPORTED: of a format that only a newer release knows. */
int format_key_read(const void *val, size_t n, uint64_t *tag);
/* A store that was just opened: sets its value_tag. DW_UNSUPPORTED, DW_IO, DW_NO_MEMORY. */
int format_key_find(struct store *);
/* Of a data directory, in use or not: its value tag. 0: none, or nobody can tell. */
uint64_t format_key_of(struct env *, const char *dir);

#endif
