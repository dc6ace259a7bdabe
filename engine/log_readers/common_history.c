/* See common_history.h. */
#include "engine/log_readers/common_history.h"

#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/core/internal.h"
#include "engine/role/known_nodes.h"
#include "wal/base/minmax.h"

#define WAIT_NS 100000000ull
#define POLL_NS 2000000ull

struct survey {
  struct common_history all;
  dw_lsn followers_lsn; /* of the nodes that have followed this one */
  dw_lsn streaming_lsn; /* of those that are streaming now */
  struct known_nodes known;
  dw_status status;
};

static uint64_t node_hash(uint64_t node_id, const struct hash128 *incarnation) {
  uint8_t bytes[8 + sizeof incarnation->b];
  put_u64(bytes, node_id);
  memcpy(bytes + 8, incarnation->b, sizeof incarnation->b);
  return hash64(bytes, sizeof bytes);
}

static const dw_follower_status *find_follower(const dw_status *s, uint64_t node_id) {
  for (uint32_t i = 0; i < s->follower_count; i++)
    if (s->followers[i].node_id == node_id) return &s->followers[i];
  return NULL;
}

/* An epoch that began while a node was away may have dropped commits that the node has. */
REQUIRES_MU static dw_lsn kept_since(const dw_engine *e, uint64_t wall_ns) {
  for (size_t i = 0; i < e->epochs.count; i++)
    if (e->epochs.records[i].wall_ns > wall_ns) return e->epochs.records[i].start.lsn;
  return UINT64_MAX;
}

REQUIRES_MU static void add_node(const dw_engine *e, const struct known_node *k, struct survey *s) {
  const dw_follower_status *f = find_follower(&s->status, k->node_id);
  /* The status omits a peer that is known to follow another follower, and only that follower knows its LSN. */
  if (!f && k->peer && s->status.follower_count && s->status.follower_count < DW_STATUS_MAX_FOLLOWERS) return;
  dw_lsn lsn = f ? greatest(f->durable_lsn, f->applied_lsn) : k->applied_lsn;
  if (!f || f->state == DW_PEER_DISCONNECTED) lsn = least(lsn, kept_since(e, k->seen_wall_ns));
  s->all.nodes += node_hash(k->node_id, &k->incarnation);
  s->all.lsn = least(s->all.lsn, lsn);
  if (k->follower) s->followers_lsn = least(s->followers_lsn, lsn);
  if (f && f->state == DW_PEER_STREAMING) s->streaming_lsn = least(s->streaming_lsn, lsn);
}

WITHOUT_MU static void survey_nodes(dw_engine *e, struct survey *s) {
  s->all = (struct common_history){.lsn = UINT64_MAX};
  s->followers_lsn = s->streaming_lsn = UINT64_MAX;
  engine_known_nodes(e, &s->known);
  engine_lock(e);
  if (e->rops) e->rops->status(e->rctx, &s->status);
  for (uint32_t i = 0; i < s->known.count; i++) add_node(e, &s->known.node[i], s);
  engine_unlock(e);
}

int common_history_get(dw_engine *e, dw_lsn wanted, struct common_history *out) {
  struct survey *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  survey_nodes(e, s);
  for (uint64_t ns = 0; s->streaming_lsn < wanted && ns < WAIT_NS && engine_has_threads(e); ns += POLL_NS) {
    if (!engine_sleep_until(e, engine_now_ns(e) + POLL_NS)) break;
    survey_nodes(e, s);
  }
  *out = s->all;
  free(s);
  return DW_OK;
}

/* Progress counts only if the nodes are the same. One that was emptied or forgotten may have been a primary before. */
int common_history_update(dw_engine *e, const struct common_history *earlier, dw_lsn *lsn) {
  engine_lock(e);
  const bool only_this_node = earlier->nodes == node_hash(e->node.node_id, &e->node.incarnation);
  engine_unlock(e);
  *lsn = only_this_node ? UINT64_MAX : earlier->lsn;
  if (only_this_node || !engine_is_primary(e)) return DW_OK;
  struct survey *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  survey_nodes(e, s);
  *lsn = s->all.nodes == earlier->nodes ? greatest(*lsn, s->all.lsn) : least(*lsn, s->followers_lsn);
  free(s);
  return DW_OK;
}
