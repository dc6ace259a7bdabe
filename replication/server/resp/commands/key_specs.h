/* Key specifications and key flags for COMMAND INFO and COMMAND GETKEYSANDFLAGS, in the format of Redis 7.0. Both
 * functions append to `out` and do no I/O. If memory runs out, resp_lost reports it. */
#ifndef DW_RESP_COMMANDS_KEY_SPECS_H
#define DW_RESP_COMMANDS_KEY_SPECS_H

#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"

/* Appends the key specifications of a command or, if the last argument is not NULL, of its subcommand. */
void key_specs_reply(struct buf *out, enum resp_proto, const struct cmd_spec *, const struct subcommand *);
/* Appends the flags of the command's first key, or of any later key. */
void key_flags_reply(struct buf *out, enum resp_proto, const struct cmd_spec *, const struct cmd *, bool first_key);

#endif
