/* The building blocks of gets, which snapshots, iterators and transactions also use. */
#ifndef DW_ENGINE_READ_READ_H
#define DW_ENGINE_READ_READ_H

#include "engine/collections/split_string.h"
#include "engine/core/engine.h"
#include "engine/format/value_header.h"

/* Waits for the requested consistency. After DW_OK, the store stays valid until store_leave. */
int read_enter(dw_engine *, const dw_read_options *, struct store **, unsigned *ticket);
/* Returns the code of a public read of a key. Internal lookups set no message for a missing key, so this sets it. */
int read_result(int rc);
/* Transfers ownership of the copy to the caller's value. */
void read_give(dw_value *, const struct store_copy *);

struct read_plain {
  const struct store *store; /* the store that holds the value */
  engine_see_fn see;
  void *arg;
  dw_engine *asks; /* supplies now_ms at the first value that has a TTL; NULL if now_ms is already set */
  uint64_t now_ms;
  bool any_type;              /* pass on the metadata of a collection */
  struct value_head head;     /* set if the value has a header */
  struct split_string *split; /* must be set for a key of a database */
};
/* The store_see_fn for every read of a user's value. Strips the value header, if there is one, and passes the rest to
 * `see`. Returns DW_NOT_FOUND if the value has expired, and DW_WRONG_TYPE for a collection. */
int read_see_plain(void *plain, const char *val, size_t n);

/* Where a key was read. If `snap` is set it is used, or else `point` if that is set. */
struct read_source {
  struct store *store;
  struct store_snap *snap;
  const struct store_point *point;
};
/* Call it if the lookup has returned FOUND_SPLIT_STRING. Passes the string to `see`. Returns DW_WOULD_BLOCK for a long
 * one if this thread may read only from memory. A missing piece sets *replaced, or is damage if that is NULL. */
int read_split_string(const struct read_plain *, struct read_source, bool *replaced);

/* A user's key as it is stored, with its namespace as a prefix. */
struct read_key {
  uint8_t *internal, small[512];
};
/* Returns DW_INVALID or DW_NO_MEMORY on failure, and then there is nothing to free. */
int read_key(struct read_key *, uint8_t ns, const void *key, size_t klen);
void read_key_free(struct read_key *);

#endif
