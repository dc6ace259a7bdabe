/* dabbawal restore --keys PREFIX --into HOST:PORT: only some keys, as of then, into a live cluster. docs/operations/backup/restoring-keys.md */
#ifndef DW_CMD_RESTORE_KEYS_H
#define DW_CMD_RESTORE_KEYS_H

#include "replication/cli/backup/archive_common.h"

/* As the user gave them; NULL and false: not given. */
struct restore_keys {
  const char *prefix, *into, *database, *temporary;
  bool only_missing, delete_newer;
};
bool restore_keys_asked(const struct restore_keys *); /* any of them is */

/* source: an archive's URL, which is restored by `opt` into a temporary directory first, or a data directory. `use` is what the
 * callbacks of `opt` get; it is opened and closed here. Returns the exit code. */
int restore_keys_run(const char *source, const struct restore_keys *, const char *cluster, const struct restore_options *opt,
                     struct archive_use *use);

#endif
