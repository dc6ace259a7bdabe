/* The state of the regions, for dw_regions_get, the log and the audit log. */
#include "replication/node/regions/regions_report.h"

#include <stdio.h>
#include <string.h>

#include "engine/policy/policies.h"
#include "replication/node/node.h"
#include "replication/stream/acks/ack_voters.h"
#include "replication/util/audit.h"

static uint32_t connected_in(const struct node *n, unsigned id) {
  const struct voter_set *set = &n->ids.voters.set[VOTERS_NEW];
  uint32_t count = set->self && set->self_region == id;
  for (size_t i = 0; i < n->quorum.count; i++) {
    const struct quorum_follower *f = &n->quorum.followers[i];
    count += f->sets >> VOTERS_NEW & 1 && f->region_of[VOTERS_NEW] == id && quorum_is_streaming(f);
  }
  return count;
}

/* A primary knows what it requires before the coordinator's record says so, but no follower can be promoted until then.
 */
static bool is_unknown(const struct node *n, const struct voter_set *within) {
  return within->all || (within->regions.since && n->role == DW_PRIMARY && !n->regions.sync.intact);
}

/* A follower's mode matters too, because it applies as soon as that follower is promoted. */
static bool all_voters_sync(const struct node *n) {
  const struct msg_members *list = &n->members.list;
  for (const struct msg_member *m = list->member; m < list->member + list->count; m++) {
    const struct member_entry *entry = member_record_by_id(n->membership.record, m->node_id);
    const bool weaker = (m->settings.mode && m->settings.mode != DW_SYNC) || m->formats.features & NODE_MODE_LOWERED;
    if (weaker && entry && entry->state == DW_MEMBER_VOTER && (m->priority || m->role == DW_PRIMARY)) return false;
  }
  return n->role != DW_PRIMARY || live_commit_defaults(engine_live_options(n->e)).mode == DW_SYNC;
}

/* A policy for the empty prefix sets the mode of ordinary writes, as the node's own mode does. */
static bool policy_weakens_all_writes(dw_engine *e) {
  struct policy_lookup lookup;
  if (!policies_in_use(e) || policy_lookup_begin(e, 0, &lookup) != DW_OK) return false;
  policy_lookup_key(&lookup, "", 0);
  policy_lookup_end(&lookup);
  return lookup.write.minimum.mode && lookup.write.minimum.mode != DW_SYNC;
}

static void judge_protection(struct node *n, const struct voter_set *within, dw_regions *out) {
  const uint32_t asked = n->ids.voters.set[VOTERS_NEW].regions.acks;
  if (!asked || is_unknown(n, within)) {
    out->protection = asked ? DW_PROTECTION_UNKNOWN : DW_PROTECTION_OFF;
    return;
  }
  const bool sync = all_voters_sync(n) && !(n->role == DW_PRIMARY && policy_weakens_all_writes(n->e));
  out->reason = within->regions.acks < asked      ? DW_REDUCED_OUT_OF_SYNC
                : !sync                           ? DW_REDUCED_NOT_SYNC
                : !health_survives_region_loss(n) ? DW_REDUCED_NO_FAILOVER
                                                  : DW_REDUCED_NONE;
  out->protection = out->reason ? DW_PROTECTION_REDUCED : DW_PROTECTION_FULL;
}

static void describe(struct node *n, dw_regions *out) {
  const struct voters *v = &n->ids.voters;
  const struct voter_set *set = &v->set[VOTERS_NEW], within = voters_within(set, regions_in_sync(n));
  const bool primary = n->role == DW_PRIMARY;
  judge_protection(n, &within, out);
  for (unsigned id = 1; id < REGION_IDS && out->count < DW_MAX_REGIONS; id++) {
    if (!set->in_region[id]) continue;
    dw_region_info *r = &out->region[out->count++];
    memcpy(r->name, v->region[id], sizeof r->name);
    r->voters = set->in_region[id];
    r->connected = primary ? connected_in(n, id) : 0;
    r->in_sync = within.in_region[id] && !within.all;
  }
  struct ack_marks marks;
  if (!primary || !set->regions.acks) return;
  quorum_boil(&n->quorum, &marks);
  out->blocked = marks.regions.state != REGIONS_ENOUGH;
}

static void log_changes(struct node *n, const dw_regions *now) {
  const struct region_list *recorded = &n->quorum.in_sync[LIST_RECORDED];
  struct region_names *logged = &n->regions.logged;
  char what[sizeof(struct region_text) + 120];
  if (n->role != DW_PRIMARY || recorded->kind != LIST_NAMED || region_names_equal(logged, &recorded->names)) return;
  *logged = recorded->names;
  const bool reduced = now->reason == DW_REDUCED_OUT_OF_SYNC;
  snprintf(what, sizeof what, "the regions in sync are now: %s%s", region_names_text(logged).text,
           reduced ? ". Protection is reduced: sync writes no longer wait for as many regions as ack-regions says"
                   : "");
  engine_log(n->e, reduced ? DW_LOG_WARN : DW_LOG_INFO, "%s", what);
  audit_record(atomic_load(&n->membership.audit),
               &(struct audit_event){.event = "regions", .via = "node", .what = what});
}

void regions_report(struct node *n) {
  dw_regions now = {0};
  if (n->membership.record) describe(n, &now);
  log_changes(n, &now);
  const bool has_quorum = n->membership.record && n->role == DW_PRIMARY &&
                          quorum_list_reached(&n->quorum, regions_in_sync(n), LEVEL_RECEIVED) != 0;
  pthread_mutex_lock(&n->regions.mu);
  n->regions.report = now;
  n->regions.has_quorum = has_quorum;
  pthread_mutex_unlock(&n->regions.mu);
}

bool regions_have_quorum(dw_engine *e) {
  struct node *n = engine_replication(e);
  if (!n) return false;
  pthread_mutex_lock(&n->regions.mu);
  const bool has = n->regions.has_quorum;
  pthread_mutex_unlock(&n->regions.mu);
  return has;
}

void regions_report_get(dw_engine *e, dw_regions *out) {
  struct node *n = engine_replication(e);
  memset(out, 0, sizeof *out);
  if (!n) return;
  pthread_mutex_lock(&n->regions.mu);
  *out = n->regions.report;
  pthread_mutex_unlock(&n->regions.mu);
}
