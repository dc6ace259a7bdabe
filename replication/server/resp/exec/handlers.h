/* The handlers that the tables in data_commands/ may name. A handler runs on the connection's event loop and decides
 * where and when the command runs. A new command needs only run_write_command or run_read_command. */
#ifndef DW_RESP_EXEC_HANDLERS_H
#define DW_RESP_EXEC_HANDLERS_H

#include "replication/server/resp/command.h"

/* Runs the command's key_command_fn in log order and commits its writes. */
enum handled run_write_command(struct conn *, const struct cmd *);
/* Like run_write_command, but also runs the same commands for the same key that follow in the pipeline, in the same
 * commit (merged_writes.h). The command's first argument must be its only key. */
enum handled run_mergeable_write(struct conn *, const struct cmd *);
enum handled run_mergeable_pop(struct conn *, const struct cmd *); /* the same for a pop, unless it has a count */
/* Runs a read-only key_command_fn at one consistent point. Only the first argument is loaded in advance if it
 * is not in memory; a worker runs the command if another key is not. */
enum handled run_read_command(struct conn *, const struct cmd *);

/* Fast paths that write without reading first (blind_write.c). Each must have the same effect as its key_command_fn. */
enum handled cmd_set(struct conn *, const struct cmd *);
enum handled cmd_setex(struct conn *, const struct cmd *);
enum handled cmd_psetex(struct conn *, const struct cmd *);
enum handled cmd_mset(struct conn *, const struct cmd *);

/* Fast paths that copy a value from the store directly into the reply (read_command.c). The same rule applies. */
enum handled cmd_get(struct conn *, const struct cmd *);
enum handled cmd_mget(struct conn *, const struct cmd *);
enum handled cmd_strlen(struct conn *, const struct cmd *);
enum handled cmd_getrange(struct conn *, const struct cmd *);
enum handled cmd_exists(struct conn *, const struct cmd *);

/* Commands that iterate over a database (scan_command.c). */
enum handled cmd_scan(struct conn *, const struct cmd *);
enum handled cmd_keys(struct conn *, const struct cmd *);
enum handled cmd_randomkey(struct conn *, const struct cmd *);
enum handled cmd_dbsize(struct conn *, const struct cmd *);

#endif
