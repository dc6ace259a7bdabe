/* What a commit on two nodes can't go below while each thing is done after the other: one sync of a small append, then
 * one round trip of a small message over loopback to another process. Nothing else is done, and nobody else is woken.
 *
 * The file is as the log's are: zeroed and synced before, so that an append changes no length. */
#ifndef BENCH_SUPPORT_FLOOR_H
#define BENCH_SUPPORT_FLOOR_H

#include "bench/support/child.h"
#include "bench/support/histogram.h"

struct floor {
  struct child echo;
  int tcp, file;
  uint64_t at; /* the next append */
  struct histogram sync, trip, both;
};

void floor_open(struct floor *); /* in the bench's scratch directory */
void floor_run(struct floor *, double seconds);
void floor_close(struct floor *);

int floor_echo_main(int fd, char **args); /* the role */
#define FLOOR_ECHO_ROLE                                                                                                \
  { "echo", floor_echo_main }

#endif
