/* The key specifications and key flags of COMMAND INFO and COMMAND GETKEYSANDFLAGS, in the form of Redis 7.0. Pure. Both functions
 * append to `out`; a lack of memory is reported by resp_lost. */
#ifndef DW_RESP_KEY_SPECS_H
#define DW_RESP_KEY_SPECS_H

#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"

void key_specs_reply(struct buf *out, enum resp_proto, const struct cmd_spec *, const struct subcommand *); /* the last may be NULL */
/* The flags of the key that is argument `key` of this command. */
void key_flags_reply(struct buf *out, enum resp_proto, const struct cmd_spec *, const struct cmd *, size_t key);

#endif
