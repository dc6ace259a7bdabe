/* dw_open and dw_close: where an engine meets its replication. node.h has the picture.
 *
 * Order matters at both ends. Opening: the engine recovers first (so a locked or damaged directory says so), then the
 * listener binds (so that a port in use is dw_open's own error), hooks are attached, the loop starts. Closing: hooks
 * are detached first, which under the engine's lock means that none is running or will run; then the loop says goodbye
 * to its peers and ends; then the engine closes.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/archive/bucket/bucket.h"
#include "engine/core/daemon_hooks.h"
#include "engine/core/options.h"
#include "engine/encryption/encryption.h"
#include "engine/role/history.h"
#include "engine/role/withhold.h"
#include "replication/archive/service.h"
#include "replication/links/link_service.h"
#include "replication/tls/tls.h"
#include "replication/shards/mover.h"
#include "replication/shards/peers.h"
#include "replication/two_phase/resolver.h"
#include "replication/node/audit_anchor_relay.h"
#include "replication/node/node.h"
#include "replication/node/role/role_watch.h"
#include "replication/node/role/take_over.h"
#include "replication/protocol/node_name.h"
#include "replication/node/repair_source.h"
#include "replication/util/address.h"
#include "replication/util/node_services.h"
#include "wal/base/status.h"

#define COLLECT_NS 1000000u
#define ALONE_TICK_NS 1000000000u

/* ---- the engine's hooks: any thread, locks held ---------------------------------------------- */

/* Wakes the loop unless somebody has done so since it last looked. */
void node_wake(struct node *n, unsigned bits) {
  if (!(atomic_fetch_or(&n->wake, bits | WAKE_NOW) & WAKE_NOW)) transport_wake(n->t);
}

/* Asynchronous writes come one by one, and a wake-up for each, here and at every follower, costs more than all else
 * that is done for it. So after something was shipped the loop collects: for a millisecond what nobody waits for does
 * not wake it. Here a bit is set, then the flag is read; where collecting ends (collect) the flag is cleared, then the
 * bits are read: nothing falls between. */
static void node_note(struct node *n, unsigned bits, bool awaited) {
  if (!atomic_load(&n->serving)) return;
  if (awaited || (!(atomic_fetch_or(&n->wake, bits) & WAKE_NOW) && !atomic_load(&n->collecting))) node_wake(n, bits);
}
static void hook_log_grew(void *ctx, bool awaited) {
  node_note(ctx, WAKE_GREW, awaited);
}
static void hook_ship(void *ctx) {
  struct node *n = ctx;
  if (atomic_load(&n->serving) && !serve_ship(n)) node_wake(n, WAKE_GREW);
}
static void hook_commit_moved(void *ctx, bool awaited) {
  node_note(ctx, WAKE_COMMIT, awaited);
}
static void hook_applied_moved(void *ctx) {
  struct node *n = ctx;
  if (atomic_load(&n->following)) node_wake(n, WAKE_APPLIED);
}

static void hook_membership_changed(void *ctx) {
  node_wake(ctx, WAKE_ROLE);
}

static void hook_stopping(void *ctx) {
  struct node *n = ctx;
  strong_stop(n);
  atomic_store(&n->hurry, true);
  node_wake(n, WAKE_ROLE);
}

static const struct replication_ops node_hooks = {.log_grew = hook_log_grew,
                                                  .ship = hook_ship,
                                                  .commit_moved = hook_commit_moved,
                                                  .applied_moved = hook_applied_moved,
                                                  .membership_changed = hook_membership_changed,
                                                  .delayed = members_delayed,
                                                  .last_failover = role_watch_last_failover,
                                                  .strong_point = strong_await,
                                                  .stopping = hook_stopping,
                                                  .status = report_status};

/* ---- the loop -------------------------------------------------------------------------------- */

static void begin_stop(struct node *n) {
  if (n->stopping) return;
  n->stopping = true;
  transport_stop_listening(n->t);
  serve_end_all(n, DW_CLOSED, "the node is shutting down");
  if (n->follow) follow_stop(n);
  promote_stop(n);
  look_stop(n);
}

static uint64_t sooner(uint64_t a, uint64_t b) {
  return a < b ? a : b;
}

static void flush_acks(struct node *n) {
  if (!n->acks_changed) return;
  n->acks_changed = false;
  if (n->role != DW_PRIMARY) return;
  struct ack_marks marks;
  quorum_boil(&n->quorum, &marks);
  n->acked = engine_take_acks(n->e, &marks);
}

/* Who is woken by an ack writes again, and ships that himself if the turn has ended. */
static void node_rest(void *ctx) {
  struct node *n = ctx;
  engine_wake(n->acked);
  n->acked = (struct sleeper){0};
}

/* Which of the bits are for now. See node_note. */
static unsigned collect(struct node *n, unsigned wake, uint64_t now_ns) {
  const unsigned log = WAKE_GREW | WAKE_COMMIT;
  if (n->shipped) {
    n->shipped = false;
    n->collect_until_ns = now_ns + COLLECT_NS;
    atomic_store(&n->collecting, true);
  }
  bool collecting = atomic_load(&n->collecting);
  if (collecting && now_ns < n->collect_until_ns && !(wake & WAKE_NOW)) {
    atomic_fetch_or(&n->wake, wake & log);
    return wake & ~log;
  }
  if (wake & log) {
    n->collect_until_ns = now_ns + COLLECT_NS;
    atomic_store(&n->collecting, true);
  } else if (collecting && now_ns >= n->collect_until_ns) {
    atomic_store(&n->collecting, false);
    wake |= atomic_exchange(&n->wake, 0);
  }
  return wake;
}

/* Nobody is connected or looked for: then little changes by itself. */
static uint64_t tick_ns(const struct node *n) {
  const bool alone = !n->peers && !n->follow && !n->look && !n->candidate && !n->ckpts && change_role_idle(n);
  return alone ? ALONE_TICK_NS : n->tick_ns;
}

static void node_pump(void *ctx) {
  struct node *n = ctx;
  uint64_t now = node_now(n);
  unsigned wake = collect(n, atomic_exchange(&n->wake, 0), now);
  bool tick = now >= n->next_tick_ns;
  if (wake & WAKE_STOP) begin_stop(n);
  if (tick || n->next_tick_ns > now + tick_ns(n)) n->next_tick_ns = now + tick_ns(n);
  uint64_t next = trust_pump(n, now, tick);
  if (n->follow) {
    if ((wake & WAKE_STRONG) || tick) strong_pump(n);
    next = sooner(next, follow_pump(n, wake, tick, now));
  }
  (void)membership_refresh(n); /* after a failure, a pending record does not commit and promotions fail */
  removal_pump(n, tick);
  if (tick) residency_pump(n);
  if (wake & WAKE_NEWS) pubsub_relay_pump(n);
  if (tick) catch_up_limit_pump(n, now);
  next = sooner(next, serve_pump(n, wake, now));
  change_role_pump(n, now);
  next = sooner(next, promote_pump(n, now));
  next = sooner(next, take_over_pump(n, now));
  if (tick || n->look) next = sooner(next, look_pump(n, now));
  peer_identity_pump(n, now, tick);
  regions_pump(n, now, tick || wake & WAKE_ROLE);
  member_request_pump(n, now, tick);
  flush_acks(n);
  if (tick || n->pins_changed) {
    bootstrap_expire(n, now);
    serve_pin_log(n);
  }
  if (tick) formats_pump(n);
  if (tick) anchors_pump(n);
  if (tick) link_service_check(n->e);
  if (tick) two_phase_resolver_check(n->e);
  if (tick) shard_peers_check(n->e);
  if (wake & WAKE_ROLE) shard_peers_poll_now(n->e);
  members_pump(n, tick);
  if (tick) health_pump(n, now);
  next = sooner(next, role_watch_pump(n, now, tick));
  next = sooner(next, report_pump(n, now, tick));
  if (n->stopping && !n->peers && (!n->follow || follow_idle(n)) && change_role_idle(n)) {
    transport_finish(n->t);
    return;
  }
  if (atomic_load(&n->collecting)) next = sooner(next, n->collect_until_ns);
  transport_pump_at(n->t, sooner(next, n->next_tick_ns), node_now(n));
}

/* ---- life ------------------------------------------------------------------------------------ */

static void node_free(struct node *n) {
  transport_destroy(n->t); /* joins the thread */
  role_watch_destroy(n);
  take_over_destroy(n);
  trust_destroy(n);
  bootstrap_expire(n, UINT64_MAX);
  follow_destroy(n);
  look_destroy(n);
  free(n->membership.record);
  free(n->cycle_check); /* NULL, unless the loop never ran */
  quorum_free(&n->quorum);
  pthread_mutex_destroy(&n->strong_mu);
  pthread_mutex_destroy(&n->report_mu);
  pthread_mutex_destroy(&n->role_mu);
  pthread_mutex_destroy(&n->regions.mu);
  pthread_mutex_destroy(&n->pubsub_relay.mu);
  buf_free(&n->pubsub_relay.told);
  buf_free(&n->pubsub_relay.heard);
  free(n);
}

static int node_build(dw_engine *e, struct node **out) {
  struct node *n = calloc(1, sizeof *n);
  if (!n) return dw_fail_nomem(sizeof *n);
  n->e = e;
  n->env = engine_env(e);
  n->opt = engine_options(e);
  struct engine_identity id;
  engine_identity(e, &id);
  atomic_init(&n->role, (int)id.role);
  if (n->opt->primary) snprintf(n->primary, sizeof n->primary, "%s", n->opt->primary);
  n->tick_ns = n->opt->heartbeat_ms * 1000000ull / 5;
  if (n->tick_ns > 100000000ull) n->tick_ns = 100000000ull;
  pthread_mutex_init(&n->strong_mu, NULL);
  pthread_mutex_init(&n->report_mu, NULL);
  pthread_mutex_init(&n->role_mu, NULL);
  pthread_mutex_init(&n->regions.mu, NULL);
  pthread_mutex_init(&n->pubsub_relay.mu, NULL);
  quorum_init(&n->quorum);
  struct transport_events events = {
      .ctx = n, .accepted = link_accepted, .accept_failed = serve_accept_failed, .pump = node_pump, .rest = node_rest};
  int rc = transport_create(&events, &n->t);
  if (rc == DW_OK) rc = trust_create(n);
  if (rc == DW_OK) rc = role_watch_create(n);
  if (rc == DW_OK) rc = take_over_create(n);
  if (rc == DW_OK && n->opt->listen) rc = transport_listen(n->t, n->opt->listen, &n->listen_port);
  if (rc == DW_OK) members_setup(n);
  if (rc == DW_OK && n->primary[0] && n->role == DW_FOLLOWER && !engine_removed(e)) rc = follow_create(n);
  if (rc == DW_OK) rc = membership_refresh(n);
  if (rc == DW_OK && !n->look) rc = look_create(n);
  if (rc == DW_OK) regions_report(n);
  if (rc) {
    const struct dw_message why = dw_error_keep();
    node_free(n);
    return dw_fail_again(rc, &why);
  }
  *out = n;
  return DW_OK;
}

/* The options that hold: what this node was told to follow comes before what is set. */
struct options_told {
  struct follow_file told;
  dw_options opt;
  bool is; /* told */
  int rc;  /* nobody can tell whether it was */
  char why[300];
};

static const dw_options *as_told(struct env *env, const char *dir, const dw_options *opt, struct options_told *o) {
  *o = (struct options_told){0};
  if (!opt || opt->stay_follower) return opt;
  o->rc = follow_file_load(env, dir, opt, &o->told);
  if (o->rc) dw_error_copy(o->why, sizeof o->why);
  if (o->rc == DW_NOT_FOUND)
    o->rc = DW_OK;
  else
    o->is = o->rc == DW_OK;
  if (!o->is) return opt;
  o->opt = *opt;
  o->opt.role = o->told.promoted ? DW_PRIMARY : DW_FOLLOWER;
  o->opt.primary = o->told.primary[0] ? o->told.primary : NULL;
  return &o->opt;
}

static void take_told(struct node *n, const dw_options *opt, const struct options_told *o) {
  n->settings_of_open.role = opt->role;
  snprintf(n->settings_of_open.setting, sizeof n->settings_of_open.setting, "%s", opt->primary ? opt->primary : "");
  n->was_told = true; /* or there may be one of other settings: it goes with the next change */
  if (o->rc)
    engine_log(n->e, DW_LOG_WARN,
               "cannot read the saved role and primary (the FOLLOW file); using the configured ones: %s", o->why);
  if (!o->is) return;
  if (o->told.promoted) {
    engine_log(n->e, DW_LOG_INFO, "starting as the primary: an earlier promotion overrides the configured role");
    return;
  }
  n->moved = o->told.moved;
  n->alone = !o->told.primary[0] && !engine_clustered(n->e);
  if (n->moved && strcmp(o->told.primary, o->told.setting) == 0) return;
  engine_log(n->e, DW_LOG_INFO,
             "following %s: an earlier follow command or promotion overrides the configured role and primary",
             o->told.primary[0] ? o->told.primary : "no primary");
}

static int node_start(dw_engine *e, const dw_options *opt, const struct options_told *told) {
  struct node *n = NULL;
  int rc = node_build(e, &n);
  if (rc) return rc;
  take_told(n, opt, told);
  engine_attach(e, &node_hooks, n);
  rc = transport_start(n->t);
  if (rc) {
    engine_attach(e, NULL, NULL);
    node_free(n);
    return rc;
  }
  if (n->listen_port)
    engine_log(e, DW_LOG_INFO, "listening for followers on %s (port %u)", n->opt->listen, n->listen_port);
  if (n->listen_port && n->opt->may_follow && !tls_is_enabled(n->opt))
    engine_log(e, DW_LOG_WARN,
               "option may_follow is never called without TLS, so any client of %s can follow this node",
               n->opt->listen);
  return DW_OK;
}

static int check_address(const char *option, const char *text) {
  struct address a;
  if (!text) return DW_OK;
  int rc = address_parse(text, &a);
  if (rc) return dw_fail_prefix(rc, "option %s", option);
  if (strcmp(option, "listen") != 0 && strtoul(a.port, NULL, 10) == 0)
    return dw_fail(DW_INVALID, "option %s: '%s': the port must not be 0", option, text);
  if (strlen(text) >= DW_ADDRESS_BYTES)
    return dw_fail(DW_INVALID, "option %s: '%s' is longer than %d bytes", option, text, DW_ADDRESS_BYTES - 1);
  return DW_OK;
}

/* Whom a damaged log is repaired from. It goes to the engine, which lives longer than the node, and keeps asking the
 * same ones when the node's role has changed. */
static int make_source(const dw_options *opt, struct block_source *out) {
  const char *lists[] = {opt ? opt->primary : NULL, opt ? opt->repair_from : NULL, opt ? opt->peers : NULL};
  const int rc = repair_source_create(env_posix(), lists, 3, opt ? opt->peer_timeout_ms : 0, out);
  return rc || !opt ? rc : repair_source_secure(out, opt);
}

/* They are followed, too. */
static int check_peers(const char *list) {
  char name[ADDRESS_BYTES];
  int rc = address_check_peers(list);
  if (rc) return dw_fail_prefix(rc, "option peers");
  while (rc == DW_OK && list && address_next(&list, name)) rc = check_address("peers", name);
  return rc;
}

int node_check_options(const dw_options *opt) {
  if (!opt) return DW_OK;
  if (opt->name && !node_name_valid(opt->name)) return dw_fail(DW_INVALID, "option name is not valid: " NODE_NAME_RULE);
  int rc = check_address("listen", opt->listen);
  if (rc == DW_OK) rc = check_address("client_address", opt->client_address);
  if (rc == DW_OK) rc = check_address("primary", opt->primary);
  if (rc == DW_OK && (rc = address_check_peers(opt->repair_from))) dw_fail_prefix(rc, "option repair_from");
  if (rc == DW_OK) rc = check_peers(opt->peers);
  if (rc == DW_OK && opt->archive && (rc = bucket_check_url(opt->archive))) dw_fail_prefix(rc, "option archive");
  return rc;
}

/* The engine is open: its replication. Closes it if that fails. */
static int finish_open(dw_engine *e, const dw_options *opt, const struct options_told *told, dw_engine **out) {
  if (opt) options_set_given(engine_options(e), opt);
  int rc = opt && (opt->listen || opt->primary || opt->peers) ? node_start(e, opt, told) : DW_OK;
  if (rc) {
    const struct dw_message why = dw_error_keep();
    (void)engine_close(e);
    return dw_fail_again(rc, &why);
  }
  *out = e;
  return DW_OK;
}

int node_open_engine(const char *dir, const dw_options *opt, const struct engine_config *config, dw_engine **out) {
  dw_engine *e = NULL;
  struct options_told told;
  int rc = node_check_options(opt);
  if (rc == DW_OK) rc = engine_open(dir, as_told(config->env ? config->env : env_posix(), dir, opt, &told), config, &e);
  return rc ? rc : finish_open(e, opt, &told, out);
}

int dw_open_sized(const char *dir, const dw_options *opt, size_t size, dw_engine **out) {
  CANCEL_GUARD;
  dw_options whole;
  int rc = opt ? options_whole(&whole, opt, size) : DW_OK;
  return rc ? rc : node_open_beside(dir, opt ? &whole : NULL, NULL, NULL, out);
}

int(dw_open)(const char *dir, const dw_options *opt, dw_engine **out) {
  return dw_open_sized(dir, opt, options_first_bytes(), out);
}

/* Closes the engine if that fails. */
static int start_services(dw_engine *e, dw_engine **out) {
  struct node_services *services = calloc(1, sizeof *services);
  engine_set_services(e, services);
  int rc = services ? archive_service_start(e) : dw_fail_nomem(sizeof *services);
  if (rc == DW_OK) rc = link_service_create(e);
  if (rc == DW_OK) rc = two_phase_resolver_create(e);
  if (rc == DW_OK) rc = shard_peers_create(e);
  if (rc == DW_OK) rc = shard_mover_create(e);
  const struct dw_message why = dw_error_keep();
  if (rc)
    (void)node_close_engine(e);
  else
    *out = e;
  return dw_fail_again(rc, &why);
}

/* The followers of a primary that has restarted connect with their next attempt, and are identified a moment later. */
static void expect_former_followers(dw_engine *e) {
  const struct node *n = engine_replication(e);
  struct known_nodes *known = n && n->listen_port && engine_role(e) == DW_PRIMARY ? malloc(sizeof *known) : NULL;
  if (!known) return;
  engine_known_nodes(e, known);
  for (uint32_t i = 0; i < known->count; i++)
    if (known->node[i].follower) engine_expect_followers(e, node_now(n) + RECV_BACKOFF_MAX_NS + FOLLOWERS_DUE_NS);
  free(known);
}

static int open_node(const char *dir, const dw_options *opt, struct engine_config config, dw_engine **out) {
  if (!out) return dw_fail(DW_INVALID, "dw_open: the output pointer must not be NULL");
  dw_engine *e = NULL;
  struct block_source source = {0};
  struct options_told told;
  int rc = node_check_options(opt);
  const dw_options *as = rc == DW_OK ? as_told(env_posix(), dir, opt, &told) : opt;
  if (rc == DW_OK) rc = make_source(as, &source);
  config.threads = true;
  config.source = &source;
  if (rc == DW_OK) rc = engine_open(dir, as, &config, &e);
  if (rc) {
    const struct dw_message why = dw_error_keep();
    repair_source_free(&source);
    return dw_fail_again(rc, &why);
  }
  /* erasure_check_start admits them. */
  withhold_refuse_followers(e, engine_options(e)->archive && (history_runs_on_copy(e) || withhold_is_unchecked(e)));
  rc = finish_open(e, opt, &told, &e);
  if (rc == DW_OK) expect_former_followers(e);
  return rc ? rc : start_services(e, out);
}

int node_open_beside(const char *dir, const dw_options *opt, const char *const *own_files,
                     const struct daemon_hooks *host, dw_engine **out) {
  return open_node(dir, opt, (struct engine_config){.own_files = own_files, .host = host}, out);
}

int dw_open_encrypted(const char *dir, const dw_options *opt, size_t size, const dw_master_key *key, dw_engine **out) {
  CANCEL_GUARD;
  dw_options whole;
  struct key_source source;
  int rc = key_source_of(key, &source);
  if (rc == DW_OK && opt) rc = options_whole(&whole, opt, size);
  return rc ? rc : open_node(dir, opt ? &whole : NULL, (struct engine_config){.key_source = &source}, out);
}

int dw_close(dw_engine *e) {
  CANCEL_GUARD;
  int rc = e ? engine_ours(e) : DW_OK;
  if (!e || rc) return rc;
  const struct daemon_hooks *hooks = daemon_hooks_of(e);
  return hooks->close ? hooks->close(hooks->owner) : node_close_engine(e);
}

int node_close_engine(dw_engine *e) {
  engine_await_calls(e);
  shard_mover_stop(e);
  shard_peers_stop(e);
  link_service_stop(e);
  two_phase_resolver_stop(e);
  archive_service_stop(e);
  struct node *n = engine_replication(e);
  if (n) {
    engine_attach(e, NULL, NULL);
    node_wake(n, WAKE_STOP);
    node_free(n);
  }
  archive_service_destroy(e);
  shard_peers_destroy(e);
  shard_mover_destroy(e);
  link_service_destroy(e);
  two_phase_resolver_destroy(e);
  struct node_services *services = engine_services(e);
  const int rc = engine_close(e);
  free(services);
  return rc;
}
