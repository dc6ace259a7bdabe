/* Loopback sockets that send without delay. All functions exit on an error. */
#ifndef BENCH_SUPPORT_TCP_H
#define BENCH_SUPPORT_TCP_H

#include <stdint.h>

int tcp_socket(void);
int tcp_listen(unsigned *port); /* for one connection, at a port that was free */
int tcp_accept(int listener);

#endif
