/* Error codes and the thread-local detail message.
 *
 * Every layer reports with the same int codes (the public DW_* list, repeated here behind the same guard
 * so that wal/ does not include a header of engine/; a tidy test holds the two lists together). The code
 * says what kind of failure it is, the message names the file, LSN, offset or peer. Whoever detects a
 * failure sets the message with dw_fail(); whoever passes it on may prefix it with dw_fail_prefix().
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
  DW_OVERLOADED = 34
};
#endif

typedef uint64_t dw_lsn;

/* Sets this thread's message (cut at 511 bytes) and returns `rc`, so that `return dw_fail(...)` reads well. */
int dw_fail(int rc, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* As dw_fail, with ": " and strerror(err) appended; ENOSPC and EDQUOT give DW_NO_SPACE, ENOMEM
 * DW_NO_MEMORY, as EMFILE and ENFILE do, everything else DW_IO. */
int dw_fail_errno(int err, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* Does a text of somebody else's end with the system's words for an error that gives DW_NO_MEMORY there? */
bool dw_says_none_left(const char *text);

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
};
struct dw_message dw_error_keep(void);
int dw_fail_again(int rc, const struct dw_message *); /* returns `rc`; DW_OK changes no message */

#endif
