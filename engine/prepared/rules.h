/* What each step of two-phase commit does to a transaction's record. Pure. */
#ifndef DW_ENGINE_PREPARED_RULES_H
#define DW_ENGINE_PREPARED_RULES_H

#include "engine/prepared/prepared.h"
#include "engine/prepared/record.h"

struct prepared_context {
  struct hash128 cluster;
  uint64_t now_ms;    /* cluster time, which never decreases along the log */
  uint64_t gap_ms;    /* before this time, steps may have been taken that the log lacks; 0 if there is no such time */
  uint64_t gap_epoch; /* as in dw_history */
};

/* In both functions, *r is the stored record or all zero, and becomes the record to store. */
int rules_prepare(const struct prepared_context *, const dw_token *id, const dw_prepare_options *,
                  struct prepared_record *r);
/* Sets the step's result. Sets *changed if the record must be stored. */
int rules_step(const struct prepared_context *, struct prepared_step *, struct prepared_record *r, bool *changed);

/* Returns true if the transaction began before a gap or a restore, so that steps of it may be lost. */
bool rules_predates_gap(const struct prepared_context *, const dw_token *id, const struct prepared_record *);
/* Returns true if, for that reason, this cluster must not finish the transaction by itself. */
bool rules_is_restored(const struct prepared_context *, const struct prepared_record *);
/* Returns true if an outcome may be deleted. */
bool rules_outcome_expired(uint64_t now_ms, const dw_token *id, const struct prepared_record *);

#endif
