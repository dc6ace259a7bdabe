/* The thread-local detail message; see status.h. */
#include "wal/base/status.h"

#include <errno.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "wal/base/files/dir_handle.h"

static _Thread_local struct dw_message message;

#define MESSAGE_BYTES sizeof message.text

int dw_fail(int rc, const char *fmt, ...) {
  char text[MESSAGE_BYTES]; /* the arguments may point into the present message */
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  dir_handle_restore_names(text, sizeof text);
  return dw_fail_text(rc, text);
}

int dw_fail_text(int rc, const char *text) {
  const size_t n = strnlen(text, MESSAGE_BYTES - 1);
  memcpy(message.text, text, n);
  message.text[n] = '\0';
  message.rc = rc;
  message.reason = REASON_NONE;
  message.slot = 0;
  message.in_doubt = false;
  message.lsn = 0;
  return rc;
}

int dw_fail_callback(int rc) {
  return rc == DW_OK || rc == message.rc ? rc : dw_fail(rc, "the program's callback returned the code %d", rc);
}

/* Out of file descriptors is like out of memory: nothing is wrong with the disk, and later there may be some again. */
static const int none_left[] = {ENOMEM, EMFILE, ENFILE};
#define NONE_LEFT (sizeof none_left / sizeof *none_left)

int dw_fail_errno(int err, const char *fmt, ...) {
  char text[MESSAGE_BYTES], reason[128];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  const char *why = strerror_r(err, reason, sizeof reason); /* the GNU one */
  int rc = err == ENOSPC || err == EDQUOT ? DW_NO_SPACE : DW_IO;
  for (size_t i = 0; i < NONE_LEFT; i++)
    if (err == none_left[i]) rc = DW_NO_MEMORY;
  dw_fail(rc, "%s: %s", text, why);
  if (err == EMFILE || err == ENFILE) message.reason = REASON_NO_DESCRIPTORS;
  if (err == ECONNREFUSED) message.reason = REASON_CONNECTION_REFUSED;
  if (err == EACCES) message.reason = REASON_PERMISSION_DENIED;
  return rc;
}

int dw_says_none_left(const char *text) {
  for (size_t i = 0; i < NONE_LEFT; i++) {
    char reason[128];
    const char *why = strerror_r(none_left[i], reason, sizeof reason);
    const size_t n = strlen(text), m = strlen(why);
    if (n >= m && strcmp(text + n - m, why) == 0) return none_left[i];
  }
  return 0;
}

int dw_fail_prefix(int rc, const char *fmt, ...) {
  char text[MESSAGE_BYTES];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  const struct dw_message cause = message;
  dw_fail(rc, "%s: %s", text, cause.text);
  message.reason = cause.reason;
  message.slot = cause.slot;
  return cause.in_doubt ? dw_fail_in_doubt(rc, cause.lsn) : rc;
}

int dw_fail_null(const char *call, const char *what) {
  return dw_fail(DW_INVALID, "%s: %s is NULL", call, what);
}

int dw_fail_nomem(size_t bytes) {
  return dw_fail(DW_NO_MEMORY, "out of memory: cannot allocate %zu bytes", bytes);
}

void dw_error_copy(char *dst, size_t cap) {
  if (cap) snprintf(dst, cap, "%s", message.text);
}

struct dw_message dw_error_keep(void) {
  return message;
}

int dw_fail_again(int rc, const struct dw_message *kept) {
  if (rc != DW_OK) message = *kept;
  return rc;
}

const struct dw_message *dw_error(void) {
  return &message;
}

enum error_reason dw_error_reason(void) {
  return message.reason;
}

int dw_fail_reason(int rc, enum error_reason reason) {
  message.reason = reason;
  return rc;
}

int dw_fail_slot(int rc, uint16_t slot) {
  message.slot = slot;
  return rc;
}

int dw_fail_in_doubt(int rc, dw_lsn lsn) {
  message.in_doubt = true;
  message.lsn = lsn;
  return rc;
}
