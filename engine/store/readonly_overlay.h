/* A store that nobody writes to, with what only the log holds laid over it. */
#ifndef DW_STORE_VIEW_H
#define DW_STORE_VIEW_H

#include "engine/store/run.h"

/* `under`, open read-only, with n runs over it, later ones over earlier ones; `end`: where they stand. Takes over
 * `under` and the runs, also where it fails (DW_NO_MEMORY). What writes is not there: of store_ops the reading half. */
int store_view_create(struct store *under, struct run *const *runs, unsigned n, const struct wal_pos *end,
                      struct store **out);

#endif
