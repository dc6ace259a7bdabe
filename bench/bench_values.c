/* Measures a server's CPU time per megabyte of large values.
 *
 * One client sequentially writes or reads values of random bytes on a few keys. The CPU time includes the processes
 * that the server forks. After the writes, the measurement continues until the server is idle, so that deferred work
 * is counted. The baseline is redis-server with appendfsync always, if it is installed.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bench/support/bench.h"
#include "bench/support/child.h"
#include "bench/support/program.h"
#include "bench/support/records.h"

#define KEYS 3
#define MB ((size_t)1 << 20)
#define REST_S 0.5
#define RESTS_MAX 40

static const char *redis = "redis-server";

struct what {
  bool get;
  size_t mb;
};

struct server {
  char dir[BENCH_PATH_BYTES];
  pid_t pid;
  int fd; /* the client's connection */
};

/* ---- the server --------------------------------------------------------------------------------- */

static void begin(struct server *s, bool ours) {
  char log[BENCH_PATH_BYTES + 8], data[BENCH_PATH_BYTES + 8], self[BENCH_PATH_BYTES], port[8], resp[32], listen[32];
  const uint16_t p = program_port();
  bench_fresh(s->dir, ours ? "dabbawal" : "redis");
  if (mkdir(s->dir, 0700)) bench_die("%s: %s", s->dir, strerror(errno));
  snprintf(log, sizeof log, "%s/log", s->dir);
  snprintf(data, sizeof data, "%s/data", s->dir);
  snprintf(port, sizeof port, "%u", p);
  snprintf(resp, sizeof resp, "127.0.0.1:%u", p);
  snprintf(listen, sizeof listen, "127.0.0.1:%u", program_port());
  program_beside(self, "dabbawal-primary");
  s->pid =
      program_start(ours ? (const char *const[]){self, "--data", data, "--resp", resp, "--listen", listen, "--mode",
                                                 "async", "--durability", "disk", NULL}
                         : (const char *const[]){redis, "--port", port, "--bind", "127.0.0.1", "--dir", s->dir,
                                                 "--appendonly", "yes", "--appendfsync", "always", "--save", "", NULL},
                    log);
  s->fd = program_connect(s->pid, p, log);
}

static void end(struct server *s) {
  close(s->fd);
  kill(s->pid, SIGKILL); /* its files go, too */
  waitpid(s->pid, NULL, 0);
  bench_remove(s->dir);
}

/* Seconds of the process, and of its children that have ended. */
static double cpu_s(const struct server *s) {
  char path[32], text[1024];
  unsigned long user, system, child_user, child_system;
  snprintf(path, sizeof path, "/proc/%d/stat", (int)s->pid);
  FILE *f = fopen(path, "re");
  const size_t n = f ? fread(text, 1, sizeof text - 1, f) : 0;
  if (f) fclose(f);
  text[n] = 0;
  const char *behind = strrchr(text, ')'); /* the name may have anything in it */
  if (!behind || sscanf(behind + 1, " %*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lu %lu %lu %lu", &user, &system,
                        &child_user, &child_system) != 4)
    bench_die("%s: the server is gone", path);
  return (double)(user + system + child_user + child_system) / (double)sysconf(_SC_CLK_TCK);
}

static double cpu_at_rest(const struct server *s) {
  double now = cpu_s(s), last = -1;
  for (int i = 0; i < RESTS_MAX && now - last > 0.03; i++) {
    last = now;
    bench_sleep(REST_S);
    now = cpu_s(s);
  }
  return now;
}

/* ---- the client --------------------------------------------------------------------------------- */

static void take(struct server *s, void *into, size_t n) {
  for (char *p = into; n;) {
    const ssize_t got = recv(s->fd, p, n, 0);
    if (got <= 0) bench_die("the server hung up");
    p += got;
    n -= (size_t)got;
  }
}

static void set(struct server *s, int key, const char *value, size_t n) {
  char head[80], reply[5];
  snprintf(head, sizeof head, "*3\r\n$3\r\nSET\r\n$1\r\n%d\r\n$%zu\r\n", key, n);
  bytes_write(s->fd, head, strlen(head));
  bytes_write(s->fd, value, n);
  bytes_write(s->fd, "\r\n", 2);
  take(s, reply, sizeof reply);
  if (memcmp(reply, "+OK\r\n", sizeof reply) != 0) bench_die("SET: %.5s...", reply);
}

static void get(struct server *s, int key, char *value, size_t n) {
  char ask[40], head[24], want[24];
  snprintf(ask, sizeof ask, "*2\r\n$3\r\nGET\r\n$1\r\n%d\r\n", key);
  const size_t head_n = (size_t)snprintf(want, sizeof want, "$%zu\r\n", n);
  bytes_write(s->fd, ask, strlen(ask));
  take(s, head, head_n);
  if (memcmp(head, want, head_n) != 0) bench_die("GET: %.4s...", head);
  take(s, value, n + 2);
}

/* ---- what is measured ---------------------------------------------------------------------------- */

static void measure(const struct what *w, bool ours, struct measured *m) {
  struct server s;
  const size_t bytes = w->mb * MB;
  char *value = malloc(bytes + 2);
  uint64_t state = 7;
  if (!value) bench_die("no memory");
  for (size_t i = 0; i < bytes; i += 8) memcpy(value + i, &(uint64_t){rnd_next(&state)}, 8);
  begin(&s, ours);
  for (int i = 0; i < KEYS; i++) set(&s, i, value, bytes);
  const double before = cpu_at_rest(&s), from = bench_s();
  int n = 0;
  for (; n < KEYS || bench_s() - from < bench.seconds; n++) {
    if (w->get)
      get(&s, n % KEYS, value, bytes);
    else
      set(&s, n % KEYS, value, bytes);
  }
  const double until = bench_s(), took = (w->get ? cpu_s(&s) : cpu_at_rest(&s)) - before;
  m->value = (took > 0 ? took : 0.01) * 1000 / ((double)n * (double)w->mb);
  measured_extra(m, "mb_per_s", (double)n * (double)w->mb / (until - from));
  end(&s);
  free(value);
}

static void measure_ours(const void *what, struct measured *m) {
  measure(what, true, m);
}
static void measure_redis(const void *what, struct measured *m) {
  measure(what, false, m);
}

static bool there_is(const char *program) {
  const char *const argv[] = {program, "--version", NULL};
  int status = 0;
  const pid_t pid = program_start(argv, "/dev/null");
  return waitpid(pid, &status, 0) == pid && status == 0;
}

int main(int argc, char **argv) {
  const struct bench_flag flags[] = {{"redis", BENCH_TEXT, &redis, "the program to compare with"},
                                     {NULL, BENCH_INT, NULL, NULL}};
  static const struct what cases[] = {{false, 1}, {false, 10}, {false, 50}, {true, 1}, {true, 10}, {true, 50}};
  bench_init(argc, argv, "bench_values", "what does a byte of a large value cost a server?", flags, NULL);
  const bool compares = there_is(redis);
  if (!compares) bench_progress("%s is not installed: nothing to compare with", redis);
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    char name[40];
    snprintf(name, sizeof name, "%s, %zu MB", cases[i].get ? "GET" : "SET", cases[i].mb);
    bench_compare(
        &(struct bench_case){.line = "",
                             .name = name,
                             .unit = "ms/MB",
                             .ours = {"dabbawal-primary", measure_ours, &cases[i]},
                             .theirs = {compares ? "redis-server, AOF always" : NULL, measure_redis, &cases[i]},
                             .reach = compares ? 1.5 : 0,
                             .at_most = true});
  }
  return bench_end();
}
