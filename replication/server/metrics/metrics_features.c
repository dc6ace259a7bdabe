/* The metrics of the features that have their own status file and field tables. */
#include "replication/server/metrics/exposition.h"

static void consumer_sample(struct exposition *x, const void *consumer, uint64_t value) {
  const dw_consumer *c = consumer;
  expose_sample(x, value, ",consumer=\"%s\"", expose_label(c->name).text);
}

static void link_sample(struct exposition *x, const void *link, uint64_t value) {
  const struct link_summary *l = link;
  if (l->state != DW_LINK_STANDBY) expose_sample(x, value, ",link=\"%s\"", expose_label(l->name).text);
}

static void link_metrics(struct exposition *x, const struct link_status *all) {
  expose_fields(x, merge_fields, &all->merge);
  if (!all->count) return;
  expose_family(x, "link_state", METRIC_GAUGE, "1 for the current state of the link. It is standby on a follower.");
  for (const struct link_summary *l = all->at; l < all->at + all->count; l++)
    for (dw_link_state state = DW_LINK_STANDBY; state <= DW_LINK_STOPPED; state++)
      expose_sample(x, state == l->state, ",link=\"%s\",state=\"%s\"", expose_label(l->name).text,
                    dw_link_state_name(state));
  expose_each(x, link_fields, all->at, all->count, sizeof *all->at, link_sample);
}

void feature_metrics(struct exposition *x) {
  const struct status_epochs *e = &x->v->epochs;
  expose_each(x, consumer_fields, e->consumers.at, e->consumers.count, sizeof *e->consumers.at, consumer_sample);
  expose_fields(x, policy_fields, &e->policies);
  expose_fields(x, residency_fields, &e->residency);
  if (e->links.known) link_metrics(x, &e->links);
  if (!e->prepared.unknown) expose_fields(x, prepared_fields, &e->prepared);
  expose_fields(x, erasure_fields, &e->erasures);
}
