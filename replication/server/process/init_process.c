/* See init_process.h. */
#include "replication/server/process/init_process.h"

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

static void exit_now(int sig) {
  (void)sig;
  _exit(0);
}

void init_process_exit_on_signal(void) {
  if (getpid() != 1) return;
  signal(SIGTERM, exit_now);
  signal(SIGINT, exit_now);
}

void init_process_reap_orphans(void) {
  while (waitpid(-1, NULL, WNOHANG | __WNOTHREAD) > 0) continue;
}
