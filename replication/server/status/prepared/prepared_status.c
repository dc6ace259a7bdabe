/* See prepared_status.h. This file also has the findings about prepared transactions. */
#include "replication/server/status/prepared/prepared_status.h"

#include "engine/format/features.h"
#include "engine/prepared/record.h"
#include "engine/txn/token_internal.h"
#include "replication/server/status/findings.h"
#include "replication/server/status/status_fields.h"
#include "replication/two_phase/resolver.h"

#define OLD_MS 30000.0
#define OLD_UNCONFIRMED_MS 600000.0

void prepared_status_get(dw_engine *e, struct prepared_status *out) {
  *out = (struct prepared_status){0};
  if (!(engine_features(e) & BLOCK_FEATURE_TWO_PHASE_COMMIT)) return;
  out->unknown = prepared_summary_get(e, &out->summary) != DW_OK;
  if (out->summary.count) out->oldest = two_phase_resolver_oldest(e);
}

bool prepared_status_json(cJSON *status, const struct prepared_status *p) {
  const struct prepared_summary *s = &p->summary;
  if (p->unknown) return cJSON_AddNullToObject(status, "prepared") != NULL;
  cJSON *o = cJSON_AddObjectToObject(status, "prepared");
  return cJSON_AddNumberToObject(o, "count", (double)s->count) &&
         cJSON_AddNumberToObject(o, "restored", (double)s->restored) &&
         cJSON_AddNumberToObject(o, "oldest_ms", (double)s->oldest_ms) &&
         cJSON_AddStringToObject(o, "oldest_id", token_valid(&p->oldest) ? prepared_id_text(&p->oldest).text : "") &&
         cJSON_AddNumberToObject(o, "unconfirmed", (double)s->unconfirmed) &&
         cJSON_AddNumberToObject(o, "oldest_unconfirmed_ms", (double)s->oldest_unconfirmed_ms);
}

void findings_of_prepared(struct findings *all, const cJSON *status, const char *self) {
  const cJSON *p = field_object(status, "prepared");
  const double restored = field_number(p, "restored"), unconfirmed_ms = field_number(p, "oldest_unconfirmed_ms");
  const char *id = field_text(p, "oldest_id");
  struct finding *f;
  if (!field_is(status, "role", "primary")) return;
  if (restored > 0 || field_number(p, "oldest_ms") >= OLD_MS) {
    f = findings_add(all, "prepared-old", FINDING_WARNING, field_id(status, "node_id"),
                     "%s%s has been prepared for %s, and its keys stay locked",
                     *id ? "The transaction " : "A transaction", id, words_time(field_number(p, "oldest_ms")).text);
    sentences_add(
        f->advice, "%s",
        restored > 0
            ? "The cluster was restored, copied or promoted by force, so it may have lost decisions. Find "
              "out the outcomes from the other participants, and resolve the transactions"
            : "Check that this node can reach the cluster that decides it; the node's log has the "
              "reason. If that cluster has moved, prepare an empty transaction here with its new addresses, as "
              "docs/guides/two-phase-commit.md shows. Force an outcome only if you know the decision");
    COMMANDS_ADD(&f->commands, all->options, "prepared", "list", self);
  }
  if (unconfirmed_ms >= OLD_UNCONFIRMED_MS) {
    f = findings_add(all, "prepared-unconfirmed", FINDING_WARNING, field_id(status, "node_id"),
                     "A commit across clusters has waited for a confirmation for %s", words_time(unconfirmed_ms).text);
    sentences_add(f->advice, "Check that the participants can reach the cluster that decided it. Otherwise they also "
                             "cannot finish a transaction whose caller dies");
    COMMANDS_ADD(&f->commands, all->options, "prepared", "list", self);
  }
}
