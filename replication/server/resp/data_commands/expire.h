/* Parsing of expiry arguments, and of the options of SET, MSETEX and GETEX. Any thread may call these functions. */
#ifndef DW_RESP_DATA_COMMANDS_EXPIRE_H
#define DW_RESP_DATA_COMMANDS_EXPIRE_H

#include "replication/server/resp/command.h"
#include "wal/base/bytes.h"

struct expiry_arg {
  size_t at; /* index of the argument that holds the number; 0: no expiry was given */
  bool seconds, from_now;
};
#define SETEX_EXPIRY ((struct expiry_arg){.at = 2, .seconds = true, .from_now = true})
#define PSETEX_EXPIRY ((struct expiry_arg){.at = 2, .from_now = true})
/* Returns the expiry time for a value that is being written, as Unix time in milliseconds. Returns 0 if the argument
 * is not a positive integer or is too large; expiry_arg_error then produces the reply. */
uint64_t expiry_arg_time(const struct cmd *, struct expiry_arg, uint64_t now_ms);
/* Appends the error reply for an invalid expiry argument. */
int expiry_arg_error(struct buf *reply, const struct cmd *, struct expiry_arg);

struct value_options {
  bool syntax_error; /* the options have a syntax error */
  bool nx, xx, get, keep_ttl, persist;
  bool reads_value; /* GET or IFEQ */
  size_t if_equal;  /* the argument index of the value that IFEQ requires, or 0 */
  struct expiry_arg expiry_arg;
};
struct value_options value_options(const struct cmd *, bool of_set);     /* of_set: SET; otherwise GETEX */
struct value_options set_options_from(const struct cmd *, size_t first); /* SET's options, from that argument on */

#endif
