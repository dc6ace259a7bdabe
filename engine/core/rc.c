/* Names of the result codes, this thread's last message, the version. */
#include "dabbawal.h"
#include "wal/base/status.h"

const char *dw_rc_name(int rc) {
  static const char *const names[] = {"DW_OK",
                                      "DW_NOT_FOUND",
                                      "DW_INVALID",
                                      "DW_IO",
                                      "DW_CORRUPT",
                                      "DW_NO_SPACE",
                                      "DW_LOCKED",
                                      "DW_READ_ONLY",
                                      "DW_STALE",
                                      "DW_TIMEOUT",
                                      "DW_NOT_ENOUGH_FOLLOWERS",
                                      "DW_DIVERGED",
                                      "DW_CLOSED",
                                      "DW_NO_MEMORY",
                                      "DW_UNSUPPORTED",
                                      "DW_FENCED",
                                      "DW_WOULD_BLOCK",
                                      "DW_CONFLICT",
                                      [DW_BAD_KEY] = "DW_BAD_KEY",
                                      [DW_WRONG_TYPE] = "DW_WRONG_TYPE",
                                      [DW_NOT_HOME] = "DW_NOT_HOME",
                                      [DW_RESIDENCY] = "DW_RESIDENCY",
                                      [DW_WRONG_SHARD] = "DW_WRONG_SHARD",
                                      [DW_OVERLOADED] = "DW_OVERLOADED"};
  if (rc < 0 || (unsigned)rc >= sizeof names / sizeof *names || !names[rc]) return "DW_UNKNOWN";
  return names[rc];
}

const char *dw_last_error(void) {
  static _Thread_local char text[512];
  dw_error_copy(text, sizeof text);
  return text;
}

int dw_last_in_doubt(dw_lsn *lsn) {
  if (lsn) *lsn = dw_error()->lsn;
  return dw_error()->in_doubt;
}

#define STRING2(x) #x
#define STRING(x) STRING2(x)

const char *dw_version(void) {
  return STRING(DW_VERSION_MAJOR) "." STRING(DW_VERSION_MINOR) "." STRING(DW_VERSION_PATCH);
}
