/* See link_socket.h. */
#include "replication/links/link_socket.h"

#include <errno.h>
#include <limits.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "engine/core/access.h"
#include "engine/core/engine.h"
#include "replication/client/request.h"
#include "replication/net/dns_cache.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"

#define PASSWORD_FILE_BYTES 4096u

/* ---- credentials ----------------------------------------------------------------------------------- */

struct path {
  char text[PATH_MAX];
};

static struct path credentials_path(const struct link_login *l, const char *file) {
  struct path p;
  snprintf(p.text, sizeof p.text, "%s%s%s/%s", l->base ? l->base : "", l->base ? "/" : "", l->credentials, file);
  return p;
}

static bool has_file(const struct link_login *l, const char *file) {
  const struct path path = credentials_path(l, file);
  return access(path.text, F_OK) == 0 || errno != ENOENT;
}

static int queue_login(struct link_socket *s, const struct link_login *l) {
  const struct path path = credentials_path(l, "password");
  const char *user = l->user[0] ? l->user : "default";
  uint8_t *text;
  size_t n, length = 0;
  int rc = env_read_file(s->env, path.text, PASSWORD_FILE_BYTES, &text, &n);
  if (rc) return rc;
  while (length < n && text[length] != '\n' && text[length] != '\r') length++;
  rc = length ? resp_request_append(&s->io.out, (dw_bytes[]){{"AUTH", 4}, {user, strlen(user)}, {text, length}}, 3)
              : dw_fail(DW_INVALID, "the file %s/password is empty", l->credentials);
  explicit_bzero(text, n);
  free(text);
  return rc;
}

static int start_tls(struct link_socket *s, const struct link_login *l, const char *address) {
  const struct path dir = credentials_path(l, "");
  const int rc = tls_context_open(&(struct tls_settings){.dir = dir.text, .anonymous = true}, &s->tls_context);
  return rc ? rc : connection_start_tls(&s->io, s->tls_context, address);
}

/* A certificate without its CA is an error, so that a missing file does not switch TLS off. */
static bool uses_tls(const struct link_login *l) {
  return has_file(l, TLS_FILE_CA) || has_file(l, TLS_FILE_CERT);
}

int link_login_check(const struct link_login *l) {
  if (has_file(l, "password") || uses_tls(l)) return DW_OK;
  return dw_fail(DW_NOT_FOUND, "%s has neither %s/password nor ca.crt beside it%s",
                 l->base ? "this node's data directory" : "this host", l->credentials,
                 l->base ? "; put the link's credentials on every node" : "");
}

static int use_credentials(struct link_socket *s, const struct link_login *l, const char *address) {
  const bool password = has_file(l, "password"), tls = uses_tls(l);
  if (!password && !tls) return link_login_check(l);
  const int rc = tls ? start_tls(s, l, address) : DW_OK;
  return rc || !password ? rc : queue_login(s, l);
}

/* ---- the socket ------------------------------------------------------------------------------------ */

/* Leaves `unresolved` set if the name has no answer yet. */
static int start_connecting(struct link_socket *s) {
  struct dns_answer found;
  const int rc = dns_find(s->unresolved, DNS_FRESH, &found);
  if (rc == DW_WOULD_BLOCK) {
    s->retry_ms = found.retry_ms;
    return DW_OK;
  }
  if (rc) return rc;
  s->unresolved[0] = 0;
  const union dns_address *a = &found.at[s->attempt % found.count];
  s->io.fd = socket(a->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (s->io.fd < 0 || (connect(s->io.fd, &a->any, dns_address_size(a)) && errno != EINPROGRESS))
    return dw_fail_errno(errno, "cannot connect");
  (void)setsockopt(s->io.fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  return DW_OK;
}

int link_socket_open(struct link_socket *s, dw_engine *e, const dw_link *l, const char *address, unsigned attempt,
                     int wake_fd) {
  char dir[sizeof LINK_CREDENTIALS_DIR + DW_LINK_NAME_BYTES] = "";
  if (l->credentials[0]) snprintf(dir, sizeof dir, LINK_CREDENTIALS_DIR "/%s", l->credentials);
  const struct link_login login = {engine_dir(e), dir, l->user};
  return link_socket_connect(s, engine_env(e), &login, address, attempt, wake_fd);
}

int link_socket_connect(struct link_socket *s, struct env *env, const struct link_login *l, const char *address,
                        unsigned attempt, int wake_fd) {
  *s = (struct link_socket){.io.fd = -1, .env = env, .wake_fd = wake_fd, .attempt = attempt};
  snprintf(s->unresolved, sizeof s->unresolved, "%s", address);
  int rc = l->credentials[0] ? use_credentials(s, l, address) : DW_OK;
  if (rc == DW_OK) rc = start_connecting(s);
  s->heard_ns = env_mono_ns(s->env);
  return rc;
}

void link_socket_close(struct link_socket *s) {
  connection_close(&s->io);
  tls_context_close(s->tls_context);
}

int link_socket_wait(struct link_socket *s, bool receives, uint64_t until_ns) {
  struct connection_events events;
  eventfd_t wakes;
  int rc = s->unresolved[0] ? start_connecting(s) : DW_OK;
  if (rc == DW_OK && !s->unresolved[0]) rc = connection_send(&s->io);
  if (rc) return rc;
  uint64_t wait_ms = (until_ns - least(env_mono_ns(s->env), until_ns) + 999999u) / 1000000u;
  if (s->unresolved[0]) wait_ms = least(wait_ms, s->retry_ms);
  rc = connection_wait(&s->io, receives, (const int[]){s->wake_fd, -1}, (int)wait_ms, &events);
  if (events.woken) (void)eventfd_read(s->wake_fd, &wakes);
  if (events.received) s->heard_ns = env_mono_ns(s->env);
  return rc;
}
