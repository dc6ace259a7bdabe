/* S3 servers on loopback: a real one, and a mock that sends scripted replies. */
#ifndef DW_TESTS_S3_SERVERS_H
#define DW_TESTS_S3_SERVERS_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/types.h>

/* Leaves this process no AWS setting and no proxy but these: `home`, the port on loopback, and Swift's key. */
void s3_use_only(const char *home, int port);

/* OpenStack Swift; swift_s3.py says what it has. */
struct swift {
  pid_t pid;
  int port, input;
};
void swift_start(struct swift *, const char *dir);
void swift_stop(struct swift *);

#define S3_MOCK_REQUESTS 16
#define S3_MOCK_SILENT "silent" /* no answer, until the client leaves */

/* Answers each request with the next reply, and hangs up. A reply is "STATUS\nHeader: value\n\nbody"; it gets its
 * Content-Length unless it has one. "": it hangs up at once. */
struct s3_mock {
  int port;
  atomic_int asked;
  char heads[S3_MOCK_REQUESTS][2048]; /* of the requests */
  const char *const *replies;
  int listener;
  pthread_t thread;
};
void s3_mock_start(struct s3_mock *, const char *const *replies); /* they end with NULL */
void s3_mock_stop(struct s3_mock *);                              /* `heads` may be read from now on */

#endif
