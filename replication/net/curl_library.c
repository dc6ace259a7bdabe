/* See curl_library.h. */
#include <arpa/inet.h>
#include <stdio.h>
#include <sys/socket.h>

#include "replication/util/address.h"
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

struct curl_slist *resolved_for_curl(const char *address, const struct dns_answer *found) {
  char line[ADDRESS_BYTES + DNS_ADDRESSES * (INET6_ADDRSTRLEN + 3)], host[INET6_ADDRSTRLEN];
  if (address[0] == '[') return NULL;
  size_t n = (size_t)snprintf(line, ADDRESS_BYTES, "%.299s", address);
  for (unsigned i = 0; i < found->count; i++) {
    const union dns_address *a = &found->at[i];
    const void *ip = a->any.sa_family == AF_INET ? (const void *)&a->v4.sin_addr : (const void *)&a->v6.sin6_addr;
    inet_ntop(a->any.sa_family, ip, host, sizeof host);
    n += (size_t)snprintf(line + n, sizeof line - n, "%c[%s]", i ? ',' : ':', host);
  }
  return curl.curl_slist_append(NULL, line);
}

curl_socket_t open_curl_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *address) {
  (void)arg;
  (void)purpose;
  return socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
}

#endif
