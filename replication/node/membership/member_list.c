/* dw_member_list: the membership record, completed with what the members have reported about themselves. Without a
 * record, the members are this node and its `peers`. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/role/removed.h"
#include "replication/node/node.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

/* Copies of everything that the list is made from. */
struct sources {
  struct engine_identity id;
  struct member_record record;
  struct known_nodes stored;
  struct quorum_report peers;
  struct msg_member self;
  struct msg_members reported;
};

static void read_sources(dw_engine *e, struct sources *s) {
  struct node *n = engine_replication(e);
  engine_identity(e, &s->id);
  s->self = (struct msg_member){.node_id = s->id.node_id, .priority = engine_priority(e)};
  snprintf(s->self.region, sizeof s->self.region, "%s", s->id.region);
  if (!n) return;
  engine_known_nodes(e, &s->stored);
  quorum_report_get(e, &s->peers);
  pthread_mutex_lock(&n->report_mu);
  if (n->members_report.self.node_id) s->self = n->members_report.self;
  s->reported = n->members_report.known;
  pthread_mutex_unlock(&n->report_mu);
  if (daemon_hooks_advertise(e)) snprintf(s->self.listen, sizeof s->self.listen, "%s", daemon_hooks_advertise(e));
}

/* Returns the id of the node at `address`, or 0 if it is unknown. */
static uint64_t node_at(const struct sources *s, const char *address) {
  for (uint32_t i = 0; i < s->peers.count; i++)
    if (s->peers.peer[i].node_id && strcmp(s->peers.peer[i].address, address) == 0) return s->peers.peer[i].node_id;
  for (uint32_t i = 0; i < s->stored.count; i++)
    if (s->stored.node[i].peer && strcmp(s->stored.node[i].address, address) == 0) return s->stored.node[i].node_id;
  return strcmp(s->self.listen, address) == 0 ? s->id.node_id : 0;
}

static void identify(struct sources *s, dw_member_info *m, uint64_t node_id) {
  const struct known_node *stored = known_nodes_find(&s->stored, node_id);
  m->node_id = node_id;
  if (node_id == s->id.node_id)
    memcpy(m->incarnation, s->id.incarnation.b, sizeof m->incarnation);
  else if (stored)
    memcpy(m->incarnation, stored->incarnation.b, sizeof m->incarnation);
}

/* A node's own report is newer than the record, except for the values that an operator can set. */
static void add_reported(const struct sources *s, dw_member_info *m, bool priority_set) {
  const struct msg_member *r = m->node_id == s->id.node_id ? &s->self : members_find(&s->reported, m->node_id);
  if (!r) return;
  if (r->name[0]) memcpy(m->name, r->name, sizeof m->name);
  if (r->client[0]) memcpy(m->client_address, r->client, sizeof m->client_address);
  if (!m->region[0]) memcpy(m->region, r->region, sizeof m->region);
  if (!priority_set) m->priority = r->priority;
}

static void list_record(struct sources *s, dw_membership *out) {
  const struct member_record *r = &s->record;
  out->version = r->version;
  out->mode = (dw_mode)r->mode;
  out->acks = r->acks;
  out->ack_regions = r->regions.acks;
  out->on_region_loss = r->continues ? DW_REGION_LOSS_CONTINUE : DW_REGION_LOSS_WAIT;
  out->region_timeout_ms = member_record_region_timeout_ms(r);
  for (uint32_t i = 0; i < r->count && out->count <= DW_MAX_MEMBERS; i++) {
    const struct member_entry *from = &r->entry[i];
    if (from->state == DW_MEMBER_REMOVED && !(out->pending && from->was_member)) continue;
    dw_member_info *m = &out->member[out->count++];
    *m = (dw_member_info){.node_id = from->node_id,
                          .state = (dw_member_state)from->state,
                          .priority = from->priority,
                          .max_lag_ms = from->max_lag_ms};
    memcpy(m->incarnation, from->incarnation.b, sizeof m->incarnation);
    memcpy(m->name, from->name, sizeof m->name);
    memcpy(m->address, from->address, sizeof m->address);
    memcpy(m->client_address, from->client, sizeof m->client_address);
    memcpy(m->region, from->region, sizeof m->region);
    if (!m->node_id) identify(s, m, node_at(s, m->address));
    if (m->state != DW_MEMBER_REMOVED) add_reported(s, m, from->priority_set);
  }
}

static void list_peers(struct sources *s, const dw_options *opt, dw_membership *out) {
  const char *peers = opt->peers ? opt->peers : "";
  char address[ADDRESS_BYTES];
  dw_member_info *self = &out->member[out->count++];
  out->mode = opt->mode;
  out->acks = opt->acks;
  out->region_timeout_ms = REGION_TIMEOUT_MS;
  self->state = DW_MEMBER_VOTER;
  memcpy(self->address, s->self.listen, sizeof self->address);
  identify(s, self, s->id.node_id);
  add_reported(s, self, false);
  while (out->count < DW_MAX_MEMBERS && address_next(&peers, address)) {
    const bool own = opt->listen && strcmp(address, opt->listen) == 0;
    const uint64_t node_id = own ? s->id.node_id : node_at(s, address);
    dw_member_info *m = node_id == s->id.node_id ? self : &out->member[out->count++];
    m->state = DW_MEMBER_VOTER;
    snprintf(m->address, sizeof m->address, "%.*s", (int)sizeof m->address - 1, address);
    identify(s, m, node_id);
    add_reported(s, m, false);
  }
}

int dw_member_list(dw_engine *e, dw_membership *out) {
  CANCEL_GUARD;
  if (!e || !out) return dw_fail_null("dw_member_list", e ? "the output pointer" : "the engine");
  const int rc = engine_ours(e);
  if (rc) return rc;
  struct sources *s = calloc(1, sizeof *s);
  dw_lsn lsn = 0;
  if (!s) return dw_fail_nomem(sizeof *s);
  memset(out, 0, sizeof *out);
  out->removed = engine_removed(e);
  read_sources(e, s);
  if (engine_membership_get(e, &s->record, &lsn)) {
    out->pending = !engine_membership_committed(e, lsn);
    list_record(s, out);
  } else {
    list_peers(s, engine_options(e), out);
  }
  free(s);
  return DW_OK;
}
