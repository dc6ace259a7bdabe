/* Measures the primary's CPU time per commit with and without archiving.
 *
 * The measurement runs from the first write until everything is archived and the store is idle. The archive interval
 * is a quarter of --seconds, or the default if --seconds is 20 or more. The follower runs in its own process.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "bench/support/cluster.h"

static const char *archive_in = "";

struct setting {
  bool follower, disk, archive;
};

static void archive_to(dw_options *o, const char *url, const char *interval_ms) {
  o->archive = url[0] ? url : NULL;
  o->archive_ms = strtoull(interval_ms, NULL, 10);
}

/* DIR ADDRESS URL INTERVAL_MS; ends with the line. */
static int follower(int fd, char **args) {
  char line[8];
  dw_options o;
  engine_options_init(&o);
  o.role = DW_FOLLOWER;
  o.primary = args[1];
  archive_to(&o, args[2], args[3]);
  dw_engine *e = engine_open_or_die(args[0], &o);
  while (line_read(fd, line, sizeof line) >= 0) continue;
  engine_close_or_die(e);
  return 0;
}

static void await_archived(dw_engine *e, dw_status *s) {
  const double until = bench_s() + 120;
  for (dw_status_get(e, s); s->archive_state && s->archived_lsn < s->commit_lsn; dw_status_get(e, s)) {
    if (bench_s() > until) bench_die("nothing is archived: %s", s->archive_error);
    bench_sleep(0.02);
  }
}

static void measure(dw_engine *e, const struct setting *s, struct measured *m) {
  static dw_status status;
  struct engine_put put = {e, {.mode = DW_ASYNC, .durability = s->disk ? DW_DURABILITY_DISK : DW_DURABILITY_OS}};
  struct load_result r;
  if (dw_put(e, NULL, "first", 5, "", 0, NULL)) bench_die("%s", dw_last_error());
  await_archived(e, &status);
  const double before = bench_cpu_s(CLOCK_PROCESS_CPUTIME_ID);
  load_threads(s->disk ? 32 : 1, bench.seconds, RECORD_HALF, put_engine, &put, &r);
  await_archived(e, &status);
  bench_await_rest();
  m->value = (bench_cpu_s(CLOCK_PROCESS_CPUTIME_ID) - before) * 1e6 / (double)r.done;
  measured_extra(m, "commits_per_s", (double)r.done / r.seconds);
  if (!s->archive) return;
  measured_extra(m, "primary_archives", status.archive_state == DW_ARCHIVE_ACTIVE);
  measured_extra(m, "gaps", (double)status.archive_gaps);
}

static void run(const void *arg, struct measured *m) {
  const struct setting *s = arg;
  static dw_status status;
  char dir[BENCH_PATH_BYTES], other[BENCH_PATH_BYTES], folder[BENCH_PATH_BYTES], url[BENCH_PATH_BYTES + 8] = "";
  char interval[24], address[32];
  struct child child = {0};
  dw_options o;
  bench_fresh(dir, "primary");
  bench_fresh(other, "follower");
  bench_fresh(folder, "archive");
  if (archive_in[0]) snprintf(folder, sizeof folder, "%s/dw-bench-%d-archive", archive_in, (int)getpid());
  if (s->archive) snprintf(url, sizeof url, "file://%s", folder);
  snprintf(interval, sizeof interval, "%.0f", bench.seconds >= 20 ? 5000 : 20 + bench.seconds * 249);
  engine_options_init(&o);
  archive_to(&o, url, interval);
  o.listen = s->follower ? "127.0.0.1:0" : NULL;
  dw_engine *e = engine_open_or_die(dir, &o);
  dw_status_get(e, &status);
  snprintf(address, sizeof address, "127.0.0.1:%u", status.listen_port);
  if (s->follower) child_start(&child, "follower", (const char *[]){other, address, url, interval, NULL});
  if (s->follower) cluster_await(e, 1, 0, true);
  measure(e, s, m);
  if (s->follower) child_stop(&child);
  engine_close_or_die(e);
  bench_remove(dir);
  bench_remove(other);
  bench_remove(folder);
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {
      {"archive-in", BENCH_TEXT, &archive_in, "a directory on another disk, by its absolute path"}, {0}};
  static const struct child_role roles[] = {{"follower", follower}, {0}};
  static const struct {
    const char *name;
    struct setting with, without;
  } cases[] = {
      {"a follower archives, DISK, 32 writers", {true, true, true}, {true, true, false}},
      {"a follower archives, OS, 1 writer", {true, false, true}, {true, false, false}},
      {"the primary is alone, DISK, 32 writers", {false, true, true}, {false, true, false}},
      {"the primary is alone, OS, 1 writer", {false, false, true}, {false, false, false}},
  };
  bench_init(argc, argv, "bench_archive", "what does an archive cost the primary?", flags, roles);
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
    bench_compare(&(struct bench_case){.line = "",
                                       .name = cases[i].name,
                                       .unit = "us of processor time per commit",
                                       .ours = {"with an archive", run, &cases[i].with},
                                       .theirs = {"without", run, &cases[i].without},
                                       .reach = 1.05,
                                       .at_most = true});
  return bench_end();
}
