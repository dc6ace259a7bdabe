/* The digest of a range of merge records, which both sides of a link compute in the same way. Pure. */
#ifndef DW_LINKS_LINK_DIGEST_H
#define DW_LINKS_LINK_DIGEST_H

#include "replication/links/link_message.h"

#define LINK_RANGE_RECORDS 256u /* the most records that the puller has in one range */

/* Begin with a zero digest, and add the entries in the order of their keys. */
static inline void link_digest_add(struct hash128 *digest, const struct link_entry *entry) {
  const struct hash128 parts[] = {*digest, hash128(entry->key.data, entry->key.size),
                                  hash128(entry->record.data, entry->record.size)};
  *digest = hash128(parts, sizeof parts);
}

#endif
