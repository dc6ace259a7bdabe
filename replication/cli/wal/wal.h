/* Parts of `dabbawal wal` and `dabbawal diverged`. All print to stdout; DW_OK, or an error with its message. */
#ifndef DW_CMD_CLI_WAL_H
#define DW_CMD_CLI_WAL_H

#include "engine/erasure/interface/filter.h"
#include "wal/wal.h"

/* Prints a block of a diverged file like `wal dump`. `values` prints keys and values in full. */
int cli_dump_diverged(const struct diverged_header *, const struct wal_block *, bool values, struct erasure_filter *,
                      struct buf *scratch, uint64_t *tag);
void cli_print_bytes(const uint8_t *, size_t n, bool whole); /* quoted, escaped; cut unless whole */
void cli_print_database(uint8_t ns);                         /* "(db 3) "; nothing for database 0 */
void cli_print_deadline(uint64_t ms);                        /* " until 2030-01-01T00:00:00.000Z"; nothing for 0 */
/* Returns a static text that says why no client has asked for the commit, or NULL if one has. */
const char *cli_commit_cause(const struct wal_commit *);

/* log: the log directory. ask: peers, NULL: nobody is asked. */
int cli_wal_verify(const char *log, const char *ask);
/* dir: as the user gave it; it must be a data directory, so that it can be locked. */
int cli_wal_repair(const char *dir, const char *log, const char *from);

/* Calls erasure_filter_add_directory for a data directory or a log directory, and returns DW_NOT_FOUND for any other.
 * If damage may hide an erasure, it prints a warning and sets *unchecked. */
int cli_find_erasures(const char *command, const char *dir, dw_lsn from, struct erasure_filter *, bool *unchecked);
/* Returns the error with which a command must end after that. `rc` is its own result. */
int cli_fail_unchecked(int rc);

#endif
