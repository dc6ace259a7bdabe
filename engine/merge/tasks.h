/* The background work of the `bounded` and `script` rules, which the primary does. It also shrinks expired collections.
 * Private to engine/merge/.
 *
 *   a record changes, or a sale fails --> queue of keys --> one conditional write --> moves and requests (shares.c)
 *   a scan of these rules' records ----/                                         \--> conflicts for the resolver
 *
 * The queue is only in memory. A scan refills it in each epoch, and after a failure or an overflow. */
#ifndef DW_ENGINE_MERGE_TASKS_H
#define DW_ENGINE_MERGE_TASKS_H

#include "engine/merge/state.h"

int merge_tasks_create(struct merge *); /* merge_tasks_destroy is safe after a failure */
void merge_tasks_destroy(struct merge *);

/* The log leader calls these. */

/* Queues the key that was loaded last, if its new record needs a move or a resolver. */
void merge_tasks_note_record(struct merge *, const struct merge_record *);
/* Queues a request to raise this cluster's share of the key that was loaded last by this amount. */
void merge_tasks_note_shortage(struct merge *, int64_t needed);
void merge_tasks_note_expiry(struct merge *); /* queues the key that was loaded last for local_shrink_expired */
void merge_tasks_look_again(struct merge *);  /* queues the key that was loaded last, in a moment */
/* For a write that waits for a link's answer, after write_trigger_may_wait. Returns an error to pass on. */
int merge_tasks_delay_write(struct merge *, struct write_view *, struct slice key);
#define LINK_WAIT_NS 5000000000u /* how long such a write may wait */
/* Call it after the settings or the progress have changed. */
void merge_tasks_note_state(struct merge *);

/* ---- shares.c: for decide functions ---------------------------------------------------------------- */

/* Call it before taking `amount` from the loaded record. Makes the write safe from failovers, makes it wait, or refuses
 * it. */
int shares_prepare_sale(struct merge *, struct write_view *, struct slice key, uint64_t amount);
/* Call it before `joined` replaces the loaded record. It notes the new requests and moves. */
void shares_note_arrival(struct merge *, struct write_view *);
/* Returns true if this cluster should give away some of the stock. Overwrites `scratch`. */
bool shares_should_move(const struct merge *, struct slice key, const struct merge_record *,
                        struct merge_record *scratch);
struct stock_task {
  int64_t needed; /* from merge_tasks_note_shortage, or 0 */
  /* Stock moves to the clusters that have answered after this monotonic time. It is 0 if the record has just changed,
   * because a cluster may have failed a moment before that. */
  uint64_t since_ns;
};
/* Requests stock if some is needed, and otherwise moves some. The key must be loaded. */
int shares_work(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *, struct stock_task);

/* ---- resolver.c ------------------------------------------------------------------------------------ */

/* A conflict on its way to the resolver and back. */
struct resolution {
  struct buf record_key, record, value;
  bool resolved, deleted;
  uint64_t deadline_ms;
};

struct resolver {
  pthread_mutex_t mu; /* held while `fn` runs */
  dw_resolver_fn fn;
  void *arg;
};

bool resolver_is_needed(const struct merge_state *, struct merge_rule, const struct merge_record *);
/* Runs the resolver, and sets `resolved` if it succeeded. */
void resolver_run(dw_engine *, struct resolver *, const struct merge_state *, struct resolution *);
/* Writes the result, unless the record has changed since the resolver saw it. */
int resolver_write(struct merge *, struct write_view *, dw_batch *out, const struct resolution *);

struct resolver *merge_tasks_resolver(dw_engine *);

/* In the leader. Asks for a write that the other clusters can confirm, unless this epoch has had one. */
void merge_tasks_request_mark(dw_engine *);

#endif
