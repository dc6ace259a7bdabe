/* The index of the expiry times of a hash's fields. See "Field TTLs" in engine/collections/README.md.
 *
 * A field's record has its expiry time (map.h). The hash's tree lists these fields by time, so that the expired ones
 * can be counted and found without reading the others. */
#ifndef DW_ENGINE_COLLECTIONS_FIELD_TTL_H
#define DW_ENGINE_COLLECTIONS_FIELD_TTL_H

#include "engine/collections/collection.h"

enum { STATE_TTL_FIELDS = 1, STATE_FIRST_EXPIRY, STATE_LAST_EXPIRY }; /* in the `state` of a hash */

/* Returns the number of stored fields that have an expiry time, which is 0 for the other types. */
static inline uint64_t field_ttl_count(const struct collection *c) {
  return c->type == VALUE_HASH ? c->state[STATE_TTL_FIELDS] : 0;
}

/* Returns the header of the collection's key. The fields must not have changed since it was opened or saved. */
struct value_head collection_head(const struct collection *);

/* Hides the fields that have expired at this time. collection_load does that with the header's read_ms, so call it only
 * for an unchanged collection that was opened with its expired fields. Takes logarithmic time. */
int field_ttl_hide_expired(struct collection *, uint64_t now_ms);

/* For a hash that was opened with its expired fields. Removes at most `limit` of them, and fewer if their removal logs
 * many bytes. If all fields have expired, it empties the hash and counts that as one removal. */
int field_ttl_remove_expired(struct collection *, uint64_t now_ms, uint64_t limit, uint64_t *removed);

/* ---- for map.c and collection.c -------------------------------------------------------------------- */

/* Updates the index for the field that has this record key. A time of 0 means none. */
int field_ttl_change(struct collection *, struct slice key, uint64_t old_ms, uint64_t new_ms);
/* Finds the slot of the visible field that has `index` visible fields below it, in a large hash. The first call after a
 * change reads all expired fields. */
int field_ttl_visible_slot(struct collection *, uint64_t index, uint64_t *slot);
/* Brings the earliest and the latest expiry time in `state` up to date. */
int field_ttl_update_state(struct collection *);

#endif
