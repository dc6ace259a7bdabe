/* Loads OpenSSL at run time into the function table of tls_internal.h. */
#include "replication/tls/tls_internal.h"
#include "wal/base/status.h"

struct openssl openssl;

static int begin(void) {
  /* OpenSSL's exit handler would free tables that running threads still use. */
  if (!openssl.OPENSSL_init_ssl(OPENSSL_INIT_NO_ATEXIT | OPENSSL_INIT_LOAD_SSL_STRINGS, NULL))
    return dw_fail(DW_UNSUPPORTED, "cannot initialize OpenSSL: %s", openssl_reason());
  return tls_begin();
}

int openssl_load(void) {
#define ROW(name) DYNLIB_FUNCTION(openssl, name)
  static const struct dynlib_function functions[] = {OPENSSL_FUNCTIONS(ROW){0}};
  static struct dynlib library = {
      .file = "libssl.so.3", .package = "libssl3", .needed_by = "TLS", .functions = functions, .begin = begin};
  return dynlib_load(&library);
}

const char *openssl_reason(void) {
  const char *reason = openssl.ERR_reason_error_string(openssl.ERR_peek_error());
  openssl.ERR_clear_error();
  return reason ? reason : "OpenSSL gives no reason";
}
