/* See priority_order.h. */
#include "engine/admission/priority_order.h"

#include "engine/commit/log_step.h"
#include "wal/base/minmax.h"

static uint64_t cost_of(const struct write_request *r) {
  return r->admitted_cost ? r->admitted_cost : admission_cost(r->body_bytes);
}

uint64_t request_list_cost(const struct request_list *l) {
  uint64_t cost = 0;
  for (const struct write_request *r = l->head; r; r = r->next) cost += cost_of(r);
  return cost;
}

/* Returns the number of requests at the front that are critical, or that the engine has put there. */
static size_t move_critical_first(struct request_list *queue, uint64_t pass, uint64_t max_cost) {
  struct request_list first, overtaken;
  struct write_stream of_program = {0};
  request_list_init(&first);
  request_list_init(&overtaken);
  for (uint64_t cost = 0; queue->head && cost <= max_cost && first.count < GROUP_MAX_COUNT / 2;) {
    if (queue->head->kind == BATCH_STEP || queue->head->features) break;
    struct write_request *r = request_list_pop(queue);
    struct write_stream *stream = r->stream ? r->stream : &of_program;
    const bool stays_first = !overtaken.head && !r->priority && !r->stream;
    if (stays_first || (r->priority == PRIORITY_CRITICAL && stream->overtaken_in != pass)) {
      cost += cost_of(r);
      request_list_push(&first, r);
    } else {
      if (r->fn) stream->overtaken_in = pass; /* a blocking writer has no later write */
      request_list_push(&overtaken, r);
    }
  }
  const size_t count = first.count;
  request_list_join(&first, &overtaken);
  request_list_join(&first, queue);
  request_list_take(queue, &first);
  return count;
}

size_t priority_order(struct request_list *queue, uint64_t pass, uint64_t group_limit) {
  const uint64_t limit = group_limit ? group_limit : UINT64_MAX;
  const size_t first = move_critical_first(queue, pass, least(limit, GROUP_MAX_BYTES) / 2);
  size_t count = 0;
  uint64_t cost = 0;
  for (const struct write_request *r = queue->head; r && count < GROUP_MAX_COUNT; r = r->next, count++) {
    if (count > first && cost >= limit) break;
    cost += cost_of(r);
  }
  return count;
}
