/* See prepared_status.h. */
#include "replication/server/status/prepared_status.h"

#include "engine/format/features.h"
#include "engine/txn/token_internal.h"
#include "replication/two_phase/resolver.h"

/* @rows prepared */
const struct field_spec prepared_fields[] = {
    {FIELD_AS("count", struct prepared_status, summary.count), METRIC_GAUGE, "prepared_transactions",
     "Prepared transactions, which hold locks until their decision."},
    /* @status prepared.restored (number): The prepared transactions that predate lost history, and need an operator. */
    {FIELD_AS("restored", struct prepared_status, summary.restored)},
    {FIELD_AS("oldest_ms", struct prepared_status, summary.oldest_ms), METRIC_SECONDS, "prepared_oldest_seconds",
     "Age of the oldest prepared transaction, or 0."},
    /* @status prepared.oldest_id (string): The id of the oldest prepared transaction, as the primary saw it within
     *   the last second, or empty. */
    {FIELD_AS("oldest_id", struct prepared_status, oldest_id.text)},
    {FIELD_AS("unconfirmed", struct prepared_status, summary.unconfirmed), METRIC_GAUGE, "prepared_unconfirmed",
     "Commits across clusters that wait for a confirmation."},
    {FIELD_AS("oldest_unconfirmed_ms", struct prepared_status, summary.oldest_unconfirmed_ms), METRIC_SECONDS,
     "prepared_oldest_unconfirmed_seconds", "Age of the oldest commit that waits for a confirmation, or 0."},
    {0}};

void prepared_status_get(dw_engine *e, struct prepared_status *out) {
  *out = (struct prepared_status){0};
  if (!(engine_features(e) & BLOCK_FEATURE_TWO_PHASE_COMMIT)) return;
  out->unknown = prepared_summary_get(e, &out->summary) != DW_OK;
  if (!out->summary.count) return;
  const dw_token oldest = two_phase_resolver_oldest(e);
  if (token_valid(&oldest)) out->oldest_id = prepared_id_text(&oldest);
}

/* @status prepared (object or null): The transactions of [two-phase commits](docs/guides/two-phase-commit.md). It is
 *   null if the node cannot read them. If there are hundreds, the numbers can be a few seconds old. */
bool prepared_status_json(cJSON *status, const struct prepared_status *p) {
  if (p->unknown) return json_null(status, "prepared");
  return json_fields(cJSON_AddObjectToObject(status, "prepared"), prepared_fields, p);
}
