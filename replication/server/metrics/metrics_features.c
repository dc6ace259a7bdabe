/* The metrics of regions, lag limits, and the features that have their own status file and field tables. */
#include "replication/server/metrics/exposition.h"
#include "replication/server/status/membership_json.h"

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

static void shard_sample(struct exposition *x, const void *shard, uint64_t value) {
  const dw_shard *s = shard;
  if (!s->removed) expose_sample(x, value, ",peer_shard=\"%s\"", expose_label(s->name).text);
}

static void shard_metrics(struct exposition *x, const struct shard_status *all) {
  const dw_shard_status *own = &all->own;
  expose_family(x, "shard_info", METRIC_GAUGE, "Always 1. The labels name this node's shard and its deployment.");
  expose_sample(x, 1, ",shard=\"%s\",deployment=\"%s\"", expose_label(own->name).text, own->deployment);
  expose_family(x, "shard_slots", METRIC_GAUGE,
                "Slots whose keys this shard has, by state: served, importing, retained or garbage.");
  expose_sample(x, own->served_slots, ",state=\"served\"");
  expose_sample(x, own->importing_slots, ",state=\"importing\"");
  expose_sample(x, own->retained_slots, ",state=\"retained\"");
  expose_sample(x, own->garbage_slots, ",state=\"garbage\"");
  expose_fields(x, shard_fields, own);
  expose_fields(x, shard_move_fields, own);
  expose_each(x, shard_peer_fields, all->at, all->count, sizeof *all->at, shard_sample);
  expose_family(x, "shard_peer_differs", METRIC_GAUGE,
                "1 if the shard's users, policies, residency rules or functions differ from this node's.");
  for (size_t i = 0; i < all->count; i++) shard_sample(x, &all->at[i], all->at[i].differences != 0);
}

void feature_metrics(struct exposition *x) {
  const struct status_epochs *e = &x->v->epochs;
  expose_each(x, consumer_fields, e->consumers.at, e->consumers.count, sizeof *e->consumers.at, consumer_sample);
  expose_fields(x, policy_fields, &e->policies);
  expose_fields(x, residency_fields, &e->residency);
  expose_fields(x, migration_fields, &e->migration);
  if (e->links.known) link_metrics(x, &e->links);
  if (!e->prepared.unknown) expose_fields(x, prepared_fields, &e->prepared);
  expose_fields(x, erasure_fields, &e->erasures);
  if (e->shard.count) shard_metrics(x, &e->shard);
}

static void region_sample(struct exposition *x, const dw_region_info *r, uint32_t value) {
  expose_sample(x, value, ",voter_region=\"%s\"", expose_label(r->name).text);
}

void region_metrics(struct exposition *x) {
  const dw_regions *all = &x->v->epochs.facts.regions;
  const dw_region_info *end = all->region + all->count;
  expose_gauge(x, "ack_regions", x->v->epochs.membership.ack_regions,
               "Number of other regions that a sync write must reach (the cluster setting ack-regions).");
  expose_family(x, "region_protection", METRIC_GAUGE,
                "1 for the current protection against the loss of a region: off, full, reduced or unknown.");
  for (dw_protection p = DW_PROTECTION_OFF; p <= DW_PROTECTION_UNKNOWN; p++)
    expose_sample(x, p == all->protection, ",state=\"%s\"", status_protection(p));
  expose_gauge(x, "region_blocked", all->blocked != 0,
               "1 while sync writes fail on this primary because too few regions are connected.");
  if (!all->count) return;
  expose_family(x, "region_voters", METRIC_GAUGE, "Number of voters in the region.");
  for (const dw_region_info *r = all->region; r < end; r++) region_sample(x, r, r->voters);
  expose_family(x, "region_connected_voters", METRIC_GAUGE,
                "Number of the region's voters that are connected to this primary, including itself. 0 on a follower.");
  for (const dw_region_info *r = all->region; r < end; r++) region_sample(x, r, r->connected);
  expose_family(x, "region_in_sync", METRIC_GAUGE,
                "1 if the region's voters count for writes and can be promoted. 0 if the cluster has continued without "
                "the region, or if the protection is unknown.");
  for (const dw_region_info *r = all->region; r < end; r++) region_sample(x, r, r->in_sync != 0);
}

void max_lag_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  const dw_membership *m = &x->v->epochs.membership;
  expose_seconds(x, "max_lag_seconds", membership_max_lag_ms(m, s->node_id),
                 "This member's own lag limit (max-lag), or 0 if it has none.");
  if (s->follower_count)
    expose_family(x, "follower_max_lag_seconds", METRIC_SECONDS,
                  "The follower's own lag limit (max-lag), or 0 if it has none.");
  for (uint32_t k = 0; k < s->follower_count && k < DW_STATUS_MAX_FOLLOWERS; k++)
    expose_sample(x, membership_max_lag_ms(m, s->followers[k].node_id), FOLLOWER_LABEL,
                  (unsigned long long)s->followers[k].node_id);
}
