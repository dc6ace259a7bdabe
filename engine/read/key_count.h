/* How many keys a store has, without a walk through all of them. */
#ifndef DW_KEY_COUNT_H
#define DW_KEY_COUNT_H

#include <stdatomic.h>

#include "engine/store/store.h"

/* So many are counted one by one; of more, parts are, and the rest follows from how much space it takes. */
#define KEY_COUNT_EXACT 20000u

/* The keys of one namespace, as they are when it begins. Takes some ten milliseconds at most, unless the disk is slow or there
 * are long stretches of deleted keys. DW_OK, an error of the store, or DW_CLOSED: *stop became true. Any thread. */
int key_count(struct store *, uint8_t ns, const atomic_bool *stop, uint64_t *keys);
int key_count_now(dw_engine *, uint8_t ns, const atomic_bool *stop, uint64_t *keys); /* the same, of an engine's store */

struct database_count {
  uint64_t keys;             /* that are stored: also those that have expired and are not deleted yet */
  uint64_t ending;           /* of them, with a deadline; of many keys: by their share among those that were walked through */
  uint64_t mean_deadline_ms; /* of these */
};
/* As they were counted some seconds ago. False: not yet. */
bool key_count_databases(dw_engine *, struct database_count out[DATABASES]);

#endif
