/* Format 3: the log and the store carry a set of required features (BLOCK_FEATURE_* in wal/format.h).
 *
 * A feature is enabled by the first commit that uses it. That commit's block names the feature in its header, so a
 * node without the feature refuses the block before it can acknowledge it. The commit also adds the feature to the
 * store, so such a node cannot open the store or a checkpoint of it. */
#ifndef DW_ENGINE_FORMAT_FEATURES_H
#define DW_ENGINE_FORMAT_FEATURES_H

#include "engine/commit/batch.h"
#include "engine/core/commit_mutex.h"

/* Returns the features that the applied part of the log requires. Any thread; takes no lock. */
uint32_t engine_features(const dw_engine *);

/* Returns the features that this node supports. */
uint32_t engine_supported_features(const dw_engine *);

/* Returns DW_UNSUPPORTED if `flags`, such as a block's, require a feature that is not in `supported`. The message names
 * the feature, and begins with `what`, such as "the log". */
int features_readable(uint32_t supported, uint32_t flags, const char *what);

/* Returns DW_OK if `feature` is enabled, or if all nodes have reported that they support it. Otherwise returns
 * DW_UNSUPPORTED with a message that names a node. Does not block. Call it without the engine's mutex. */
WITHOUT_MU int features_check(dw_engine *, uint32_t feature);
/* The same for data that another cluster has already committed. It ignores the nodes that have never responded, such as
 * a primary that has failed, because all later data would have to wait for them. */
WITHOUT_MU int features_check_known(dw_engine *, uint32_t feature);

/* Starts the upgrade to format 2 for a forced change: no node can block it, and it commits without acknowledgements.
 * Does not block. Errors: those of engine_upgrade_async. */
int features_force_format_2(dw_engine *);

/* Upgrades a new cluster to format 2 while its primary opens, without waiting for followers. Errors: dw_write's. */
int features_upgrade_empty_log(dw_engine *);

/* Marks the batch as requiring `feature` (dw_batch.features). If the feature is not enabled yet, also adds the
 * operations that enable it. The cluster must be at format 2 or later. Does not check the other nodes. Errors:
 * DW_UNSUPPORTED, DW_NO_MEMORY; discard the batch after an error. */
int features_require(dw_engine *, dw_batch *, uint32_t feature);

#endif
