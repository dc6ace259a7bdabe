/* Gives this process a mount namespace of its own, so that a test can mount small file systems. */
#ifndef DW_TEST_OWN_MOUNTS_H
#define DW_TEST_OWN_MOUNTS_H

#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/mount.h>
#include <unistd.h>

static inline bool write_proc_file(const char *path, const char *text) {
  FILE *f = fopen(path, "w");
  if (!f) return false;
  fputs(text, f);
  return fclose(f) == 0;
}

/* Call it before any thread starts. False: it is not permitted. */
static inline bool own_mounts(void) {
  char uid_map[32], gid_map[32];
  snprintf(uid_map, sizeof uid_map, "0 %u 1", getuid());
  snprintf(gid_map, sizeof gid_map, "0 %u 1", getgid());
  if (unshare(CLONE_NEWNS) != 0) {
    if (unshare(CLONE_NEWUSER | CLONE_NEWNS) != 0 || !write_proc_file("/proc/self/uid_map", uid_map) ||
        !write_proc_file("/proc/self/setgroups", "deny") || !write_proc_file("/proc/self/gid_map", gid_map))
      return false;
  }
  return mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0;
}

#endif
