/* Measures the cost of TLS for a Redis client: pipelined GETs on one port of one daemon (--tls optional), with and
 * without TLS.
 *
 * One thread keeps all connections busy, as redis-benchmark does. It encrypts and decrypts on the same machine, so
 * the ratio includes the cost at both ends. Handshakes finish before the clock starts.
 */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bench/support/bench.h"
#include "bench/support/program.h"
#include "bench/support/records.h"
#include "dabbawal.h"
#include "replication/tls/tls.h"

#define CLIENTS 50
#define KEYS 10000u
#define VALUE_BYTES 100u
#define REPLY_BYTES (sizeof "$100\r\n\r\n" - 1 + VALUE_BYTES)
#define PATH_BYTES (BENCH_PATH_BYTES + 32)

static struct {
  char dir[BENCH_PATH_BYTES], log[PATH_BYTES];
  pid_t pid;
  uint16_t port;
  struct tls_context *trust;
} server;

struct client {
  int fd;
  struct tls *tls;
  struct buf plain, wire;
};

struct setting {
  bool tls;
  unsigned pipeline;
};

static void must(int rc) {
  if (rc) bench_die("%s", dw_last_error());
}

/* ---- a client ------------------------------------------------------------------------------------ */

static void send_all(int fd, const void *p, size_t n) {
  if (n && send(fd, p, n, MSG_NOSIGNAL) != (ssize_t)n) bench_die("send: %s", strerror(errno));
}

static void say(struct client *c, const void *p, size_t n) {
  if (c->tls && n) must(tls_encrypt(c->tls, &(struct iovec){(void *)p, n}, 1, n, &c->wire, &n));
  send_all(c->fd, c->tls ? c->wire.data : p, c->tls ? c->wire.len : n);
  c->wire.len = 0;
}

static void hear(struct client *c) {
  static uint8_t bytes[65536];
  const ssize_t n = recv(c->fd, bytes, sizeof bytes, 0);
  if (n <= 0) bench_die("the server has hung up: see %s", server.log);
  must(c->tls ? tls_input(c->tls, bytes, (size_t)n, &c->plain, &c->wire) : buf_append(&c->plain, bytes, (size_t)n));
}

static void client_open(struct client *c, bool tls) {
  *c = (struct client){.fd = program_connect(server.pid, server.port, server.log)};
  if (!tls) return;
  must(tls_new(server.trust, TLS_TO_SERVER, "the server", "127.0.0.1", &c->tls));
  must(tls_input(c->tls, NULL, 0, &c->plain, &c->wire));
  for (say(c, NULL, 0); !tls_ready(c->tls); say(c, NULL, 0)) hear(c);
}

static void client_close(struct client *c) {
  close(c->fd);
  tls_free(c->tls);
  buf_free(&c->plain);
  buf_free(&c->wire);
}

static void ask(struct client *c, unsigned count) {
  static const char get[] = "*2\r\n$3\r\nGET\r\n$8\r\nkey:0000\r\n";
  static char commands[256 * sizeof get];
  static uint64_t state = 1;
  char *at = commands;
  for (unsigned i = 0; i < count; i++) {
    at = mempcpy(at, get, sizeof get - 1);
    for (unsigned key = (unsigned)(rnd_next(&state) % KEYS), d = 3; key; key /= 10)
      at[-(int)d++] = (char)('0' + key % 10);
  }
  say(c, commands, (size_t)(at - commands));
}

static void run(const void *arg, struct measured *m) {
  const struct setting *s = arg;
  struct client all[CLIENTS];
  struct pollfd fds[CLIENTS];
  uint64_t done = 0;
  for (int i = 0; i < CLIENTS; i++) {
    client_open(&all[i], s->tls);
    fds[i] = (struct pollfd){.fd = all[i].fd, .events = POLLIN};
  }
  const double began = bench_s();
  for (int i = 0; i < CLIENTS; i++) ask(&all[i], s->pipeline);
  while (!done || bench_s() - began < bench.seconds) {
    if (poll(fds, CLIENTS, 60000) <= 0) bench_die("no answer: see %s", server.log);
    for (struct client *c = all; c < all + CLIENTS; c++) {
      if (fds[c - all].revents) hear(c);
      if (c->plain.len && c->plain.data[0] != '$')
        bench_die("GET: %.*s", (int)c->plain.len, (const char *)c->plain.data);
      if (c->plain.len < s->pipeline * REPLY_BYTES) continue;
      c->plain.len = 0;
      done += s->pipeline;
      ask(c, s->pipeline);
    }
  }
  m->value = (double)done / (bench_s() - began);
  for (int i = 0; i < CLIENTS; i++) client_close(&all[i]);
}

/* ---- the server ---------------------------------------------------------------------------------- */

static void await_success(const char *const *argv) {
  int status;
  if (waitpid(program_start(argv, server.log), &status, 0) < 0 || status)
    bench_die("%s failed: see %s", argv[0], server.log);
}

static void load(void) {
  struct client c;
  char set[VALUE_BYTES + 32];
  client_open(&c, false);
  for (unsigned i = 0; i < KEYS; i++)
    say(&c, set, (size_t)snprintf(set, sizeof set, "SET key:%04u %0*u\r\n", i, (int)VALUE_BYTES, i));
  while (c.plain.len < KEYS * (sizeof "+OK\r\n" - 1)) hear(&c);
  if (memchr(c.plain.data, '-', c.plain.len)) bench_die("SET: %.100s", (const char *)c.plain.data);
  client_close(&c);
}

static void begin(void) {
  char tool[BENCH_PATH_BYTES], daemon[BENCH_PATH_BYTES], certs[PATH_BYTES], own[PATH_BYTES], ca[PATH_BYTES],
      data[PATH_BYTES], resp[32];
  bench_fresh(server.dir, "clients");
  if (mkdir(server.dir, 0700)) bench_die("%s: %s", server.dir, strerror(errno));
  program_beside(tool, "dabbawal");
  program_beside(daemon, "dabbawal-primary");
  snprintf(server.log, sizeof server.log, "%s/log", server.dir);
  snprintf(certs, sizeof certs, "%s/certs", server.dir);
  snprintf(own, sizeof own, "%s/certs/node-n", server.dir);
  snprintf(ca, sizeof ca, "%s/certs/" TLS_FILE_CA, server.dir);
  snprintf(data, sizeof data, "%s/data", server.dir);
  snprintf(resp, sizeof resp, "127.0.0.1:%u", server.port = program_port());
  await_success((const char *const[]){tool, "certs", "init", "--dir", certs, NULL});
  await_success((const char *const[]){tool, "certs", "node", "n", "127.0.0.1", "--dir", certs, NULL});
  must(tls_context_open(&(struct tls_settings){.ca = ca, .anonymous = true}, &server.trust));
  server.pid = program_start((const char *const[]){daemon, "--data", data, "--listen", "127.0.0.1:0", "--resp", resp,
                                                   "--mode", "async", "--tls-dir", own, "--tls", "optional", NULL},
                             server.log);
  load();
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {{0}};
  static const struct {
    const char *name;
    struct setting tls, plain;
    double reach;
  } cases[] = {{"GET, 16 at a time", {true, 16}, {false, 16}, 0.7},
               {"GET, 128 at a time", {true, 128}, {false, 128}, 0.7},
               {"GET, one at a time", {true, 1}, {false, 1}, 0}};
  bench_init(argc, argv, "bench_clients", "what does TLS cost a Redis client?", flags, NULL);
  begin();
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
    bench_compare(&(struct bench_case){.line = "",
                                       .name = cases[i].name,
                                       .unit = "reads/s",
                                       .ours = {"TLS", run, &cases[i].tls},
                                       .theirs = {"plain", run, &cases[i].plain},
                                       .reach = cases[i].reach});
  kill(server.pid, SIGKILL); /* its files go, too */
  waitpid(server.pid, NULL, 0);
  tls_context_close(server.trust);
  bench_remove(server.dir);
  return bench_end();
}
