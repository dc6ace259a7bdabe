/* Error codes and the thread-local detail message.
 *
 * Every layer reports with the same int codes (the public DW_* list, repeated here behind the same guard
 * so that wal/ does not include a header of engine/; a tidy test holds the two lists together). The code
 * says what kind of failure it is, the message names the file, LSN, offset or peer. Whoever detects a
 * failure sets the message with dw_fail(); whoever passes it on may prefix it with dw_fail_prefix().
 *
 * The text is for people only. What a caller must decide on stands beside it as values: a reason code, and whether a
 * write may still take effect. dw_fail() resets both, and dw_fail_prefix() and dw_fail_again() keep them.
 */
#ifndef DW_BASE_STATUS_H
#define DW_BASE_STATUS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifndef DW_RC_DEFINED
#define DW_RC_DEFINED
enum {
  DW_OK = 0,
  DW_NOT_FOUND,
  DW_INVALID,
  DW_IO,
  DW_CORRUPT,
  DW_NO_SPACE,
  DW_LOCKED,
  DW_READ_ONLY,
  DW_STALE,
  DW_TIMEOUT,
  DW_NOT_ENOUGH_FOLLOWERS,
  DW_DIVERGED,
  DW_CLOSED,
  DW_NO_MEMORY,
  DW_UNSUPPORTED,
  DW_FENCED,
  DW_WOULD_BLOCK,
  DW_CONFLICT,
  DW_BAD_KEY = 35,
  DW_WRONG_TYPE = 32,
  DW_NOT_HOME = 33,
  DW_RESIDENCY = 36,
  DW_WRONG_SHARD = 37,
  DW_OVERLOADED = 34
};
#endif

typedef uint64_t dw_lsn;

/* Tells apart failures that have the same result code. */
enum error_reason {
  REASON_NONE,
  REASON_NO_DESCRIPTORS,    /* DW_NO_MEMORY, because there are too many open files */
  REASON_PERMISSION_DENIED, /* by the operating system, a server or a node */
  REASON_TEMPORARY,         /* a node has refused a request that it may accept later */
  REASON_LOGIN_REQUIRED,
  REASON_TLS_REQUIRED,
  REASON_UNKNOWN_COMMAND,   /* the node runs an older release */
  REASON_UNKNOWN_NODE,
  REASON_NEEDS_SWITCHOVER,  /* the request is possible once another node is the primary */
  REASON_CLIENT_MEMORY,     /* one client has reached its own memory limit, so a retry cannot help */
  REASON_NEEDS_DESTINATION, /* the request must say where the data will go */
  REASON_ID_TIME,           /* DW_STALE, because of the time in a token or id, so a retry with that id cannot help */
  REASON_NEEDS_ALL_NODES,   /* DW_UNSUPPORTED, until every node has reported that it supports a feature */
  REASON_CONNECTION_REFUSED, /* the host has answered that nothing listens on the port */
};

/* Sets this thread's message (cut at 511 bytes) and returns `rc`, so that `return dw_fail(...)` reads well. */
int dw_fail(int rc, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* As dw_fail for a fixed text. It formats nothing, so use it for frequent results such as a missing key. */
int dw_fail_text(int rc, const char *text);

/* For the result of a callback of the program: sets a message, unless the last failure already had this code. */
int dw_fail_callback(int rc);

/* As dw_fail, with ": " and strerror(err) appended; ENOSPC and EDQUOT give DW_NO_SPACE, ENOMEM
 * DW_NO_MEMORY, as EMFILE and ENFILE do, everything else DW_IO. */
int dw_fail_errno(int err, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* For the error text of a library: returns the errno that it ends with, if that gives DW_NO_MEMORY above, or else 0. */
int dw_says_none_left(const char *text);

/* Puts text and ": " before the message that is already there; returns `rc`. */
int dw_fail_prefix(int rc, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* DW_INVALID: "dw_put: the engine is NULL". */
int dw_fail_null(const char *call, const char *what);

/* The common allocation failure. */
int dw_fail_nomem(size_t bytes);

/* Copies this thread's message to another place (e.g. a status field), always terminated. */
void dw_error_copy(char *dst, size_t cap);

/* This thread's message, kept over a clean-up that may set another:
 *
 *   const struct dw_message why = dw_error_keep();
 *   clean_up();
 *   return dw_fail_again(rc, &why);
 */
struct dw_message {
  char text[512];
  int rc; /* the code that the text was set with */
  enum error_reason reason;
  uint16_t slot; /* of the key, with DW_WRONG_SHARD */
  bool in_doubt; /* the write may still take effect; false means that it was not done */
  dw_lsn lsn;    /* of a write in doubt, or 0 if it is not known */
};
struct dw_message dw_error_keep(void);
int dw_fail_again(int rc, const struct dw_message *); /* returns `rc`; DW_OK changes no message */

/* This thread's message, which the next failure overwrites. */
const struct dw_message *dw_error(void);
enum error_reason dw_error_reason(void);

/* These add a value to the message that is already there, and return `rc`:
 *
 *   return dw_fail_in_doubt(dw_fail(DW_TIMEOUT, "..."), lsn);
 */
int dw_fail_reason(int rc, enum error_reason);
int dw_fail_slot(int rc, uint16_t slot);
int dw_fail_in_doubt(int rc, dw_lsn lsn);

#endif
