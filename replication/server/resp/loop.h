/* An event loop and its thread. A server has --resp-threads of them.
 *
 * Only the loop's thread uses these fields, unless a comment says otherwise. Engine threads and workers hand their
 * results to the loop and wake it. */
#ifndef DW_RESP_LOOP_H
#define DW_RESP_LOOP_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>
#include <uv.h>

#include "dabbawal.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/monitor.h"
#include "replication/server/resp/stats.h"
#include "replication/server/resp/work.h"
#include "replication/server/security/preauth.h"

struct conn_list {
  struct conn *head, *tail;
};

struct resp_loop {
  struct resp_server *s;
  unsigned index; /* in the server's list of loops */
  uv_loop_t uv;
  uv_async_t wake;
  uv_timer_t timer; /* runs only while `polling` is not empty */
  uv_timer_t watch;
  uv_timer_t unread_timer;            /* runs only while `unread` is not empty */
  LIST_HEAD(, conn) unread;           /* connections whose commands wait for the client to read */
  LIST_HEAD(, conn) monitors;         /* connections that have sent MONITOR; changed under monitors.mu */
  struct monitor_lines monitor_lines; /* for them; guarded by monitors.mu */
  uv_prepare_t prepare;
  uv_check_t check;
  pthread_t thread;
  bool running; /* the thread was started; used by the thread that starts and stops the server */
  bool stopping;
  unsigned last_looks; /* iterations since the loop was told to finish */
  bool finishing;      /* it reads no more from its clients */
  bool finished;       /* and none of them waits for a write */

  struct preauth preauth;
  char *encrypted_in;    /* IN_CHUNK bytes to read TLS records into; NULL until first needed */
  struct buf spare_wire; /* a buffer for encrypted output that connections borrow */

  struct conn *conns;
  struct conn *dirty;
  struct conn_list polling;
  unsigned polling_count;
  struct buf spare_in; /* an input buffer that connections borrow; an idle connection has none */
  dw_batch *batch;     /* reused for one write at a time */
  uint64_t now_ns;     /* when the last command ended, or the current burst began */
  bool busy;           /* an iteration has served several connections, and the loop has not been idle since */
  atomic_bool any_killed;
  struct conn_list line; /* connections in BLOCK_ADMISSION */

  struct {
    struct pending_write *first;
    unsigned count;
  } spare_writes; /* finished entries that exec/write.c reuses */

  unsigned inflight;                    /* writes that the engine has not completed */
  _Atomic(struct pending_write *) done; /* stack of completed writes, pushed by engine threads */
  atomic_uint in_callback;              /* engine threads that may still use this loop */

  struct waiters *waiters; /* its connections' blocking commands (blocking/blocking.h) */
  unsigned waiting_writes; /* those of them that are counted in `inflight` */

  struct work_list done_work;  /* guarded by the worker pool's mutex */
  struct work_list cold_reads; /* requests for the I/O threads that are not submitted yet */
  unsigned work_under_way;     /* work items whose `after` has not been called yet */

  dw_status *view; /* the cached status of loop_view */
  uint64_t view_ns;
  struct shard_map *shard_map; /* the copy of topology_map; may be NULL */
  uint64_t shard_map_changes;
  uint64_t releases_seen;         /* shard_releases at the last wake-up */
  unsigned subscribers;           /* connections with subscriptions, plus those with CLIENT TRACKING */
  uint64_t gaps_watched;          /* notifications_gaps at the last tick */
  unsigned turned_away;           /* connections in BLOCK_END that were never admitted */
  unsigned cut_off_ticks;         /* timer ticks since the node was last able to follow a primary */
  uint64_t users_watched;         /* the user table version at which subscribers' permissions were checked */
  char watched[DW_ADDRESS_BYTES]; /* the primary that subscribers know of; "": none yet */

  atomic_uint load;     /* connections that the loop has or is about to get; any thread */
  struct {              /* accepted sockets that the loop has not adopted yet */
    pthread_mutex_t mu; /* guards the other fields */
    int *fds;
    size_t count, cap;
    bool shut; /* the loop takes no more sockets */
  } arrivals;

  struct loop_counts counts;
};

int loop_create(struct resp_server *, struct resp_loop **);
int loop_start(struct resp_loop *); /* starts its thread */
/* Call after setting the server's `stop` and waking the loop. Joins the thread; a loop without one is shut down here.
 */
void loop_end(struct resp_loop *);
void loop_free(struct resp_loop *);              /* after loop_end */
void loop_hand_over(struct resp_loop *, int fd); /* any thread; the loop takes ownership of the new socket */
void poll_begin(struct conn *, enum block);      /* blocks the connection; the loop's timer checks it from now on */
void poll_end(struct conn *);

#endif
