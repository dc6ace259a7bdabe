/* See progress.h. */
#include "engine/erasure/progress.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "wal/base/minmax.h"

#define READER_LIMIT_MS 86400000ull    /* unless retain_ms is longer */
#define READER_GRACE_MS 60000u         /* for an active reader, if something else has used up the limit */
#define FORGET_GRACE_NS 10000000000ull /* for `dabbawal forget` to reach the primary, which then names the node */

void erasure_set_reason(struct erasure_reason *reason, const char *format, ...) {
  va_list args;
  va_start(args, format);
  vsnprintf(reason->text, sizeof reason->text, format, args);
  va_end(args);
}

static bool cluster_is_behind(const struct erasure *r, const struct erasure_facts *f, enum erasure_stage stage,
                              struct erasure_reason *reason) {
  for (size_t i = 0; r->linked && i < f->cluster_count; i++) {
    const enum erasure_stage reached = erasure_peer_stage(r, f->clusters[i].id);
    /* If it has this cluster's own erasure, then there is a way to it after all. */
    if (reached >= stage || (f->clusters[i].unreachable && (r->remote || reached == ERASURE_RECEIVED))) continue;
    erasure_set_reason(reason, "the cluster %s to confirm that it has %s; this needs a link in each direction%s",
                       f->clusters[i].name, stage == ERASURE_PURGED ? "purged its files" : "deleted the keys",
                       reached == ERASURE_RECEIVED && (r->earlier_peers || r->purged_ms)
                           ? ", and an upgrade if that cluster runs an older release"
                           : "");
    return true;
  }
  return false;
}

static bool node_is_behind(const struct erasure *r, const struct erasure_facts *f, struct erasure_reason *reason) {
  if (f->purged_lsn < r->cleaned_lsn) {
    erasure_set_reason(reason, "%s", f->purging.text[0] ? f->purging.text : "the purge of its files");
    return true;
  }
  for (size_t i = 0; i < f->node_count; i++) {
    const struct erasure_node *node = &f->nodes[i];
    if (node->purged_lsn >= r->cleaned_lsn) continue;
    erasure_set_reason(reason,
                       "node %" PRIu64 " (%s) to purge its files; ask that node for details. If its disk is destroyed, "
                       "remove or forget it. If it is no member and now follows another node, forget it here",
                       node->id, node->address);
    return true;
  }
  if (!f->unknown_peer[0]) return false;
  erasure_set_reason(reason, "the node at %s to respond. If its disk is destroyed, take it out of --peers",
                     f->unknown_peer);
  return true;
}

enum erasure_action erasure_next(const struct erasure *r, const struct erasure_facts *f,
                                 struct erasure_reason *reason) {
  /* A cluster that was away for so long gets a snapshot, and does not send its old writes. */
  const bool overdue = f->now_ms > r->recorded_ms && f->now_ms - r->recorded_ms > DW_MAX_ABSENCE_MS;
  erasure_set_reason(reason, "the primary to record the progress");
  if (r->stage == ERASURE_PURGED) return cluster_is_behind(r, f, ERASURE_PURGED, reason) ? ERASURE_WAIT : ERASURE_CLOSE;
  if (r->stage == ERASURE_CLEANED) {
    if (node_is_behind(r, f, reason)) return ERASURE_WAIT;
    if (f->archived_lsn >= r->recorded_lsn) return ERASURE_MARK_PURGED;
    erasure_set_reason(reason, "the archive to store the record of the erasure");
    return ERASURE_WAIT;
  }
  if (r->stage == ERASURE_DELETED && !overdue && cluster_is_behind(r, f, ERASURE_DELETED, reason)) return ERASURE_WAIT;
  erasure_set_reason(reason, "%s",
                     f->cleaning.text[0] ? f->cleaning.text : "the primary to delete the records that hold the keys");
  return r->stage == ERASURE_RECEIVED ? ERASURE_DELETE : ERASURE_CLEAN;
}

bool erasure_lacks_node(const struct erasure *r, const struct roster_node *node) {
  if (r->stage < ERASURE_CLEANED) return node->forgotten;
  return node->purged_lsn < r->cleaned_lsn && (node->forgotten || r->cleaned_lsn <= node->returned_lsn);
}

bool erasure_answers_for(const struct roster_node *node, enum node_contact contact, bool followed,
                         const struct roster *logged, uint64_t wall_ns) {
  if (contact != CONTACT_NONE) return contact == CONTACT_FOLLOWS;
  if (!logged->count) return followed && !node->forgotten;
  const struct roster_node *listed = roster_find(logged, node->id);
  if (node->forgotten) return !listed && wall_ns - node->wall_ns < FORGET_GRACE_NS;
  if (!listed) return true;
  return listed->forgotten ? listed->wall_ns < node->wall_ns : followed;
}

/* The positions of nodes are saved only now and then, so the one that is furthest behind is most likely the cause. */
static bool follower_needs_log(const struct log_readers *r, dw_lsn cleaned_lsn, dw_lsn end_lsn,
                               struct erasure_reason *reason) {
  const struct erasure_node *slowest = NULL;
  for (size_t i = 0; i < r->follower_count; i++) {
    const struct erasure_node *node = &r->followers[i];
    if (!node->expected || node->purged_lsn >= cleaned_lsn || node->applied_lsn > end_lsn) continue;
    if (!slowest || node->applied_lsn < slowest->applied_lsn) slowest = node;
  }
  if (slowest)
    erasure_set_reason(reason, "node %" PRIu64 " (%s), which still needs the old log", slowest->id, slowest->address);
  return slowest != NULL;
}

static bool reader_needs_log(const struct log_readers *r, dw_lsn end_lsn, struct erasure_reason *reason) {
  const uint64_t limit_ms = greatest(r->retain_ms, (uint64_t)READER_LIMIT_MS);
  if (r->open_ms >= limit_ms && r->waited_ms >= READER_GRACE_MS) return false;
  const uint64_t hours = (limit_ms - least(r->open_ms, limit_ms)) / 3600000u + 1;
  if (r->consumer && r->consumer_lsn < end_lsn)
    erasure_set_reason(reason,
                       "the consumer %s to acknowledge LSN %" PRIu64 ", or to be removed. It loses the old log within "
                       "%" PRIu64 " h",
                       r->consumer, end_lsn, hours);
  else if (r->feed_lsn < end_lsn)
    erasure_set_reason(reason,
                       "a change feed or a link to read the log up to LSN %" PRIu64
                       ". It loses the old log within %" PRIu64 " h",
                       end_lsn, hours);
  else
    return false;
  return true;
}

/* A consumer also holds up the purges of the followers, so it is named first. */
bool erasure_log_is_needed(const struct log_readers *r, dw_lsn cleaned_lsn, dw_lsn end_lsn,
                           struct erasure_reason *reason) {
  return reader_needs_log(r, end_lsn, reason) || follower_needs_log(r, cleaned_lsn, end_lsn, reason);
}

static void join_groups(struct unchecked_group *to, struct unchecked_group from) {
  to->checked_lsn = to->last_lsn ? least(to->checked_lsn, from.checked_lsn) : from.checked_lsn;
  to->last_lsn = greatest(to->last_lsn, from.last_lsn);
}

void unchecked_writes_add(struct unchecked_writes *u, uint64_t epoch, dw_lsn lsn, dw_lsn checked_lsn) {
  if (u->epoch != epoch) *u = (struct unchecked_writes){.epoch = epoch};
  join_groups(&u->recent, (struct unchecked_group){lsn, checked_lsn});
}

dw_lsn unchecked_writes_end_pass(struct unchecked_writes *u, uint64_t epoch, dw_lsn seen_lsn) {
  struct unchecked_group missed = {0, UINT64_MAX};
  if (u->epoch != epoch) return UINT64_MAX;
  if (u->earlier.last_lsn > seen_lsn) join_groups(&missed, u->earlier);
  if (u->recent.last_lsn > seen_lsn) join_groups(&missed, u->recent);
  *u = (struct unchecked_writes){.epoch = epoch, .earlier = missed};
  return missed.checked_lsn;
}
