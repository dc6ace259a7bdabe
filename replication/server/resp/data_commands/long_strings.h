/* Appends to strings and changes their expiry times. A long string is split when this first happens to it
 * (engine/collections/split_string.h). */
#ifndef DW_RESP_DATA_COMMANDS_LONG_STRINGS_H
#define DW_RESP_DATA_COMMANDS_LONG_STRINGS_H

#include "engine/collections/collection.h"
#include "replication/server/resp/exec/command_context.h"

#define STRING_TOO_LONG "ERR string exceeds maximum allowed size (proto-max-bulk-len)"

int string_append(struct key_command *, const struct cmd *); /* the command APPEND */
/* Gives a string that key_get_stored has just returned a new expiry time. 0 means none. */
int string_set_expiry(struct key_command *, struct slice key, struct slice stored, uint64_t deadline_ms);

#endif
