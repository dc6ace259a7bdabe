/* Prepares a large commit before it is queued.
 *
 * Copying, compressing and hashing a block of 50 MB takes tenths of a second. If the log leader did that, all other
 * writers would wait. So the writer builds the block first, and the leader only appends it.
 *
 * The store accepts one large commit into memory quickly, but blocks the next until the first is flushed. That would
 * stall the applying thread and every write after it. So the writer waits here until the store is ready. When the
 * write's timeout has passed, it queues the request anyway. */
#include "engine/commit/submit/large_write.h"

#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/commit/log_step.h"
#include "engine/commit/pipeline.h"
#include "engine/commit/write.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"

#define POLL_NS 5000000u /* interval between checks whether the store is ready */

bool engine_takes_now(dw_engine *e, const dw_batch *b) {
  struct store_ref *s = store_ref_get(e);
  const bool now = !s->store->ops->takes_now || s->store->ops->takes_now(s->store, b->body.len);
  store_ref_put(s);
  return now;
}

static void await_store(dw_engine *e, const struct write_request *r) {
  const dw_batch b = {.body.len = r->body_bytes};
  const uint64_t until = engine_now_ns(e) + r->timeout_ns;
  bool keep_waiting = e->threads;
  while (keep_waiting && !engine_takes_now(e, &b)) {
    const uint64_t now = engine_now_ns(e);
    engine_lock(e);
    keep_waiting = now < until && !e->stopping && !e->trouble.failed_rc && !e->trouble.store_error_rc && is_primary(e);
    if (keep_waiting) pipeline_wait_moved(e, now + POLL_NS);
    engine_unlock(e);
  }
}

/* If memory runs out here, the log leader tries again and reports the error. */
void large_write_prepare(dw_engine *e, struct write_request *r) {
  (void)log_build(e, r, 1, &r->built);
  await_store(e, r);
}

/* Builds the block of a batch that needs format 2 or records a user id, then frees the batch's body. */
static void build_v2(dw_engine *e, dw_batch *b) {
  const struct write_request r = {.body = b->body.data,
                                  .body_bytes = (uint32_t)b->body.len,
                                  .ops = b->ops,
                                  .ext_bytes = b->ext_bytes,
                                  .kind = b->kind,
                                  .user = write_user(e)};
  if (log_build(e, &r, 1, &b->built)) return;
  free(b->body.data);
  b->body.data = NULL;
  b->body.cap = 0;
}

/* Builds the block in the batch's own buffer. Many large batches may be waiting at once, and a copy would take
 * longer than all the other work. */
void engine_write_ahead(dw_engine *e, dw_batch *b) {
  uint8_t head[COMMIT_HEAD_BYTES];
  if (b->body.len < LARGE_WRITE_BYTES || b->built) return;
  if (batch_escape_in_place(b, atomic_load(&e->value_tag))) return; /* the write reports the error later */
  if (b->kind != BATCH_PLAIN || write_user(e)) {
    build_v2(e, b);
    return;
  }
  const size_t n = commit_head(head, b->ops, (uint32_t)b->body.len), before = WAL_BLOCK_HEADER_BYTES + n;
  const size_t exact = WAL_TAKE_BYTES(n + b->body.len); /* the buffer may have grown far beyond this */
  uint8_t *memory = realloc(b->body.data, exact);
  if (!memory) return;
  b->body.data = memory;
  b->body.cap = exact;
  memmove(memory + before, memory, b->body.len);
  memcpy(memory + WAL_BLOCK_HEADER_BYTES, head, n);
  if (log_block(e, memory, n + b->body.len, 1, &b->built)) {
    memmove(memory, memory + before, b->body.len);
    return;
  }
  b->body.data = NULL;
  b->body.cap = 0;
}
