/* Remembers that the store has met a damaged file, for the status. Reads of other keys and writes usually go on, so
 * nothing else would show it. Any thread may call these functions, with or without the engine's mutex. */
#ifndef DW_ENGINE_CORE_DIAGNOSTICS_STORE_DAMAGE_H
#define DW_ENGINE_CORE_DIAGNOSTICS_STORE_DAMAGE_H

#include <pthread.h>

#include "dabbawal.h"

#define STORE_DAMAGE_BYTES 256u
/* Corruption is permanent. An I/O error may be a bad sector or a brief outage, so it is reported for this long. */
#define STORE_READ_ERROR_NS 60000000000ull

struct store_damage {
  pthread_mutex_t mu; /* guards the rest; no other lock is taken under it */
  uint64_t until_ns;  /* 0 if there is no damage, UINT64_MAX if it is permanent */
  char why[STORE_DAMAGE_BYTES];
};

void store_damage_note(void *engine, int rc, const char *why);    /* store_options.damaged */
void store_damage_get(dw_engine *, char why[STORE_DAMAGE_BYTES]); /* "" if there is none */
void store_damage_clear(dw_engine *);                             /* all of the store's files were replaced */

#endif
