/* Decides which decider the resolver asks next, and at which address. It does no I/O and is not thread-safe.
 *
 * A decider is known by its cluster id, so all of its transactions share what is known about its addresses: those that
 * any of them names, and those that its nodes report. Times are milliseconds of a monotonic clock. */
#ifndef DW_TWO_PHASE_DECIDERS_H
#define DW_TWO_PHASE_DECIDERS_H

#include <sys/queue.h>

#include "replication/two_phase/resolution.h"
#include "replication/util/address.h"

#define DECIDERS_MAX_BUSY 64u    /* attempts at a time */
#define DECIDERS_MAX_FAILING 48u /* of those, for deciders whose last attempt failed */
#define DECIDER_SILENT_MS                                                                                              \
  3000u /* the wait for an answer; an attempt also begins no further address after this time                           \
         */

struct decider_address {
  char text[ADDRESS_BYTES];
  bool is_node;      /* the decider has reported it or answered at it */
  unsigned failures; /* how often it has failed */
  uint64_t failed;   /* the decider's `failures` when it last failed; 0 if it has not */
  uint64_t named_ms; /* when a transaction or a node last named it */
};

struct decider {
  /* These do not change. All three are empty if this cluster decides. */
  char cluster[DW_CLUSTER_ID_BYTES], user[DW_LINK_NAME_BYTES], credentials[DW_LINK_NAME_BYTES];
  void *connection; /* belongs to the driver */
  /* The rest is private. */
  TAILQ_ENTRY(decider) link;
  struct buf addresses, questions;
  uint64_t failures, listed_ms;
  bool wanted, busy, failing;
};

struct deciders {
  TAILQ_HEAD(, decider) all; /* in the order in which they get their turns */
  unsigned busy, busy_failing;
};
void deciders_init(struct deciders *);

/* A scan passes every entry of dw_prepared_list to deciders_note, whose only error is DW_NO_MEMORY. */
void deciders_begin_scan(struct deciders *);
int deciders_note(struct deciders *, const dw_prepared *, uint64_t now_ms);

/* Begins an attempt, or returns NULL. The caller frees `questions`, an array of struct prepared_step. It is empty if
 * the attempt only has to learn the decider's addresses, while the known ones still work. */
struct decider *deciders_take(struct deciders *, struct buf *questions);
void deciders_put_back(struct deciders *, struct decider *, bool reached);
/* Frees the deciders that are not busy and have not been listed since the time. Calls `close` for each one first. */
void deciders_drop(struct deciders *, uint64_t listed_before_ms, void (*close)(struct decider *));

/* Takes a list with commas or spaces. An address for which there is no memory is added when it is named again. */
void decider_add_addresses(struct decider *, const char *list, bool are_nodes, uint64_t now_ms);
uint64_t decider_failures(const struct decider *);
/* Copies the address to try next. Returns false if each one has failed since decider_failures returned `since`. */
bool decider_next_address(const struct decider *, uint64_t since, struct decider_address *);
void decider_address_failed(struct decider *, const char *address);
void decider_address_worked(struct decider *, const char *address, uint64_t now_ms);

#endif
