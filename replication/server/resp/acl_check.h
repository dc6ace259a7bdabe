/* What the table of commands asks of a user, for one command with its arguments. Pure. */
#ifndef DW_RESP_PERMIT_H
#define DW_RESP_PERMIT_H

#include "replication/server/resp/command.h"
#include "replication/server/users/user_record.h"

enum lack { LACKS_NOTHING, LACKS_RIGHT, LACKS_KEY, LACKS_CHANNEL };

/* The command's arity fits. Of a script only the keys that it names are looked at: what it calls is asked about by itself. */
enum lack permit_command(const struct user_record *, const struct cmd *, const struct cmd_spec *);
/* pattern: of PSUBSCRIBE. Sentinel's channels are open to every user. */
bool permit_listening(const struct user_record *, const uint8_t *channel, size_t n, bool pattern);

const struct subcommand *subcommand_of(const struct cmd *, const struct cmd_spec *); /* NULL: it names none */
#define COMMAND_NAME_BYTES 64u
void command_name(const struct cmd *, const struct cmd_spec *, char out[COMMAND_NAME_BYTES]); /* "get", "config|set" */
const char *lack_text(enum lack); /* for the record */

#endif
