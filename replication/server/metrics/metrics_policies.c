/* The metrics of policies and residency rules. */
#include "replication/server/metrics/exposition.h"

void policy_metrics(struct exposition *x) {
  const struct policy_status *s = &x->v->epochs.policies;
  expose_gauge(x, "policies", s->count, "Policies for prefixes and users that this node has.");
  expose_gauge(x, "policies_unprotected", s->unprotected,
               "Write policies that the cluster's mode, acks or members no longer support.");
  expose_gauge(x, "policies_weakened", s->weakened,
               "Policies that allow weaker reads now, because this node is overloaded.");
  expose_counter(x, "policy_weakened_reads_total", s->weakened_reads,
                 "Reads that this node has run at a policy's weaker level, because it was overloaded.");
  expose_gauge(x, "residency_rules", x->v->epochs.residency.rules, "Residency rules that this node obeys.");
  expose_counter(x, "residency_refusals_total", x->v->epochs.residency.refusals,
                 "Times that this node has refused to send data because of a residency rule.");
}
