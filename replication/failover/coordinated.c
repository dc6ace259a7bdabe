/* See coordinated.h. */
#include "replication/failover/coordinated.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/delay.h"
#include "engine/commit/write.h"
#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"
#include "replication/failover/machine_node.h"
#include "replication/membership/members.h"
#include "replication/membership/uncounted_followers.h"
#include "replication/node/role/take_over.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define HANDOVER_MS 3000u
#define CONNECTING_MS 1000u
#define READY_LAG_MS 1000u /* a follower with more lag would block writes while it catches up */
#define LAST_WRITES_MS 2000u

static uint32_t count_addresses(const char *list) {
  uint32_t n = list != NULL;
  for (; list && *list; list++) n += *list == ',';
  return n;
}

/* A primary without peers would count the acknowledgements of any follower, and could not be promoted again. A node
 * that only joins needs none: it is not a candidate until a membership record gives it a vote. */
static int refuse_without_peers(void) {
  return dw_fail(DW_INVALID, "a primary with --coordinator needs --peers until the first 'dabbawal member' change. To "
                             "join an existing cluster, use dabbawal-follower");
}

/* A second start on a running node's directory would look like a restart to the coordinator. It would take the lease
 * away from that node before it finds the lock. */
static int refuse_if_open(const char *dir) {
  bool locked = false;
  char *path = path_join(dir, "LOCK");
  if (!path) return DW_NO_MEMORY;
  (void)env_posix()->ops->locked(env_posix(), path, &locked); /* opening the engine will report any error */
  if (locked) dw_fail(DW_LOCKED, "%s is locked by another process, or by another open handle in this process", path);
  free(path);
  return locked ? DW_LOCKED : DW_OK;
}

static const char *or_empty(const char *text) {
  return text ? text : "";
}

int coordinated_start(const dw_coordinator *c, const struct coordinated_node *n, struct failover_run **out) {
  const dw_options *opt = n->options;
  struct node_file node = {0};
  const int rc = refuse_if_open(n->dir);
  if (rc) return rc;
  /* Opening the engine will report any error in the file. */
  const int found = node_file_load_beside(env_posix(), n->dir, n->own_files, &node);
  if (opt->role == DW_PRIMARY && found == DW_NOT_FOUND && !opt->peers) return refuse_without_peers();
  struct failover_run_options o = {
      .url = c->url,
      .access = {.ca = c->ca, .cert = c->cert, .key = c->key, .user = c->user, .password_file = c->password_file},
      .cluster = c->cluster_name,
      .audit = n->audit,
      .has_data = found != DW_NOT_FOUND,
      .removed = node.removed,
      .own_epoch = node_epoch_begun(env_posix(), n->dir, &node),
      .voted_epoch = failover_stored_vote(&node),
      .own_cluster = node.cluster_id,
      .max_lag_ms = c->max_lag_ms,
      .on_primary = c->on_primary,
      .on_primary_arg = c->arg,
      .log = opt->log,
      .log_arg = opt->log_arg};
  text_clean(o.app_address, sizeof o.app_address, or_empty(c->app_address));
  o.machine = (struct failover_options){.node_id = opt->node_id,
                                        .region = or_empty(opt->region),
                                        .preferred_region = or_empty(c->preferred_region),
                                        .address = c->advertise ? c->advertise : opt->listen,
                                        .client_address = or_empty(opt->client_address),
                                        .peers = opt->peers,
                                        .priority = delay_priority(opt),
                                        .nodes = count_addresses(opt->peers) + 1,
                                        .acks = opt->acks,
                                        .first = opt->role == DW_PRIMARY && n->may_create,
                                        .wait_for_peers = n->wait_for_peers,
                                        .keep = c->keep != 0,
                                        .early = c->early != 0,
                                        .ttl_ns = c->lease_ttl_ms * NS_PER_MS,
                                        .renew_ns = c->renew_ms * NS_PER_MS,
                                        .poll_ns = c->poll_ms * NS_PER_MS,
                                        .candidate_wait_ns = c->candidate_wait_ms * NS_PER_MS,
                                        .cooldown_ns = c->cooldown_ms * NS_PER_MS,
                                        .missed_renewals = c->missed_renewals,
                                        .max_per_hour = c->max_per_hour};
  return failover_run_start(&o, out);
}

struct role_wait {
  const dw_coordinator *coordinator;
  uint64_t start_ns;
  bool timed_out;
};

static bool wait_ends(void *arg) {
  struct role_wait *w = arg;
  const dw_coordinator *c = w->coordinator;
  w->timed_out = c->wait_ms && (monotonic_ns() - w->start_ns) / NS_PER_MS >= c->wait_ms;
  return w->timed_out || (c->cancel && c->cancel(c->arg));
}

int coordinated_await_role(struct failover_run *run, const dw_coordinator *c, dw_options *opt,
                           char primary[FAILOVER_TEXT]) {
  struct role_wait w = {.coordinator = c, .start_ns = monotonic_ns()};
  if (failover_run_role(run, wait_ends, &w, &opt->role, primary)) {
    opt->stay_follower = 1;
    opt->primary = opt->role == DW_FOLLOWER && primary[0] ? primary : NULL;
    return DW_OK;
  }
  if (!w.timed_out) return dw_fail(DW_CLOSED, "the program cancelled the wait for a role");
  return dw_fail(DW_TIMEOUT,
                 "the coordinator %.200s gave this node no role within %llu ms; check that it is reachable and accepts "
                 "the login. The log has the details",
                 c->url, (unsigned long long)c->wait_ms);
}

int coordinated_attach(struct failover_run *run, const dw_options *opt, dw_engine *e, int rc) {
  if (rc == DW_OK && !engine_clustered(e) && opt->role == DW_PRIMARY) rc = refuse_without_peers();
  failover_run_attach(run, e, rc, rc ? dw_last_error() : "");
  return rc;
}

int coordinated_check_app_address(const char *text) {
  if (!text || (strlen(text) < DW_APP_ADDRESS_BYTES && text_is_utf8(text, strlen(text)))) return DW_OK;
  return dw_fail(DW_INVALID, "app_address must be UTF-8 text of at most %d bytes, without control characters",
                 DW_APP_ADDRESS_BYTES - 1);
}

/* ---- closing ---- */

struct handover {
  dw_engine *e;
  const struct client_port_caller *older;
  dw_log_fn log;
  void *log_arg;
  uint64_t until_ms;
  dw_status status; /* as of the last call of is_primary */
  struct uncounted uncounted;
  struct msg_members known;
};

static void say(const struct handover *h, dw_log_level level, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
static void say(const struct handover *h, dw_log_level level, const char *fmt, ...) {
  char line[700];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  h->log(h->log_arg, level, line);
}

static uint32_t left_ms(const struct handover *h) {
  const uint64_t now = monotonic_ms();
  return h->until_ms > now ? (uint32_t)(h->until_ms - now) : 0;
}

static bool is_primary(struct handover *h) {
  uncounted_get(h->e, &h->uncounted);
  return dw_status_get(h->e, &h->status) == DW_OK && h->status.role == DW_PRIMARY && !h->status.fenced;
}

static bool is_ready(const struct handover *h, uint64_t id) {
  const dw_status *s = &h->status;
  bool ready = false;
  for (uint32_t i = 0; i < s->follower_count && i < DW_STATUS_MAX_FOLLOWERS; i++)
    ready |= s->followers[i].node_id == id && s->followers[i].state == DW_PEER_STREAMING &&
             s->followers[i].lag_ms < READY_LAG_MS;
  return ready && !uncounted_has(&h->uncounted, id);
}

/* In a rolling restart, the followers may be connecting at this moment. */
static void await_ready(struct handover *h, const uint64_t *ids, uint32_t count) {
  for (const uint64_t until_ms = monotonic_ms() + CONNECTING_MS; count && monotonic_ms() < until_ms && is_primary(h);) {
    for (uint32_t i = 0; i < count; i++)
      if (is_ready(h, ids[i])) return;
    sleep_ms(10);
  }
}

static int ask(const struct handover *h, uint64_t id) {
  const struct msg_member *m = members_find(&h->known, id);
  const int rc = take_over_ask(h->e, id, left_ms(h));
  if (rc != DW_UNSUPPORTED || !h->older || !m || !m->client[0] || !left_ms(h)) return rc;
  return h->older->ask(h->older->arg, m->client, left_ms(h));
}

static void ask_in_turn(struct handover *h, struct failover_run *run) {
  uint64_t ids[FAILOVER_MEMBERS];
  const uint64_t start_ms = monotonic_ms();
  const uint32_t count = failover_run_heirs(run, ids);
  h->until_ms = monotonic_ms() + HANDOVER_MS;
  await_ready(h, ids, count);
  members_known_get(h->e, &h->known);
  for (uint32_t i = 0; i < count && left_ms(h) && is_primary(h); i++) {
    if (!is_ready(h, ids[i])) continue;
    const struct node_label name = members_label(&h->known, ids[i]);
    say(h, DW_LOG_INFO, "stopping: asking node %s to take over as primary", name.text);
    if (ask(h, ids[i]) == DW_OK) {
      say(h, DW_LOG_INFO, "stopping: node %s has taken over as primary, %llu ms after the request to stop", name.text,
          (unsigned long long)(monotonic_ms() - start_ms));
      return;
    }
    say(h, DW_LOG_WARN, "stopping: node %s has not taken over as primary: %s", name.text, dw_last_error());
  }
}

/* The follower that a failover promotes would drop the asynchronous writes that it lacks. */
static void await_last_writes(const struct handover *h) {
  const dw_write_options one = {.mode = DW_SYNC, .ack = DW_ACK_RECEIVED, .acks = 1, .timeout_ms = LAST_WRITES_MS};
  struct engine_positions pos;
  engine_positions(h->e, &pos);
  if (pos.tail.lsn && write_wait_at_close(h->e, pos.tail.lsn, &one) == DW_TIMEOUT)
    say(h, DW_LOG_WARN,
        "stopping: no follower has confirmed the last writes, so a failover may lose those that were asynchronous");
}

static bool has_candidate(const dw_status *s) {
  for (uint32_t i = 0; i < s->member_count && i < DW_STATUS_MAX_MEMBERS; i++)
    if (s->members[i].node_id != s->node_id && s->members[i].priority) return true;
  return false;
}

void coordinated_hand_over(dw_engine *e, struct failover_run *run, const struct client_port_caller *older,
                           dw_log_fn log, void *log_arg) {
  struct handover *h = malloc(sizeof *h);
  if (!h) return;
  *h = (struct handover){.e = e, .older = older, .log = log, .log_arg = log_arg};
  if (is_primary(h)) ask_in_turn(h, run);
  if (is_primary(h) && has_candidate(&h->status)) await_last_writes(h);
  free(h);
}
