/* Finds the cluster's nodes and their roles. Each node is asked for INFO REPLICATION on a connection of its own, so a
 * node that hangs delays no other probe. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/client/request.h"
#include "replication/router/router.h"
#include "replication/util/text.h"

#define PROBE_INTERVAL_MS 100u
#define SEARCH_INTERVAL_MS 20u /* while there is no primary */
#define PROBE_TIMEOUT_MS 2000u
#define FORGET_MS 600000u
#define PROBE_REPLY_BYTES (1u << 20)

static void probe_changed(void *);

static struct probe *add_node(struct router *r, const char *address) {
  size_t slot = r->v.node_count;
  for (size_t i = 0; i < r->v.node_count; i++) {
    if (!r->v.nodes[i].address[0]) slot = i;
    if (strcmp(r->v.nodes[i].address, address) != 0) continue;
    r->probes[i].named_ms = r->v.now_ms;
    r->v.nodes[i].removed = false;
    return &r->probes[i];
  }
  if (slot == ROUTER_NODES || address_check_peer(address)) return NULL;
  if (slot == r->v.node_count) r->v.node_count++;
  struct probe *p = &r->probes[slot];
  *p = (struct probe){.router = r, .wire = {.changed = probe_changed, .owner = p}, .named_ms = r->v.now_ms};
  snprintf(r->v.nodes[slot].address, ADDRESS_BYTES, "%s", address);
  return p;
}

static void add_named_nodes(struct router *r, dw_bytes info) {
  char address[ADDRESS_BYTES];
  if (node_info_text(info, "dw_primary", address, sizeof address)) add_node(r, address);
  for (unsigned i = 0; node_info_next_follower(info, &i, address);) add_node(r, address);
}

/* A router without --region cannot tell which of several regions it is in. */
static bool primary_is_near(const struct router *r) {
  if (r->opt.region[0]) return r->v.candidates[r->v.primary].local;
  const char *region = r->v.nodes[r->v.primary].region;
  for (size_t i = 0; i < r->v.node_count; i++)
    if (r->v.nodes[i].up && strcmp(r->v.nodes[i].region, region) != 0) return false;
  return true;
}

static bool may_ask_read_point(const struct router *r) {
  if (r->v.primary == NO_NODE || !r->v.nodes[r->v.primary].up || !r->v.nodes[r->v.primary].has_read_point) return false;
  return r->v.point.level == DEFAULT_READ_AUTO ? primary_is_near(r) : r->v.point.level == DEFAULT_READ_STRONG;
}

static void update_candidates(struct router *r) {
  for (size_t i = 0; i < r->v.node_count; i++) {
    const struct node_facts *n = &r->v.nodes[i];
    /* In another epoch, the same LSN can be a different write. */
    r->v.candidates[i].serves = n->up && !n->is_primary && !n->delayed && n->epoch == r->v.mark.epoch;
    r->v.candidates[i].local = r->opt.region[0] && strcmp(n->region, r->opt.region) == 0;
  }
  r->v.point.available = may_ask_read_point(r);
}

/* A node reads its LSN before its counter, so only the next probe's LSN is sure to include a change. */
static void note_policies(struct router *r, uint64_t changes, uint64_t log_end, bool new_primary) {
  const bool changed = new_primary || changes != r->policies.changes;
  if (changed || r->policies.just_changed) {
    r->policies.version++;
    r->policies.lsn = log_end;
  }
  r->policies.changes = changes;
  r->policies.just_changed = changed;
}

/* A node that is only down stays in the primary's list. One that follows another follower is never in it. */
static void note_removed_nodes(struct router *r, dw_bytes info) {
  const dw_bytes ids = node_info_value(info, "dw_node_ids");
  for (size_t i = 0; ids.size && i < r->v.node_count; i++) {
    struct node_facts *n = &r->v.nodes[i];
    const bool listed = node_info_has_id(ids, n->id);
    n->removed = !listed && (n->listed || n->removed) && !r->probes[i].seed;
    n->listed = listed;
  }
}

static void note_primary(struct router *r, int index, dw_bytes info, bool was_up) {
  const struct node_facts *n = &r->v.nodes[index];
  const bool same_epoch = r->v.primary != NO_NODE && n->epoch == r->v.mark.epoch;
  if (same_epoch && index != r->v.primary && primary_is_up(&r->v)) return;
  if (!same_epoch) {
    logger_line(r->log, DW_LOG_INFO, "the primary is %s, in epoch %llu", n->address, (unsigned long long)n->epoch);
    r->v.primary_changes += r->v.primary != NO_NODE;
    for (size_t i = 0; i < r->v.node_count; i++) {
      r->probes[i].goal_lsn = 0;
      r->v.nodes[i].listed = false; /* a new primary lists a node only once that has connected */
    }
  }
  if (!same_epoch || !was_up || index != r->v.primary) read_point_primary_found(&r->v.point, same_epoch);
  r->v.point.wanted |= r->v.point.waiting_since_ms != 0; /* reads that have stopped waiting do not ask */
  restore_primary_seen(&r->restore, (size_t)index, r->v.now_ms);
  r->v.primary = index;
  /* Some earlier releases report no process ID. For such a node, any failed probe counts as a restart. */
  const bool same_process = n->process ? n->process == r->primary_process : was_up;
  r->primary_term += !same_epoch || !same_process;
  r->primary_process = n->process;
  const uint64_t log_end = node_info_number(info, "master_repl_offset");
  r->id_time_offset_ms = node_info_time_offset(info, r->v.now_ms);
  r->token_reach_ms = node_info_number(info, "dw_token_reach_ms");
  epoch_starts_load(&r->epoch_starts, info);
  note_removed_nodes(r, info);
  mark_primary_seen(&r->v.mark, n->epoch, log_end, r->probes[index].acks);
  note_policies(r, node_info_number(info, "dw_policy_changes"), log_end, !same_epoch || !was_up);
}

static void forget_cluster(struct router *r) {
  clients_forget_cluster(r);
  for (size_t i = 0; i < r->v.node_count; i++) r->v.nodes[i].up = false; /* until each has answered again */
  r->cluster_id[0] = 0;
  r->v.mark.epoch = r->v.mark.lsn = 0;
  r->v.primary = NO_NODE;
}

/* Forgets the router's cluster if the node is the primary of one that has been restored in its place. */
static void follow_restore(struct router *r, size_t index, dw_bytes info) {
  char any[DW_CLUSTER_ID_BYTES] = "";
  struct node_claim said = {.epoch = node_info_number(info, "dw_epoch"),
                            .id = node_info_number(info, "dw_node_ids"),
                            .is_primary = node_info_standing(info, any, 0) == NODE_IS_PRIMARY,
                            .has_lease = node_info_number(info, "dw_has_lease")};
  node_info_text(info, "master_replid", said.cluster, sizeof said.cluster);
  restore_node_seen(&r->restore, index, &said, node_info_value(info, "dw_removed_ids"), r->v.now_ms);
  if (!restore_own_is_gone(&r->restore, r->v.now_ms)) return;
  add_named_nodes(r, info); /* the restored primary may have a new address */
  if (!said.is_primary || !restore_detected(&r->restore, index, r->v.now_ms)) return;
  logger_line(r->log, DW_LOG_WARN, "the cluster was restored or replaced; switching to the one at %s",
              r->v.nodes[index].address);
  forget_cluster(r);
  r->v.primary_changes++;
}

/* Otherwise the router's clients would see the probe in CLIENT LIST, and break it with CLIENT KILL. */
static void declare_probe(struct probe *p) {
  wire_command(&p->wire, "DW.ROUTED 0 PROBES");
  p->awaited++;
  p->declared = true;
}

static void complain(struct probe *p, const char *why) {
  struct router *r = p->router;
  if (strncmp(why, p->complaint, sizeof p->complaint - 1) != 0)
    logger_line(r->log, DW_LOG_WARN, "cannot use the node %s: %s", r->v.nodes[p - r->probes].address, why);
  snprintf(p->complaint, sizeof p->complaint, "%s", why);
}

/* Returns NULL, or the reason why the node cannot be used. */
static const char *take_info(struct probe *p, dw_bytes info) {
  struct router *r = p->router;
  const int index = (int)(p - r->probes);
  struct node_facts *n = &r->v.nodes[index];
  struct candidate *c = &r->v.candidates[index];
  const dw_bytes region = node_info_value(info, "dw_region");
  snprintf(n->region, sizeof n->region, "%.*s", (int)region.size, region.data ? (const char *)region.data : "");
  if (!region.data) return "it is not a dabbawal node that supports the router";
  text_printable(n->region);
  follow_restore(r, (size_t)index, info);
  const enum node_standing standing = node_info_standing(info, r->cluster_id, r->v.mark.epoch);
  n->is_primary = standing == NODE_IS_PRIMARY || standing == NODE_IS_REPLACED;
  const bool may_accept = r->restore.nodes[index].said.is_primary && restore_own_is_gone(&r->restore, r->v.now_ms);
  if (standing == NODE_IN_OTHER_CLUSTER)
    return may_accept ? "it has not joined this router's cluster; if its cluster has replaced that one, send the "
                        "router SIGUSR2"
                      : "it has not joined this router's cluster";
  if (standing == NODE_IS_REPLACED && index == r->v.primary) return "it has returned to an earlier epoch";
  const bool was_up = n->up;
  n->up = true;
  n->overloaded = node_info_number(info, "dw_overloaded");
  n->id = node_info_number(info, "dw_node_ids"); /* its own comes first */
  n->epoch = node_info_number(info, "dw_epoch");
  n->gap_epoch = node_info_number(info, "dw_gap_epoch");
  n->checks_gaps = node_info_number(info, "dw_id_time_ms"); /* one release added both */
  n->has_read_point = n->takes_listeners = n->has_scan_after = node_info_number(info, "dw_router_protocol") >= 2;
  n->takes_resumes = node_info_number(info, "dw_router_protocol") >= 3;
  n->reports_gaps = node_info_number(info, "dw_router_protocol") >= 4;
  n->takes_attempt = node_info_number(info, "dw_router_protocol") >= 6;
  n->tells_addresses = node_info_number(info, "dw_router_protocol") >= 7;
  n->process = node_info_number(info, "dw_process");
  n->event_classes = (uint32_t)node_info_number(info, "dw_event_classes");
  n->events_from = node_info_number(info, "dw_events_from");
  n->takes_groups = node_info_number(info, "dw_takes_groups");
  n->is_shard = node_info_value(info, "dw_shard_changes").data;
  n->shard_changes = node_info_number(info, "dw_shard_changes");
  n->applied_lsn = node_info_number(info, "dw_applied_lsn");
  n->delayed = node_info_number(info, "dw_apply_delay_ms");
  c->staleness_ms = node_info_number(info, "dw_staleness_ms");
  if (n->takes_listeners && !p->declared) declare_probe(p);
  if (standing == NODE_IS_PRIMARY) note_primary(r, index, info, was_up);
  event_setting_probed(r, index);
  c->lag_ms = n->applied_lsn >= p->goal_lsn ? 0 : r->v.now_ms - p->goal_ms;
  if (!c->lag_ms && r->v.primary != NO_NODE) {
    p->goal_lsn = r->v.nodes[r->v.primary].applied_lsn;
    p->goal_ms = r->v.now_ms;
  }
  balance_sample(c, r->now_us - p->sent_us);
  p->named_ms = r->v.now_ms;
  if (standing == NODE_IS_REPLACED && may_accept)
    complain(p, "it is the primary of an earlier epoch; if the later epoch was abandoned, send the router SIGUSR2");
  else
    p->complaint[0] = 0;
  add_named_nodes(r, info);
  update_candidates(r);
  return NULL;
}

/* `lsn` is negative if the node has given none. */
static void take_read_point(struct probe *p, long long lsn) {
  struct router *r = p->router;
  if (!r->v.point.in_flight || p->point_number != r->v.point.asked) return;
  if (lsn < 0) {
    read_point_failed(&r->v.point); /* the waiting reads ask again at the next tick */
    return;
  }
  read_point_answered(&r->v.point, (uint64_t)lsn);
  clients_wake_readers(r);
}

/* `answered`: the node works, but the router must not use it. */
static void probe_failed(struct probe *p, const char *why, bool answered) {
  struct router *r = p->router;
  struct node_facts *n = &r->v.nodes[p - r->probes];
  complain(p, why);
  if (p->points) take_read_point(p, -1);
  p->awaited = p->points = 0;
  p->declared = false;
  p->scan = (struct reply_scan){0};
  n->up = false;
  r->restore.nodes[p - r->probes].answers &= answered;
  wire_close(&p->wire);
  update_candidates(r);
}

static void probe_changed(void *arg) {
  struct probe *p = arg;
  p->has_news = p->router->probe_news = true;
}

static void read_replies(struct probe *p) {
  struct buf *in = &p->wire.in;
  const char *why = NULL;
  bool answered = false;
  struct scanned_reply reply;
  while (!why && in->len) {
    const int rc = reply_scan(&p->scan, &node_replies, in->data, in->len, &reply);
    if (rc == DW_WOULD_BLOCK && in->len < PROBE_REPLY_BYTES) break;
    const bool is_point = !rc && p->points && in->data[0] == ':';
    if (is_point) {
      if (!--p->points) take_read_point(p, strtoll((const char *)in->data + 1, NULL, 10));
      buf_consume(in, reply.size);
      continue;
    }
    if (rc || !(p->awaited || (p->points && in->data[0] == '-'))) {
      why = "it does not answer in the Redis protocol; --nodes takes the addresses of --resp";
      break;
    }
    char *text = (char *)in->data;
    text[reply.size - 2] = 0;
    p->awaited -= p->awaited > 0;
    if (text[0] == '-')
      why = strncmp(text, "-NOAUTH", 7) ? text + 1 : "it needs a login; give --user and --password-file";
    if (text[0] == '$') why = take_info(p, reply.text);
    answered = text[0] == '$';
    if (!why) buf_consume(in, reply.size);
  }
  if (!why) wire_flush(&p->wire);
  wire_read(&p->wire, true);
  if (why || p->wire.error[0]) probe_failed(p, why ? why : p->wire.error, why && answered);
}

unsigned members_dial(struct router *r, struct wire *w, const char *address) {
  wire_dial(w, r->transport, address, r->opt.node_tls);
  if (!r->opt.password) return 0;
  pthread_mutex_lock(r->shared_lock);
  const void *argv[] = {"AUTH", r->opt.user, r->opt.password};
  const size_t argl[] = {4, strlen(r->opt.user), strlen(r->opt.password)};
  w->out_of_memory |= resp_command_append(&w->out, 3, argv, argl) != DW_OK;
  pthread_mutex_unlock(r->shared_lock);
  return 1;
}

static void send_probe(struct probe *p, const char *address) {
  struct router *r = p->router;
  if (!p->wire.conn) p->awaited += members_dial(r, &p->wire, address);
  wire_command(&p->wire, "INFO replication");
  p->awaited++;
  p->sent_us = r->now_us;
  p->acks = r->v.mark.acks;
  read_replies(p);
}

void members_ask_read_point(struct router *r) {
  if (!read_point_ask(&r->v.point)) return;
  struct probe *p = &r->probes[r->v.primary];
  wire_command(&p->wire, "DW.READPOINT %llu", (unsigned long long)r->v.mark.epoch);
  p->points++;
  p->point_number = r->v.point.asked;
  wire_flush(&p->wire);
  if (p->wire.error[0]) probe_changed(p);
}

void members_run(struct router *r) {
  r->probe_news = false;
  for (size_t i = 0; i < r->v.node_count; i++) {
    if (r->probes[i].has_news) read_replies(&r->probes[i]);
    r->probes[i].has_news = false;
  }
  event_setting_run(r);
}

void members_accept_restore(struct router *r) {
  const char *why_not = restore_accept(&r->restore, r->v.now_ms);
  if (why_not)
    logger_line(r->log, DW_LOG_WARN, "ignored SIGUSR2: %s", why_not);
  else
    logger_line(r->log, DW_LOG_INFO, "got SIGUSR2; accepting the primary that answers");
}

/* While the cluster is silent, the router must remember which nodes could still be running in its last epoch. */
static bool may_forget(const struct router *r, size_t i) {
  const struct probe *p = &r->probes[i];
  return !p->seed && !r->v.nodes[i].up && (int)i != r->v.primary && r->v.now_ms - p->named_ms > FORGET_MS &&
         !restore_own_is_gone(&r->restore, r->v.now_ms);
}

static void forget_node(struct router *r, size_t i) {
  r->v.nodes[i] = (struct node_facts){0};
  r->v.candidates[i] = (struct candidate){0};
  r->restore.nodes[i] = (struct sighting){0};
}

void members_tick(struct router *r) {
  for (size_t i = 0; i < r->v.node_count; i++) {
    struct probe *p = &r->probes[i];
    struct node_facts *n = &r->v.nodes[i];
    const uint64_t age_ms = (r->now_us - p->sent_us) / 1000;
    if (!n->address[0]) continue;
    if (p->awaited) {
      if (age_ms > PROBE_TIMEOUT_MS) probe_failed(p, "it does not answer", false);
    } else if (may_forget(r, i)) {
      forget_node(r, i);
    } else if (age_ms >= (n->up && !primary_is_up(&r->v) ? SEARCH_INTERVAL_MS : PROBE_INTERVAL_MS)) {
      send_probe(p, n->address);
    }
  }
  event_setting_run(r);
}

void members_set_seeds(struct router *r, const char *addresses) {
  char address[ADDRESS_BYTES];
  for (size_t i = 0; i < r->v.node_count; i++) r->probes[i].seed = false;
  while (address_next(&addresses, address)) {
    struct probe *p = add_node(r, address);
    if (p) p->seed = true;
  }
}

void members_start(struct router *r) {
  r->v.primary = NO_NODE;
  members_set_seeds(r, r->opt.nodes);
}

void members_replace(struct router *r, const char *cluster_id) {
  forget_cluster(r);
  for (size_t i = 0; i < r->v.node_count; i++) {
    wire_close(&r->probes[i].wire);
    r->probes[i].has_news = false;
    forget_node(r, i);
  }
  r->restore = (struct restore_watch){0};
  snprintf(r->cluster_id, sizeof r->cluster_id, "%s", cluster_id);
  update_candidates(r);
}

void members_stop(struct router *r) {
  for (size_t i = 0; i < r->v.node_count; i++) wire_close(&r->probes[i].wire);
  event_setting_free(&r->event_setting);
}
