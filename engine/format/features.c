/* See features.h. */
#include "engine/format/features.h"

#include "engine/core/internal.h"
#include "engine/format/format_key.h"
#include "engine/role/known_nodes_run.h"
#include "wal/base/status.h"

uint32_t engine_features(const dw_engine *e) {
  return atomic_load_explicit(&e->features, memory_order_acquire);
}

uint32_t engine_supported_features(const dw_engine *e) {
  return e->supported_features;
}

int features_readable(uint32_t supported, uint32_t flags, const char *what) {
  const uint32_t missing = flags & BLOCK_FEATURES & ~supported;
  return missing ? feature_unsupported(what, block_feature_names(missing).text) : DW_OK;
}

static int check_this_node(const dw_engine *e, uint32_t feature) {
  if (!(feature & ~e->supported_features)) return DW_OK;
  return dw_fail(DW_UNSUPPORTED, "nothing was written: this node does not support the feature '%s'",
                 block_feature_names(feature).text);
}

static bool has_known_blocker(const struct upgrade_decision *d) {
  for (uint32_t i = 0; i < d->count; i++)
    if (d->node[i].holds && d->node[i].node_id) return true;
  return false;
}

static int check_nodes(dw_engine *e, uint32_t feature, bool only_known) {
  struct upgrade_decision decision;
  char blockers[UPGRADE_TEXT_BYTES];
  if (!(feature & ~engine_features(e))) return DW_OK;
  const int rc = check_this_node(e, feature);
  if (rc) return rc;
  known_check_feature(e, feature, &decision);
  if (decision.may || (only_known && !has_known_blocker(&decision))) return DW_OK;
  dw_fail(DW_UNSUPPORTED,
          "nothing was written: the feature '%s' can be enabled only when all nodes support it; waiting for %s",
          block_feature_names(feature).text, upgrade_describe_blockers(&decision, blockers));
  return dw_fail_reason(DW_UNSUPPORTED, REASON_NEEDS_ALL_NODES);
}

int features_check(dw_engine *e, uint32_t feature) {
  return check_nodes(e, feature, false);
}

int features_check_known(dw_engine *e, uint32_t feature) {
  return check_nodes(e, feature, true);
}

/* Until the enabling commit is applied, every commit that uses the feature enables it again. That is harmless, and it
 * means that no commit depends on one that may still be truncated. */
int features_require(dw_engine *e, dw_batch *b, uint32_t feature) {
  int rc = check_this_node(e, feature);
  if (rc) return rc;
  if (engine_format(e) < BATCH_NEWER_BLOCK)
    return dw_fail(DW_UNSUPPORTED, "nothing was written: the feature '%s' requires the upgrade to data format 2 first",
                   block_feature_names(feature).text);
  const uint32_t enable = feature & ~(engine_features(e) | b->features);
  if (enable) rc = format_key_put_features(b, atomic_load(&e->value_tag), enable);
  if (rc) return rc;
  b->features |= feature;
  if (b->kind == BATCH_PLAIN) b->kind = BATCH_NEWER;
  return DW_OK;
}
