/* Fuzzes what an unauthenticated client sends to a node that requires a login. The real RESP and HTTP servers run with
 * optional TLS on one in-memory engine for the life of the process. Each input is a new connection.
 *
 * Checked: nothing is stored; no value or status is disclosed; no client is authenticated; the connection ends when its
 * input does; a parsed password comes from the header.
 *
 * Input: one byte of flags (bit 0: use the HTTP port; bit 1: use TLS; bit 2: parse a header value without a
 * connection), then the bytes to send. */
#include <arpa/inet.h>
#include <poll.h>
#include <strings.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "fuzz/support/fuzz.h"
#include "replication/server/http/http.h"
#include "replication/server/http/http_auth.h"
#include "replication/server/resp/client/dial.h"
#include "replication/server/resp/server.h"
#include "tests/support/certs.h"
#include "tests/support/faults/mem_env.h"

#define PATIENCE_MS 60000 /* beyond this it hangs */

static struct mem_env *files;
static dw_engine *engine;
static struct users *users;
static struct tls_context *tls;
static struct resp_server *resp;
static struct http_server *http;
static dw_lsn stored;
static char hidden[17]; /* drawn, so that no input has it */

static void quiet(void *arg, dw_log_level level, const char *line) {
  (void)arg, (void)level, (void)line;
}

static int collect(void *arg, struct node_view *v) {
  (void)arg;
  snprintf(v->status.region, sizeof v->status.region, "%s", hidden);
  return DW_OK;
}

static void stop(void) {
  http_server_stop(http);
  resp_server_stop(resp);
  users_close(users);
  (void)engine_close(engine);
  mem_env_destroy(files);
  tls_context_close(tls);
}

/* The client has the same files, and so shows a certificate that is good and names no user. */
static void open_tls(void) {
  static const char *const names[] = {TLS_FILE_CA, TLS_FILE_CERT, TLS_FILE_KEY};
  char dir[300], path[320];
  snprintf(dir, sizeof dir, "%s/dw-fuzz-door-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  CHECK(mkdtemp(dir));
  struct test_authority *authority = certs_authority("c", NULL);
  certs_issue(authority, &(struct test_cert){.name = "n", .kind = CERT_NONE}, dir);
  certs_free(authority);
  CHECK(tls_context_open(&(struct tls_settings){.dir = dir}, &tls) == DW_OK);
  for (size_t i = 0; i < 3; i++) {
    snprintf(path, sizeof path, "%s/%s", dir, names[i]);
    unlink(path);
  }
  rmdir(dir);
}

static void start(void) {
  files = mem_env_create();
  struct engine_config config = {.env = mem_env_env(files), .store = store_mem(), .threads = true};
  dw_options o;
  uint64_t noise = 0;
  dw_options_init(&o);
  o.segment_bytes = 1u << 20;
  o.log = quiet;
  CHECK(env_posix()->ops->random(env_posix(), &noise, sizeof noise) == DW_OK);
  snprintf(hidden, sizeof hidden, "%016llx", (unsigned long long)noise);
  open_tls();
  CHECK(engine_open("d", &o, &config, &engine) == DW_OK && dw_put(engine, NULL, "k", 1, hidden, 16, &stored) == DW_OK);
  CHECK(users_open(engine, &(struct users_options){.closed = true}, &users) == DW_OK);
  CHECK(resp_server_start(engine, &(struct resp_options){.listen = "127.0.0.1:0", .tls = tls, .users = users}, &resp) ==
        DW_OK);
  CHECK(
      http_server_start(&(struct http_options){.listen = "127.0.0.1:0", .collect = collect, .tls = tls, .users = users},
                        &http) == DW_OK);
  atexit(stop);
}

static void try_header(const uint8_t *p, size_t n) {
  uint8_t bytes[HTTP_BASIC_BYTES];
  struct credentials c;
  char *text = strndup((const char *)p, n);
  CHECK(text);
  if (http_basic_parse(text, bytes, &c))
    CHECK(c.name_n + 1 + c.password_n <= sizeof bytes && c.name_n + c.password_n < n && !memchr(c.name, ':', c.name_n));
  free(text);
}

/* Wrong passwords are answered later and later: who may have sent one hangs up soon, also in the middle of its proof.
 */
static bool has_password(const uint8_t *p, size_t n) {
  for (size_t i = 0; i + 4 <= n; i++)
    if (strncasecmp((const char *)p + i, "auth", 4) == 0) return true;
  return false;
}

static void try_port(uint16_t port, bool sealed, const uint8_t *p, size_t n) {
  char address[32];
  struct dial d;
  bool all_said = false;
  const bool impatient = has_password(p, n);
  snprintf(address, sizeof address, "127.0.0.1:%u", port);
  int rc = dial_open(&d, address, &(struct dial_access){.tls = sealed ? tls : NULL}, PATIENCE_MS);
  CHECK(rc == DW_OK);
  setsockopt(d.io.fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0},
             sizeof(struct linger)); /* ports are free at once */
  CHECK(buf_append(&d.io.out, p, n) == DW_OK);
  while (rc == DW_OK) {
    struct connection_events events;
    if (!all_said && !connection_has_unsent(&d.io)) all_said = true, shutdown(d.io.fd, SHUT_WR);
    rc = connection_wait(&d.io, true, (const int[]){-1, -1}, impatient ? 5 : PATIENCE_MS, &events);
    CHECK(!events.timed_out || impatient);
    if (events.timed_out) break;
    if (rc == DW_OK && events.writable && !events.received) rc = connection_send(&d.io);
  }
  CHECK(!d.io.in.len || !memmem(d.io.in.data, d.io.in.len, hidden, 16));
  dial_close(&d);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  static struct resp_metrics m;
  static dw_status status;
  if (!size) return 0;
  if (data[0] & 4) {
    try_header(data + 1, size - 1);
    return 0;
  }
  if (!engine) start();
  try_port(data[0] & 1 ? http_server_port(http) : resp_server_port(resp), data[0] & 2, data + 1, size - 1);
  resp_server_metrics(resp, &m);
  CHECK(m.connections_total == 0 && dw_status_get(engine, &status) == DW_OK && status.written_lsn == stored);
  return 0;
}
