/* Which clients must be told about a change of which key. An interest is a client's entry for one key or one prefix.
 * As in Redis, names are shared by all databases.
 *
 * This module does no I/O and takes no lock. */
#ifndef DW_RESP_NOTIFY_TRACKING_TABLE_H
#define DW_RESP_NOTIFY_TRACKING_TABLE_H

#include <sys/queue.h>

#include "engine/collections/collection.h"
#include "wal/base/index/hash_index.h"

#define TRACKING_PREFIX_BYTES 1024u
#define TRACKING_OVERHEAD_BYTES 208u /* about what a name and one interest in it use, besides the name's bytes */

enum interest_kind { INTEREST_KEY, INTEREST_PREFIX, INTEREST_KINDS };

struct interest;

/* It starts zeroed. */
struct table_client {
  LIST_HEAD(, interest) interests[INTEREST_KINDS];
  bool keeps_interests; /* a change does not end its interest in the key */
};

/* `group` is 0 for an interest in the key. Otherwise it identifies the prefix that has matched. */
typedef void (*interest_fn)(void *arg, struct table_client *, struct slice key, uint32_t group);

struct tracking_table {
  size_t names[INTEREST_KINDS], interests[INTEREST_KINDS], bytes[INTEREST_KINDS];

  /* The rest is private. */
  struct hash_index by_name;
  TAILQ_HEAD(interests_by_age, interest) by_age;      /* the interests in keys, least recently read first */
  uint32_t prefix_lengths[TRACKING_PREFIX_BYTES + 1]; /* how many prefixes have each length */
};

void tracking_table_init(struct tracking_table *); /* an empty table holds no memory */
/* Copies the name. Returns true if the client now has the interest, and false if memory runs out. */
bool tracking_table_add(struct tracking_table *, struct table_client *, enum interest_kind, struct slice name);
void tracking_table_remove_key(struct tracking_table *, struct table_client *, struct slice key);
/* Removes one of the client's interests of this kind. Returns false if it has none. */
bool tracking_table_remove_any(struct tracking_table *, struct table_client *, enum interest_kind);
/* Calls `tell` for each interest that matches the key, and removes those in the key itself. */
void tracking_table_key_changed(struct tracking_table *, struct slice key, interest_fn tell, void *arg);
/* Calls `tell` for the oldest interest in a key and removes it. Returns false if there is none. */
bool tracking_table_evict(struct tracking_table *, interest_fn tell, void *arg);
/* Returns the client's prefix after `after`, its first one if that is NULL, or NULL at the end. */
const struct interest *tracking_table_next_prefix(const struct table_client *, const struct interest *after,
                                                  struct slice *name);

#endif
