/* Decides which large collections are orphans, and when the sweep looks for them. This module does no I/O.
 *
 * Deleting or overwriting a key leaves the records of its large collection behind. Writes do not read the value that
 * they replace, so nothing reports this. Instead, a pass over all owner records checks each one against its key. A pass
 * consists of steps, and starts only if something was written since the previous one began.
 *
 * Steps that delete follow each other at once, and grow with the rate of writes, so that the cleanup keeps up. Steps
 * that find only live collections are paced to about 2% of one CPU. */
#ifndef DW_ENGINE_EXPIRY_ORPHAN_POLICY_H
#define DW_ENGINE_EXPIRY_ORPHAN_POLICY_H

#include "engine/collections/collection.h"

/* Work is measured in records, and each KiB counts as one more record. */
#define ORPHAN_CHECK_WORK 8u /* for the lookup of an owner's key */

/* To initialize the struct, zero it and set min_work. */
struct orphan_plan {
  uint64_t min_work; /* the usual budget of a step */
  bool in_pass;
  bool deleting;     /* the last step deleted records, and did not finish the pass */
  dw_lsn pass_lsn;   /* the applied LSN when the latest pass began; 0 before the first one */
  uint64_t put;      /* the total work of all element puts when the last step began */
  uint64_t again_ns; /* the earliest next step */
};

struct orphan_step {
  uint64_t checked, deleted; /* the work spent on owners, and on the records of orphans */
  uint64_t took_ns;          /* the duration of the scan */
  bool ends_pass;
  bool skipped; /* an owner, which needs another pass even if nothing is written */
  bool disk_full;
};

/* Returns true if a key's stored value refers to the id. Also returns true for metadata that cannot be parsed, because
 * deleting its records would make a repair impossible. The expiry time is ignored: it depends on a clock. */
bool orphan_value_owns(uint64_t tag, const void *val, size_t n, struct slice id);

/* Returns the monotonic time of the next step, or UINT64_MAX if there is none until more is applied. */
uint64_t orphan_next(const struct orphan_plan *, dw_lsn applied);
/* Starts a step and returns its budget. `applied` must be read before the step's snapshot is taken. */
uint64_t orphan_begin_step(struct orphan_plan *, dw_lsn applied, uint64_t put);
/* Reports a step whose deletes are committed. A step that has failed is simply started again. */
void orphan_end_step(struct orphan_plan *, const struct orphan_step *, uint64_t now_ns);

#endif
