/* Tracks unanswered writes for dw_drain. All functions require the engine's mutex. */
#ifndef DW_ENGINE_COMMIT_SUBMIT_DRAIN_H
#define DW_ENGINE_COMMIT_SUBMIT_DRAIN_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"

void drain_accepted(dw_engine *, struct write_request *);
/* Reports that `n` writes with numbers up to `number` were answered. Number 0 means that all of them are older than
 * any dw_drain that is waiting. */
REQUIRES_MU void drain_answered(dw_engine *, uint64_t number, size_t n);
/* Handles the result `rc` of wal_sync. */
REQUIRES_MU void commit_sync_finished(dw_engine *, int rc, struct request_list *done);

#endif
