/* One question to one node, beside whatever else goes on, and over when its time is.
 *
 * It is put by a child process: a name server that does not answer, or a node that sends a byte now and then, can't be
 * interrupted in a thread. So the program must have no threads of its own.
 */
#ifndef DW_CLI_ERRAND_H
#define DW_CLI_ERRAND_H

#include <sys/types.h>

#include "replication/cli/status_query.h"

#define ERRAND_ERROR_BYTES 600u

struct errand {
  char address[300];
  int fd; /* to poll while it is under way; -1: it is over, and the results are there */

  cJSON *status, *config; /* NULL: none came */
  bool by_http;
  char error[ERRAND_ERROR_BYTES]; /* why there is no status; it names the address */
  double sent_ms, came_ms;        /* by this machine's wall clock: the status was made between them */

  pid_t child;
  uint64_t until_ms;
  unsigned timeout_ms;
  struct buf got;
};

/* Asks for the status and, if wanted, for the settings. What fails is over at once, with an error. errand_free it. */
void errand_start(struct errand *, const char *address, const struct dial_access *, unsigned timeout_ms, bool config);
int errand_wait_ms(const struct errand *); /* for poll: until its time is over; -1 if it is over */
void errand_pump(struct errand *);         /* takes what has come, without waiting */
void errand_free(struct errand *);         /* ends it, if need be */

uint64_t errand_now_ms(void); /* monotonic */

#endif
