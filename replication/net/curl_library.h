/* libcurl, loaded on first use (wal/base/process/dynlib.h). Include this header in place of libcurl's. */
#ifndef DW_NET_CURL_LIBRARY_H
#define DW_NET_CURL_LIBRARY_H

#define CURL_DISABLE_TYPECHECK /* its macros have the names of the functions */
#include <curl/curl.h>

#include "replication/net/dns_cache.h"
#include "wal/base/process/dynlib.h"

#undef curl_easy_setopt
#undef curl_easy_getinfo

// clang-format off
#define CURL_FUNCTIONS(F) \
  F(curl_global_init) F(curl_easy_init) F(curl_easy_reset) F(curl_easy_cleanup) F(curl_easy_setopt) \
  F(curl_easy_perform) F(curl_easy_getinfo) F(curl_easy_strerror) F(curl_multi_init) F(curl_multi_cleanup) \
  F(curl_multi_add_handle) F(curl_multi_remove_handle) F(curl_multi_perform) F(curl_multi_poll) \
  F(curl_multi_info_read) F(curl_slist_append) F(curl_slist_free_all) F(curl_getdate) F(curl_url) F(curl_url_set) \
  F(curl_url_get) F(curl_url_cleanup) F(curl_free)
// clang-format on
struct curl_functions {
  CURL_FUNCTIONS(DYNLIB_POINTER)
};
extern struct curl_functions curl; /* usable once curl_library_load has returned DW_OK */

int curl_library_load(const char *needed_by); /* as dynlib_load_for */

/* Returns a value for CURLOPT_RESOLVE, with which libcurl does not look up "host:port" itself. The caller frees it.
 * NULL if the host is an IPv6 address, or memory ran out. */
struct curl_slist *resolved_for_curl(const char *address, const struct dns_answer *);

/* A function for CURLOPT_OPENSOCKETFUNCTION. libcurl's own sockets stay open across exec, so the child processes of a
 * program that embeds the library would inherit its connections to etcd and S3. */
curl_socket_t open_curl_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *address);

#endif
