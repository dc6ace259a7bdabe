/* See renewals.h. */
#include "engine/feed/renewals.h"

#include <stdlib.h>

#include "engine/core/access.h"
#include "wal/base/minmax.h"

#define SENT_SLOTS 8192u
#define CLOCK_SKEW_MS 5000u /* by which the snapshot's node may be ahead of this one */

int renewals_check(struct renewals *r, dw_engine *e, const struct collection *logged, bool *send) {
  *send = false;
  if (!logged->renewed_ms) return DW_OK;
  if (!r->until_ms) {
    struct env *env = engine_env(e); /* a follower's cluster time can be far behind */
    r->until_ms = greatest(dw_now_ms(e), env->ops->wall_ns(env) / 1000000) + CLOCK_SKEW_MS;
  }
  if (logged->renewed_ms > r->until_ms) return DW_OK;
  if (!r->sent && !(r->sent = calloc(SENT_SLOTS, sizeof *r->sent))) return dw_fail_nomem(SENT_SLOTS * sizeof *r->sent);
  const uint64_t hash = hash64(logged->id, logged->id_n);
  *send = r->sent[hash % SENT_SLOTS] != hash;
  r->sent[hash % SENT_SLOTS] = hash;
  return DW_OK;
}

void renewals_free(struct renewals *r) {
  free(r->sent);
}
