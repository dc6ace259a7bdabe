/* A daily index holds the headers of the log objects whose last commit was made on that day (UTC). No I/O. See
 * replication/archive/FORMAT.md for the byte layout.
 *
 *   CLUSTER/index/YYYY-MM-DD       | header | object header | object header | ... | checksum |
 *
 * It saves a reader one request per object, and records which objects should exist. It is written after those
 * objects. Only a
 * listing decides which objects do exist, so losing an index loses no commit.
 *
 * An index is valid if and only if its magic, version, size and checksum match, and each entry is a valid object
 * header of its
 * cluster and day that sorts after the previous entry. */
#ifndef DW_ARCHIVE_LOG_DAY_INDEX_H
#define DW_ARCHIVE_LOG_DAY_INDEX_H

#include "replication/archive/log/object.h"

#define DAY_INDEX_MAX_BYTES (256u << 20)

struct archive_name day_index_name(const struct hash128 *cluster, uint32_t day);
bool day_index_name_parse(const char *name, uint32_t *day);

/* To build an index, call begin, then add in the order of object_compare, then finish. Each may return DW_NO_MEMORY. */
int day_index_begin(struct buf *, const struct hash128 *cluster, uint32_t day);
int day_index_add(struct buf *, const struct object_header *);
int day_index_finish(struct buf *);

/* Checks that this is a valid index of that cluster and day. Returns DW_CORRUPT or DW_UNSUPPORTED otherwise. */
int day_index_check(const uint8_t *in, size_t n, const struct hash128 *cluster, uint32_t day, size_t *entries);
struct object_header day_index_entry(const uint8_t *checked, size_t i);

#endif
