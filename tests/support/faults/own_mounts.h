/* Gives this process a mount namespace of its own, so that a test can mount small file systems. */
#ifndef DW_TEST_OWN_MOUNTS_H
#define DW_TEST_OWN_MOUNTS_H

#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/mount.h>
#include <unistd.h>

/* Call it before any thread starts. False: it is not permitted. */
static inline bool own_mounts(void) {
  uid_t uid = getuid();
  if (unshare(CLONE_NEWNS) != 0) {
    if (unshare(CLONE_NEWUSER | CLONE_NEWNS) != 0) return false;
    FILE *map = fopen("/proc/self/uid_map", "w");
    if (!map) return false;
    fprintf(map, "0 %u 1", uid);
    if (fclose(map) != 0) return false;
  }
  return mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0;
}

#endif
