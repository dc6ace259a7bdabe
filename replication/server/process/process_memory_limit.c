#include "replication/server/process/process_memory_limit.h"

#include <errno.h>
#include <stdbool.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "wal/base/minmax.h"

/* "max", or no such file: no limit. */
static uint64_t read_limit(const char *dir, const char *group, const char *name) {
  char path[PATH_MAX], text[32] = "";
  if (snprintf(path, sizeof path, "%s%s/%s", dir, group, name) >= (int)sizeof path) return UINT64_MAX;
  FILE *f = fopen(path, "re");
  if (!f) return UINT64_MAX;
  bool got = fgets(text, sizeof text, f) != NULL;
  fclose(f);
  if (!got || text[0] < '0' || text[0] > '9') return UINT64_MAX;
  errno = 0;
  uint64_t v = strtoull(text, NULL, 10);
  return errno ? UINT64_MAX : v;
}

/* Returns the lowest limit of the group and its ancestors. In a container the path may be the host's and not exist;
 * the root then holds the container's limit. */
static uint64_t of_group(const char *dir, char *group, const char *name) {
  uint64_t limit = UINT64_MAX;
  for (char *end = group + strlen(group);; end = strrchr(group, '/')) {
    if (end) *end = 0;
    limit = least(limit, read_limit(dir, group, name));
    if (!end || !*group) return limit;
  }
}

/* Lines of "number:controllers:/path"; version 2 has number 0 and no controllers. */
uint64_t memory_limit_cgroup(const char *self, const char *mounts) {
  char line[PATH_MAX + 64], dir[PATH_MAX];
  uint64_t limit = UINT64_MAX;
  FILE *f = fopen(self, "re");
  while (f && fgets(line, sizeof line, f)) {
    line[strcspn(line, "\n")] = 0;
    char *controllers = strchr(line, ':'), *group = controllers ? strchr(controllers + 1, ':') : NULL;
    if (!group) continue;
    *group++ = 0;
    if (strcmp(controllers, ":") == 0) {
      limit = least(limit, of_group(mounts, group, "memory.max"));
    } else if (strcmp(controllers, ":memory") == 0 &&
               snprintf(dir, sizeof dir, "%s/memory", mounts) < (int)sizeof dir) {
      limit = least(limit, of_group(dir, group, "memory.limit_in_bytes"));
    }
  }
  if (f) fclose(f);
  return limit;
}

uint64_t memory_limit(void) {
  long pages = sysconf(_SC_PHYS_PAGES), page = sysconf(_SC_PAGESIZE);
  uint64_t limit = pages > 0 && page > 0 ? (uint64_t)pages * (uint64_t)page : UINT64_MAX;
  struct rlimit r;
  if (getrlimit(RLIMIT_AS, &r) == 0 && r.rlim_cur != RLIM_INFINITY) limit = least(limit, r.rlim_cur);
  if (getrlimit(RLIMIT_DATA, &r) == 0 && r.rlim_cur != RLIM_INFINITY) limit = least(limit, r.rlim_cur);
  return least(limit, memory_limit_cgroup("/proc/self/cgroup", "/sys/fs/cgroup"));
}
