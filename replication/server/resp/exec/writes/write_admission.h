/* Limits the writes in flight of all connections, so that an event loop never blocks inside the engine. */
#ifndef DW_RESP_EXEC_WRITE_ADMISSION_H
#define DW_RESP_EXEC_WRITE_ADMISSION_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/admission/admission_run.h"

#define SERVER_INFLIGHT_MAX 16384u /* a small --memory lowers the limit */
#define USER_RATE_SLOTS 4096u      /* users whose ids differ by a multiple of this share a rate limit */

struct cmd;
struct conn;
struct memory_plan;
struct pending_write;
struct resp_loop;
struct resp_server;

struct room {
  atomic_uint inflight;                           /* writes that the engine has not completed */
  atomic_size_t bytes;                            /* their total size */
  atomic_uint waiters;                            /* connections in the waiting lines of all loops */
  size_t max_count;                               /* constant; below the engine's own limit */
  size_t max_bytes;                               /* likewise; the last admitted write may exceed it */
  struct pacing *pacing;                          /* the engine's */
  _Atomic uint64_t user_paid_ns[USER_RATE_SLOTS]; /* when each user's writes are paid for */
  struct longest_wait {
    _Atomic uint64_t since_ns, seen_ns; /* when the wait began, and when it was last seen to go on */
  } longest[PRIORITY_COUNT];            /* of the writes that overload delays */
};

void admission_init(struct room *, const struct memory_plan *);
bool admission_has_capacity(const struct resp_server *); /* true if both limits allow another write */
/* Asks to start one write. False: the handler must return HANDLE_LATER, and runs again when there is capacity. */
bool admission_request(struct conn *, const struct cmd *);
/* The part of admission_request that a write on a worker thread needs too. True: return HANDLE_LATER. */
bool admission_overload_waits(struct conn *, const struct cmd *);
/* The other part, for a write that overload must not delay. False: return HANDLE_LATER. */
bool admission_request_capacity(struct conn *);
/* Describes the connection's next write, which has about this size, to the engine. */
struct write_source admission_source(struct conn *, size_t bytes);
uint32_t admission_user_rate(struct conn *); /* the user's limit in writes per second, or 0 */
/* Charges one write to the rate limit of the connection's user. Returns DW_OK or DW_OVERLOADED. */
int admission_charge_user(struct conn *);
void admission_leave_line(struct conn *); /* removes the connection from the waiting line */
void admission_write_started(struct resp_server *, const struct pending_write *);
void admission_write_ended(struct resp_server *, const struct pending_write *);
/* Call it after writes have ended. Wakes the loops if connections are waiting. */
void admission_wake_loops(struct resp_server *);
/* Call it after a wake-up. Resumes the connections in the loop's line. */
void admission_resume_waiters(struct resp_loop *);

#endif
