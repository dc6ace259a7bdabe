/* See protected_mode.h. */
#include "replication/server/security/protected_mode.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <unistd.h>

#include "engine/core/daemon_hooks.h"
#include "replication/tls/tls.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

static bool is_loopback(const struct sockaddr *at) {
  if (at->sa_family == AF_INET) return ntohl(((const struct sockaddr_in *)at)->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
  const struct in6_addr *six = &((const struct sockaddr_in6 *)at)->sin6_addr;
  return IN6_IS_ADDR_LOOPBACK(six) || (IN6_IS_ADDR_V4MAPPED(six) && six->s6_addr[12] == IN_LOOPBACKNET);
}

/* Any of a name's addresses may be the one that is bound. */
static int look_at(struct protected_mode *c, const char *option, const char *address, bool *reached) {
  struct address a;
  struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE}, *found;
  if (!address) return DW_OK;
  const int rc = address_parse(address, &a);
  if (rc) return rc;
  errno = 0;
  const int err = getaddrinfo(a.host[0] ? a.host : NULL, a.port, &hints, &found);
  if (err) return address_lookup_failed(err, "can't listen on", address);
  for (const struct addrinfo *ai = found; ai; ai = ai->ai_next) {
    if (is_loopback(ai->ai_addr)) continue;
    *reached = true;
    if (!c->option) c->option = option, c->address = address;
  }
  freeaddrinfo(found);
  return DW_OK;
}

int protected_mode_init(const struct config *config, struct protected_mode *c) {
  *c = (struct protected_mode){.tls = tls_is_enabled(&config->engine),
                               .tls_optional = config->engine.tls == DW_TLS_OPTIONAL,
                               .insecure = config->insecure};
  int rc = look_at(c, "--listen", config->listen, &c->nodes);
  if (rc == DW_OK) rc = look_at(c, "--resp", config->resp, &c->clients);
  return rc ? rc : look_at(c, "--http", config->http, &c->clients);
}

bool protected_mode_exposed(const struct protected_mode *c) {
  return c->option && !c->tls && !c->insecure;
}

bool protected_mode_needs_login(const struct protected_mode *c) {
  return c->clients && !c->insecure;
}

static int refuse_if(const struct protected_mode *c, bool protected_mode) {
  if (!protected_mode || !protected_mode_exposed(c)) return DW_OK;
  return dw_fail(DW_INVALID,
                 "%s %s is reachable from other machines, but the cluster is in protected mode, so this requires TLS "
                 "(--tls-dir) or --insecure",
                 c->option, c->address);
}

/* Users protect the client ports, but not the replication port. */
int protected_mode_before_open(const struct protected_mode *c, const struct hash128 *cluster_id, bool begins) {
  return refuse_if(c, hash128_zero(cluster_id) ? begins : c->nodes && cluster_id_is_protected(cluster_id));
}

int protected_mode_may_join(const struct protected_mode *c, const struct hash128 *cluster_id) {
  return refuse_if(c, cluster_id_is_protected(cluster_id));
}

int protected_mode_after_open(const struct protected_mode *c, const struct hash128 *cluster_id, bool has_users) {
  return refuse_if(c, cluster_id_is_protected(cluster_id) && !has_users);
}

/* The result is safe to paste into a shell command. */
static void host_for_certificate(const struct protected_mode *c, char host[ADDRESS_HOST_BYTES]) {
  static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.:";
  struct address a = {0};
  (void)address_parse(c->address, &a);
  if (!a.host[strspn(a.host, "0.:")] && gethostname(a.host, sizeof a.host - 1) != 0) a.host[0] = 0;
  const bool fit = a.host[strspn(a.host, "0123456789")] && !a.host[strspn(a.host, plain)];
  snprintf(host, ADDRESS_HOST_BYTES, "%s", fit ? a.host : "HOST");
}

void protected_mode_refusal(const struct protected_mode *c, bool joins,
                            char lines[PROTECTED_MODE_LINES][PROTECTED_MODE_LINE_BYTES]) {
  char host[ADDRESS_HOST_BYTES];
  host_for_certificate(c, host);
  snprintf(lines[0], PROTECTED_MODE_LINE_BYTES,
           "%s %.300s is reachable from other machines, but %s accepts only local connections until security is "
           "configured. Use --insecure to let anyone on the network read and write all data, or set up TLS "
           "(docs/operations/security/README.md):",
           c->option, c->address, joins ? "the cluster that this node is joining" : "this node's cluster");
  snprintf(lines[1], PROTECTED_MODE_LINE_BYTES, "  dabbawal certs init; dabbawal certs node %.64s %s", host, host);
  snprintf(lines[2], PROTECTED_MODE_LINE_BYTES, "  start %s with --tls-dir certs/node-%.64s",
           joins ? "every node with its own certificate; start this node" : "again", host);
}

void protected_mode_warning(const struct protected_mode *c, bool log_in_required, char *out, size_t cap) {
  const bool plain = !c->tls || c->tls_optional, nodes = c->nodes && plain, clients = c->clients && !log_in_required;
  const char *text = "";
  if (nodes && clients)
    text = "anyone who can reach this node can read and write all data: neither TLS nor a login is required";
  else if (nodes)
    text = "anyone who can reach --listen can copy all data and make the primary stop accepting writes: TLS is not "
           "required";
  else if (clients)
    text = "anyone who can reach --resp or --http has access: no login is required";
  else if (c->clients && plain)
    text = "passwords and data may cross the network unencrypted: TLS is not required";
  snprintf(out, cap, "%s%s", text, text[0] ? ". See docs/operations/security/README.md" : "");
}
