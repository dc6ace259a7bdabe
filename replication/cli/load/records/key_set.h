/* Remembers keys by their 64-bit hashes, to find duplicates in bounded memory (a table of at most 64 MiB). */
#ifndef DW_CLI_LOAD_RECORDS_KEY_SET_H
#define DW_CLI_LOAD_RECORDS_KEY_SET_H

#include "engine/collections/collection.h"

#define KEY_SET_MAX 5000000u /* later keys are looked up, but not remembered */

struct key_set { /* zero-initialize */
  uint64_t *slots;
  size_t size, count;
};

/* Returns DW_OK or DW_NO_MEMORY. Sets *found if the key was added before. */
int key_set_add(struct key_set *, unsigned db, struct slice key, bool *found);
void key_set_free(struct key_set *); /* leaves an empty set */

#endif
