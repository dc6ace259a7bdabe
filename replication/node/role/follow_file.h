/* Reads and writes DIR/FOLLOW, which records the node to follow, or that this node was promoted. An instruction from
 * an operator or a new primary overrides the configured role and primary across restarts, until those settings are
 * changed. The format is in engine/FILES.md.
 *
 * The file is not used under automatic failover. */
#ifndef DW_NODE_ROLE_FOLLOW_FILE_H
#define DW_NODE_ROLE_FOLLOW_FILE_H

#include <stdbool.h>

#include "dabbawal.h"
#include "wal/base/env.h"

struct follow_file {
  char primary[DW_ADDRESS_BYTES]; /* The address to follow, or "" for none. */
  bool promoted;                  /* The node starts as the primary. */
  bool moved;   /* Set by a new primary instead of an operator, so the node follows the current primary. */
  dw_role role; /* The configured role when the file was written. */
  char setting[DW_ADDRESS_BYTES]; /* The configured `primary` at that time, or "". */
};

/* Returns DW_NOT_FOUND if the file is missing or the settings have changed. Any other error, such as DW_CORRUPT or
 * DW_IO, means that the saved state is unknown. */
int follow_file_load(struct env *, const char *dir, const dw_options *, struct follow_file *);
/* A NULL `primary` records a promotion. */
int follow_file_save(struct env *, const char *dir, const dw_options *, const char *primary, bool moved);
int follow_file_remove(struct env *, const char *dir); /* Deletes the file. Returns DW_OK if it does not exist. */

#endif
