/* See server.h. */
#include "bench/support/server.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bench/support/child.h"
#include "bench/support/program.h"

#define PATH_BYTES (BENCH_PATH_BYTES + 64)
#define MAX_ARGS 32
#define WAIT_S 300

const char *const server_names[SERVER_KINDS] = {"dabbawal", "kvrocks", "valkey"};
struct server_options server_options = {.cgroup_mb = 512};

/* ---- the memory cgroup ----------------------------------------------------------------------- */

static char cgroup[BENCH_PATH_BYTES]; /* empty: none exists. Only one server at a time is in a cgroup. */
static pid_t cgroup_member;

static bool cgroup_write(const char *file, long long value) {
  char path[PATH_BYTES];
  snprintf(path, sizeof path, "%s/%s", cgroup, file);
  const int fd = open(path, O_WRONLY | O_CLOEXEC);
  if (fd < 0) return false;
  const bool written = dprintf(fd, "%lld", value) > 0;
  close(fd);
  return written;
}

static void cgroup_remove(void) {
  if (*cgroup && rmdir(cgroup)) fprintf(stderr, "%s: cannot remove %s: %s\n", bench.name, cgroup, strerror(errno));
  *cgroup = 0;
  cgroup_member = 0;
}

/* A cgroup can only be removed when it is empty, so an early exit must end the server first. */
static void cgroup_remove_at_exit(void) {
  if (cgroup_member && waitpid(cgroup_member, NULL, WNOHANG) == 0) {
    kill(cgroup_member, SIGKILL);
    waitpid(cgroup_member, NULL, 0);
  }
  cgroup_remove();
}

static bool cgroup_enter(pid_t pid) {
  static bool registered;
  const long long bytes = (long long)server_options.cgroup_mb << 20;
  if (!registered) registered = atexit(cgroup_remove_at_exit) == 0;
  snprintf(cgroup, sizeof cgroup, "%s/dabbawal-bench-%d", server_options.cgroup_dir, (int)pid);
  if (mkdir(cgroup, 0755)) *cgroup = 0;
  cgroup_member = pid;
  /* The limit is memory.max in cgroup v2 and memory.limit_in_bytes in v1. */
  if (*cgroup && (cgroup_write("memory.max", bytes) || cgroup_write("memory.limit_in_bytes", bytes)) &&
      cgroup_write("cgroup.procs", pid))
    return true;
  bench_progress("cannot create a memory cgroup in %s: %s", server_options.cgroup_dir, strerror(errno));
  cgroup_remove();
  return false;
}

/* ---- command lines --------------------------------------------------------------------------- */

struct args {
  int count;
  const char *argv[MAX_ARGS + 1];
  char text[MAX_ARGS][PATH_BYTES];
};

/* Adds `option`, unless it is NULL, and one formatted argument. */
__attribute__((format(printf, 3, 4))) static void add(struct args *a, const char *option, const char *fmt, ...) {
  va_list ap;
  if (a->count + 2 > MAX_ARGS) bench_die("too many arguments for a server");
  if (option) a->argv[a->count++] = option;
  va_start(ap, fmt);
  vsnprintf(a->text[a->count], PATH_BYTES, fmt, ap);
  va_end(ap);
  a->argv[a->count] = a->text[a->count];
  a->count++;
}

static void add_program(struct args *a, enum server_kind kind, bool follower) {
  const char *const names[] = {follower ? "dabbawal-follower" : "dabbawal-primary", "kvrocks", "valkey-server"};
  const char *dir = kind == DABBAWAL ? server_options.bin_dir : server_options.peer_dir;
  char beside[BENCH_PATH_BYTES];
  program_beside(beside, names[kind]);
  if (dir)
    add(a, NULL, "%s/%s", dir, names[kind]);
  else
    add(a, NULL, "%s", kind == DABBAWAL ? beside : names[kind]);
}

static void add_dabbawal_options(struct args *a, const struct server *s) {
  add(a, "--data", "%s/data", s->dir);
  add(a, "--resp", "127.0.0.1:%u", s->port);
  add(a, "--listen", "127.0.0.1:%u", s->replication_port);
  add(a, "--durability", "%s", s->synced ? "disk" : "os");
  if (s->primary) add(a, "--primary", "127.0.0.1:%u", s->primary->replication_port);
  if (s->cache_mb)
    add(a, "--block-cache", "%dMiB", s->cache_mb);
  else if (server_options.memory_mb)
    add(a, "--memory", "%dMiB", server_options.memory_mb);
}

static void add_peer_options(struct args *a, const struct server *s) {
  const int memory_mb = s->cache_mb ? 0 : server_options.memory_mb;
  add(a, "--bind", "127.0.0.1");
  add(a, "--port", "%u", s->port);
  add(a, "--dir", "%s", s->dir);
  if (s->primary) add(a, "--slaveof", "127.0.0.1 %u", s->primary->port);
  if (s->kind == VALKEY) {
    add(a, "--save", "%s", "");
    add(a, "--appendonly", "yes");
    add(a, "--appendfsync", "%s", s->synced ? "always" : "everysec");
    add(a, "--repl-diskless-sync-delay", "0");
    return;
  }
  add(a, "--log-dir", "stdout");
  add(a, "--rocksdb.block_cache_size", "%d", s->cache_mb ? s->cache_mb : memory_mb ? memory_mb / 2 : 64);
  if (!memory_mb) return;
  /* These limits apply to each column family, but all strings are in one. */
  add(a, "--rocksdb.write_buffer_size", "%d", memory_mb / 4);
  add(a, "--rocksdb.max_write_buffer_number", "2");
}

/* ---- the process ----------------------------------------------------------------------------- */

bool server_installed(enum server_kind kind) {
  struct args a = {0};
  int status = 0;
  add_program(&a, kind, false);
  add(&a, NULL, "--version");
  const pid_t pid = program_start(a.argv, "/dev/null");
  return waitpid(pid, &status, 0) == pid && status == 0;
}

static const char *file_of(const struct server *s, const char *name, char path[PATH_BYTES]) {
  snprintf(path, PATH_BYTES, "%s/%s", s->dir, name);
  return path;
}

void server_die(const struct server *s, const char *what) {
  char path[PATH_BYTES], text[1500];
  FILE *log = fopen(file_of(s, "log", path), "re");
  if (log && fseek(log, -(long)sizeof text, SEEK_END)) fseek(log, 0, SEEK_SET);
  const size_t n = log ? fread(text, 1, sizeof text, log) : 0;
  if (log) fclose(log);
  bench_die("%s %s. Its log ends with:\n%.*s", server_names[s->kind], what, (int)n, text);
}

int server_connect(const struct server *s) {
  const int fd = program_try_connect(s->pid, s->port);
  if (fd < 0) server_die(s, "does not accept connections");
  return fd;
}

/* Repeats an inline command until its reply, which must be short, contains `expected`. */
static void await_reply(const struct server *s, const char *command, const char *expected) {
  for (const double until = bench_s() + WAIT_S; bench_s() < until; bench_sleep(0.02)) {
    char reply[256] = {0};
    const int fd = server_connect(s);
    line_write(fd, "%s\r", command);
    const ssize_t n = recv(fd, reply, sizeof reply - 1, 0);
    close(fd);
    if (n > 0 && strstr(reply, expected)) return;
  }
  server_die(s, "did not become ready");
}

void server_start(struct server *s) {
  struct args a = {0};
  char path[PATH_BYTES];
  if (!*s->dir) {
    bench_fresh(s->dir, server_names[s->kind]);
    if (mkdir(s->dir, 0700)) bench_die("%s: %s", s->dir, strerror(errno));
  }
  s->port = program_port();
  s->replication_port = program_port();
  if (s->slow_disk) {
    program_beside(path, "libbench_slow_disk.so");
    if (access(path, R_OK)) bench_die("%s: %s", path, strerror(errno));
    add(&a, "env", "LD_PRELOAD=%s", path);
    add(&a, NULL, "SLOW_DISK_SWITCH=%s", file_of(s, "slow", path));
  }
  add_program(&a, s->kind, s->primary != NULL);
  (s->kind == DABBAWAL ? add_dabbawal_options : add_peer_options)(&a, s);
  unlink(file_of(s, "log", path));
  s->pid = program_start(a.argv, path);
  s->in_cgroup = server_options.cgroup_dir && s->kind != VALKEY && !s->primary && cgroup_enter(s->pid);
  await_reply(s, "PING", "+PONG");
}

static void stop(const struct server *s, int signal_number) {
  kill(s->pid, signal_number);
  waitpid(s->pid, NULL, 0);
  if (s->in_cgroup) cgroup_remove();
}

void server_restart(struct server *s) {
  stop(s, SIGTERM);
  server_start(s);
}

void server_remove(struct server *s) {
  stop(s, SIGKILL);
  bench_remove(s->dir);
}

void server_slow_down(const struct server *s) {
  char path[PATH_BYTES];
  if (mkdir(file_of(s, "slow", path), 0700)) bench_die("%s: %s", path, strerror(errno));
}

void server_await_follower(const struct server *follower) {
  char command[64];
  snprintf(command, sizeof command, "SET marker %llu", (unsigned long long)bench_ns());
  await_reply(follower->primary, command, "+OK");
  await_reply(follower, "GET marker", strrchr(command, ' ') + 1);
}

/* ---- resource use ---------------------------------------------------------------------------- */

double server_cpu_s(const struct server *s) {
  clockid_t clock;
  if (clock_getcpuclockid(s->pid, &clock)) server_die(s, "has exited");
  return bench_cpu_s(clock);
}

void server_await_idle(const struct server *s) {
  const double step_s = bench.seconds < 1 ? bench.seconds : 1; /* short runs do not wait a whole second */
  /* A compaction uses no CPU while it syncs a file, so a server that has worked for long must be quiet for longer. */
  const int needed = server_cpu_s(s) > 30 ? 10 : 1;
  int quiet = 0;
  for (const double until = bench_s() + WAIT_S; bench_s() < until;) {
    const double before = server_cpu_s(s);
    bench_sleep(step_s);
    quiet = server_cpu_s(s) - before < 0.05 * step_s ? quiet + 1 : 0;
    if (quiet == needed) return;
  }
  bench_progress("%s is still busy after %d s; measuring anyway", server_names[s->kind], WAIT_S);
}

double server_disk_mb(const struct server *s) {
  return (double)bench_dir_bytes(s->dir, "") / (1 << 20);
}

double server_proc_value(const struct server *s, const char *file, const char *field) {
  char line[256];
  double value = 0;
  snprintf(line, sizeof line, "/proc/%d/%s", (int)s->pid, file);
  FILE *f = fopen(line, "re");
  if (!f) return 0;
  while (fgets(line, sizeof line, f))
    if (strncmp(line, field, strlen(field)) == 0) value = strtod(line + strlen(field), NULL);
  fclose(f);
  return value;
}
