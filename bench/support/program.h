/* Runs other programs for a benchmark: servers and the project's own programs. All functions exit on an error. */
#ifndef BENCH_SUPPORT_PROGRAM_H
#define BENCH_SUPPORT_PROGRAM_H

#include <stdint.h>
#include <sys/types.h>

#include "bench/support/bench.h"

void program_beside(char path[BENCH_PATH_BYTES], const char *name); /* one of ours: it stands beside the bench */
pid_t program_start(const char *const *argv, const char *log);      /* it ends with the bench at the latest */
uint16_t program_port(void);                                        /* of loopback, and free */
int program_connect(pid_t, uint16_t port, const char *log);         /* once it listens: a socket that sends at once */
int program_try_connect(pid_t, uint16_t port); /* the same, but returns -1 if the program does not start */

#endif
