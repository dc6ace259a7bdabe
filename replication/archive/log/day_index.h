/* The index of a day: the headers of the objects whose last commit is of that day (UTC). Pure.
 *
 *   CLUSTER/index/YYYY-MM-DD       | header | object header | object header | ... | checksum |
 *
 * It spares a reader one request for each object, and says what ought to be there. It is written behind the objects
 * that it names. What is there only a listing says: an archive that has lost its indexes has lost no commit.
 *
 * An index is valid if and only if magic, version, size and checksum match, and each entry is a valid object header of
 * its cluster and day that sorts behind the one before.
 */
#ifndef DW_ARCHIVE_DAY_INDEX_H
#define DW_ARCHIVE_DAY_INDEX_H

#include "replication/archive/log/object.h"

#define DAY_INDEX_MAX_BYTES (256u << 20)

struct archive_name day_index_name(const struct hash128 *cluster, uint32_t day);
bool day_index_name_parse(const char *name, uint32_t *day);

/* Begin, add in the order of object_compare, finish. DW_NO_MEMORY. */
int day_index_begin(struct buf *, const struct hash128 *cluster, uint32_t day);
int day_index_add(struct buf *, const struct object_header *);
int day_index_finish(struct buf *);

/* Is it the valid index of that cluster and day? DW_CORRUPT, DW_UNSUPPORTED. */
int day_index_check(const uint8_t *in, size_t n, const struct hash128 *cluster, uint32_t day, size_t *entries);
struct object_header day_index_entry(const uint8_t *checked, size_t i);

#endif
