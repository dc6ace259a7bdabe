/* See curl_library.h. */
#include <sys/socket.h>

#include "wal/base/status.h"

#if __has_include(<curl/curl.h>) /* the library can be built without libcurl's headers */
#include "replication/net/curl_library.h"

struct curl_functions curl;

static int begin(void) {
  const CURLcode code = curl.curl_global_init(CURL_GLOBAL_DEFAULT);
  return code ? dw_fail(DW_UNSUPPORTED, "cannot initialize libcurl: %s", curl.curl_easy_strerror(code)) : DW_OK;
}

#define ROW(name) DYNLIB_FUNCTION(curl, name)
static const struct dynlib_function functions[] = {CURL_FUNCTIONS(ROW){0}};
static struct dynlib library = {.file = "libcurl.so.4", .package = "libcurl4", .functions = functions, .begin = begin};

int curl_library_load(const char *needed_by) {
  return dynlib_load_for(&library, needed_by);
}

curl_socket_t open_curl_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *address) {
  (void)arg;
  (void)purpose;
  return socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
}

#endif
