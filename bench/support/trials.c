/* See trials.h. */
#include "bench/support/trials.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/server/resp/protocol/codec.h"

struct trial_options trial_options = {.peers = "kvrocks,valkey"};

struct measured *trial_record(struct trial *t, const char *name, const char *unit, double value) {
  if (t->count == MAX_RESULTS) bench_die("more than %d results in a case", MAX_RESULTS);
  t->results[t->count] = (struct result){name, unit, {.value = value}};
  return &t->results[t->count++].measured;
}

struct measured *trial_measure(struct trial *t, const char *name, struct traffic traffic) {
  const double server_cpu = server_cpu_s(&t->server), client_cpu = bench_cpu_s(CLOCK_THREAD_CPUTIME_ID);
  const double seconds = traffic_run(&t->server, &traffic), operations = (double)traffic.load->sent;
  struct measured *m = trial_record(t, name, "ops/s", operations / seconds);
  m->latency = traffic.load->latency;
  measured_extra(m, "server_us_per_op", (server_cpu_s(&t->server) - server_cpu) * 1e6 / operations);
  measured_extra(m, "client_cpu_percent", (bench_cpu_s(CLOCK_THREAD_CPUTIME_ID) - client_cpu) * 100 / seconds);
  if (traffic.load->nils) measured_extra(m, "nil_percent", (double)traffic.load->nils * 100 / operations);
  return m;
}

void put_command(struct buf *out, const char *name, size_t args) {
  resp_array(out, args + 1);
  resp_bulk_str(out, name);
}

/* Passes the recorded rounds of one result to bench_compare, which computes and prints the medians. */
struct replay {
  const struct trial *ours, *theirs; /* arrays of rounds; `theirs` may be NULL */
  int result, *round;
};

static void replay_round(const void *arg, struct measured *ours, struct measured *theirs) {
  const struct replay *r = arg;
  *ours = r->ours[*r->round].results[r->result].measured;
  if (r->theirs) *theirs = r->theirs[*r->round].results[r->result].measured;
  ++*r->round;
}

static const char *describe(char text[96], const struct server *s) {
  char memory[32] = "64 MiB cache", cgroup[32] = "no cgroup";
  if (s->kind == VALKEY) return "valkey (all data in memory)";
  if (s->kind == DABBAWAL) snprintf(memory, sizeof memory, "default memory");
  if (server_options.memory_mb) snprintf(memory, sizeof memory, "%d MiB memory", server_options.memory_mb);
  if (s->cache_mb) snprintf(memory, sizeof memory, "%d MiB cache", s->cache_mb);
  if (s->in_cgroup) snprintf(cgroup, sizeof cgroup, "%d MiB cgroup", server_options.cgroup_mb);
  snprintf(text, 96, "%s (%s, %s)", server_names[s->kind], memory, cgroup);
  return text;
}

static void print_results(const char *case_name, const struct trial *ours, const struct trial *theirs) {
  for (int i = 0; i < ours->count; i++) {
    char name[256], our_name[96], their_name[96];
    const struct replay replay = {ours, theirs, i, &(int){0}};
    snprintf(name, sizeof name, "%s: %s (%s)", case_name, ours->results[i].name, ours->conditions);
    bench_compare(&(struct bench_case){.line = "",
                                       .name = name,
                                       .unit = ours->results[i].unit,
                                       .ours = {describe(our_name, &ours->server), NULL, &replay},
                                       .theirs.name = theirs ? describe(their_name, &theirs->server) : NULL,
                                       .both = replay_round});
  }
}

void trials_run(const char *name, void (*run)(struct trial *), bool kvrocks, bool valkey) {
  const bool takes_part[SERVER_KINDS] = {true, kvrocks, valkey};
  if (!bench_wants(name)) return;
  struct trial(*trials)[BENCH_MAX_ROUNDS] = calloc(SERVER_KINDS, sizeof *trials);
  if (!trials) bench_die("out of memory");
  for (int round = 0; round < bench.rounds; round++) {
    for (int i = 0; i < SERVER_KINDS; i++) {
      const int kind = round % 2 && !trial_options.peers_first ? i : SERVER_KINDS - 1 - i;
      if (!takes_part[kind]) continue;
      struct trial *t = &trials[kind][round];
      bench_progress("%s: round %d of %d, %s", name, round + 1, bench.rounds, server_names[kind]);
      t->server.kind = (enum server_kind)kind;
      run(t);
      server_remove(&t->server);
    }
  }
  if (kvrocks) print_results(name, trials[DABBAWAL], trials[KVROCKS]);
  if (valkey) print_results(name, trials[DABBAWAL], trials[VALKEY]);
  if (!kvrocks && !valkey) print_results(name, trials[DABBAWAL], NULL);
  free(trials);
}

bool trials_use_peer(enum server_kind kind) {
  if (bench.alone || !strstr(trial_options.peers, server_names[kind])) return false;
  if (server_installed(kind)) return true;
  fprintf(stderr, "%s: skipping %s, which is not installed\n", bench.name, server_names[kind]);
  return false;
}
