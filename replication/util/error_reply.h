/* The parts of a node's error reply that a program may decide on. The other words are for people, and may change.
 *
 *   CODE [NAME=VALUE...] text [(reason=NAME)]
 *
 * A write is in doubt if the code is INDOUBT, or if that word directly follows the fields of FENCED. The functions are
 * pure, except that error_reply_attach changes this thread's error message. */
#ifndef DW_UTIL_ERROR_REPLY_H
#define DW_UTIL_ERROR_REPLY_H

#include "wal/base/status.h"

struct error_reply {
  enum error_reason reason;
  bool in_doubt;
  dw_lsn lsn;          /* of a write in doubt, or 0 */
  int rc;              /* the nearest result code, or DW_INVALID */
  bool needs_operator; /* the node refuses this client or lacks the command, so a retry cannot help */
};

/* Reads a reply without its type byte. It needs no terminator and may end with CRLF. Any bytes are accepted. */
struct error_reply error_reply_parse(const void *reply, size_t n);
/* Adds the reply's reason and outcome to this thread's error message, and returns `rc`. */
int error_reply_attach(int rc, const void *reply, size_t n);
/* Returns the static text with which a reply for this reason ends. It is "" if the reply's code says enough. */
const char *error_reply_suffix(enum error_reason);

#endif
