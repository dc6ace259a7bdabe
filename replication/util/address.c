/* Parsing of address.h. A bare IPv6 address without brackets is refused: where its port begins is a guess. */
#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/util/address.h"
#include "wal/base/status.h"

static int copy_port(const char *text, const char *port, struct address *out) {
  size_t n = strlen(port);
  bool digits = n > 0 && n <= 5 && strspn(port, "0123456789") == n;
  if (!digits || strtoul(port, NULL, 10) > 65535)
    return dw_fail(DW_INVALID, "'%.300s': the port is not a number from 0 to 65535", text);
  memcpy(out->port, port, n + 1);
  return DW_OK;
}

int address_parse(const char *text, struct address *out) {
  const char *host = text, *host_end, *port;
  if (strstr(text, "://")) return dw_fail(DW_INVALID, "'%.300s': write host:port alone, without a scheme", text);
  if (*text == '[') {
    host = text + 1;
    host_end = strchr(host, ']');
    if (!host_end || host_end[1] != ':') return dw_fail(DW_INVALID, "'%.300s': expected [IPv6-address]:port", text);
    port = host_end + 2;
  } else {
    host_end = strrchr(text, ':');
    if (!host_end) return dw_fail(DW_INVALID, "'%.300s': expected host:port", text);
    if (memchr(text, ':', (size_t)(host_end - text)))
      return dw_fail(DW_INVALID, "'%.300s': write an IPv6 address in brackets, [address]:port", text);
    port = host_end + 1;
  }
  size_t n = (size_t)(host_end - host);
  if (n >= sizeof out->host) return dw_fail(DW_INVALID, "'%.300s': the host name is too long", text);
  memcpy(out->host, host, n);
  out->host[n] = 0;
  if (strcmp(out->host, "*") == 0) out->host[0] = 0;
  return copy_port(text, port, out);
}

bool address_is_wildcard(const struct address *a) {
  return !a->host[0] || strcmp(a->host, "0.0.0.0") == 0 || strcmp(a->host, "::") == 0;
}

bool address_join(const struct address *a, char *out, size_t cap) {
  int n = snprintf(out, cap, strchr(a->host, ':') ? "[%s]:%s" : "%s:%s", a->host, a->port);
  if (n > 0 && (size_t)n < cap) return true;
  out[0] = '\0';
  return false;
}

bool address_next(const char **list, char out[ADDRESS_BYTES]) {
  *list += strspn(*list, ", ");
  size_t n = strcspn(*list, ", ");
  if (!n) return false;
  snprintf(out, ADDRESS_BYTES, "%.*s", (int)(n < ADDRESS_BYTES ? n : ADDRESS_BYTES - 1), *list);
  *list += n;
  return true;
}

int address_check_list(const char *list) {
  struct address a;
  for (;; list++) {
    size_t n = strcspn(list, ",");
    if (strspn(list, " ") >= n) return address_parse("", &a);
    list += n;
    if (!*list) return DW_OK;
  }
}

int address_check_peer(const char *name) {
  struct address a;
  int rc = address_parse(name, &a);
  if (rc) return rc;
  if (!a.host[0] || strtoul(a.port, NULL, 10) == 0)
    return dw_fail(DW_INVALID, "'%s': an address to connect to needs a host and a nonzero port", name);
  return DW_OK;
}

int address_check_peers(const char *list) {
  char name[ADDRESS_BYTES];
  size_t n = 0;
  int rc = DW_OK;
  while (rc == DW_OK && list && address_next(&list, name)) {
    rc = address_check_peer(name);
    if (rc == DW_OK && ++n > PEERS_MAX - 1) rc = dw_fail(DW_INVALID, "too many peers: the limit is %u", PEERS_MAX - 1);
  }
  return rc;
}

uint16_t address_port(const struct sockaddr *sa) {
  return ntohs(sa->sa_family == AF_INET6 ? ((const struct sockaddr_in6 *)(const void *)sa)->sin6_port
                                         : ((const struct sockaddr_in *)(const void *)sa)->sin_port);
}

int address_lookup_failed(int gai_error, const char *doing, const char *what) {
  /* Without a descriptor for /etc/hosts, glibc may report an unknown name. */
  if (gai_error == EAI_SYSTEM || errno == EMFILE || errno == ENFILE) return dw_fail_errno(errno, "%s %s", doing, what);
  return dw_fail(gai_error == EAI_MEMORY ? DW_NO_MEMORY : DW_IO, "%s %s: %s", doing, what, gai_strerror(gai_error));
}

void address_format(const struct sockaddr *sa, char *out, size_t cap) {
  char host[INET6_ADDRSTRLEN] = "?";
  if (sa->sa_family == AF_UNIX) {
    snprintf(out, cap, "localhost:0");
    return;
  }
  bool v6 = sa->sa_family == AF_INET6;
  const void *addr = v6 ? (const void *)&((const struct sockaddr_in6 *)(const void *)sa)->sin6_addr
                        : (const void *)&((const struct sockaddr_in *)(const void *)sa)->sin_addr;
  if (v6 && IN6_IS_ADDR_V4MAPPED((const struct in6_addr *)addr)) {
    v6 = false;
    addr = (const char *)addr + 12;
  }
  inet_ntop(v6 ? AF_INET6 : AF_INET, addr, host, sizeof host);
  snprintf(out, cap, v6 ? "[%s]:%u" : "%s:%u", host, address_port(sa));
}
