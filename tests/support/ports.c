#include "tests/support/ports.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

/* So many ports stay ours though their server is down. */
#define HELD 64

int test_pick_port(void) {
  static unsigned next; /* one after the other, so that no port is given twice before somebody listens there */
  static int held[HELD], at;
  if (!next) next = ((unsigned)getpid() * 2654435761u + (unsigned)time(NULL)) >> 1;
  for (;;) {
    int port = 12000 + (int)(next++ % 20000), one = 1;
    struct sockaddr_in a = {
        .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
      perror("test_pick_port: socket");
      abort();
    }
    if (bind(fd, (struct sockaddr *)&a, sizeof a)) {
      close(fd);
      continue;
    }
    /* Bound without the option it found the port free of everybody; with it from now on, it lets a server that has the
     * option listen there, again and again, and still is in the way of another test's search. */
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    if (held[at]) close(held[at]);
    held[at] = fd;
    at = (at + 1) % HELD;
    return port;
  }
}
