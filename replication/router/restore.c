/* See restore.h. */
#include "replication/router/restore.h"

#include <string.h>

static bool same_cluster(const struct node_claim *a, const struct node_claim *b) {
  return strcmp(a->cluster, b->cluster) == 0;
}

static bool is_current(const struct restore_watch *w, const struct sighting *s) {
  return s->answers && same_cluster(&s->said, &w->own) && s->said.epoch >= w->own.epoch;
}

/* The last primary still counts if another cluster has taken its address. */
static const struct node_claim *last_claim(const struct restore_watch *w, size_t node) {
  return node == w->own_node ? &w->own : &w->nodes[node].said;
}

/* An earlier removal proves nothing, because the node may have been promoted by force after it. */
static void note_removals(const struct restore_watch *w, struct sighting *s, dw_bytes removed_ids) {
  uint64_t listed = 0, kept = 0;
  for (size_t i = 0; removed_ids.data && i < ROUTER_NODES; i++) {
    const uint64_t id = last_claim(w, i)->id;
    if (id) *(node_info_has_id(removed_ids, id) ? &listed : &kept) |= 1ull << i;
  }
  s->removed = s->kept & listed;
  s->kept |= kept;
}

void restore_node_seen(struct restore_watch *w, size_t node, const struct node_claim *said, dw_bytes removed_ids,
                       uint64_t now_ms) {
  struct sighting *s = &w->nodes[node];
  const bool same_node = same_cluster(&s->said, said) && s->said.id == said->id;
  s->coexisted &=
      same_cluster(said, &w->own) ? same_node && said->epoch >= s->said.epoch : same_cluster(&s->said, said);
  s->accepted &= s->answers && same_node && s->said.epoch == said->epoch;
  if (!same_node) s->kept = 0;
  s->said = *said;
  s->answers = true;
  s->coexisted |= is_current(w, &w->nodes[w->own_node]);
  if (!is_current(w, s)) {
    note_removals(w, s, removed_ids);
    return;
  }
  w->own_ms = now_ms;
  for (struct sighting *other = w->nodes; other < w->nodes + ROUTER_NODES; other++) {
    other->accepted = false;
    other->kept = other->removed = 0;
  }
}

void restore_primary_seen(struct restore_watch *w, size_t node, uint64_t now_ms) {
  const struct node_claim *said = &w->nodes[node].said;
  const bool had_lease = w->own.has_lease && same_cluster(said, &w->own) && said->epoch == w->own.epoch;
  const bool went_back = said->epoch < w->own.epoch;
  w->own = *said;
  w->own.has_lease |= had_lease;
  w->own_node = node;
  w->own_ms = now_ms;
  for (struct sighting *s = w->nodes; s < w->nodes + ROUTER_NODES; s++) {
    s->coexisted |= s->answers;
    if (went_back && !s->answers && s->said.epoch > said->epoch) s->said.epoch = 0; /* that epoch has been abandoned */
  }
}

bool restore_own_is_gone(const struct restore_watch *w, uint64_t now_ms) {
  for (size_t i = 0; i < ROUTER_NODES; i++)
    if (is_current(w, &w->nodes[i])) return false;
  return w->own.is_primary && now_ms - w->own_ms >= RESTORE_WAIT_MS;
}

/* True if the node answers at another address, without its later epoch. One that already did so while the router's
 * primary was working is only a copy. */
static bool has_returned(const struct restore_watch *w, const struct node_claim *node, uint64_t epoch) {
  for (const struct sighting *s = w->nodes; node->id && s < w->nodes + ROUTER_NODES; s++)
    if (s->answers && !s->coexisted && s->said.id == node->id && same_cluster(&s->said, node) && s->said.epoch <= epoch)
      return true;
  return false;
}

/* Any node of a later epoch that is merely silent may be the primary by now. */
static bool later_epochs_are_gone(const struct restore_watch *w, const struct sighting *found) {
  for (size_t i = 0; i < ROUTER_NODES; i++) {
    const struct node_claim *node = last_claim(w, i);
    if (!same_cluster(node, &found->said) || node->epoch <= found->said.epoch) continue;
    if (!(found->removed >> i & 1) && !has_returned(w, node, found->said.epoch)) return false;
  }
  return true;
}

bool restore_detected(const struct restore_watch *w, size_t node, uint64_t now_ms) {
  const struct sighting *found = &w->nodes[node], *successor = &w->nodes[w->own_node];
  if (!restore_own_is_gone(w, now_ms)) return false;
  if (found->accepted) return true;
  /* Silence proves little, because the cluster may only be cut off. But the last primary cannot return while another
   * cluster, or an earlier state of its own, answers at its address. */
  if (successor->answers && same_cluster(&successor->said, &found->said)) return true;
  /* A primary that was promoted by hand during a partition works without the lease, which its predecessor may keep. */
  if (same_cluster(&found->said, &w->own))
    return (found->said.has_lease && w->own.has_lease) || later_epochs_are_gone(w, found);
  for (const struct sighting *s = w->nodes; s < w->nodes + ROUTER_NODES; s++)
    if ((s->coexisted && same_cluster(&s->said, &found->said)) || (s->answers && same_cluster(&s->said, &w->own)))
      return false;
  return true;
}

static bool may_be_accepted(const struct restore_watch *w, const struct sighting *s, bool of_own_cluster) {
  return s->answers && s->said.is_primary && same_cluster(&s->said, &w->own) == of_own_cluster;
}

const char *restore_accept(struct restore_watch *w, uint64_t now_ms) {
  if (!restore_own_is_gone(w, now_ms)) return "the router has not lost its cluster and epoch";
  struct sighting *const end = w->nodes + ROUTER_NODES, *chosen = NULL;
  bool of_own_cluster = false;
  for (const struct sighting *s = w->nodes; s < end; s++) of_own_cluster |= may_be_accepted(w, s, true);
  for (struct sighting *s = w->nodes; s < end; s++) {
    if (!may_be_accepted(w, s, of_own_cluster)) continue;
    /* The router can know one node by several addresses. */
    if (chosen && (!same_cluster(&s->said, &chosen->said) || s->said.epoch != chosen->said.epoch))
      return "several primaries answer; stop all but one";
    chosen = s;
  }
  if (!chosen) return "no primary answers";
  chosen->accepted = true;
  return NULL;
}
