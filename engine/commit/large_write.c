/* What is done for a large commit before its turn.
 *
 * To make the block of 50 MB, that is to copy, compress and hash it, takes tenths of a second, and so long would every
 * other writer wait if the log leader did it. So the writer makes it before its request is queued, and the leader has
 * no more to do than to write it.
 *
 * The store takes such a commit into memory in a moment, but not the next one before the last is in its files. Who
 * applied it would wait for that, and with him all others. So its writer waits here, for as long as it would for its
 * answer; after that it takes its turn all the same.
 */
#include "engine/commit/large_write.h"

#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/commit/log_step.h"
#include "engine/commit/pipeline.h"
#include "engine/commit/write.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"

#define LOOK_NS 5000000u /* so often it is looked whether the store is ready */

bool engine_takes_now(dw_engine *e, const dw_batch *b) {
  struct store_ref *s = store_ref_get(e);
  const bool now = !s->store->ops->takes_now || s->store->ops->takes_now(s->store, b->body.len);
  store_ref_put(s);
  return now;
}

static void await_store(dw_engine *e, const struct write_request *r) {
  const dw_batch b = {.body.len = r->body_bytes};
  const uint64_t until = engine_now_ns(e) + r->timeout_ns;
  bool goes_on = e->threads;
  while (goes_on && !engine_takes_now(e, &b)) {
    const uint64_t now = engine_now_ns(e);
    pthread_mutex_lock(&e->mu);
    goes_on = now < until && !e->stopping && !e->trouble.failed_rc && !e->trouble.store_error_rc && is_primary(e);
    if (goes_on) pipeline_wait_moved(e, now + LOOK_NS);
    pthread_mutex_unlock(&e->mu);
  }
}

/* Without memory the leader tries again, and says so. */
void write_ahead(dw_engine *e, struct write_request *r) {
  (void)log_build(e, r, 1, &r->built);
  await_store(e, r);
}

/* With what is not only operations; its memory goes as soon as the block is there. */
static void build_newer(dw_engine *e, dw_batch *b) {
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

/* In the batch's own memory: many of these may wait for their turn at a time, and to copy it takes longer than all
 * else. */
void engine_write_ahead(dw_engine *e, dw_batch *b) {
  uint8_t head[COMMIT_HEAD_BYTES];
  if (b->body.len < WRITE_AHEAD_BYTES || b->built) return;
  if (batch_fit_own(b, atomic_load(&e->value_tag))) return; /* whoever writes it says why */
  if (b->kind != BATCH_PLAIN || write_user(e)) {
    build_newer(e, b);
    return;
  }
  const size_t n = commit_head(head, b->ops, (uint32_t)b->body.len), before = WAL_BLOCK_HEADER_BYTES + n;
  const size_t exact = WAL_TAKE_BYTES(n + b->body.len); /* it may have grown to much more */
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
