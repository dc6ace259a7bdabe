/* Records in a commit which command wrote a string, because the log shows only the new value. A primary does this only
 * while its keyspace notifications are on, and only for a command outside a transaction or script. */
#ifndef DW_RESP_NOTIFY_STRING_COMMAND_H
#define DW_RESP_NOTIFY_STRING_COMMAND_H

#include "replication/server/resp/command.h"
#include "wal/format.h"

#define EXT_STRING_COMMAND 7u /* the type of the extension item; its value is one byte */

/* The numbers are stored. Add new ones at the end. */
enum string_command {
  STRING_SET, /* not recorded */
  STRING_APPEND,
  STRING_SETRANGE,
  STRING_SETBIT,
  STRING_INCRBYFLOAT,
  STRING_EXPIRY, /* only the expiry time was set or removed */
  STRING_RENAME,
  STRING_MOVE,
  STRING_COPY,
  STRING_RESTORE,
  STRING_PFADD,
  STRING_COMMANDS
};

enum string_command string_command_of(const struct cmd *);
enum string_command string_command_of_commit(const struct wal_commit *);

#endif
