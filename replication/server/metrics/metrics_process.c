/* Process metrics, under the standard names that Prometheus client libraries use. */
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/server/metrics/exposition.h"

static double seconds_of(struct timeval t) {
  return (double)t.tv_sec + (double)t.tv_usec / 1e6;
}

void metrics_process(struct node_view *v) {
  unsigned long long pages = 0, resident = 0;
  FILE *f = fopen("/proc/self/statm", "re");
  if (f) {
    if (fscanf(f, "%llu %llu", &pages, &resident) != 2) pages = resident = 0;
    fclose(f);
  }
  v->resident_bytes = resident * (uint64_t)sysconf(_SC_PAGESIZE);
  v->virtual_bytes = pages * (uint64_t)sysconf(_SC_PAGESIZE);
  struct process_info facts;
  process_info_get(&facts);
  v->max_fds = facts.file_limit;
  v->open_fds = facts.open_files;
  struct stat tasks; /* its link count is the number of threads plus two */
  v->threads = stat("/proc/self/task", &tasks) == 0 && tasks.st_nlink > 2 ? tasks.st_nlink - 2 : 0;
  struct rusage used;
  v->cpu_s = getrusage(RUSAGE_SELF, &used) == 0 ? seconds_of(used.ru_utime) + seconds_of(used.ru_stime) : 0;
}

/* Omits a value of 0, which for these metrics means that the value could not be read. */
static void standard(struct exposition *x, const char *name, const char *type, int decimals, double value,
                     const char *help) {
  if (value <= 0) return;
  expose_print(x, "# HELP %s %s\n# TYPE %s %s\n%s{%s} %.*f\n", name, help, name, type, name, x->base, decimals, value);
}

void process_metrics(struct exposition *x) {
  static const char started[] = "When the process started, Unix time.", resident[] = "Resident memory of the process.",
                    files[] = "Open file descriptors.";
  const struct node_view *v = x->v;
  expose_family(x, "process_start_time_seconds", METRIC_GAUGE, started);
  expose_print(x, "dabbawal_process_start_time_seconds{%s} %.3f\n", x->base, v->start_time_s);
  expose_gauge(x, "process_resident_memory_bytes", v->resident_bytes, resident);
  expose_gauge(x, "process_open_fds", v->open_fds, files);
  standard(x, "process_start_time_seconds", "gauge", 3, v->start_time_s, started);
  standard(x, "process_cpu_seconds_total", "counter", 6, v->cpu_s, "Total user and system CPU time of the process.");
  standard(x, "process_resident_memory_bytes", "gauge", 0, (double)v->resident_bytes, resident);
  standard(x, "process_virtual_memory_bytes", "gauge", 0, (double)v->virtual_bytes,
           "Virtual memory size of the process.");
  standard(x, "process_open_fds", "gauge", 0, (double)v->open_fds, files);
  standard(x, "process_max_fds", "gauge", 0, (double)v->max_fds, "Maximum number of open file descriptors.");
  standard(x, "process_threads", "gauge", 0, (double)v->threads, "Threads of the process.");
}
