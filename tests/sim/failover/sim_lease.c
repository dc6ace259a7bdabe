/* A node's process under a coordinator, as replication/server/daemon.c and failover/run.c are: it asks the lease
 * machine as what to open its engine, then does what the machine says, one thing at a time; a promotion runs beside
 * that.
 *
 *   no process --start--> waiting for a role --engine open--> obeying --stop--> steps down, gives the lease back -->
 * closes ^                       |  crash, power cut, lost disk  |
 *        +-----------------------+-------------------------------+
 *
 * The machine's thread stands still when the process does (SIGSTOP) and when its machine stalls, and finds out
 * afterwards, like the thread that it stands for.
 */
#include "tests/sim/regions/sim_regions.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/lifecycle/identity.h"
#include "replication/failover/machine_node.h"
#include "replication/node/regions/regions_run.h"
#include "replication/node/role/change_role.h"
#include "tests/sim/failover/sim_fetch.h"
#include "wal/base/status.h"

#define REST_NS (100 * MS)
#define RETRY_NS (10 * MS)
/* In the first seeds of each range, a candidate does not search its peers for a membership change that it has missed.
 * The mutants are pinned to those runs. */
#define SEEDS_WITHOUT_SEARCH 5000u
#define NOBODY (-1)

static void turn_event(struct world *w, struct sim_node *none, void *arg);

void lease_turn_at(struct lease_run *r, uint64_t at) {
  if (!r->f || r->turn_ns <= at) return;
  r->turn_ns = at;
  world_at(r->w, at, NULL, turn_event, r);
}

static void turn_soon(struct lease_run *r) {
  lease_turn_at(r, r->w->now + rng_skewed(&r->w->r_lease, 1000, 500000));
}

static struct lease_run *run_of(const struct world *w, const struct sim_node *n) {
  return &w->lease->run[n->idx];
}

/* ---- the process --------------------------------------------------------------------------------- */

static void process_starts(struct world *w, struct sim_node *n) {
  struct lease_run *r = run_of(w, n);
  struct node_file node = {0};
  struct env *env = disk_boot(n->disk);
  r->has_data = node_file_load(env, SIM_DIR, &node) != DW_NOT_FOUND;
  r->own_epoch = node_epoch_begun(env, SIM_DIR, &node);
  r->voted_epoch = failover_stored_vote(&node);
  disk_release(n->disk);
  r->f = failover_create(&r->opt);
  r->life++;
  r->began_ns = w->now;
  r->turn_ns = UINT64_MAX;
  world_trace(w, n, "its process waits for a role");
  turn_soon(r);
}

static void process_ends(struct lease_run *r) {
  failover_destroy(r->f);
  r->f = NULL;
  r->life++;
  etcd_request_unref(r->out);
  r->out = NULL;
  r->handover = (struct lease_handover){0};
  r->known = r->told = r->stopping = r->stopped = r->changing = r->following = r->begun = r->promoting = r->promoted =
      false;
  r->restricted = r->by_hand = false;
}

void lease_gone(struct world *w, struct sim_node *n) {
  if (w->lease && run_of(w, n)->f) process_ends(run_of(w, n));
}

void lease_killed(struct world *w, struct sim_node *n) {
  if (n->state != NODE_DOWN || !run_of(w, n)->f) return;
  world_trace(w, n, "its process dies while it waits for a role");
  process_ends(run_of(w, n));
  n->down_ns = w->now;
}

bool lease_may_open(struct world *w, struct sim_node *n, dw_options *o) {
  if (!w->lease) return true;
  struct lease_run *r = run_of(w, n);
  if (!r->f) process_starts(w, n);
  if (!r->known) return false;
  o->role = r->open_as;
  o->stay_follower = 1;
  n->upstream = r->open_follow;
  return true;
}

static void promotion_ended(struct lease_run *r, int rc, const char *why) {
  r->promoting = false;
  r->promoted = true;
  r->promote_rc = rc;
  snprintf(r->promote_why, sizeof r->promote_why, "%s", why);
  turn_soon(r);
}

static void start_promoter(struct lease_run *r) {
  world_trace(r->w, r->n, "lease: promote, within %u ms", r->promo.opt.timeout_ms);
  int rc = change_role_begin(node_driver(r->n), &r->promo);
  if (rc)
    promotion_ended(r, rc, dw_last_error());
  else
    r->promoting = true;
}

static void wake(void *run) {
  turn_soon(run);
}

void lease_opened(struct world *w, struct sim_node *n, int rc) {
  if (!w->lease) return;
  struct lease_run *r = run_of(w, n);
  if (rc) { /* the daemon ends */
    process_ends(r);
    return;
  }
  engine_lease(n->e, 0, r->writes_until_ns, r->writes_acks); /* until the machine says more */
  engine_restrict(n->e, r->restricted ? w->plan.opt.acks : 0);
  if (w->regions) regions_attach(n->e, wake, r);
  regions_aim_at_open(n);
  if (!r->promoting) return;
  bool follows = engine_role(n->e) == DW_FOLLOWER; /* stopped in good order, it has noted so */
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  if (follows) rc = failover_still_last(pos.epoch, r->own_epoch);
  if (follows && rc == DW_OK)
    start_promoter(r);
  else
    promotion_ended(r, rc, rc ? dw_last_error() : "");
}

/* ---- what the machine is told ---------------------------------------------------------------------- */

static void status_of(struct lease_run *r, struct failover_status *st) {
  dw_status *s = r->w->lease->status;
  failover_see_closed(r->has_data, r->own_epoch, st);
  st->promised_epoch = r->voted_epoch;
  if (r->n->state != NODE_UP || dw_status_get(r->n->e, s)) return;
  struct uncounted u;
  uncounted_get(r->n->e, &u);
  failover_see(s, &u, st);
  failover_see_membership(r->n->e, s, st);
  st->promised_epoch = s->promised_epoch;
  st->handed_over = st->fenced && engine_stepped_aside(r->n->e);
  st->hangs = engine_disk_hangs(r->n->e);
}

/* What happened outside since the last time. False: it has stopped. */
static bool hear(struct lease_run *r) {
  struct failover_status st;
  struct failover_report report;
  uint64_t now = node_mono(r->n);
  if (r->promoted) {
    r->promoted = false;
    failover_promoted(r->f, now, r->promote_rc, r->promote_why);
  }
  if (r->told && !r->stopping) r->stopping = handover_ends(r);
  if (r->stopping) failover_stop(r->f);
  status_of(r, &st);
  failover_step(r->f, now, node_wall(r->n) / MS, &st);
  r->writes_until_ns = failover_writes_until(r->f, &r->writes_acks);
  if (r->n->state == NODE_UP) engine_lease(r->n->e, failover_serves_until(r->f), r->writes_until_ns, r->writes_acks);
  failover_report(r->f, now, &report);
  if (r->n->state == NODE_UP) change_role_note_coordinator_epoch(r->n->e, report.epoch);
  return report.state != FO_STOPPED;
}

/* ---- what the machine wants ------------------------------------------------------------------------ */

static void open_as(struct lease_run *r, dw_role role, const char *primary) {
  if (r->known) return;
  r->known = true;
  r->open_as = role;
  r->open_follow = primary[0] ? primary[1] - '0' : NOBODY;
  r->promoting = role == DW_PRIMARY;
  node_start(r->w, r->n);
}

static void promote(struct lease_run *r, const struct failover_action *a) {
  uint32_t ms = (uint32_t)(a->timeout_ns / MS);
  r->promo = (struct role_request){.promote = true,
                                   .was_last_primary = a->was_last_primary,
                                   .opt = {.timeout_ms = ms ? ms : 1, .min_term = (uint32_t)a->term}};
  if (r->n->state != NODE_UP)
    open_as(r, DW_PRIMARY, "");
  else
    start_promoter(r);
}

/* The thread beside it. Told to follow nobody it asks again until it is done: a change of role that is under way ends
 * by itself. */
static void follow_try(struct lease_run *r) {
  if (r->n->state != NODE_UP) return;
  r->begun = change_role_begin(node_driver(r->n), &r->change) == DW_OK;
  if (r->begun) return;
  r->following = !r->change.primary[0] && !r->change.fetch;
  r->follow_rc = DW_LOCKED;
}

/* Who obeys the machine waits for a tenth of the lease: the disk may need longer. */
static void follow_soon(struct lease_run *r, const char *address, bool fetch) {
  r->ours = !r->following;
  r->changing = true;
  r->patience_ns = r->w->now + r->opt.ttl_ns / 10;
  if (r->ours) {
    r->change = (struct role_request){.fetch = fetch};
    snprintf(r->change.primary, sizeof r->change.primary, "%s", address);
    r->following = true;
    follow_try(r);
  }
  lease_turn_at(r, r->w->now + RETRY_NS);
}

static void follow(struct lease_run *r, const char *address, bool fetch) {
  if (fetch && !address[0] && r->w->seed % 10000000 <= SEEDS_WITHOUT_SEARCH) return;
  if (r->n->state != NODE_UP) {
    open_as(r, DW_FOLLOWER, address);
    return;
  }
  world_trace(r->w, r->n, "lease: follow %s", address);
  r->demoting = false;
  follow_soon(r, address, fetch);
}

static void demote(struct lease_run *r) {
  if (r->n->state != NODE_UP || engine_role(r->n->e) == DW_FOLLOWER) return;
  world_trace(r->w, r->n, "lease: acknowledge nothing");
  r->demoting = true;
  follow_soon(r, "", false);
}

/* False: it still waits. */
static bool changed(struct lease_run *r) {
  if (r->following && !r->begun) follow_try(r);
  if (!r->changing) return true;
  if (r->following && r->w->now < r->patience_ns) {
    lease_turn_at(r, r->begun ? r->patience_ns : r->w->now + RETRY_NS);
    return false;
  }
  int rc = r->ours && !r->following ? r->follow_rc : DW_TIMEOUT;
  r->changing = false;
  if (rc) world_trace(r->w, r->n, "lease: its engine says %s", dw_rc_name(rc));
  if (rc && r->demoting) {
    engine_cease(r->n->e);
    failover_not_demoted(r->f, node_mono(r->n));
  }
  return true;
}

void lease_poll(struct world *w, struct sim_node *n) {
  struct lease_run *r = w->lease ? run_of(w, n) : NULL;
  int rc;
  if (!r || !r->f || !node_up(n)) return;
  if (r->begun && change_role_poll(node_driver(n), &r->change, &rc)) {
    change_role_end(node_driver(n), &r->change);
    r->begun = false;
    r->following = rc == DW_LOCKED && !r->change.primary[0] && !r->change.fetch;
    r->follow_rc = rc;
    turn_soon(r);
  }
  if (r->promoting && change_role_poll(node_driver(n), &r->promo, &rc)) {
    char why[300];
    snprintf(why, sizeof why, "%s: %.250s", dw_rc_name(rc), rc ? dw_last_error() : "");
    change_role_end(node_driver(n), &r->promo);
    world_trace(w, n, "lease: promotion: %s", why);
    promotion_ended(r, rc, why);
  }
}

/* Whoever listens nowhere refuses; who is frozen does not, nor does anybody behind a network that is silent. */
static void probe(struct world *w, struct lease_run *r, const struct failover_action *a) {
  struct sim_node *to = &w->node[a->address[1] - '0'];
  int from = r->n->idx;
  bool silent = w->blocked_until[from][to->idx] > w->now || w->blocked_until[to->idx][from] > w->now;
  struct lease_request *q = etcd_request_new(w);
  q->node = from;
  q->life = r->life;
  q->action = *a;
  q->timeout_ns = UINT64_MAX;
  q->answer = (struct failover_answer){.rc = DW_OK, .why = "", .done = !silent && to->state == NODE_DOWN};
  q->refs++;
  r->out = q;
  etcd_answer_in(w, q, silent ? 200 * MS : rng_skewed(&w->r_lease, 100000, 10 * MS));
}

static void carry_out(struct world *w, struct lease_run *r, const struct failover_action *a) {
  switch (a->kind) {
  case FO_PROMOTE: promote(r, a); break;
  case FO_FOLLOW: follow(r, a->address, a->fetch); break;
  case FO_DEMOTE: demote(r); break;
  case FO_RESTRICT:
    world_trace(w, r->n, "lease: %s", a->on ? "only writes that followers confirm" : "all writes");
    r->restricted = a->on;
    if (r->n->state == NODE_UP) engine_restrict(r->n->e, a->on ? failover_acks(r->f) : 0);
    break;
  case FO_AUDIT: world_trace(w, r->n, "lease: %s: %s", a->audit.event, a->audit.why); break;
  case FO_REGIONS_REPLY:
    if (r->n->state == NODE_UP) regions_reply(r->n->e, &a->reply);
    break;
  case FO_PROBE: probe(w, r, a); break;
  case FO_TAKE:
    switchover_lease_asked(w, r->n);
    lease_takes_over(w, r->n);
    /* fall through */
  default: etcd_send(w, r, a); break;
  }
}

/* ---- its thread -------------------------------------------------------------------------------------- */

/* False: it still waits. */
static bool answered(struct lease_run *r) {
  struct lease_request *q = r->out;
  bool late = r->w->now >= q->timeout_ns;
  if (!q->arrived && !late) {
    if (q->timeout_ns != UINT64_MAX) lease_turn_at(r, q->timeout_ns);
    return false;
  }
  r->out = NULL;
  if (q->arrived && !(late && rng_percent(&r->w->r_lease, 50)))
    failover_answer(r->f, node_mono(r->n), &q->answer);
  else
    failover_answer(r->f, node_mono(r->n), &(struct failover_answer){.rc = DW_TIMEOUT, .why = "time-out"});
  if (failover_serves_until(r->f) > node_mono(r->n)) judge_heard(r->w, q); /* not what came too late to count */
  etcd_request_unref(q);
  return true;
}

static void stopped(struct world *w, struct lease_run *r) {
  r->stopped = true;
  world_trace(w, r->n, "lease: stopped");
  if (r->n->state == NODE_UP) {
    node_stop_cleanly(w, r->n);
    if (r->n->state == NODE_UP) lease_turn_at(r, w->now + RETRY_NS); /* its code is running below us */
    return;
  }
  process_ends(r);
  r->n->down_ns = w->now;
}

static void rest(struct world *w, struct lease_run *r) {
  uint64_t now = node_mono(r->n), due = failover_wake(r->f);
  if (due <= now) world_violation(w, r->n, "it rests", "the machine has nothing to do, and wants to be called at once");
  uint64_t at = due < now + REST_NS ? node_true_after(r->n, due) : w->now + REST_NS;
  lease_turn_at(r, at);
}

static void turn_event(struct world *w, struct sim_node *none, void *arg) {
  struct lease_run *r = arg;
  struct sim_node *n = r->n;
  uint64_t asleep = n->freeze_ns > n->stall_ns ? n->freeze_ns : n->stall_ns;
  (void)none;
  if (!r->f || r->turn_ns > w->now) return;
  r->turn_ns = UINT64_MAX;
  if (asleep > w->now || n->state == NODE_OPENING || n->state == NODE_CLOSING) {
    lease_turn_at(r, (asleep > w->now ? asleep : w->now) + rng_skewed(&w->r_lease, 1000, 1 * MS));
    return;
  }
  if (n->state == NODE_UP && !disk_alive(n->disk)) return; /* it is dead */
  if (r->out && !answered(r)) return;
  if (!changed(r)) return;
  if (!hear(r)) {
    stopped(w, r);
    return;
  }
  struct failover_action a;
  if (!failover_next(r->f, &a)) {
    rest(w, r);
    return;
  }
  carry_out(w, r, &a);
  if (r->f && !r->out && !r->changing) turn_soon(r);
}

bool lease_stops_first(struct world *w, struct sim_node *n) {
  struct lease_run *r = w->lease ? run_of(w, n) : NULL;
  if (!r || !r->f || r->stopped) return false;
  if (!r->told) world_trace(w, n, "is told to stop");
  r->told = true;
  turn_soon(r);
  return true;
}

void lease_print_node(const struct sim_node *n) {
  struct failover_report report;
  const struct lease_run *r = n->w->lease ? run_of(n->w, n) : NULL;
  if (!r || !r->f) return;
  failover_report(r->f, node_mono(r->n), &report);
  printf("; its lease: %s, for %.3f s%s, %s%s%s%s%s: %s", failover_state_name(report.state),
         (double)report.lease_left_ms / 1e3, report.reachable ? "" : ", out of reach", r->out ? "asks" : "asks nothing",
         r->changing ? ", changes its role" : "", r->promoting ? ", is being promoted" : "",
         r->stopping ? ", stops" : "", report.restricted ? ", restricted" : "", report.decision);
}

/* ---- a run ---------------------------------------------------------------------------------------------- */

void lease_start(struct world *w) {
  if (!w->lease) return;
  etcd_init(w);
  w->lease->acked_by = NOBODY;
  w->lease->status = malloc(sizeof *w->lease->status);
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    struct lease_run *r = &w->lease->run[i];
    r->w = w;
    r->n = &w->node[i];
    r->turn_ns = UINT64_MAX;
    snprintf(r->address, sizeof r->address, "n%u:7400", i);
    r->opt = w->lease->plan.opt;
    r->opt.node_id = i + 1;
    r->opt.address = r->address;
    r->opt.first = i == 0;
    r->opt.priority = fetch_priority(&w->node[i]);
    if (w->regions) r->opt.region = regions_option(r->n);
  }
}

void lease_end(struct world *w) {
  if (!w->lease) return;
  for (unsigned i = 0; i < w->plan.nodes; i++)
    if (w->lease->run[i].f) process_ends(&w->lease->run[i]);
}

void lease_free(struct world *w) {
  struct sim_lease *l = w->lease;
  if (!l) return;
  while (l->requests) {
    l->requests->refs = 1;
    etcd_request_unref(l->requests);
  }
  free(l->status);
  free(l);
  w->lease = NULL;
}
