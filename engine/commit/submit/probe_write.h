/* The write with which a new primary checks that it can commit.
 *
 * The probe deletes a key that does not exist. That changes no data, and every release can read it. It uses the
 * engine's write options, so it would hold up later writes if its acknowledgements did not come. It is therefore queued
 * only when the required followers have acknowledged the log that the primary took over, and at most one probe is
 * logged. */
#ifndef DW_ENGINE_COMMIT_SUBMIT_PROBE_WRITE_H
#define DW_ENGINE_COMMIT_SUBMIT_PROBE_WRITE_H

#include <stdbool.h>
#include <string.h>

#include "dabbawal.h"

#define PROBE_KEY_PREFIX "\377dabbawal-failover-probe-" /* in database 0; the epoch follows */

/* Readers of the log use this to hide the probe's delete from users. */
static inline bool probe_write_is_key(const void *key, size_t n) {
  return n >= sizeof PROBE_KEY_PREFIX && memcmp(key, PROBE_KEY_PREFIX, sizeof PROBE_KEY_PREFIX - 1) == 0;
}

struct probe_write;

/* `epoch` began after `start_lsn`. Returns NULL without memory. */
struct probe_write *probe_write_create(dw_engine *, uint64_t epoch, dw_lsn start_lsn);
void probe_write_destroy(struct probe_write *); /* Accepts NULL. The write may still be in progress. */

struct probe_result {
  dw_lsn lsn; /* 0: the probe has not committed yet */
  uint64_t committed_ns;
  bool in_progress; /* poll again in a few milliseconds; otherwise when acknowledgements arrive, and at ticks */
};
/* Queues or retries the write if that is due. Never blocks. One thread at a time. */
struct probe_result probe_write_poll(struct probe_write *, uint64_t now_ns);

#endif
