/* Measures commits that wait for another region: their time, the planner's prediction, their rate and their traffic.
 *
 * Each round starts a primary and a follower in one region, and a follower in another. tests/support/wan.py delays the
 * remote follower's connection. The baseline is a bare sync, followed by a round trip through the same kind of relay.
 */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bench/support/cluster.h"
#include "bench/support/floor.h"
#include "bench/support/load.h"
#include "bench/support/program.h"
#include "bench/support/traffic.h"
#include "replication/server/resp/protocol/codec.h"

#define PATH_BYTES (BENCH_PATH_BYTES + 16)
#define TEXT_BYTES 65536
#define WAIT_S 30
#define CLIENTS 50

enum { PRIMARY, LOCAL, REMOTE, NODES };

struct daemon {
  pid_t pid;
  uint16_t port, listen_port;
  char client[32], listen[32], log[PATH_BYTES];
};

static double round_trip_ms = 35;
static int in_flight = 5000;
static char dir[BENCH_PATH_BYTES];
static struct daemon node[NODES];
static pid_t started[NODES + 2]; /* the nodes, and the relays of the remote follower and of the baseline */
static int started_count;

/* ---- the cluster ----------------------------------------------------------------------------- */

static pid_t start(const char *const *argv, const char *log) {
  return started[started_count++] = program_start(argv, log);
}

/* Returns a port that reaches `target` with the delay of the link. */
static uint16_t start_relay(uint16_t target) {
  static const char script[] = DW_SOURCE_DIR "/tests/support/wan.py";
  char delay[32], from[8], to[8], log[PATH_BYTES];
  const uint16_t port = program_port();
  snprintf(delay, sizeof delay, "%f", round_trip_ms);
  snprintf(from, sizeof from, "%u", port);
  snprintf(to, sizeof to, "%u", target);
  snprintf(log, sizeof log, "%s/relay.log", dir);
  close(program_connect(start((const char *[]){"python3", script, delay, from, to, NULL}, log), port, log));
  return port;
}

/* Runs the dabbawal command, and returns its output until the next call. */
static const char *cli(const char *a, const char *b, const char *c, const char *d) {
  static char text[TEXT_BYTES];
  char program[BENCH_PATH_BYTES], log[PATH_BYTES];
  int status = 0;
  program_beside(program, "dabbawal");
  snprintf(log, sizeof log, "%s/cli.log", dir);
  unlink(log);
  const pid_t pid = program_start((const char *[]){program, a, b, c, d, NULL}, log);
  FILE *output = waitpid(pid, &status, 0) == pid ? fopen(log, "re") : NULL;
  if (!output) bench_die("cannot run %s", program);
  text[fread(text, 1, sizeof text - 1, output)] = 0;
  fclose(output);
  if (status) bench_die("dabbawal %s %s failed: %s", a, b, text);
  return text;
}

/* Returns the value of the first JSON field `name` after the text `after`. */
static double json_number(const char *json, const char *after, const char *name) {
  const char *at = strstr(json, after);
  if (at) at = strstr(at, name);
  const double value = at ? strtod(at + strlen(name) + strspn(at + strlen(name), "\": \t"), NULL) : 0;
  if (value <= 0) bench_die("no %s after %s in: %s", name, after, json);
  return value;
}

/* Returns whether the command's one-line reply is not an error. */
static bool call(int fd, const char *command) {
  char reply[512];
  line_write(fd, "%s\r", command);
  return line_read(fd, reply, sizeof reply) > 0 && *reply != '-';
}

/* Returns a connection to the primary whose writes use this DW.MODE command. */
static int connect_with(const char *mode) {
  const int fd = program_connect(node[PRIMARY].pid, node[PRIMARY].port, node[PRIMARY].log);
  if (!call(fd, mode)) bench_die("the primary refused %s", mode);
  return fd;
}

static void await_followers(void) {
  const int fd = connect_with("DW.MODE SYNC 2 APPLIED");
  for (const double until = bench_s() + WAIT_S; !call(fd, "SET ready 1"); bench_sleep(0.01))
    if (bench_s() > until) bench_die("the followers did not connect: see %s", node[REMOTE].log);
  close(fd);
}

static void start_node(int i, uint16_t primary_port) {
  struct daemon *d = &node[i];
  char program[BENCH_PATH_BYTES], data[PATH_BYTES], peers[100], primary[8];
  program_beside(program, i == PRIMARY ? "dabbawal-primary" : "dabbawal-follower");
  snprintf(data, sizeof data, "%s/n%c", dir, '1' + i);
  snprintf(peers, sizeof peers, "%s,%s,%s", node[0].listen, node[1].listen, node[2].listen);
  snprintf(primary, sizeof primary, "%u", primary_port);
  d->pid = start((const char *[]){program, "--mode=sync", "--region", i == REMOTE ? "chennai" : "mumbai", "--data",
                                  data, "--resp", d->client, "--listen", d->listen, "--peers", peers,
                                  i == PRIMARY ? NULL : "--primary", primary, NULL},
                 d->log);
  close(program_connect(d->pid, d->port, d->log));
}

static void create_directory(void) {
  bench_fresh(dir, "regions");
  if (mkdir(dir, 0700)) bench_die("cannot create %s", dir);
}

static void start_cluster(bool delayed, const char *setting) {
  create_directory();
  for (int i = 0; i < NODES; i++) {
    struct daemon *d = &node[i];
    *d = (struct daemon){.port = program_port(), .listen_port = program_port()};
    snprintf(d->client, sizeof d->client, "127.0.0.1:%u", d->port);
    snprintf(d->listen, sizeof d->listen, "127.0.0.1:%u", d->listen_port);
    snprintf(d->log, sizeof d->log, "%s/n%c.log", dir, '1' + i);
  }
  const uint16_t primary = node[PRIMARY].listen_port;
  start_node(PRIMARY, 0);
  start_node(LOCAL, primary);
  start_node(REMOTE, delayed ? start_relay(primary) : primary);
  await_followers();
  cli("cluster", "set", node[PRIMARY].client, setting);
}

static void remove_cluster(void) {
  while (started_count) {
    kill(started[--started_count], SIGKILL);
    waitpid(started[started_count], NULL, 0);
  }
  bench_remove(dir);
}

/* ---- the measurements ------------------------------------------------------------------------ */

static void put(void *connection, const struct record *r) {
  char request[1024], reply[512];
  const int fd = *(const int *)connection;
  size_t n = (size_t)snprintf(request, sizeof request, "*3\r\n$3\r\nSET\r\n$%zu\r\n", r->klen);
  if (r->klen + r->vlen > sizeof request - 64) bench_die("--value-bytes is too large for this benchmark");
  memcpy(request + n, r->key, r->klen);
  n += r->klen;
  n += (size_t)snprintf(request + n, sizeof request - n, "\r\n$%zu\r\n", r->vlen);
  memcpy(request + n, r->val, r->vlen);
  n += r->vlen;
  n += (size_t)snprintf(request + n, sizeof request - n, "\r\n");
  bytes_write(fd, request, n);
  const ssize_t got = recv(fd, reply, sizeof reply - 1, 0);
  reply[got > 0 ? got : 0] = 0;
  if (*reply != '+') bench_die("a write failed: %s", reply);
}

static void write_for_a_while(const char *mode, enum record_kind kind, struct load_result *r) {
  int fd = connect_with(mode);
  load_threads(1, bench.seconds, kind, put, &fd, r);
  close(fd);
}

static double predict_from_file(void) {
  char path[PATH_BYTES];
  snprintf(path, sizeof path, "%s/sites.csv", dir);
  FILE *file = fopen(path, "we");
  if (!file) bench_die("cannot create %s", path);
  fprintf(file, "from,to,rtt_ms\nMumbai,Chennai,%g\n", round_trip_ms);
  fclose(file);
  return json_number(cli("plan", path, "--json", NULL), "\"placements\"", "\"commit_ms");
}

/* The followers report their round-trip times only after a few heartbeats. */
static double predict_from_node(void) {
  for (const double until = bench_s() + WAIT_S; bench_s() < until; bench_sleep(0.1))
    if (!strstr(cli("status", node[PRIMARY].client, "--json", NULL), "\"round_trip_us\":null")) break;
  return json_number(cli("plan", "--from", node[PRIMARY].client, "--json"), "\"current\"", "\"commit_ms");
}

/* The times are means, because the histogram's buckets are 3% wide. */
static void commit_and_floor(const void *arg, struct measured *commit, struct measured *floor) {
  static struct load_result r;
  static struct floor f;
  (void)arg;
  start_cluster(true, "ack-regions=1");
  floor_open(&f, start_relay);
  floor_run(&f, 0.001); /* the first round trip also pays for the connection */
  const uint64_t trips = f.both.total;
  const double began = bench_s();
  floor_run(&f, bench.seconds);
  floor->value = (bench_s() - began) * 1e3 / (double)(f.both.total - trips);
  measured_extra(floor, "sync_ms", histogram_us(&f.sync, 0.5) / 1e3);
  floor_close(&f);

  write_for_a_while("DW.MODE DEFAULT", RECORD_HALF, &r);
  commit->value = r.seconds * 1e3 / (double)r.done;
  if (commit->value < round_trip_ms) bench_die("the commits did not wait for the remote region");
  const double from_file = predict_from_file();
  const double from_node = predict_from_node();
  measured_extra(commit, "plan_file_ms", from_file);
  measured_extra(commit, "plan_file_ratio", from_file / commit->value);
  measured_extra(commit, "plan_from_ms", from_node);
  measured_extra(commit, "plan_from_ratio", from_node / commit->value);
  remove_cluster();
}

static struct record_source records;

static int append_set(struct buf *out, uint64_t index) {
  const struct record *r = source_next(&records);
  (void)index;
  if (resp_array(out, 3) || resp_bulk_str(out, "SET") || resp_bulk(out, r->key, r->klen) ||
      resp_bulk(out, r->val, r->vlen))
    bench_die("out of memory");
  return 1;
}

/* A client sends its next pipeline after the last reply, and the latency is that of the whole pipeline. */
static void many_through_server(const void *arg, struct measured *m) {
  static struct stream sets;
  (void)arg;
  start_cluster(true, "ack-regions=1");
  source_init(&records, RECORD_HALF, 1);
  sets = (struct stream){.next = append_set, .clients = CLIENTS, .batch = in_flight / CLIENTS};
  const struct server primary = {.kind = DABBAWAL, .pid = node[PRIMARY].pid, .port = node[PRIMARY].port};
  const double seconds = traffic_run(&primary, &(struct traffic){.load = &sets, .seconds = bench.seconds});
  m->value = (double)sets.sent / seconds;
  histogram_merge(&m->latency, &sets.latency);
  source_free(&records);
  remove_cluster();
}

/* The primary runs in this process, and its only follower is remote. */
static void many_embedded(const void *arg, struct measured *m) {
  static struct cluster c;
  static struct load_result r;
  (void)arg;
  create_directory();
  cluster_open(&c, 0, NULL);
  c.port = start_relay(c.port);
  cluster_start_follower(&c, c.n++);
  cluster_await(c.primary, c.n, 0, true);
  load_async(c.primary, &(dw_write_options){.mode = DW_SYNC, .acks = 1, .durability = DW_DURABILITY_DISK}, in_flight,
             bench.seconds, 0, RECORD_HALF, &r);
  m->value = (double)r.done / r.seconds;
  histogram_merge(&m->latency, &r.latency);
  cluster_close(&c);
  remove_cluster();
}

static void measure_many(const char *name, measure_fn run) {
  bench_compare(&(struct bench_case){.line = "",
                                     .name = name,
                                     .unit = "commits/s",
                                     .ours = {"dabbawal", run, NULL},
                                     .reach = 100000,
                                     .reach_value = true});
}

static double sent_bytes(void) {
  await_followers();
  return json_number(cli("status", node[PRIMARY].client, "--json", NULL), "\"followers\"", "\"sent_bytes");
}

static void measure_wire(const char *mode, struct measured *m) {
  static struct load_result r;
  const double before = sent_bytes();
  write_for_a_while(mode, RECORD_JSON, &r);
  m->value = (sent_bytes() - before) / (double)r.done;
  measured_extra(m, "logical_bytes", (double)r.logical_bytes / (double)r.done);
}

/* The link has no delay here, so that heartbeats are a small part of the traffic. */
static void wire_with_and_without(const void *arg, struct measured *with, struct measured *without) {
  (void)arg;
  start_cluster(false, "region-timeout=1m"); /* any change creates the membership record, which holds the regions */
  measure_wire("DW.MODE SYNC 1", without);
  measure_wire("DW.MODE SYNC 1 REGIONS 1", with);
  remove_cluster();
}

static atomic_bool payments_end;

static void *pay(void *connection) {
  while (!payments_end)
    if (!call(*(const int *)connection, "SET pay:1 1")) bench_die("a payment failed");
  return NULL;
}

static void measure_async_policy(struct measured *m) {
  static struct load_result r;
  write_for_a_while("DW.MODE DEFAULT", RECORD_HALF, &r);
  m->value = r.seconds * 1e3 / (double)r.done;
}

/* One client pays without a pause, so the other's async writes nearly always follow a write that waits for a region. */
static void async_with_and_without_payments(const void *arg, struct measured *with, struct measured *without) {
  pthread_t payer;
  (void)arg;
  start_cluster(true, "region-timeout=1m");
  int fd = connect_with("DW.POLICY SET PREFIX \"\" mode=async");
  if (!call(fd, "DW.POLICY SET PREFIX pay: mode=sync ack-regions=1")) bench_die("the primary refused the policy");
  measure_async_policy(without);
  payments_end = false;
  if (pthread_create(&payer, NULL, pay, &fd)) bench_die("cannot start a thread");
  measure_async_policy(with);
  payments_end = true;
  pthread_join(payer, NULL);
  close(fd);
  remove_cluster();
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {{"round-trip", BENCH_DOUBLE, &round_trip_ms, "between the regions, in ms"},
                                            {"in-flight", BENCH_INT, &in_flight, "writes in the throughput cases"},
                                            {0}};
  static const struct child_role roles[] = {FLOOR_ECHO_ROLE, FOLLOWER_ROLE, {0}};
  bench_init(argc, argv, "bench_regions", "what does an acknowledgement from another region cost?", flags, roles);
  if (!(round_trip_ms > 0 && round_trip_ms <= 1000)) bench_die("--round-trip: more than 0, and at most 1000");
  if (in_flight < CLIENTS || in_flight > 50000) bench_die("--in-flight: from %d to 50000", CLIENTS);
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "commit with ack-regions=1, 1 client",
                                     .unit = "ms",
                                     .ours = {"dabbawal", NULL, NULL},
                                     .theirs = {"a sync and a round trip", NULL, NULL},
                                     .both = commit_and_floor,
                                     .reach = 1.1,
                                     .at_most = true});
  measure_many("throughput to another region, Redis protocol", many_through_server);
  measure_many("throughput to another region, embedded", many_embedded);
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "wire, JSON-like, 1 client",
                                     .unit = "bytes per write",
                                     .ours = {"with DW_ACK_REGIONS", NULL, NULL},
                                     .theirs = {"without", NULL, NULL},
                                     .both = wire_with_and_without});
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "mixed policies, async write, 1 client",
                                     .unit = "ms",
                                     .ours = {"beside payments with ack-regions=1", NULL, NULL},
                                     .theirs = {"alone", NULL, NULL},
                                     .both = async_with_and_without_payments});
  return bench_end();
}
