/* Measures multi-primary replication: what linking costs local writes, the merge rate, and how soon a change is visible
 * in another cluster.
 *
 * To count instructions instead of time, run `--case "unlinked" --alone --rounds 1 --records N` under
 * `valgrind --tool=callgrind`, with `--prefix linked:` and with `--prefix none`.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bench/support/child.h"
#include "bench/support/load.h"
#include "bench/support/program.h"
#include "engine/merge/exchange.h"

#define OK(call) ((call) ? bench_die("%s", dw_last_error()) : (void)0)
#define PATH_BYTES (BENCH_PATH_BYTES + 16)
#define WAIT_S 120
#define PIPELINE 200
#define PROBES 100000 /* one for each ms */

static int records = 300000, rate = 10000;
static double round_trip_ms = 35;
static const char *other_prefix = "linked:";

/* ---- local writes, in this process ------------------------------------------------------------ */

struct local_case {
  const char *prefix; /* the linked one, or "none" */
  int threads;        /* that write with DISK durability; 0 means 1,000 commits in flight with OS durability */
  bool counts_cpu;
};

static int decide_link(void *prefix, struct write_view *v, dw_batch *out) {
  return merge_link_prefixes(v, out, (struct merge_prefixes){&(dw_bytes){prefix, strlen(prefix)}, 1}, 0);
}

static void write_locally(const void *arg, struct measured *m) {
  static struct load_result r;
  const struct local_case *c = arg;
  char dir[BENCH_PATH_BYTES], prefix[DW_MAX_PREFIX_BYTES + 1];
  dw_merge_status status = {.pending_prefixes = 1};
  dw_options o;
  engine_options_init(&o);
  o.durability = c->threads ? DW_DURABILITY_DISK : DW_DURABILITY_OS;
  bench_fresh(dir, "links");
  struct engine_put put = {.engine = engine_open_or_die(dir, &o)};
  snprintf(prefix, sizeof prefix, "%s", c->prefix);
  OK(dw_upgrade_finish(put.engine, NULL));
  if (strcmp(prefix, "none") != 0)
    OK(conditional_write(put.engine, NULL, NULL, &(struct conditional_write){decide_link, prefix}, NULL));
  for (; status.pending_prefixes; bench_sleep(0.01)) OK(dw_merge_get_status(put.engine, &status));
  const double began = bench_cpu_s(CLOCK_PROCESS_CPUTIME_ID);
  if (c->threads)
    load_threads(c->threads, bench.seconds, RECORD_HALF, put_engine, &put, &r);
  else
    load_async(put.engine, NULL, 1000, bench.seconds, c->counts_cpu ? (uint64_t)records : 0, RECORD_HALF, &r);
  const double cpu_us = (bench_cpu_s(CLOCK_PROCESS_CPUTIME_ID) - began) * 1e6 / (double)r.done;
  m->value = c->counts_cpu ? cpu_us : (double)r.done / r.seconds;
  engine_close_or_die(put.engine);
  bench_remove(dir);
}

/* ---- two clusters ----------------------------------------------------------------------------- */

struct daemon {
  pid_t pid;
  uint16_t port;
  int fd;
  char log[PATH_BYTES];
};

static char dir[BENCH_PATH_BYTES];
static struct daemon source, puller;
static pid_t relay;

/* Returns the number in the key "probe", or 0. */
static long read_probe(int fd) {
  char line[64];
  line_write(fd, "GET probe\r");
  if (line_read(fd, line, sizeof line) <= 0 || *line != '$') bench_die("GET failed");
  if (line[1] == '-') return 0;
  line_read(fd, line, sizeof line);
  return strtol(line, NULL, 10);
}

static void await_probe(long number) {
  for (const double until = bench_s() + WAIT_S; read_probe(puller.fd) < number; bench_sleep(0.002))
    if (bench_s() > until) bench_die("the link does not deliver: see %s", puller.log);
}

static void call(const struct daemon *d, const char *command) {
  char reply[512] = "";
  line_write(d->fd, "%s\r", command);
  if (line_read(d->fd, reply, sizeof reply) <= 0 || *reply == '-') bench_die("%s: %s", command, reply);
}

static void start_daemon(struct daemon *d, const char *name) {
  char program[BENCH_PATH_BYTES], data[PATH_BYTES], resp[32], listen[32];
  program_beside(program, "dabbawal-primary");
  d->port = program_port();
  snprintf(data, sizeof data, "%s/%s", dir, name);
  snprintf(d->log, sizeof d->log, "%s/%s.log", dir, name);
  snprintf(resp, sizeof resp, "127.0.0.1:%u", d->port);
  snprintf(listen, sizeof listen, "127.0.0.1:%u", program_port());
  d->pid = program_start((const char *[]){program, "--data", data, "--resp", resp, "--listen", listen, NULL}, d->log);
  d->fd = program_connect(d->pid, d->port, d->log);
}

/* Returns a port that reaches the source with the delay of the link. */
static uint16_t start_relay(void) {
  static const char script[] = DW_SOURCE_DIR "/tests/support/wan.py";
  char delay[32], from[8], to[8], log[PATH_BYTES];
  const uint16_t port = program_port();
  snprintf(delay, sizeof delay, "%f", round_trip_ms);
  snprintf(from, sizeof from, "%u", port);
  snprintf(to, sizeof to, "%u", source.port);
  snprintf(log, sizeof log, "%s/relay.log", dir);
  relay = program_start((const char *[]){"python3", script, delay, from, to, NULL}, log);
  close(program_connect(relay, port, log));
  return port;
}

static void start_clusters(void) {
  bench_fresh(dir, "links");
  if (mkdir(dir, 0700)) bench_die("cannot create %s", dir);
  start_daemon(&source, "source");
  start_daemon(&puller, "puller");
}

static void link_clusters(bool delayed) {
  char command[100];
  snprintf(command, sizeof command, "DW.LINK ADD source 127.0.0.1:%u", delayed ? start_relay() : source.port);
  call(&puller, command);
  call(&source, "SET probe 1");
  await_probe(1);
}

static void end_process(pid_t pid) {
  kill(pid, SIGKILL);
  waitpid(pid, NULL, 0);
}

static void remove_clusters(void) {
  close(source.fd);
  close(puller.fd);
  end_process(source.pid);
  end_process(puller.pid);
  if (relay) end_process(relay);
  relay = 0;
  bench_remove(dir);
}

static int append_set(struct buf *out, const struct record *r) {
  char head[64];
  int rc = buf_append(out, head, (size_t)snprintf(head, sizeof head, "*3\r\n$3\r\nSET\r\n$%zu\r\n", r->klen));
  if (rc == DW_OK) rc = buf_append(out, r->key, r->klen);
  if (rc == DW_OK) rc = buf_append(out, head, (size_t)snprintf(head, sizeof head, "\r\n$%zu\r\n", r->vlen));
  if (rc == DW_OK) rc = buf_append(out, r->val, r->vlen);
  return rc ? rc : buf_append(out, "\r\n", 2);
}

/* Sends `count` pipelined SETs to the source, then one of the key "probe", and waits for the replies. */
static void write_and_probe(struct record_source *keys, int count, long probe) {
  struct buf out = {0};
  char number[24], replies[5 * (PIPELINE + 1)];
  const size_t n = 5 * ((size_t)count + 1);
  for (int i = 0; i < count; i++) OK(append_set(&out, source_next(keys)));
  OK(append_set(&out, &(struct record){"probe", 5, number, (size_t)snprintf(number, sizeof number, "%ld", probe)}));
  bytes_write(source.fd, out.data, out.len);
  buf_free(&out);
  if (recv(source.fd, replies, n, MSG_WAITALL) != (ssize_t)n || memchr(replies, '-', n)) bench_die("a SET failed");
}

/* The link is paused, so that the puller does not take the source's processors. */
static void write_to_daemon(const void *linked, struct measured *m) {
  struct record_source keys;
  long rounds = 0;
  source_init(&keys, RECORD_HALF, 1);
  start_clusters();
  if (linked) {
    link_clusters(false);
    call(&puller, "DW.LINK PAUSE source");
  }
  const double began = bench_s();
  while (!rounds || bench_s() - began < bench.seconds) write_and_probe(&keys, PIPELINE - 1, ++rounds);
  m->value = (double)rounds * PIPELINE / (bench_s() - began);
  source_free(&keys);
  remove_clusters();
}

/* The source's rate is that of one client, so it only shows the scale. */
static void merge_backlog(const void *arg, struct measured *merging, struct measured *writing) {
  struct record_source keys;
  const long rounds = (records + PIPELINE - 1) / PIPELINE;
  (void)arg;
  source_init(&keys, RECORD_HALF, 1);
  start_clusters();
  link_clusters(false);
  call(&puller, "DW.LINK PAUSE source");
  double began = bench_s();
  for (long i = 1; i <= rounds; i++) write_and_probe(&keys, PIPELINE - 1, 1 + i);
  writing->value = (double)rounds * PIPELINE / (bench_s() - began);
  bench_sleep(1); /* for the source's flushes */
  began = bench_s();
  call(&puller, "DW.LINK RESUME source");
  await_probe(1 + rounds);
  merging->value = (double)rounds * PIPELINE / (bench_s() - began);
  source_free(&keys);
  remove_clusters();
}

static uint64_t acknowledged_ns[PROBES], visible_ns[PROBES];
static atomic_long last_probe; /* 0 while the writer runs */

static void *watch_probes(void *arg) {
  const double until = bench_s() + bench.seconds + WAIT_S;
  for (long seen = 1; !last_probe || seen < last_probe; bench_sleep(0.0002)) {
    for (const long now = read_probe(puller.fd); seen < now;) visible_ns[++seen] = bench_ns();
    if (bench_s() > until) bench_die("the link does not deliver: see %s", puller.log);
  }
  return arg;
}

static void measure_visibility(const void *arg, struct measured *visible, struct measured *delay) {
  struct record_source keys;
  pthread_t watcher;
  long probe = 1, written = 0;
  (void)arg;
  source_init(&keys, RECORD_HALF, 1);
  start_clusters();
  link_clusters(true);
  last_probe = 0;
  if (pthread_create(&watcher, NULL, watch_probes, NULL)) bench_die("cannot start a thread");
  const double began = bench_s();
  for (; (probe < 10 || bench_s() - began < bench.seconds) && probe < PROBES - 1; bench_sleep(0.001)) {
    const long due = (long)((bench_s() - began) * rate) - written, count = due < PIPELINE ? due : PIPELINE;
    write_and_probe(&keys, (int)count, ++probe);
    acknowledged_ns[probe] = bench_ns();
    written += count;
  }
  const double seconds = bench_s() - began;
  last_probe = probe;
  pthread_join(watcher, NULL);
  for (long i = 2; i <= probe; i++)
    histogram_add(&visible->latency, visible_ns[i] > acknowledged_ns[i] ? visible_ns[i] - acknowledged_ns[i] : 0);
  visible->value = histogram_us(&visible->latency, 0.99) / 1e3;
  measured_extra(visible, "writes_per_s", (double)written / seconds);
  delay->value = round_trip_ms / 2 + 10;
  source_free(&keys);
  remove_clusters();
}

static void compare_local(const char *name, int threads) {
  bench_compare(
      &(struct bench_case){.line = "",
                           .name = name,
                           .unit = "writes/s",
                           .ours = {"linked", write_locally, &(struct local_case){"", threads, false}},
                           .theirs = {"no links", write_locally, &(struct local_case){"none", threads, false}},
                           .reach = 0.7});
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {
      {"records", BENCH_INT, &records, "changes to merge, and writes to keys that are not linked"},
      {"rate", BENCH_INT, &rate, "writes per second while the delay is measured"},
      {"round-trip", BENCH_DOUBLE, &round_trip_ms, "between the clusters, in ms"},
      {"prefix", BENCH_TEXT, &other_prefix, "what is linked while other keys are written, or none"},
      {0}};
  bench_init(argc, argv, "bench_links", "what do links between clusters cost, and how fast are they?", flags, NULL);
  if (records < 1 || rate < 1) bench_die("--records and --rate: at least 1");
  if (!(round_trip_ms > 0 && round_trip_ms <= 1000)) bench_die("--round-trip: more than 0, and at most 1000");
  compare_local("local writes, DISK, 1 thread", 1);
  compare_local("local writes, DISK, 32 threads", 32);
  compare_local("local writes, OS, 1,000 in flight", 0);
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "local writes, DISK, 200 pipelined SETs",
                                     .unit = "writes/s",
                                     .ours = {"linked", write_to_daemon, "linked"},
                                     .theirs = {"no links", write_to_daemon, NULL},
                                     .reach = 0.7});
  bench_compare(
      &(struct bench_case){.line = "",
                           .name = "unlinked keys, CPU time",
                           .unit = "us per write",
                           .ours = {"beside a link", write_locally, &(struct local_case){other_prefix, 0, true}},
                           .theirs = {"no links", write_locally, &(struct local_case){"none", 0, true}},
                           .reach = 1.01,
                           .at_most = true});
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "merging a backlog",
                                     .unit = "changes/s",
                                     .ours = {"merged", NULL, NULL},
                                     .theirs = {"written by one client", NULL, NULL},
                                     .both = merge_backlog,
                                     .reach = 100000,
                                     .reach_value = true});
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "visible in the other cluster, p99",
                                     .unit = "ms",
                                     .ours = {"after the reply", NULL, NULL},
                                     .theirs = {"the one-way delay plus 10 ms", NULL, NULL},
                                     .both = measure_visibility,
                                     .reach = 1,
                                     .at_most = true});
  return bench_end();
}
