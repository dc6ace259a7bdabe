/* Counts the prepared transactions and the unconfirmed commits for the status, in a time that does not depend on their
 * number. While counting is cheap, each caller counts, and gets exact numbers. Otherwise callers get the result of the
 * last count in the background. */
#ifndef DW_ENGINE_PREPARED_SUMMARY_H
#define DW_ENGINE_PREPARED_SUMMARY_H

#include <stdbool.h>

#include "dabbawal.h"

struct prepared_summary {
  uint64_t count, restored, oldest_ms;
  uint64_t unconfirmed, oldest_unconfirmed_ms;
};

/* It starts zeroed. Only prepared_summary_refresh writes it. */
struct prepared_summary_cache {
  struct prepared_summary summary;
  bool expensive;
  uint64_t counted_ns, next_ns; /* monotonic */
  dw_point counted_at;
};

/* Any thread. Has the errors of dw_prepared_list. */
int prepared_summary_get(dw_engine *, struct prepared_summary *);
/* One background thread calls this about twice a second. It limits its own use of the CPU. */
void prepared_summary_refresh(dw_engine *);

#endif
