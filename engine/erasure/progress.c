/* See progress.h. */
#include "engine/erasure/progress.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

void erasure_set_reason(struct erasure_reason *reason, const char *format, ...) {
  va_list args;
  va_start(args, format);
  vsnprintf(reason->text, sizeof reason->text, format, args);
  va_end(args);
}

static bool cluster_is_behind(const struct erasure *r, const struct erasure_facts *f, enum erasure_stage stage,
                              struct erasure_reason *reason) {
  for (size_t i = 0; r->linked && i < f->cluster_count; i++) {
    if (erasure_peer_stage(r, f->clusters[i].id) >= stage) continue;
    erasure_set_reason(reason, "the cluster %s to confirm that it has %s; this needs a link in each direction",
                       f->clusters[i].name, stage == ERASURE_PURGED ? "purged its files" : "deleted the keys");
    return true;
  }
  return false;
}

static bool node_is_behind(const struct erasure *r, const struct erasure_facts *f, struct erasure_reason *reason) {
  if (f->purged_lsn < r->cleaned_lsn) {
    erasure_set_reason(reason, "%s", f->purging.text[0] ? f->purging.text : "this node to purge its files");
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
  return false;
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

bool erasure_log_is_needed(const struct log_readers *r, dw_lsn cleaned_lsn, dw_lsn end_lsn,
                           struct erasure_reason *reason) {
  for (size_t i = 0; i < r->follower_count; i++) {
    const struct erasure_node *node = &r->followers[i];
    if (!node->expected || node->purged_lsn >= cleaned_lsn || node->applied_lsn > end_lsn) continue;
    erasure_set_reason(reason, "node %" PRIu64 " (%s), which still needs the old log", node->id, node->address);
    return true;
  }
  if (r->consumer && r->consumer_lsn < end_lsn)
    erasure_set_reason(reason, "the consumer %s to acknowledge LSN %" PRIu64 ", or to be removed", r->consumer,
                       end_lsn);
  else if (r->feed_lsn < end_lsn)
    erasure_set_reason(reason, "a change feed or a link to read the log up to LSN %" PRIu64, end_lsn);
  else
    return false;
  return true;
}
