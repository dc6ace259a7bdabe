/* See orphan_policy.h. */
#include "engine/expiry/orphan_policy.h"

#include "engine/collections/peek.h"
#include "wal/base/minmax.h"

#define MAX_STEPS 16u               /* the largest budget, as a multiple of the usual one */
#define REST_TIMES 50u              /* the pause after a step that deleted nothing, as a multiple of its duration */
#define REST_MAX_NS 5000000000ull   /* a step may have been slow only because the machine was busy */
#define PASS_PAUSE_NS 1000000000ull /* between passes */

bool orphan_value_owns(uint64_t tag, const void *val, size_t n, struct slice id) {
  struct value_head head;
  struct collection_summary c;
  const size_t skip = value_head_get(tag, val, n, &head);
  if (head.type == VALUE_BYTES) return false;
  return !collection_peek(&head, (const uint8_t *)val + skip, n - skip, &c) || slice_equal(c.id, id);
}

uint64_t orphan_next(const struct orphan_plan *p, dw_lsn applied) {
  return p->in_pass || p->pass_lsn != applied ? p->again_ns : UINT64_MAX;
}

/* While there is a backlog, a step deletes twice as much as was put during the previous one. */
uint64_t orphan_begin_step(struct orphan_plan *p, dw_lsn applied, uint64_t put) {
  const uint64_t wanted = p->deleting ? 2 * (put - p->put) : 0;
  if (!p->in_pass) p->pass_lsn = applied;
  p->in_pass = true;
  p->put = put;
  return least(greatest(wanted, p->min_work), MAX_STEPS * p->min_work);
}

/* Deleted records pay for the checks of the same step. A step without any work is paced too, because it may have
 * stepped over many deletion markers. */
void orphan_end_step(struct orphan_plan *p, const struct orphan_step *s, uint64_t now_ns) {
  const uint64_t wasted = s->checked > s->deleted ? s->checked - s->deleted : !s->deleted;
  const uint64_t rest = s->disk_full ? 0 : REST_TIMES * s->took_ns / greatest(s->checked + s->deleted, 1) * wasted;
  if (s->skipped) p->pass_lsn = 0;
  p->in_pass = !s->ends_pass;
  p->deleting = p->in_pass && s->deleted;
  p->again_ns = now_ns + least(rest, REST_MAX_NS) + (s->ends_pass ? PASS_PAUSE_NS : 0);
}
