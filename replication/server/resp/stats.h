/* Calls, durations and errors for each command, and the slow log. */
#ifndef DW_RESP_STATS_H
#define DW_RESP_STATS_H

#include <pthread.h>
#include <stdatomic.h>

#include "replication/server/resp/command.h"
#include "replication/server/resp/server.h"
#include "wal/base/bytes.h"
#include "wal/base/histogram.h"

#define ERROR_KINDS 32u

struct pending_write;
struct resp_loop;

/* Only the owning loop writes these counters. Any thread may read them. */
struct loop_counts {
  atomic_uint_fast64_t errors, reads, hits, writes, stale, indoubt, unknown;
  struct {
    atomic_uint_fast64_t calls, ns, rejected, failed;
  } by_command[COMMANDS_MAX]; /* indexed by cmd_spec.index */
  struct {
    char name[16]; /* written before count first changes */
    atomic_uint_fast64_t count;
  } by_error[ERROR_KINDS];
  struct latency read_times[RESP_CONSISTENCIES];
};

/* These add to a counter that has only one writer. */
static inline void count_more(atomic_uint_fast64_t *m, uint64_t n) {
  atomic_store_explicit(m, atomic_load_explicit(m, memory_order_relaxed) + n, memory_order_relaxed);
}
static inline void count_up(atomic_uint_fast64_t *m) {
  count_more(m, 1);
}

struct command_total {
  uint64_t calls, ns, rejected, failed;
};

/* The server's statistics since it started, or since CONFIG RESETSTAT. */
struct statistics {
  atomic_llong slower_than_us; /* the slow log's threshold; negative: the slow log is off */
  atomic_uint slow_most;       /* its maximum length */
  pthread_mutex_t mu;          /* guards the fields below */
  struct slow_command *newest;
  unsigned slow_count;
  uint64_t slow_next;
  struct resp_metrics *before; /* the values at the last reset; NULL: there was no reset */
  struct command_total commands_before[COMMANDS_MAX];
  uint64_t errors_before[RESP_MAX_THREADS][ERROR_KINDS];
  uint64_t rate_ns, rate_commands; /* the time and the command count at the start of the current interval */
  uint64_t rate;                   /* commands per second in the previous interval */
};

void stats_init(struct statistics *);
void stats_free(struct statistics *);

/* On the connection's loop. `errors` is the loop's error count before the command or the work item ran. Call stats_ran
 * when a command has finished, or has been handed to a write or a work item. */
void stats_ran(struct conn *, const struct cmd *, bool rejected, uint64_t errors);
void stats_write_begins(struct pending_write *, const struct cmd *, size_t first);
void stats_write_ends(const struct pending_write *, uint64_t now_ns);
void stats_work_ends(struct conn *, uint64_t errors);
void stats_error(struct resp_loop *, const void *text, size_t n); /* text: an error reply without the leading "-" */

void stats_totals(struct resp_server *, struct command_total all[COMMANDS_MAX]); /* since the server started */
void stats_reset(struct resp_server *);
/* For INFO. These report the values since the last reset. */
void stats_metrics(struct resp_server *, struct resp_metrics *, uint64_t *per_second);
void stats_info_commands(struct resp_server *, struct buf *);
void stats_info_errors(struct resp_server *, struct buf *);

#endif
