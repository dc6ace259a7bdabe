/* Measures how long a membership change pauses writes.
 *
 * Each round starts three daemons in sync mode, and clients that write one key at a time. It finds the longest gap
 * between two acknowledgements, first without a change and then while the `dabbawal` command makes one. That change is
 * the cluster's first, so it includes the format upgrade.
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

#define FIRST_NODES 3
#define NODES 4 /* the last one is for `member add` */
#define PATH_BYTES (BENCH_PATH_BYTES + 16)
#define WAIT_S 30
#define TARGET_MS 100

struct daemon {
  pid_t pid;
  uint16_t port;
  char name[8], client[32], listen[32], log[PATH_BYTES];
};

struct change {
  const char *name, *group, *verb;
  const char *argument; /* NULL: the address of the node that joins */
};

static int clients = 4;
static char dir[BENCH_PATH_BYTES];
static struct daemon node[NODES];
static atomic_bool stop;
static atomic_uint_fast64_t acks, last_ack_ns, longest_gap_ns;

/* ---- the daemons ----------------------------------------------------------------------------- */

static void place_node(int i) {
  struct daemon *d = &node[i];
  *d = (struct daemon){.port = program_port()};
  snprintf(d->name, sizeof d->name, "n%c", '1' + i);
  snprintf(d->client, sizeof d->client, "127.0.0.1:%u", d->port);
  snprintf(d->listen, sizeof d->listen, "127.0.0.1:%u", program_port());
  snprintf(d->log, sizeof d->log, "%s/n%c.log", dir, '1' + i);
}

static void start_node(int i) {
  struct daemon *d = &node[i];
  char program[BENCH_PATH_BYTES], data[PATH_BYTES], peers[100];
  program_beside(program, i ? "dabbawal-follower" : "dabbawal-primary");
  snprintf(data, sizeof data, "%s/%s", dir, d->name);
  snprintf(peers, sizeof peers, "%s,%s,%s", node[0].listen, node[1].listen, node[2].listen);
  d->pid = program_start((const char *[]){program, "--mode=sync", "--name", d->name, "--data", data, "--resp",
                                          d->client, "--listen", d->listen, "--peers", peers, i ? "--primary" : NULL,
                                          node[0].listen, NULL},
                         d->log);
}

/* Returns when a write has been applied by both followers. */
static void start_cluster(void) {
  char reply[256] = "";
  bench_fresh(dir, "members");
  if (mkdir(dir, 0700)) bench_die("cannot create %s", dir);
  for (int i = 0; i < NODES; i++) place_node(i);
  for (int i = 0; i < FIRST_NODES; i++) {
    start_node(i);
    close(program_connect(node[i].pid, node[i].port, node[i].log));
  }
  const int fd = program_connect(node[0].pid, node[0].port, node[0].log);
  line_write(fd, "DW.MODE SYNC 2 APPLIED\r");
  if (line_read(fd, reply, sizeof reply) < 0 || *reply != '+') bench_die("DW.MODE: %s", reply);
  for (const double until = bench_s() + WAIT_S;; bench_sleep(0.01)) {
    line_write(fd, "SET ready 1\r");
    if (line_read(fd, reply, sizeof reply) < 0 || bench_s() > until) bench_die("the cluster did not start: %s", reply);
    if (*reply == '+') break;
  }
  close(fd);
}

static void remove_cluster(void) {
  for (int i = 0; i < NODES; i++) {
    if (!node[i].pid) continue;
    kill(node[i].pid, SIGKILL);
    waitpid(node[i].pid, NULL, 0);
  }
  bench_remove(dir);
}

/* ---- the clients ----------------------------------------------------------------------------- */

static void count_ack(void) {
  const uint64_t now = bench_ns(), before = atomic_exchange(&last_ack_ns, now);
  uint_fast64_t longest = atomic_load(&longest_gap_ns);
  while (now > before + longest && !atomic_compare_exchange_weak(&longest_gap_ns, &longest, now - before)) continue;
  atomic_fetch_add(&acks, 1);
}

/* Returns the node that an error names as the primary, or else the next one. */
static int next_node(const char *error, int current) {
  const char *named = strstr(error, "primary=");
  for (int i = 0; named && i < FIRST_NODES; i++)
    if (strncmp(named + strlen("primary="), node[i].client, strlen(node[i].client)) == 0) return i;
  return (current + 1) % FIRST_NODES;
}

static void *write_keys(void *arg) {
  uint64_t random = *(const uint64_t *)arg;
  char reply[1024];
  for (int at = 0; !atomic_load(&stop); at = next_node(reply, at), bench_sleep(0.001)) {
    const int fd = program_connect(node[at].pid, node[at].port, node[at].log);
    while (!atomic_load(&stop)) {
      line_write(fd, "SET %016llx %0100d\r", (unsigned long long)rnd_next(&random), 0);
      const ssize_t n = recv(fd, reply, sizeof reply - 1, 0);
      reply[n > 0 ? n : 0] = 0;
      if (*reply != '+') break;
      count_ack();
    }
    close(fd);
  }
  return NULL;
}

/* Returns the longest gap since the last call, in ms. It waits for the end of a gap that is still open. */
static double take_longest_gap(void) {
  const uint64_t before = atomic_load(&acks);
  for (const double until = bench_s() + WAIT_S; atomic_load(&acks) == before; bench_sleep(0.001))
    if (bench_s() > until) bench_die("no write was acknowledged for %d s", WAIT_S);
  return (double)atomic_exchange(&longest_gap_ns, 0) / 1e6;
}

/* ---- the changes ----------------------------------------------------------------------------- */

static void make_change(const struct change *c) {
  char program[BENCH_PATH_BYTES], log[PATH_BYTES], line[512] = "";
  int status = 0;
  program_beside(program, "dabbawal");
  snprintf(log, sizeof log, "%s/change.log", dir);
  if (!c->argument) start_node(NODES - 1);
  const char *argument = c->argument ? c->argument : node[NODES - 1].listen;
  const pid_t pid = program_start((const char *[]){program, c->group, c->verb, node[0].client, argument, NULL}, log);
  if (waitpid(pid, &status, 0) == pid && status == 0) return;
  FILE *output = fopen(log, "re");
  if (output) {
    line[fread(line, 1, sizeof line - 1, output)] = 0;
    fclose(output);
  }
  bench_die("dabbawal %s %s failed: %s", c->group, c->verb, line);
}

static void both(const void *change, struct measured *during, struct measured *without) {
  pthread_t thread[LOAD_MAX_THREADS];
  uint64_t seed[LOAD_MAX_THREADS];
  const int threads = clients;
  start_cluster();
  atomic_store(&stop, false);
  for (int i = 0; i < threads; i++) {
    seed[i] = (uint64_t)(i + 1) << 40;
    if (pthread_create(&thread[i], NULL, write_keys, &seed[i])) bench_die("cannot start a thread");
  }
  bench_sleep(bench.seconds / 4);
  take_longest_gap(); /* of the warm-up */
  bench_sleep(bench.seconds);
  without->value = take_longest_gap();

  const double start = bench_s();
  make_change(change);
  const double change_s = bench_s() - start;
  /* A change also has later effects, such as the disconnection of a removed node. */
  bench_sleep(change_s < bench.seconds / 2 ? bench.seconds - change_s : bench.seconds / 2);
  during->value = take_longest_gap();
  measured_extra(during, "command_ms", change_s * 1e3);

  atomic_store(&stop, true);
  for (int i = 0; i < threads; i++) pthread_join(thread[i], NULL);
  remove_cluster();
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {{"clients", BENCH_INT, &clients, "clients that write"}, {0}};
  static const struct change changes[] = {{"add a node and give it a vote", "member", "add", NULL},
                                          {"remove a follower", "member", "remove", "n3"},
                                          {"remove the primary", "member", "remove", "n1"},
                                          {"set acks", "cluster", "set", "acks=2"}};
  bench.seconds = 1; /* with three rounds, a run takes less than a minute */
  bench.rounds = 3;
  bench_init(argc, argv, "bench_members", "how long does a membership change pause writes?", flags, NULL);
  if (clients < 1 || clients > LOAD_MAX_THREADS) bench_die("--clients: 1 to %d", LOAD_MAX_THREADS);
  for (size_t i = 0; i < sizeof changes / sizeof *changes; i++)
    bench_compare(&(struct bench_case){.line = "",
                                       .name = changes[i].name,
                                       .unit = "ms (longest gap)",
                                       .ours = {"during the change", NULL, &changes[i]},
                                       .theirs = {"without a change", NULL, NULL},
                                       .both = both,
                                       .reach = TARGET_MS,
                                       .reach_value = true,
                                       .at_most = true});
  return bench_end();
}
