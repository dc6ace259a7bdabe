/* A non-blocking status query to one node, with a hard timeout.
 *
 * The query runs in a child process, because a thread cannot be interrupted while it waits for a name server or for
 * a node that replies very slowly. Since the module forks, the calling program must be single-threaded. */
#ifndef DW_CLI_ASYNC_QUERY_H
#define DW_CLI_ASYNC_QUERY_H

#include <sys/types.h>

#include "replication/cli/status_query.h"
#include "wal/base/status.h"

#define ASYNC_QUERY_ERROR_BYTES 600u

struct async_query {
  char address[300];
  int fd; /* poll it while the query runs; -1 once the results below are final */

  cJSON *status, *config; /* owned by the query; NULL if not received */
  bool by_http;
  char error[ASYNC_QUERY_ERROR_BYTES]; /* why status is NULL; includes the address */
  enum error_reason reason;
  double sent_ms, came_ms; /* local wall clock; the node built its status in this interval */

  pid_t child;
  uint64_t until_ms;
  unsigned timeout_ms;
  struct buf got;
};

/* Starts to query the node's status and, if `config` is true, its settings. If the query cannot be started, it is
 * finished on return and `error` is set. Always call async_query_free afterwards. */
void async_query_start(struct async_query *, const char *address, const struct dial_access *, unsigned timeout_ms,
                       bool config);
int async_query_wait_ms(const struct async_query *); /* timeout for poll(); -1 if the query has finished */
void async_query_pump(struct async_query *);         /* reads available data; does not block */
void async_query_free(struct async_query *);         /* kills the child if it still runs, and frees the results */

#endif
