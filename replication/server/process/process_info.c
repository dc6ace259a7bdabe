/* See process_info.h. */
#include "replication/server/process/process_info.h"

#include <dirent.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "replication/server/process/process_memory_limit.h"

#define MEMORY_LIMIT_MAX_AGE_MS 5000u

/* Fields of /proc/self/stat, as proc(5) numbers them. */
enum { STAT_NAME = 2, STAT_START_TICKS = 22, STAT_RESIDENT_PAGES = 24 };

static uint64_t clock_ms(clockid_t clock) {
  struct timespec t;
  return clock_gettime(clock, &t) == 0 ? (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000 : 0;
}

/* Since Linux 6.2 the directory's size is the number of open files. On older kernels they are counted, which itself
 * needs a descriptor. */
static uint64_t open_files(uint64_t limit) {
  struct stat folder;
  if (stat("/proc/self/fd", &folder) == 0 && folder.st_size > 0) return (uint64_t)folder.st_size;
  DIR *d = opendir("/proc/self/fd");
  if (!d) return errno == EMFILE ? limit : 0;
  uint64_t n = 0;
  for (const struct dirent *e; (e = readdir(d));) n += e->d_name[0] != '.';
  closedir(d);
  return n ? n - 1 : 0;
}

/* The process name may contain spaces and parentheses. */
static uint64_t stat_field(const char *line, int number) {
  const char *at = strrchr(line, ')');
  for (int i = STAT_NAME; at && i < number; i++) at = strchr(at + 1, ' ');
  return at ? strtoull(at, NULL, 10) : 0;
}

/* Finding the limit takes several files. It is not read only once, because a running container can be resized. */
static uint64_t recent_memory_limit(void) {
  static atomic_uint_fast64_t limit, expires_ms;
  const uint64_t now_ms = clock_ms(CLOCK_MONOTONIC);
  if (now_ms >= atomic_load(&expires_ms)) {
    atomic_store(&limit, memory_limit());
    atomic_store(&expires_ms, now_ms + MEMORY_LIMIT_MAX_AGE_MS);
  }
  return atomic_load(&limit);
}

void process_info_get(struct process_info *p) {
  *p = (struct process_info){.pid = (uint64_t)getpid(), .wall_ms = clock_ms(CLOCK_REALTIME)};
  struct rlimit files;
  if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur != RLIM_INFINITY) p->file_limit = files.rlim_cur;
  p->open_files = open_files(p->file_limit);
  p->memory_limit = recent_memory_limit();
  char line[1024];
  FILE *f = fopen("/proc/self/stat", "re");
  if (!f) return;
  const size_t n = fread(line, 1, sizeof line - 1, f);
  fclose(f);
  line[n] = '\0';
  const uint64_t started_ms = stat_field(line, STAT_START_TICKS) * 1000 / (uint64_t)sysconf(_SC_CLK_TCK);
  const uint64_t now_ms = clock_ms(CLOCK_BOOTTIME);
  if (started_ms && now_ms > started_ms) p->uptime_ms = now_ms - started_ms;
  p->resident_bytes = stat_field(line, STAT_RESIDENT_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
}
