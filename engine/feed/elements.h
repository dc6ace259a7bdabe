/* Turns collections and their elements into changes. */
#ifndef DW_ENGINE_FEED_ELEMENTS_H
#define DW_ENGINE_FEED_ELEMENTS_H

#include "dabbawal_feed.h"
#include "engine/collections/changes.h"
#include "engine/collections/map.h"

static inline dw_bytes bytes_of(struct slice s) {
  return (dw_bytes){s.data, s.n};
}

/* These three add to a change that already has its commit and its key. `fields` holds a stream entry's array, and the
 * caller frees it. describe_element may return DW_NO_MEMORY. */
void describe_collection(dw_change *, const struct collection *);
int describe_element(dw_change *, const struct changed_element *, struct buf *fields);
void describe_group_record(dw_change *, const struct stream_record *, bool removed);

/* Lists a collection in a snapshot, one element at a time. A stream's entries come first, then each group, followed by
 * its consumers, each of which is followed by its pending entries. Zero-initialize the struct. */
struct element_lister {
  struct collection collection;
  /* The rest is private. */
  uint64_t index;
  enum { LISTING_START, LISTING_ENTRIES, LISTING_GROUPS, LISTING_CONSUMERS, LISTING_PENDING } stage;
  struct map_entry entry;
  struct stream_cursor items, groups, consumers;
  struct slice group;
  struct buf fields;
};

/* Begins with the collection at the iterator, which belongs to the snapshot and must not move during the listing.
 * Expired fields are listed if the iterator shows expired keys. */
int lister_begin(struct element_lister *, dw_snapshot *, uint8_t ns, const dw_iter *);
/* Adds the next element to a change that already has its key and its type. Returns DW_NOT_FOUND at the end. */
int lister_next(struct element_lister *, dw_change *);
void lister_free(struct element_lister *); /* leaves it zeroed */

#endif
