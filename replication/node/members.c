/* The cluster's members (members.h) in a node: renewed when somebody comes, goes or says something, told to those who
 * follow us, and kept for the status. */
#include <stdio.h>
#include <string.h>

#include "engine/role/known_nodes_run.h"
#include "engine/role/withhold.h"
#include "replication/membership/settings_mismatch.h"
#include "replication/membership/priority_flags.h"
#include "replication/node/departed.h"
#include "replication/node/node.h"
#include "replication/node/role/asker.h"

/* As the node was opened, whatever mode its writes have by now: engine/core/live_options.h. */
static void own_settings(const struct node *n, struct node_settings *s) {
  *s = (struct node_settings){.mode = (uint8_t)n->opt->mode, .acks = (uint8_t)n->opt->acks};
  s->peers = (uint8_t)asker_count(n);
}

void members_setup(struct node *n) {
  struct engine_identity id;
  struct msg_member self;
  engine_identity(n->e, &id);
  memset(&self, 0, sizeof self);
  self.node_id = id.node_id;
  self.role = (uint8_t)id.role;
  self.priority = engine_live_options(n->e)->priority;
  self.delayed = n->opt->apply_delay_ms != 0;
  snprintf(self.region, sizeof self.region, "%s", id.region);
  if (n->opt->client_address) snprintf(self.client, sizeof self.client, "%s", n->opt->client_address);
  if (n->opt->name) snprintf(self.name, sizeof self.name, "%s", n->opt->name);
  promote_own_address(n, self.listen);
  own_settings(n, &self.settings);
  members_init(&n->members, &self);
  n->expected_count = engine_known_expected(n->e, n->expected, EXPECTED_MAX);
  formats_pump(n);
  n->members_changed = true;
}

void members_note_told(struct node *n) {
  const struct msg_members *told = &n->members.told;
  for (const struct msg_member *m = told->member; m < told->member + told->count; m++) {
    engine_known_member(n->e, m->node_id, m->listen);
    if (m->formats.reads) formats_heard(n, m->node_id, &m->formats);
  }
}

void members_heard(struct node *n, const struct msg_members *m, uint64_t epoch, const char *upstream) {
  const struct msg_member *before = members_primary(&n->members.told), *primary = members_primary(m);
  const bool new_primary = primary && (!before || before->node_id != primary->node_id);
  peer_identity_members_heard(n, m);
  members_told(&n->members, m, upstream);
  if (new_primary)
    engine_log(n->e, DW_LOG_INFO, "the primary is %s (node %llu)",
               members_label(&n->members.told, primary->node_id).text, (unsigned long long)primary->node_id);
  members_note_told(n);
  for (const struct msg_member *one = n->members.told.member; one < n->members.told.member + m->count; one++)
    known_roster_set(n->e, one->node_id, one->listen, false);
  n->told_epoch = epoch;
  n->members_changed = n->settings_due = true;
}

/* ---- settings ----------------------------------------------------------------------------------- */

void members_careful(struct node *n, struct node_settings *all) {
  own_settings(n, all);
  engine_known_careful(n->e, all);
  const struct member_record *record = n->membership.record;
  if (!record) return;
  all->acks = record->acks;
  if (record->mode != DW_ASYNC) all->mode = record->mode;
}

/* For a promotion here, perhaps one that reaches nobody. Under a setting that asked for fewer acks writes may have been
 * acknowledged that this node lacks, until its log has, durably, the epoch in which it was told the new one. */
static void note_settings(struct node *n) {
  const struct msg_members *list = &n->members.list;
  struct engine_positions pos;
  bool open = false;
  n->settings_due = false;
  for (uint32_t i = 0; i < list->count; i++)
    if (list->member[i].node_id != n->members.self.node_id)
      open |= !engine_known_settings(n->e, list->member[i].node_id, &list->member[i].settings, false);
  if (!open) return;
  engine_positions(n->e, &pos);
  const bool taken =
      n->serve_blocked || !change_role_idle(n); /* a job cuts or replaces the log, or makes it a primary's */
  n->settings_due =
      n->role == DW_FOLLOWER && (taken || pos.tail.epoch < n->told_epoch || engine_replica_sync(n->e, NULL));
  for (uint32_t i = 0; i < list->count && !n->settings_due; i++)
    if (list->member[i].node_id != n->members.self.node_id)
      (void)engine_known_settings(n->e, list->member[i].node_id, &list->member[i].settings, true);
}

static void look_at_settings(struct node *n) {
  char text[SETTINGS_TEXT_BYTES];
  settings_differ(&n->members.list, n->membership.record, text);
  if (text[0] && strcmp(text, n->settings_said) != 0) {
    engine_log(n->e, DW_LOG_WARN,
               "the nodes of this cluster have different settings: %s. Use the same values on all nodes%s", text,
               n->membership.record ? "" : "; until then, promotions assume the lowest --acks");
    memcpy(n->settings_said, text, sizeof text);
  }
  pthread_mutex_lock(&n->report_mu);
  memcpy(n->settings_differ, text, sizeof text);
  pthread_mutex_unlock(&n->report_mu);
}

uint32_t dw_settings_differ(dw_engine *e, char *text, uint32_t cap) {
  CANCEL_GUARD;
  struct node *n = !e || engine_ours(e) ? NULL : engine_replication(e);
  if (!text) cap = 0;
  if (cap) text[0] = '\0';
  if (!n) return 0;
  pthread_mutex_lock(&n->report_mu);
  int length = snprintf(text, cap, "%s", n->settings_differ);
  pthread_mutex_unlock(&n->report_mu);
  return (uint32_t)length;
}

/* ---- the list ----------------------------------------------------------------------------------- */

static bool connected(const struct peer *p) {
  return p->conn && p->admitted && !p->guest && shipper_hello(p->ship) && shipper_hello(p->ship)->has_member;
}

static void note_priority(struct node *n) {
  const uint32_t priority = engine_live_options(n->e)->priority;
  if (priority == n->members.self.priority) return;
  n->members.self.priority = priority;
  n->members_changed = true;
  if (n->follow) follow_priority(n);
}

static void log_override(struct node *n) {
  const struct member_record *r = n->membership.record;
  if (!r || n->membership.logged_override || (!n->opt->peers && n->opt->acks == r->acks)) return;
  n->membership.logged_override = true;
  engine_log(n->e, DW_LOG_INFO,
             "the cluster's membership record overrides --peers and --acks, so these options have no effect; see "
             "'dabbawal member list'");
}

/* Nodes report their own options, and only when they connect. The record may override those at any time. */
static void apply_record(const struct node *n, struct msg_members *list) {
  const struct member_record *r = n->membership.record;
  for (struct msg_member *one = list->member; r && one < list->member + list->count; one++) {
    const struct member_entry *m = member_record_by_id(r, one->node_id);
    if (one->node_id == n->members.self.node_id)
      one->priority = engine_priority(n->e);
    else if (!m || m->state != DW_MEMBER_VOTER)
      one->priority = 0;
    else if (m->priority_set)
      one->priority = m->priority;
    if (!m || !m->region[0]) continue;
    memset(one->region, 0, sizeof one->region);
    snprintf(one->region, sizeof one->region, "%s", m->region);
  }
}

void members_pump(struct node *n, bool tick) {
  struct msg_members next;
  dw_role role = (dw_role)n->role;
  if (n->settings_due && tick) note_settings(n);
  if (tick) note_priority(n);
  if (n->members.self.role != role) formats_pump(n); /* a new primary's followers must not get its earlier flags */
  if (n->members_changed && withhold_is_suspended(n->e)) formats_pump(n); /* a new follower must not wait for a tick */
  const bool new_record = n->membership.listed_views != n->membership.views;
  if (!n->members_changed && !new_record && n->members.self.role == role) {
    if (tick) departed_tick(n);
    return;
  }
  n->members_changed = false;
  n->membership.listed_views = n->membership.views;
  log_override(n);
  members_begin(&n->members, role, &next);
  for (const struct peer *p = n->peers; p; p = p->next) {
    if (!connected(p)) continue;
    struct msg_member one;
    memcpy(&one, &shipper_hello(p->ship)->member, sizeof one); /* members are compared as bytes */
    one.priority = priority_reported(&one);
    members_add(&n->members, &next, &one, p->address);
  }
  apply_record(n, &next);
  bool changed = members_end(&n->members, &next);
  pthread_mutex_lock(&n->report_mu);
  n->members_report = n->members;
  pthread_mutex_unlock(&n->report_mu);
  if (changed || new_record) look_at_settings(n);
  if (changed) note_settings(n);
  departed_tell_all(n, changed);
}

void members_known_get(dw_engine *e, struct msg_members *out) {
  struct node *n = engine_replication(e);
  out->count = 0;
  if (!n) return;
  pthread_mutex_lock(&n->report_mu);
  *out = n->members_report.known;
  pthread_mutex_unlock(&n->report_mu);
}

void members_delayed(void *node, dw_status *s) {
  struct node *n = node;
  const struct msg_members *list = &n->members_report.list;
  pthread_mutex_lock(&n->report_mu);
  for (uint32_t i = 0; i < list->count && i < DW_STATUS_MAX_MEMBERS; i++)
    if (list->member[i].delayed && list->member[i].role == DW_FOLLOWER)
      s->delayed_nodes[s->delayed_count++] = list->member[i].node_id;
  pthread_mutex_unlock(&n->report_mu);
}

/* Any thread, with the report's lock: the status' own part is filled in already. */
void members_status(const struct members *m, dw_status *s) {
  const struct msg_members *list = &m->list;
  s->member_count = 0;
  for (uint32_t i = 0; i < list->count && i < DW_STATUS_MAX_MEMBERS; i++) {
    const struct msg_member *one = &list->member[i];
    dw_member *to = &s->members[s->member_count++];
    *to = (dw_member){.node_id = one->node_id, .role = (dw_role)one->role, .priority = one->priority};
    memcpy(to->client_address, one->client, sizeof to->client_address);
    memcpy(to->address, one->listen, sizeof to->address);
    memcpy(to->region, one->region, sizeof to->region);
  }
  const struct msg_member *primary = members_primary(list);
  if (s->role == DW_PRIMARY && s->fenced) primary = members_find(&m->known, s->promised_node);
  s->primary_node = primary ? primary->node_id : s->fenced ? s->promised_node : 0;
  snprintf(s->primary_client, sizeof s->primary_client, "%s", primary ? primary->client : "");
}
