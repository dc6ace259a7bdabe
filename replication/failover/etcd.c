/* etcd v3 through its JSON gateway (etcd 3.4 and later: POST /v3/...), with libcurl.
 *
 * One endpoint is used until it fails; then the next one, in turn, within the same call as long as its time lasts. So a
 * call may reach etcd twice, and the first time may have been done: callers must bear that (machine.h: an answer that
 * was lost is never guessed at). Nothing is trusted: answers are bounded in size while they come in, redirects are not
 * followed, proxies of the environment are not used.
 *
 * libcurl looks up no names: on a name server that hangs it would wait for each connection anew, though the address has
 * been the same for months. dns_cache.h keeps the last good ones, and hands them to it under the name that stands in
 * the URL, which is also the name that a certificate must have.
 *
 * With a user, the password buys a token, which goes with each request. etcd forgets tokens (after minutes, at a
 * restart, when users change): a request that is refused for that has done nothing, and is made again with a new one.
 * An etcd that was restored from a snapshot does not refuse an old token: the token names a Raft index, and etcd waits
 * until it has reached that index. So the token is also replaced after a read or a lease renewal has timed out.
 * To check a password takes etcd a tenth of a second, so one that was refused is not sent again for LOGIN_PAUSE_MS.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "dabbawal.h"
#include "replication/failover/etcd_json.h"
#include "replication/failover/json_library.h"
#include "replication/failover/connect/password_input.h"
#include "replication/net/curl_library.h"
#include "replication/util/address.h"
#include "wal/base/status.h"
#include "wal/crypto/cipher.h"

#define ENDPOINTS_MAX 16u
#define ANSWER_MAX (4u << 20)
#define SCHEME "etcd://"
#define SCHEME_TLS "etcds://"
#define LOGIN_PAUSE_MS 1000u
#define DNS_AFTER_FAILURE ((struct dns_policy){.max_age_ms = 1000})
#define PATH_RANGE "/v3/kv/range"
#define PATH_KEEPALIVE "/v3/lease/keepalive"

struct etcd {
  struct coordinator base;
  char *endpoint[ENDPOINTS_MAX]; /* "host:port" */
  unsigned endpoints, current;
  CURL *curl;
  struct curl_slist *headers, *addresses; /* addresses: of the current endpoint, if it has a name */
  struct buf ask, answer;
  bool tls;
  char *user, *password_file; /* NULL: none */
  bool logged_in;             /* `headers` have a token, or etcd wants none */
  bool full;                  /* the last result of probe_space */
  bool unreachable;           /* the last request got no response, so the address may have changed */
  uint64_t refused_until_ms;
  struct dw_message refusal;
};

void coord_entries_free(struct coord_entries *l) {
  for (size_t i = 0; i < l->count; i++) {
    free(l->e[i].key);
    free(l->e[i].value);
  }
  free(l->e);
  *l = (struct coord_entries){0};
}

/* ---- one request ---------------------------------------------------------------------------------------- */

static size_t on_bytes(char *p, size_t size, size_t n, void *arg) {
  struct buf *b = arg;
  (void)size;
  if (n > ANSWER_MAX - b->len || buf_append(b, p, n)) return 0; /* ends the transfer */
  return n;
}

static uint64_t now_ms(void) {
  struct timespec ts;
  clock_gettime(CLOCK_MONOTONIC, &ts);
  return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

/* Tells libcurl the addresses of the current endpoint: "host:port:address,address". */
static int name_endpoint(struct etcd *c, unsigned timeout_ms) {
  const char *name = c->endpoint[c->current];
  struct dns_answer found;
  for (unsigned i = 0; i < c->endpoints; i++) dns_prefetch(c->endpoint[i]);
  int rc = dns_wait(name, c->unreachable ? DNS_AFTER_FAILURE : DNS_CACHED, timeout_ms, NULL, &found);
  if (rc) return dw_fail_prefix(rc == DW_INVALID ? DW_IO : rc, "etcd at %s", name);
  curl.curl_slist_free_all(c->addresses);
  c->addresses = resolved_for_curl(name, &found);
  curl.curl_easy_setopt(c->curl, CURLOPT_RESOLVE, c->addresses);
  return DW_OK;
}

/* What libcurl's words for it leave open. */
static const char *advice(const struct etcd *c, CURLcode rc) {
  if (rc == CURLE_PEER_FAILED_VERIFICATION)
    return " (etcd's certificate must be signed by --coordinator-ca and name that host)";
  if (c->tls && rc == CURLE_SSL_CONNECT_ERROR)
    return " (if etcd does not use TLS, change " SCHEME_TLS " to " SCHEME " in --coordinator)";
  if (!c->tls && (rc == CURLE_GOT_NOTHING || rc == CURLE_UNSUPPORTED_PROTOCOL || rc == CURLE_RECV_ERROR))
    return " (if etcd uses TLS, change " SCHEME " to " SCHEME_TLS " in --coordinator)";
  return "";
}

static int post(struct etcd *c, const char *path, const struct buf *body, unsigned timeout_ms, long *status) {
  char url[400], why[CURL_ERROR_SIZE] = "";
  uint64_t began = now_ms();
  int named = name_endpoint(c, timeout_ms);
  if (named) return named;
  uint64_t waited = now_ms() - began;
  timeout_ms = waited < timeout_ms ? timeout_ms - (unsigned)waited : 1;
  snprintf(url, sizeof url, "%s://%s%s", c->tls ? "https" : "http", c->endpoint[c->current], path);
  c->answer.len = 0;
  curl.curl_easy_setopt(c->curl, CURLOPT_URL, url);
  curl.curl_easy_setopt(c->curl, CURLOPT_ERRORBUFFER, why);
  curl.curl_easy_setopt(c->curl, CURLOPT_TIMEOUT_MS, (long)timeout_ms);
  curl.curl_easy_setopt(c->curl, CURLOPT_CONNECTTIMEOUT_MS, (long)timeout_ms);
  curl.curl_easy_setopt(c->curl, CURLOPT_POSTFIELDS, (const char *)body->data);
  curl.curl_easy_setopt(c->curl, CURLOPT_POSTFIELDSIZE, (long)body->len);
  CURLcode rc = curl.curl_easy_perform(c->curl);
  curl.curl_easy_setopt(c->curl, CURLOPT_ERRORBUFFER, NULL);
  curl.curl_easy_getinfo(c->curl, CURLINFO_RESPONSE_CODE, status);
  c->unreachable = rc != CURLE_OK;
  if (rc == CURLE_OK) return DW_OK;
  return dw_fail(rc == CURLE_OPERATION_TIMEDOUT ? DW_TIMEOUT : DW_IO, "etcd at %s: %s%s", c->endpoint[c->current],
                 why[0] ? why : curl.curl_easy_strerror(rc), advice(c, rc));
}

/* ---- logging in ----------------------------------------------------------------------------------------- */

/* token NULL: none. */
static int set_headers(struct etcd *c, const char *token) {
  char line[ETCD_TOKEN_BYTES + 16];
  struct curl_slist *headers = curl.curl_slist_append(NULL, "Content-Type: application/json");
  snprintf(line, sizeof line, "Authorization: %s", token ? token : "");
  if (!headers || (token && !curl.curl_slist_append(headers, line))) {
    curl.curl_slist_free_all(headers);
    return dw_fail_nomem(sizeof line);
  }
  curl.curl_easy_setopt(c->curl, CURLOPT_HTTPHEADER, headers);
  curl.curl_slist_free_all(c->headers);
  c->headers = headers;
  return DW_OK;
}

static int read_password(const struct etcd *c, struct secret *password) {
  if (c->password_file) return secret_from_file(c->password_file, password);
  int rc = secret_from_environment(COORD_PASSWORD_VARIABLE, password);
  if (rc != DW_NOT_FOUND) return rc;
  return dw_fail(DW_INVALID,
                 "--coordinator-user needs a password: --coordinator-password-file, or " COORD_PASSWORD_VARIABLE);
}

static int send_password(struct etcd *c, unsigned timeout_ms, long *status) {
  struct secret password;
  struct buf body = {0};
  int rc = read_password(c, &password) ? DW_IO : etcd_put_login(&body, c->user, password.text);
  secret_wipe(&password);
  if (rc == DW_OK) rc = set_headers(c, NULL); /* with a token that it has forgotten, etcd refuses even this */
  if (rc == DW_OK) rc = post(c, "/v3/auth/authenticate", &body, timeout_ms, status);
  if (body.data) explicit_bzero(body.data, body.len);
  buf_free(&body);
  return rc;
}

static int log_in(struct etcd *c, unsigned timeout_ms) {
  char token[ETCD_TOKEN_BYTES];
  long status = 0;
  if (now_ms() < c->refused_until_ms) return dw_fail_again(DW_IO, &c->refusal);
  int rc = send_password(c, timeout_ms, &status);
  if (rc) return rc;
  if (status == 200) {
    rc = etcd_get_token(c->answer.data, c->answer.len, token);
    if (rc == DW_OK) rc = set_headers(c, token);
  } else if (etcd_get_login(c->answer.data, c->answer.len) != ETCD_LOGIN_OFF) {
    etcd_get_error(c->answer.data, c->answer.len, status);
    rc = DW_IO;
  }
  c->logged_in = rc == DW_OK;
  if (rc == DW_OK) return rc;
  dw_fail_prefix(rc, "etcd at %s refused the login of user %.100s", c->endpoint[c->current], c->user);
  c->refusal = dw_error_keep();
  if (status == 400) c->refused_until_ms = now_ms() + LOGIN_PAUSE_MS; /* else another endpoint may do better */
  return rc;
}

static unsigned left_ms(uint64_t end_ms) {
  const uint64_t now = now_ms();
  return now < end_ms ? (unsigned)(end_ms - now) : 1;
}

/* A stream, as a renewal is, has its errors behind status 200. */
static bool wants_login(const struct etcd *c, long status) {
  return c->answer.len && (status != 200 || memmem(c->answer.data, c->answer.len, "\"error\"", 7)) &&
         etcd_get_login(c->answer.data, c->answer.len) == ETCD_LOGIN_NEEDED;
}

/* ---- one call, at any endpoint -------------------------------------------------------------------------- */

/* A write also times out when etcd's disk hangs. Logging in is a write too, so it would fail then, and the node would
 * lose the token that still renews its lease. */
static bool blames_token(const char *path) {
  return strcmp(path, PATH_RANGE) == 0 || strcmp(path, PATH_KEEPALIVE) == 0;
}

static int call_endpoint(struct etcd *c, const char *path, unsigned timeout_ms, long *status) {
  const uint64_t end_ms = now_ms() + timeout_ms;
  for (bool again = false;; again = true) {
    int rc = c->user && !c->logged_in ? log_in(c, left_ms(end_ms)) : DW_OK;
    if (rc == DW_OK) rc = post(c, path, &c->ask, left_ms(end_ms), status);
    if (rc == DW_TIMEOUT && blames_token(path)) c->logged_in = false;
    if (rc || !wants_login(c, *status)) return rc;
    if (!c->user)
      return dw_fail(DW_IO, "etcd at %s requires a user and a password: set --coordinator-user",
                     c->endpoint[c->current]);
    c->logged_in = false;
    if (again) return rc;
  }
}

/* c->ask holds the body. An endpoint that gives no answer, or can't reach the others of its cluster, is left for the
 * next one. */
static int call(struct etcd *c, const char *path, unsigned timeout_ms) {
  uint64_t end = now_ms() + timeout_ms;
  int rc = DW_TIMEOUT;
  for (unsigned tries = c->endpoints; tries; tries--) {
    uint64_t now = now_ms();
    if (now >= end) break;
    uint64_t share =
        tries > 1 ? (end - now) / 2 : end - now; /* the first one may be slow, and the next ones no faster */
    long status = 0;
    rc = call_endpoint(c, path, share ? (unsigned)share : 1, &status);
    if (rc == DW_OK && status != 200) {
      rc = etcd_get_error(c->answer.data, c->answer.len, status);
      dw_fail_prefix(rc, "etcd at %s", c->endpoint[c->current]);
    }
    if (rc == DW_OK || rc == DW_NOT_FOUND || rc == DW_NO_SPACE || rc == DW_STALE) return rc; /* all would say so */
    c->current = (c->current + 1) % c->endpoints;
  }
  return rc;
}

/* What was made of an answer. Whoever gave one that is none is no etcd: the next call begins with another endpoint. */
static int read_answer(struct etcd *c, int rc) {
  if (rc == DW_CORRUPT) c->current = (c->current + 1) % c->endpoints;
  return rc;
}

/* ---- the interface -------------------------------------------------------------------------------------- */

static int lease_call(struct etcd *c, const char *path, bool grant, uint64_t id, uint64_t ttl_s, unsigned timeout_ms) {
  c->ask.len = 0;
  int rc = etcd_put_lease(&c->ask, grant, id, ttl_s);
  return rc ? rc : call(c, path, timeout_ms);
}

static int etcd_grant(struct coordinator *base, uint64_t ttl_ms, unsigned timeout_ms, uint64_t *lease,
                      uint64_t *granted_ms) {
  struct etcd *c = (struct etcd *)base;
  int rc = lease_call(c, "/v3/lease/grant", true, 0, (ttl_ms + 999) / 1000, timeout_ms);
  return rc ? rc : read_answer(c, etcd_get_grant(c->answer.data, c->answer.len, lease, granted_ms));
}

static int etcd_keepalive(struct coordinator *base, uint64_t lease, unsigned timeout_ms, uint64_t *granted_ms) {
  struct etcd *c = (struct etcd *)base;
  int rc = lease_call(c, PATH_KEEPALIVE, false, lease, 0, timeout_ms);
  return rc ? rc : read_answer(c, etcd_get_keepalive(c->answer.data, c->answer.len, granted_ms));
}

static int etcd_age(struct coordinator *base, uint64_t lease, unsigned timeout_ms, uint64_t *idle_ms) {
  struct etcd *c = (struct etcd *)base;
  int rc = lease_call(c, "/v3/lease/timetolive", false, lease, 0, timeout_ms);
  return rc ? rc : read_answer(c, etcd_get_age(c->answer.data, c->answer.len, idle_ms));
}

static bool denied(int rc) {
  return rc == DW_IO && dw_error_reason() == REASON_PERMISSION_DENIED;
}

/* Finds out without the status whether etcd is full: a full etcd grants no lease. The lease has no keys and expires
 * unused. Any other failure says nothing about space. */
static bool probe_space(struct etcd *c, unsigned timeout_ms) {
  uint64_t lease, granted_ms;
  const int rc = etcd_grant(&c->base, 1000, timeout_ms, &lease, &granted_ms);
  if (rc == DW_OK || rc == DW_NO_SPACE) c->full = rc == DW_NO_SPACE;
  return c->full;
}

static int etcd_survey(struct coordinator *base, unsigned timeout_ms, struct coord_survey *out) {
  struct etcd *c = (struct etcd *)base;
  c->ask.len = 0;
  int rc = buf_append(&c->ask, "{}", 2);
  if (rc == DW_OK) rc = call(c, "/v3/maintenance/status", timeout_ms / 2);
  if (denied(rc)) { /* many releases show their status only to root */
    *out = (struct coord_survey){.status_denied = true, .full = probe_space(c, timeout_ms / 2)};
    return DW_OK;
  }
  if (rc == DW_OK) rc = read_answer(c, etcd_get_status(c->answer.data, c->answer.len, out));
  if (rc) return rc;
  c->ask.len = 0;
  rc = etcd_put_first(&c->ask);
  if (rc == DW_OK) rc = call(c, PATH_RANGE, timeout_ms / 2);
  out->never_compacted = rc == DW_OK;
  return rc == DW_STALE || denied(rc) ? DW_OK : rc; /* denied: the user may read only the cluster's keys */
}

static int etcd_revoke(struct coordinator *base, uint64_t lease, unsigned timeout_ms) {
  return lease_call((struct etcd *)base, "/v3/lease/revoke", false, lease, 0, timeout_ms);
}

static int etcd_list(struct coordinator *base, const char *prefix, unsigned timeout_ms, struct coord_entries *out) {
  struct etcd *c = (struct etcd *)base;
  *out = (struct coord_entries){0};
  c->ask.len = 0;
  int rc = etcd_put_range(&c->ask, prefix);
  if (rc == DW_OK) rc = call(c, PATH_RANGE, timeout_ms);
  return rc ? rc : read_answer(c, etcd_get_range(c->answer.data, c->answer.len, strlen(prefix), out));
}

static int etcd_txn(struct coordinator *base, const struct coord_compare *compare, size_t compares,
                    const struct coord_change *change, size_t changes, unsigned timeout_ms, bool *done) {
  struct etcd *c = (struct etcd *)base;
  *done = false;
  c->ask.len = 0;
  int rc = etcd_put_txn(&c->ask, compare, compares, change, changes);
  if (rc == DW_OK) rc = call(c, "/v3/kv/txn", timeout_ms);
  return rc ? rc : read_answer(c, etcd_get_txn(c->answer.data, c->answer.len, done));
}

static void etcd_destroy(struct coordinator *base) {
  struct etcd *c = (struct etcd *)base;
  for (unsigned i = 0; i < c->endpoints; i++) free(c->endpoint[i]);
  if (c->curl) curl.curl_easy_cleanup(c->curl);
  curl.curl_slist_free_all(c->headers);
  curl.curl_slist_free_all(c->addresses);
  buf_free(&c->ask);
  buf_free(&c->answer);
  free(c->user);
  free(c->password_file);
  free(c);
}

static const struct coordinator_ops etcd_ops = {.grant = etcd_grant,
                                                .keepalive = etcd_keepalive,
                                                .age = etcd_age,
                                                .revoke = etcd_revoke,
                                                .list = etcd_list,
                                                .txn = etcd_txn,
                                                .survey = etcd_survey,
                                                .destroy = etcd_destroy};

/* ---- opening -------------------------------------------------------------------------------------------- */

static int take_endpoint(struct etcd *c, const char *name) {
  if (c->endpoints == ENDPOINTS_MAX)
    return dw_fail(DW_INVALID, "too many etcd endpoints in --coordinator: the limit is %u", ENDPOINTS_MAX);
  int rc = address_check_peer(name);
  if (rc) return rc;
  char *one = strdup(name);
  if (!one) return dw_fail_nomem(strlen(name));
  c->endpoint[c->endpoints++] = one;
  return DW_OK;
}

static int take_url(struct etcd *c, const char *url) {
  c->tls = strncmp(url, SCHEME_TLS, strlen(SCHEME_TLS)) == 0;
  if (!c->tls && strncmp(url, SCHEME, strlen(SCHEME)) != 0)
    return dw_fail(DW_INVALID, "'%.200s' is not etcd://HOST:PORT[,HOST:PORT...]", url);
  const char *at = url + strlen(c->tls ? SCHEME_TLS : SCHEME);
  char one[ADDRESS_BYTES];
  int rc = address_check_list(at);
  while (rc == DW_OK && address_next(&at, one)) rc = take_endpoint(c, one);
  return rc;
}

static int start_curl(struct etcd *c) {
  c->curl = curl.curl_easy_init();
  if (!c->curl) return dw_fail_nomem(0);
  curl.curl_easy_setopt(c->curl, CURLOPT_NOSIGNAL, 1L);
  curl.curl_easy_setopt(c->curl, CURLOPT_OPENSOCKETFUNCTION, open_curl_socket);
  curl.curl_easy_setopt(c->curl, CURLOPT_POST, 1L);
  curl.curl_easy_setopt(c->curl, CURLOPT_PROXY, "");
  curl.curl_easy_setopt(c->curl, CURLOPT_PROTOCOLS_STR, c->tls ? "https" : "http");
  curl.curl_easy_setopt(c->curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
  curl.curl_easy_setopt(c->curl, CURLOPT_WRITEFUNCTION, on_bytes);
  curl.curl_easy_setopt(c->curl, CURLOPT_WRITEDATA, &c->answer);
  return set_headers(c, NULL);
}

static int take_file(struct etcd *c, CURLoption as, const char *option, const char *path) {
  if (!path) return DW_OK;
  if (!c->tls)
    return dw_fail(DW_INVALID, "%s requires TLS: change " SCHEME " to " SCHEME_TLS " in --coordinator", option);
  if (access(path, R_OK)) return dw_fail(DW_INVALID, "%s: can't read %s: %s", option, path, strerror(errno));
  return curl.curl_easy_setopt(c->curl, as, path) == CURLE_OK ? DW_OK : dw_fail_nomem(strlen(path));
}

static int take_certificates(struct etcd *c, const struct coord_access *a) {
  if (!a->cert != !a->key)
    return dw_fail(DW_INVALID, "--coordinator-cert and --coordinator-key must be given together");
  curl.curl_easy_setopt(c->curl, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
  if (a->ca) { /* that one alone, and as the file is when a connection is made */
    curl.curl_easy_setopt(c->curl, CURLOPT_CAPATH, NULL);
    curl.curl_easy_setopt(c->curl, CURLOPT_CA_CACHE_TIMEOUT, 0L);
  }
  int rc = take_file(c, CURLOPT_CAINFO, "--coordinator-ca", a->ca);
  if (rc == DW_OK) rc = take_file(c, CURLOPT_SSLCERT, "--coordinator-cert", a->cert);
  return rc ? rc : take_file(c, CURLOPT_SSLKEY, "--coordinator-key", a->key);
}

static int take_user(struct etcd *c, const struct coord_access *a) {
  struct secret password;
  if (!a->user)
    return a->password_file ? dw_fail(DW_INVALID, "--coordinator-password-file needs --coordinator-user") : DW_OK;
  if (!(c->user = strdup(a->user)) || (a->password_file && !(c->password_file = strdup(a->password_file))))
    return dw_fail_nomem(0);
  int rc = read_password(c, &password);
  secret_wipe(&password);
  return rc ? DW_INVALID : DW_OK;
}

int coordinator_open(const char *url, struct coordinator **out) {
  return coordinator_open_with(url, NULL, out);
}

int coordinator_open_with(const char *url, const struct coord_access *access, struct coordinator **out) {
  static const struct coord_access none;
  (void)cipher_load(); /* before libcurl, which would let OpenSSL free its tables at exit while threads use them */
  int rc = curl_library_load("a coordinator");
  if (rc == DW_OK) rc = json_library_load();
  if (rc) return rc;
  struct etcd *c = calloc(1, sizeof *c);
  if (!c) return dw_fail_nomem(sizeof *c);
  c->base.ops = &etcd_ops;
  rc = take_url(c, url);
  if (rc == DW_OK) rc = start_curl(c);
  if (rc == DW_OK) rc = take_certificates(c, access ? access : &none);
  if (rc == DW_OK) rc = take_user(c, access ? access : &none);
  if (rc)
    etcd_destroy(&c->base);
  else
    *out = &c->base;
  return rc;
}

int coordinator_check(const char *url) {
  struct etcd c = {0};
  int rc = take_url(&c, url);
  for (unsigned i = 0; i < c.endpoints; i++) free(c.endpoint[i]);
  return rc;
}
