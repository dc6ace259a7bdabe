/* Measures the resources that many idle engines use, as with one engine per tenant or per test.
 *
 * A separate process opens --engines engines, writes two megabytes to each, and waits for --rest so that background
 * work finishes. It then measures its CPU time over --seconds (10 is a good value) as a share of one core. Finally
 * it closes the engines and reports how much memory it has kept. The baseline is plain RocksDB, used in the same
 * way.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/support/bench.h"
#include "bench/support/child.h"
#include "bench/support/load.h"
#include "bench/support/rocks.h"

#define MOST 1000
#define RECORDS_EACH 16000u /* about two megabytes */

static int engines = 50;
static double rest = 20;

static double of_status(const char *name) {
  char line[200], format[40];
  long n = -1;
  FILE *f = fopen("/proc/self/status", "r");
  snprintf(format, sizeof format, "%s: %%ld", name);
  while (f && n < 0 && fgets(line, sizeof line, f)) (void)sscanf(line, format, &n);
  if (n < 0) bench_die("/proc/self/status");
  fclose(f);
  return (double)n;
}

/* args: DIR rocksdb|dabbawal ENGINES REST SECONDS. Says "SHARE THREADS MIB". */
static int engines_main(int fd, char **args) {
  static struct rocks theirs[MOST];
  static struct engine_put ours[MOST];
  const bool rocksdb = strcmp(args[1], "rocksdb") == 0;
  const int n = atoi(args[2]);
  const double seconds = atof(args[4]), before = of_status("VmRSS");
  struct record_source source;
  dw_options o;
  engine_options_init(&o);
  source_init(&source, RECORD_HALF, 1);
  for (int i = 0; i < n; i++) {
    char dir[BENCH_PATH_BYTES + 16];
    snprintf(dir, sizeof dir, "%s-%d", args[0], i);
    if (rocksdb)
      rocks_open(&theirs[i], dir, NULL, false);
    else
      ours[i] = (struct engine_put){engine_open_or_die(dir, &o), {.durability = DW_DURABILITY_OS}};
    for (uint64_t k = 0; k < RECORDS_EACH; k++) {
      const struct record *r = source_next(&source);
      if (rocksdb)
        rocks_put(&theirs[i], r);
      else
        put_engine(&ours[i], r);
    }
  }
  source_free(&source);
  bench_sleep(atof(args[3]));
  const double began = bench_s(), used = bench_cpu_s(CLOCK_PROCESS_CPUTIME_ID);
  bench_sleep(seconds);
  const double share = 100 * (bench_cpu_s(CLOCK_PROCESS_CPUTIME_ID) - used) / (bench_s() - began),
               threads = of_status("Threads");
  for (int i = 0; i < n; i++) {
    if (rocksdb)
      rocks_close(&theirs[i]);
    else
      engine_close_or_die(ours[i].engine);
  }
  line_write(fd, "%.4f %.0f %.2f", share, threads, (of_status("VmRSS") - before) / 1024);
  return 0;
}

struct figures {
  double share, threads, left_mib;
};

static void measure(const char *kind, struct figures *out) {
  char dir[BENCH_PATH_BYTES], n[24], resting[24], seconds[24], line[100];
  struct child child;
  bench_fresh(dir, kind);
  snprintf(n, sizeof n, "%d", engines);
  snprintf(resting, sizeof resting, "%.3f", rest);
  snprintf(seconds, sizeof seconds, "%.3f", bench.seconds);
  child_start(&child, "engines", (const char *[]){dir, kind, n, resting, seconds, NULL});
  child_answer(&child, line, sizeof line);
  child_stop(&child);
  for (int i = 0; i < engines; i++) {
    char each[BENCH_PATH_BYTES + 16];
    snprintf(each, sizeof each, "%s-%d", dir, i);
    bench_remove(each);
  }
  if (sscanf(line, "%lf %lf %lf", &out->share, &out->threads, &out->left_mib) != 3) bench_die("no figures: %s", line);
}

static void at_rest(const void *kind, struct measured *m) {
  struct figures f;
  measure(kind, &f);
  m->value = f.share;
  measured_extra(m, "threads", f.threads);
  measured_extra(m, "MiB_left_when_closed", f.left_mib);
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {
      {"engines", BENCH_INT, &engines, "in one process"},
      {"rest", BENCH_DOUBLE, &rest, "seconds between the last write and the look"},
      {0},
  };
  static const struct child_role roles[] = {{"engines", engines_main}, {0}};
  bench_init(argc, argv, "bench_engines", "what do many engines take that nobody uses?", flags, roles);
  if (engines < 1 || engines > MOST) bench_die("--engines 1 to %d", MOST);
  char name[64];
  snprintf(name, sizeof name, "%d at rest", engines);
  bench_compare(&(struct bench_case){.line = "",
                                     .name = name,
                                     .unit = "% of a core",
                                     .ours = {"dabbawal", at_rest, "dabbawal"},
                                     .theirs = {"RocksDB", at_rest, "rocksdb"},
                                     .reach = 0.5,
                                     .reach_value = true,
                                     .at_most = true});
  return bench_end();
}
