/* See write_burst.h. */
#include "engine/commit/submit/write_burst.h"

#include "engine/commit/pipeline.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"

static _Thread_local bool enabled, deferred;

void write_burst_enable(bool on) {
  enabled = on;
}

bool write_burst_enabled(void) {
  return enabled;
}

void write_burst_queued(dw_engine *e, const struct write_request *r) {
  const struct request_list *queue = &e->writers.queue;
  if (enabled && queue->count < BURST_MAX_COUNT && queue->bytes < BURST_MAX_BYTES) {
    deferred = true;
    return;
  }
  if ((deferred || queue->head == r) && pipeline_can_log(e)) background_log(e);
  deferred = false;
}

void write_burst_end(dw_engine *e) {
  if (!deferred) return;
  deferred = false;
  engine_lock(e);
  pthread_cond_t *job = background_log_soon(e);
  engine_unlock(e);
  if (job) pthread_cond_signal(job);
}
