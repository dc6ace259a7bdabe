/* The residency rules that are in effect on a node.
 *
 * Like the membership record, the rules take effect when they are appended to the log. A delayed follower can pass on
 * log that it has not applied, so it must already obey the rules in that log. The rules are kept in memory. Any thread
 * may call these functions, also with the engine's mutex, and only those that say so use the disk. */
#ifndef DW_ENGINE_RESIDENCY_RESIDENCY_H
#define DW_ENGINE_RESIDENCY_RESIDENCY_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/residency/residency_rules.h"

struct residency {
  pthread_mutex_t mu; /* guards `record`; no other lock is taken under it */
  dw_bytes record;
  atomic_uint rules;             /* the entries of `record` that are rules */
  atomic_uint_fast64_t changes;  /* increases whenever `record` is replaced */
  atomic_uint_fast64_t refusals; /* how often this node has refused to send data */
};

struct residency *engine_residency(dw_engine *);
/* Without rules, this is all that a sender pays. */
static inline bool residency_in_use(const struct residency *r) {
  return atomic_load_explicit(&r->rules, memory_order_acquire) != 0;
}

/* These three return DW_OK or DW_RESIDENCY, and count a refusal. residency_check_change does not count it. */
int residency_check(dw_engine *, const struct recipient *);
int residency_check_archive(dw_engine *, dw_bytes url);
/* `theirs` is a valid record. See residency_decide_forwarding. */
int residency_check_forwarding(dw_engine *, dw_bytes theirs, const char *cluster, dw_bytes prefix);
int residency_check_change(dw_engine *, const struct recipient *);

/* Appends the record to `out`, without the archives if `only_rules`. Errors: DW_NO_MEMORY. */
int residency_copy(dw_engine *, bool only_rules, struct buf *out);

/* Changes the record on a primary, and waits for the commit. It does not check the existing copies. Errors: those of
 * residency_record_change and dw_residency_set. */
int residency_write(dw_engine *, const dw_write_options *, const struct residency_entry *, bool remove);

#endif
