/* OpenSSL as a table of functions: see tls_internal.h. */
#include "replication/tls/tls_internal.h"
#include "wal/base/status.h"

struct openssl openssl;

static int begin(void) {
  /* OpenSSL's clean-up at exit would pull its tables from under threads that still run. */
  if (!openssl.OPENSSL_init_ssl(OPENSSL_INIT_NO_ATEXIT | OPENSSL_INIT_LOAD_SSL_STRINGS, NULL))
    return dw_fail(DW_UNSUPPORTED, "OpenSSL does not start: %s", openssl_reason());
  return tls_begin();
}

int openssl_load(void) {
#define ROW(name) LATE_FUNCTION(openssl, name)
  static const struct late_function functions[] = {OPENSSL_FUNCTIONS(ROW){0}};
  static struct late_library library = {
      .file = "libssl.so.3", .package = "libssl3", .needed_by = "TLS", .functions = functions, .begin = begin};
  return late_library_load(&library);
}

const char *openssl_reason(void) {
  const char *reason = openssl.ERR_reason_error_string(openssl.ERR_peek_error());
  openssl.ERR_clear_error();
  return reason ? reason : "OpenSSL gives no reason";
}
