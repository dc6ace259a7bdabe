/* Measures the lower bound for a commit on two nodes whose steps run in sequence: one sync of a small append, then
 * one loopback round trip of a small message to another process.
 *
 * Like a log segment, the file is zeroed and synced in advance, so an append does not change its length.
 */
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

/* Creates the file in the bench's scratch directory. If `route` is not NULL, it gets the port of the other process and
 * returns the port to connect to instead. */
void floor_open(struct floor *, uint16_t (*route)(uint16_t port));
void floor_run(struct floor *, double seconds);
void floor_close(struct floor *);

int floor_echo_main(int fd, char **args); /* the role */
#define FLOOR_ECHO_ROLE                                                                                                \
  { "echo", floor_echo_main }

#endif
