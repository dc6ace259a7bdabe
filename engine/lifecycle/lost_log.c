/* See lost_log.h. */
#include "engine/lifecycle/lost_log.h"

#include <stdlib.h>

#include "engine/core/internal.h"
#include "engine/lifecycle/open.h"
#include "wal/base/status.h"
#include "wal/salvage.h"

struct search {
  dw_lsn after;
  bool found;
};

static int see_block(void *arg, const char *path, uint64_t offset, const struct wal_block *b) {
  struct search *s = arg;
  (void)path, (void)offset;
  s->found |= block_last_lsn(&b->h) > s->after;
  return s->found;
}

static bool store_has_all(dw_engine *e, const char *log, const struct wal_pos *store) {
  struct search s = {.after = store->lsn};
  dw_lsn missing;
  bool exists = true;
  if (wal_exists(e->env, log, &exists)) return false;
  if (!exists) return true;
  return wal_salvage(e->env, log, &(struct wal_inspect){.on_block = see_block, .arg = &s}, &missing) == DW_OK &&
         !s.found;
}

/* After a crash in between, the directory is still declared and has no log, so the next open repeats this. */
int lost_log_replace(dw_engine *e, const struct wal_pos *store, struct wal_recovery *rec) {
  const struct dw_message why = dw_error_keep();
  char *log = path_generation(e->dir, "wal", e->node.generation);
  if (!log) return DW_NO_MEMORY;
  const bool declared = history_declared(e), replaces = declared && store_has_all(e, log, store);
  int rc = replaces ? env_remove_tree(e->env, log) : DW_CORRUPT;
  free(log);
  if (!declared)
    engine_log(e, DW_LOG_WARN,
               "if the log has lost its end and no other node has it, run 'dabbawal declare-copy DIR'. The node then "
               "starts with the data in its store, up to LSN %llu",
               (unsigned long long)store->lsn);
  if (!replaces) return dw_fail_again(rc, &why);
  if (rc == DW_OK) rc = engine_open_wal(e, &e->node, store, store, rec, &e->wal);
  if (rc == DW_OK)
    engine_log(e, DW_LOG_WARN, "the log has lost its end, and begins again after LSN %llu, where the store ends",
               (unsigned long long)store->lsn);
  return rc;
}
