/* What features, and other code that does not need the engine's layout (internal.h), may ask of the core. Any thread
 * may call these functions. engine.h has more, such as engine_env, engine_options and engine_role. */
#ifndef DW_ENGINE_CORE_ACCESS_H
#define DW_ENGINE_CORE_ACCESS_H

#include "engine/core/engine.h"
#include "engine/core/live_options.h"
#include "engine/modules/modules.h"

/* These values are constant while the engine is open. */
const char *engine_dir(const dw_engine *);
const char *engine_dir_name(const dw_engine *); /* as the program gave it, for messages */
const struct store_ops *engine_store_ops(const dw_engine *);
bool engine_has_threads(const dw_engine *);
bool engine_is_read_only(const dw_engine *);
struct handle_list *engine_holders(const dw_engine *); /* the open iterators, snapshots and transactions */

/* Returns the tag that marks value headers (value_header.h), or 0 before the upgrade to format 2. */
uint64_t engine_value_tag(const dw_engine *);

/* Returns the applied position. Data that is read afterwards includes everything up to it, and possibly more. */
dw_point engine_applied_point(const dw_engine *);
dw_lsn engine_applied_lsn(const dw_engine *); /* the same, and cheaper */

uint64_t engine_mono_ns(dw_engine *);
static inline bool engine_is_primary(dw_engine *e) {
  return engine_role(e) == DW_PRIMARY;
}
/* Returns the end of the log that this primary found when it opened or was promoted, or 0 on a follower. */
dw_lsn engine_inherited_lsn(const dw_engine *);
/* The flag is set while long work on the log or the store should end, because the engine closes or replaces them. */
const atomic_bool *engine_cancel_flag(const dw_engine *);
void engine_wake_maintenance(dw_engine *);
/* Like engine_wal, for the `install` function of a system record, which runs with the commit mutex held. */
struct wal *engine_wal_during_install(const dw_engine *);

/* ---- These take the commit mutex, so the caller must not hold it. ------------------------------------ */

WITHOUT_MU struct hash128 engine_cluster_id(dw_engine *); /* all zero on a follower that has not joined a cluster */
WITHOUT_MU uint32_t engine_generation(dw_engine *); /* of the log and the store; a bootstrap begins the next one */
WITHOUT_MU dw_lsn engine_commit_lsn(dw_engine *);
WITHOUT_MU dw_lsn engine_archived_lsn(dw_engine *);
WITHOUT_MU struct store_health engine_store_health(dw_engine *); /* from the last poll of the store */
/* Returns epoch_record_hash of the newest epoch that is not after `epoch`, or else of the oldest one. An `epoch` of 0
 * selects the newest. Returns 0 if there is none. */
WITHOUT_MU uint64_t engine_epoch_hash_upto(dw_engine *, uint64_t epoch);
/* Returns the last LSN of the epoch with this hash, UINT64_MAX if it is the newest, or 0 if the history lacks it. */
WITHOUT_MU dw_lsn engine_epoch_end(dw_engine *, uint64_t hash);
struct newest_epochs {
  uint64_t began_ms;              /* of the newest epoch, since the Unix epoch */
  dw_lsn restart, promotion, gap; /* the first LSN of the newest epoch of each kind, or 0 */
};
WITHOUT_MU struct newest_epochs engine_newest_epochs(dw_engine *, bool skips_last);
/* Says why a primary's sync writes have fewer copies than usual, as in "the cluster ...", or returns NULL. */
WITHOUT_MU const char *engine_weakness(dw_engine *);

/* Waits until the monotonic time. Returns false, at once, if the engine is stopping. */
WITHOUT_MU bool engine_sleep_until(dw_engine *, uint64_t until_ns);

/* Returns the log, and keeps a bootstrap from replacing it until engine_log_leave. Returns NULL if there is no log of
 * this generation, or if it is being replaced. */
WITHOUT_MU struct wal *engine_log_enter(dw_engine *, uint32_t generation);
WITHOUT_MU void engine_log_leave(dw_engine *);

/* Tells, without waiting, when all writes that were decided before some moment are applied. */
struct apply_barrier {
  dw_lsn lsn;
  uint32_t group; /* that was being decided at that moment, or 0 */
};
WITHOUT_MU struct apply_barrier engine_barrier_now(dw_engine *);
WITHOUT_MU bool engine_barrier_passed(dw_engine *, struct apply_barrier *);

#endif
