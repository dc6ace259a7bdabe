/* A function for CURLOPT_OPENSOCKETFUNCTION. libcurl's own sockets stay open across exec, so the child processes of a
 * program that embeds the library would inherit its connections to etcd and S3. */
#ifndef DW_NET_CURL_SOCKET_H
#define DW_NET_CURL_SOCKET_H

#include <curl/curl.h>
#include <sys/socket.h>

static inline curl_socket_t open_curl_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *address) {
  (void)arg;
  (void)purpose;
  return socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
}

#endif
