/* Lets critical writes overtake the others in the queue, and sizes the next group. No I/O.
 *
 * Writes that are still queued have not been answered, so different writers cannot tell in which order they arrived.
 * A write never overtakes an earlier one of its own stream, a membership record or a format upgrade. */
#ifndef DW_ENGINE_ADMISSION_PRIORITY_ORDER_H
#define DW_ENGINE_ADMISSION_PRIORITY_ORDER_H

#include "engine/commit/request.h"

/* Moves critical writes to the front, and returns the number of requests that the next group may take. Critical writes
 * get about half of a group, and one other write always fits, so no write starves. `pass` must be above 0 and differ
 * from call to call. `group_limit` is a cost (admission.h); 0 means no limit. */
size_t priority_order(struct request_list *queue, uint64_t pass, uint64_t group_limit);

uint64_t request_list_cost(const struct request_list *);

#endif
