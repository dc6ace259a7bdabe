#include "replication/cli/interrupt.h"

#include <errno.h>
#include <signal.h>
#include <stdint.h>
#include <sys/eventfd.h>
#include <unistd.h>

static volatile sig_atomic_t received_signal;
static int event = -1;

static void on_signal(int sig) {
  int kept = errno;
  received_signal = sig;
  (void)!write(event, &(uint64_t){1}, 8);
  errno = kept;
}

static void take(int sig) {
  struct sigaction old, now = {.sa_handler = on_signal, .sa_flags = (int)SA_RESETHAND};
  if (sigaction(sig, NULL, &old) == 0 && old.sa_handler != SIG_IGN) sigaction(sig, &now, NULL);
}

int interrupt_install(void) {
  event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  take(SIGINT);
  take(SIGTERM);
  return event;
}

int interrupt_signal(void) {
  return received_signal;
}
