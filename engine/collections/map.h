/* The fields of a hash and the members of a set, which are fields with empty values. A sorted set also keeps its scores
 * in a map, but is changed only through zset.h.
 *
 * Each field has a slot number from 0 to count - 1, so fields can be listed or picked at random without a scan. A new
 * field gets the highest slot. In a large map, removing a field moves the one with the highest slot into the gap; in a
 * small map, all later fields move down. A field's slot therefore never increases, and a scan that goes downwards
 * misses no field.
 *
 * A field of a hash can have an expiry time. An expired field keeps its slot until it is removed, but only map_at_slot
 * and map_at_key find it (field_ttl.h). */
#ifndef DW_ENGINE_COLLECTIONS_MAP_H
#define DW_ENGINE_COLLECTIONS_MAP_H

#include "engine/collections/collection.h"

#define MAP_SHORT_FIELD_BYTES 256u /* the record of a longer field has the field's hash as its key */

/* The result of a lookup. Its slices are valid until the next read or change of the collection. Do not copy it. */
struct map_entry {
  struct slice field, value;
  bool found;
  uint64_t deadline_ms; /* the expiry time of a hash's field, or 0; the caller may change it before map_store */
  /* The rest is private. */
  uint64_t slot, stored_deadline_ms;
  struct slice stored_value;
  bool is_stored; /* also if it has expired */
  bool collides;  /* a different field has the same record key */
  size_t key_n;
  uint8_t key[1 + MAP_SHORT_FIELD_BYTES];
};

/* Looks up a field, which the entry borrows. Returns DW_OK whether or not it exists; see `found`. */
int map_find(struct collection *, struct slice field, struct map_entry *);
/* Reads a field by its index, which must be less than the count. That is its slot, unless fields have expired. */
int map_at(struct collection *, uint64_t index, struct map_entry *);
/* These two read a stored field by its slot or by the key of its record. `found` is false if it has expired. */
int map_at_slot(struct collection *, uint64_t slot, struct map_entry *);
int map_at_key(struct collection *, struct slice key, struct map_entry *);

/* Visits all fields in no particular order, and returns the first error of `visit`, which must not use this map. */
typedef int (*map_visit_fn)(void *arg, struct slice field, struct slice value);
int map_each(struct collection *, map_visit_fn visit, void *arg);
/* Returns true if map_each will use the store's order, in which lookups in other maps are fast too. */
bool map_is_scanned(const struct collection *);

/* These three use up the entry, which must be the result of the collection's latest lookup. */
int map_store(struct collection *, struct map_entry *, struct slice value); /* `value` must not be from this map */
int map_erase(struct collection *, struct map_entry *);                     /* the field must exist */
int map_set_deadline(struct collection *, struct map_entry *, uint64_t deadline_ms); /* likewise; 0 removes it */

/* map_find and map_store, which replace the expiry time too. Adds 1 to *added, which may be NULL, for a new field. */
int map_put(struct collection *, struct slice field, struct slice value, uint64_t *added);
int map_put_until(struct collection *, struct slice field, struct slice value, uint64_t deadline_ms, uint64_t *added);
/* Like map_put for a set, but sets *stored only if the member must be saved. That is so if it is new, and also if the
 * key is linked, because the add must then win over a concurrent remove in another cluster. */
int map_add_member(struct collection *, struct slice member, uint64_t *added, bool *stored);
/* map_find and map_erase. Adds 1 to *removed, which may be NULL, if the field existed. */
int map_remove(struct collection *, struct slice field, uint64_t *removed);

/* If the first function returns true, the second removes `count` fields faster than map_erase. It shows each field to
 * `choose`, which must pick exactly that many and must not use this map. */
bool map_erases_by_scan(const struct collection *, uint64_t count);
typedef int (*map_choose_fn)(void *arg, struct slice field, struct slice value, bool *chosen);
int map_erase_chosen(struct collection *, uint64_t count, map_choose_fn choose, void *arg);

/* A field's record, for readers of the log. */
struct map_record {
  struct slice field, value;
  uint64_t slot;
  bool moved; /* the put changed only the slot, or announces the field's deletion */
  uint64_t deadline_ms;
};
/* Parses a record of the kind RECORD_FIELD or RECORD_LONG_FIELD. The result points into the arguments. Returns false
 * for other kinds and for malformed records. */
bool map_parse_record(struct slice key, struct slice value, struct map_record *);

#endif
