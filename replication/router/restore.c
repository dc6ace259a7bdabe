/* See restore.h. */
#include "replication/router/restore.h"

#include <stdio.h>
#include <string.h>

static bool same_cluster(const struct sighting *a, const struct sighting *b) {
  return strcmp(a->cluster, b->cluster) == 0;
}

static bool is_current(const struct restore_watch *w, const struct sighting *s) {
  return s->answers && same_cluster(s, &w->own) && s->epoch >= w->own.epoch;
}

void restore_node_seen(struct restore_watch *w, size_t node, const char *cluster, uint64_t epoch, uint64_t now_ms) {
  struct sighting *s = &w->nodes[node];
  s->coexisted &= strcmp(s->cluster, cluster) == 0;
  snprintf(s->cluster, sizeof s->cluster, "%s", cluster);
  s->epoch = epoch;
  s->answers = true;
  s->coexisted |= is_current(w, &w->nodes[w->own_node]);
  if (is_current(w, s)) w->own_ms = now_ms;
}

void restore_primary_seen(struct restore_watch *w, size_t node, uint64_t now_ms) {
  w->own = w->nodes[node];
  w->own_node = node;
  w->own_ms = now_ms;
  for (size_t i = 0; i < ROUTER_NODES; i++) w->nodes[i].coexisted |= w->nodes[i].answers;
}

bool restore_own_is_gone(const struct restore_watch *w, uint64_t now_ms) {
  for (size_t i = 0; i < ROUTER_NODES; i++)
    if (is_current(w, &w->nodes[i])) return false;
  return w->own.answers && now_ms - w->own_ms >= RESTORE_WAIT_MS;
}

bool restore_detected(const struct restore_watch *w, size_t node, uint64_t now_ms) {
  const struct sighting *found = &w->nodes[node], *successor = &w->nodes[w->own_node];
  if (!restore_own_is_gone(w, now_ms)) return false;
  /* Silence proves little, because the cluster may only be cut off. But the last primary cannot return while another
   * cluster, or an earlier state of its own, answers at its address. */
  if (successor->answers && same_cluster(successor, found)) return true;
  if (same_cluster(found, &w->own)) return false;
  for (size_t i = 0; i < ROUTER_NODES; i++) {
    const struct sighting *s = &w->nodes[i];
    if ((s->coexisted && same_cluster(s, found)) || (s->answers && same_cluster(s, &w->own))) return false;
  }
  return true;
}
