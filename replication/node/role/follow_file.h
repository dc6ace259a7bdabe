/* Whom this node was told to follow, or that it was promoted: the file DIR/FOLLOW. What an operator or a new primary has said holds over restarts, until the settings that it
 * overrules are changed: then those count. Byte table: docs/internals/data-directory.md.
 *
 * Where a lease decides who leads it is neither written nor read.
 */
#ifndef DW_REPLICATION_TOLD_H
#define DW_REPLICATION_TOLD_H

#include <stdbool.h>

#include "dabbawal.h"
#include "wal/base/env.h"

struct told {
  char primary[DW_ADDRESS_BYTES]; /* "": nobody */
  bool promoted;                  /* it is to be the primary */
  bool moved;                     /* by a new primary, not by an operator: whoever is the primary is meant */
  dw_role role;                   /* the settings at that time: of the role ... */
  char setting[DW_ADDRESS_BYTES]; /* ... and of `primary`, "" for none */
};

/* DW_NOT_FOUND: nothing holds (any more). DW_CORRUPT, DW_IO...: nobody can tell. */
int told_load(struct env *, const char *dir, const dw_options *, struct told *);
int told_save(struct env *, const char *dir, const dw_options *, const char *primary, bool moved); /* NULL: it was promoted */
int told_drop(struct env *, const char *dir); /* DW_OK if there is nothing */

#endif
