/* ./dw sim: runs seeds, in one process or several, and sums up. The first violation ends its process with status 1. */
#include "tests/sim/links/sim_links.h"
#include "tests/sim/shards/sim_shards.h"
#include "tests/sim/two_phase/sim_two_phase.h"

#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

struct job_args {
  uint64_t from, to; /* [from, to) */
  unsigned jobs;
  bool trace, twice, progress;
};

static void usage(FILE *to) {
  fprintf(to, "usage: dw_sim [--seed N | --seeds A..B | --count N] [--jobs N] [--trace] [--twice] [--label TEXT]\n"
              "  --seed N     one seed\n"
              "  --seeds A..B these, both included\n"
              "  --count N    N seeds from 1 on, or from --seed on\n"
              "  --jobs N     so many processes\n"
              "  --trace      every event in words\n"
              "  --twice      run each seed twice and compare the hash of all that happened\n"
              "Seeds from 10000000 to 29999999 change the members of the cluster.\n"
              "Seeds from 30000000 to 49999999 also lose whole regions.\n"
              "Seeds from 70000000 to 79999999 run three linked clusters.\n"
              "Seeds from 80000000 to 89999999 move money between three clusters with two-phase commit.\n"
              "Seeds from 110000000 to 119999999 have voters that cannot be promoted.\n"
              "Seeds from 120000000 to 129999999 run two-phase commit while clusters lose history or a site.\n"
              "Seeds from 130000000 to 139999999 erase keys.\n"
              "Seeds from 140000000 to 149999999 run linked clusters with all types, rebuilds, twins and unlinking.\n"
              "Seeds from 150000000 to 159999999 move slots between three shards.\n");
}

static double seconds(void) {
  struct timespec ts;
  clock_gettime(CLOCK_MONOTONIC, &ts);
  return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

/* Returns a hash of all that happened. */
static uint64_t run_world(uint64_t seed, bool trace, struct sim_stats *sum) {
  static struct world w;
  if (seed - LINKS_FIRST_SEED < LINKS_SEEDS || seed - LINKS_TYPES_SEED < LINKS_SEEDS)
    return links_run(seed, trace, sum);
  if (seed - TWO_PHASE_FIRST_SEED < TWO_PHASE_SEEDS || seed - DISASTER_FIRST_SEED < TWO_PHASE_SEEDS)
    return two_phase_run(seed, trace, sum);
  if (seed - SHARDS_FIRST_SEED < SHARDS_SEEDS) return shards_run(seed, trace, sum);
  world_run(&w, seed, trace, sum);
  return w.trace_hash;
}

/* With one thread, TSan can find only misused mutexes. It still does so while it ignores the memory accesses. */
static uint64_t run_seed(uint64_t seed, bool trace, struct sim_stats *sum) {
#ifdef __SANITIZE_THREAD__
  void __tsan_ignore_thread_begin(void), __tsan_ignore_thread_end(void);
  __tsan_ignore_thread_begin();
  const uint64_t hash = run_world(seed, trace, sum);
  __tsan_ignore_thread_end();
  return hash;
#else
  return run_world(seed, trace, sum);
#endif
}

/* Every jobs-th seed from a->from + part on. */
static int run_part(const struct job_args *a, unsigned part, struct sim_stats *sum) {
  for (uint64_t seed = a->from + part; seed < a->to; seed += a->jobs) {
    const uint64_t hash = run_seed(seed, a->trace, sum);
    if (a->to - a->from == 1) printf("seed %llu: hash %016llx\n", (unsigned long long)seed, (unsigned long long)hash);
    if (!a->twice) continue;
    struct sim_stats again = {0};
    const uint64_t second_hash = run_seed(seed, false, &again);
    if (second_hash != hash) {
      printf("%sVIOLATION seed %llu: determinism: two runs differ: %016llx, %016llx\n", sim_label,
             (unsigned long long)seed, (unsigned long long)hash, (unsigned long long)second_hash);
      return 1;
    }
  }
  return 0;
}

static int run_jobs(const struct job_args *a, struct sim_stats *sum) {
  int fds[64][2], failed = 0;
  pid_t pids[64];
  for (unsigned i = 0; i < a->jobs; i++) {
    if (pipe(fds[i])) return 2;
    fflush(stdout);
    pids[i] = fork();
    if (pids[i] < 0) return 2;
    if (pids[i] == 0) {
      struct sim_stats mine = {0};
      int rc = run_part(a, i, &mine);
      if (write(fds[i][1], &mine, sizeof mine) != (ssize_t)sizeof mine) rc = 2;
      fflush(stdout);
      _exit(rc);
    }
    close(fds[i][1]);
  }
  for (unsigned i = 0; i < a->jobs; i++) {
    struct sim_stats part = {0};
    int status = 0;
    if (read(fds[i][0], &part, sizeof part) == (ssize_t)sizeof part)
      for (size_t k = 0; k < sizeof part / sizeof(uint64_t); k++) ((uint64_t *)sum)[k] += ((uint64_t *)&part)[k];
    close(fds[i][0]);
    waitpid(pids[i], &status, 0);
    if (status) failed = WIFEXITED(status) && WEXITSTATUS(status) == 1 ? 1 : 2;
  }
  return failed;
}

static void report(const struct sim_stats *s, double took) {
  typedef unsigned long long ull;
  printf("%llu seeds, %.1f virtual hours, %.1f s (%.1f ms a seed), %llu events\n", (ull)s->seeds,
         (double)s->virtual_ns / 3.6e12, took, s->seeds ? took * 1e3 / (double)s->seeds : 0.0, (ull)s->events);
  if (s->transfers) {
    printf(
        "two-phase commit: %llu transfers, %llu committed; %llu callers died, %llu answers to resolvers; %llu crashes, "
        "%llu failovers, %llu partitions\n",
        (ull)s->transfers, (ull)s->transfers_committed, (ull)s->callers_died, (ull)s->resolved, (ull)s->crashes,
        (ull)s->failovers, (ull)s->partitions);
    return;
  }
  if (s->shard_attempts) {
    printf("shards: %llu attempts, %llu ranges moved; %llu writes, %llu reads; %llu crashes, %llu failovers, "
           "%llu restores, %llu claims\n",
           (ull)s->shard_attempts, (ull)s->shard_moves, (ull)s->acked, (ull)s->reads, (ull)s->crashes,
           (ull)s->failovers, (ull)s->restores, (ull)s->shard_claims);
    return;
  }
  if (s->linked_writes) {
    printf(
        "linked clusters: %llu writes, %llu conflicts, %llu sales; %llu snapshots, %llu failovers, %llu commits lost, "
        "%llu restores, %llu rebuilds, %llu twins, %llu unlinkings\n",
        (ull)s->linked_writes, (ull)s->linked_conflicts, (ull)s->linked_sales, (ull)s->linked_snapshots,
        (ull)s->linked_failovers, (ull)s->linked_lost, (ull)s->linked_restores, (ull)s->linked_rebuilds,
        (ull)s->linked_twins, (ull)s->linked_unlinks);
    return;
  }
  printf("crashes %llu, power cuts %llu, disks lost %llu, failovers %llu, starts %llu; disk errors %llu, rotten "
         "sectors %llu, "
         "damage reported %llu, stores opened anew %llu, disks that hung %llu\n",
         (ull)s->crashes, (ull)s->power_cuts, (ull)s->wipes, (ull)s->failovers, (ull)s->restarts, (ull)s->faults,
         (ull)s->rots, (ull)s->repairs, (ull)s->stores_mended, (ull)s->hangs);
  printf("promotions %llu of %llu that were asked for, handovers %llu of %llu, epochs begun %llu (forced %llu); "
         "fencings %llu, "
         "primaries demoted %llu, frozen %llu, pointed elsewhere %llu; sync writes that a promotion had to have %llu, "
         "lost 0\n",
         (ull)s->promotions, (ull)s->promotions_asked, (ull)s->handovers, (ull)s->handovers_asked, (ull)s->begun,
         (ull)s->forced, (ull)s->fencings, (ull)s->demotions, (ull)s->freezes, (ull)s->refollows, (ull)s->guarded);
  printf("leases taken %llu, for a failover %llu; cut off from etcd %llu, promoted by hand since nobody led %llu\n",
         (ull)s->leases_taken, (ull)s->lease_failovers, (ull)s->etcd_cuts, (ull)s->by_hand);
  printf("connections cut %llu, partitions %llu, bytes sent %.1f MB; logs trimmed %llu times, %llu on a full disk\n",
         (ull)s->cuts, (ull)s->partitions, (double)s->bytes_sent / 1e6, (ull)s->trims, (ull)s->trims_for_room);
  printf(
      "histories parted %llu times, %llu commits kept in files (%llu not complete: trimmed); applied commits gave way "
      "%llu times; told to rejoin %llu, troubled %llu; older copies of disks put back %llu\n",
      (ull)s->partings, (ull)s->kept_commits, (ull)s->partial, (ull)s->rejoined, (ull)s->refusals,
      (ull)s->rejoin_trouble, (ull)s->restores);
  printf("steps to format 2: %llu, asking nobody %llu, held up %llu; writes of what only that has %llu\n",
         (ull)s->steps, (ull)s->finished, (ull)s->held_up, (ull)s->newer);
  printf(
      "exact writes: steps on a value %llu, conflicts %llu; adds %llu; with a token %llu, repeats %llu, told that they "
      "never happened %llu\n",
      (ull)s->stepped, (ull)s->conflicts, (ull)s->added, (ull)s->named, (ull)s->repeats, (ull)s->never);
  printf("delayed followers %llu: %llu holds, %llu of them reached inside a block\n", (ull)s->delayed, (ull)s->holds,
         (ull)s->held_inside);
  printf("membership: %llu requests, %llu records, %llu committed (forced %llu): votes %llu, removals %llu, replaced "
         "nodes %llu, acks %llu, mode %llu; promotions with a pending record %llu, of a removed node %llu\n",
         (ull)s->changes_asked, (ull)s->records, (ull)s->changes, (ull)s->changes_forced, (ull)s->votes,
         (ull)s->removals, (ull)s->replacements, (ull)s->acks_changes, (ull)s->mode_changes, (ull)s->promoted_pending,
         (ull)s->promoted_removed);
  printf(
      "regions: lost %llu, recorded as out of sync %llu, as back %llu, key deleted %llu; promotions %llu, final losses "
      "survived %llu; writes with reduced protection %llu, with their own regions %llu\n",
      (ull)s->region_losses, (ull)s->reductions, (ull)s->region_returns, (ull)s->keys_deleted,
      (ull)s->region_promotions, (ull)s->survivals, (ull)s->reduced_writes, (ull)s->region_writes);
  printf("deadlines: %llu values given one or none, %llu swept; messages heard %llu\n", (ull)s->ending, (ull)s->swept,
         (ull)s->heard);
  printf("collections: %llu writes, %llu records deleted by the cleanup\n", (ull)s->collection_writes, (ull)s->cleaned);
  printf("change feed: %llu comparisons, dropped commits undone %llu times, %llu snapshots\n", (ull)s->feed_comparisons,
         (ull)s->feed_undos, (ull)s->feed_snapshots);
  printf("erasures: %llu recorded, %llu returned OK, %llu complete; %llu files of diverged writes rewritten\n",
         (ull)s->erasures, (ull)s->erasures_acked, (ull)s->erasures_complete, (ull)s->erasure_rewrites);
  printf("archive: %llu puts, %llu merged away, gaps %llu; readings %llu, two histories fitted %llu\n",
         (ull)s->archived, (ull)s->merged, (ull)s->archive_gaps, (ull)s->restored, (ull)s->two_histories);
  printf("writes %llu: OK %llu, in doubt %llu, not done %llu; blocks %llu; reads %llu (stale %llu), iterators %llu\n",
         (ull)s->writes, (ull)s->acked, (ull)s->doubt, (ull)s->not_done, (ull)s->blocks, (ull)s->reads, (ull)s->stale,
         (ull)s->iterators);
}

int main(int argc, char **argv) {
  struct job_args a = {.from = 1, .to = 101, .jobs = 1};
  uint64_t count = 0;
  bool one = false;
  for (int i = 1; i < argc; i++) {
    const char *o = argv[i], *v = i + 1 < argc ? argv[i + 1] : NULL;
    char *dots;
    if (!strcmp(o, "--trace")) {
      a.trace = true;
    } else if (!strcmp(o, "--twice")) {
      a.twice = true;
    } else if (!strcmp(o, "--help")) {
      usage(stdout);
      return 0;
    } else if (!v) {
      usage(stderr);
      return 2;
    } else if (!strcmp(o, "--seed")) {
      a.from = strtoull(v, NULL, 0);
      a.to = a.from + 1;
      one = true;
      i++;
    } else if (!strcmp(o, "--seeds") && (dots = strstr(v, ".."))) {
      a.from = strtoull(v, NULL, 0);
      a.to = strtoull(dots + 2, NULL, 0) + 1;
      i++;
    } else if (!strcmp(o, "--count")) {
      count = strtoull(v, NULL, 0);
      i++;
    } else if (!strcmp(o, "--jobs")) {
      a.jobs = (unsigned)strtoul(v, NULL, 0);
      i++;
    } else if (!strcmp(o, "--label")) {
      sim_label = v;
      i++;
    } else {
      usage(stderr);
      return 2;
    }
  }
  if (count) a.to = a.from + count;
  if (a.jobs < 1 || a.jobs > 64) a.jobs = 1;
  struct sim_stats sum = {0};
  double start = seconds();
  mallopt(M_MMAP_THRESHOLD, 32 << 20); /* reusing the memory of earlier seeds saves page faults */
  mallopt(M_TRIM_THRESHOLD, 512 << 20);
  int rc = a.jobs == 1 ? run_part(&a, 0, &sum) : run_jobs(&a, &sum);
  if (!one || count) report(&sum, seconds() - start);
  return rc;
}
