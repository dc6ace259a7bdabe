/* Sends clients to the node that serves their keys. README.md has the rules. Call the functions on the connection's
 * loop, unless a comment says otherwise. */
#ifndef DW_RESP_SHARDS_REDIRECT_H
#define DW_RESP_SHARDS_REDIRECT_H

#include "dabbawal.h"
#include "replication/server/resp/command.h"
#include "wal/base/status.h"

struct buf;

enum redirect_verdict {
  REDIRECT_NONE,    /* the command may run */
  REDIRECT_WAITS,   /* the loop's timer dispatches it again */
  REDIRECT_REFUSED, /* it has got an error */
  REDIRECT_ANSWERED /* likewise, but the error does not affect a later transaction */
};
/* Checks a permitted command on a shard, and sets the connection's `cluster.used`. */
enum redirect_verdict redirect_check(struct conn *, const struct cmd *, const struct cmd_spec *);

/* Appends the reply to DW_WRONG_SHARD. */
void redirect_reply(struct conn *, struct buf *out, const struct dw_message *why);
/* For a command that had no effect because this node is not the primary. Appends MOVED and returns true, unless the
 * command has no slot or the client expects the refusal of an ordinary cluster. */
bool redirect_to_primary(struct conn *, struct buf *out);
/* Returns true if a former primary must not close the connection, because its client is a cluster client. With several
 * shards, no other client can use a node. */
bool redirect_keeps_connection(struct conn *);

/* These are for a job on a shard, on any thread. They return DW_OK or DW_WRONG_SHARD, which fails the whole job. */
int redirect_check_slot(dw_engine *, uint16_t slot);
int redirect_check_script_command(struct key_command *, const struct cmd *, const struct cmd_spec *);
int redirect_check_channel(dw_engine *, const uint8_t *sharded_channel, size_t n); /* also if it is not a shard */

/* On a shard, puts "ERR " before a script's error that a client would take for a redirect, and for which it would run
 * the script again. The script's reply begins at `at`. Any thread may call this. Errors: DW_NO_MEMORY. */
int redirect_escape_script_error(dw_engine *, struct buf *reply, size_t at);

#endif
