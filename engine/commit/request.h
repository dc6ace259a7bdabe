/* A write on its way, and the lists on which it waits: for the log leader, for commit and apply, for followers (pipeline.c). */
#ifndef DW_REQUEST_H
#define DW_REQUEST_H

#include <stdatomic.h>

#include "engine/commit/batch.h"
#include "engine/core/engine.h"
#include "engine/txn/conditional_write.h"

enum request_state { REQUEST_QUEUED, REQUEST_TAKEN, REQUEST_LOGGED, REQUEST_DONE };

/* One write on its way. A synchronous one lives on its writer's stack, an asynchronous one on the heap with its
 * body behind it. All fields under `mu`, except that the log leader reads body and need of those it has TAKEN, and that
 * `signal` is atomic: see request_wait.c. */
struct write_request {
  struct write_request *next;
  const uint8_t *body;
  uint8_t *own; /* the body, where it is to be freed with an asynchronous request */
  uint32_t body_bytes, ops;
  uint32_t ext_bytes;   /* so many of the body's are before the operations */
  enum batch_kind kind;
  uint32_t user;        /* write_user.h; 0: nobody */
  struct wal_block *built; /* large: its block, until the log leader takes that over; or NULL */
  struct block_need need;
  uint64_t queued_ns, timeout_ns, deadline_ns;
  enum request_state state;
  uint64_t number; /* drain.c's */
  dw_lsn lsn;
  dw_lsn after; /* logged or decided: answered once this is applied */

  /* conditional_write.c's */
  exact_decide_fn decide; /* says what is to be written when its turn has come; NULL: the body is */
  void *plan;             /* its argument */
  bool made;              /* the body was put together by the log leader: it stands at made_at of his `bodies`, for this turn only */
  bool decided;           /* nothing is logged, and this is the answer: */
  int verdict;
  size_t made_at;

  int rc;
  char error[256];
  dw_commit_fn fn; /* NULL: synchronous */
  void *arg;
  atomic_uint signal; /* synchronous only, as the next two */
  atomic_uint *bell;  /* the engine's: where this writer sleeps, with the others of its group */
  uint32_t bell_bit;
};

/* request_wait.c: how a synchronous writer sleeps and is woken. Nobody may touch a request after SIGNAL_DONE. */
enum request_signal { SIGNAL_NONE, SIGNAL_LOOK, SIGNAL_DONE, SIGNAL_ASLEEP };
struct request_list;
void request_look(struct write_request *);     /* a role may be free; mu held */
struct sleeper request_call(struct write_request *); /* the same, but engine_wake is still to be called, without mu */
void requests_done(struct request_list *done); /* they are answered; without mu. Empties the list */
/* Without mu: returns when signalled or at the deadline. True: the request is answered, `mu` is not needed. */
bool request_wait(struct env *, struct write_request *, bool soon, uint64_t deadline_ns);
bool request_done(struct write_request *);

struct request_list {
  struct write_request *head, **tail;
  size_t count, bytes, deciding; /* the last: so many have a `decide` */
};
void request_list_take(struct request_list *into, struct request_list *from); /* in place of what it had; `from` is empty then */
void request_list_init(struct request_list *);
void request_list_push(struct request_list *, struct write_request *);
void request_list_push_first(struct request_list *, struct write_request *);
void request_list_insert(struct request_list *, struct write_request *); /* before those that are answered after more is applied */
struct write_request *request_list_pop(struct request_list *);
bool request_list_remove(struct request_list *, struct write_request *);
void request_list_join(struct request_list *, struct request_list *behind); /* `behind` is empty then */

dw_lsn request_lsn(const struct write_request *); /* answered: the LSN that goes with it, 0: certainly not done */
uint64_t request_deadline(const struct write_request *, uint64_t now_ns); /* of its answer, if it is queued, or logged, now */

#endif
