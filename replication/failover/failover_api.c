/* The public calls that involve a coordinator: dabbawal_failover.h, dw_regions_get and dw_options_change. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dabbawal_admin.h"
#include "engine/core/daemon_hooks.h"
#include "engine/core/live_options.h"
#include "engine/core/diagnostics/logger.h"
#include "engine/core/diagnostics/logger_queue.h"
#include "engine/core/options.h"
#include "engine/encryption/encryption.h"
#include "replication/failover/coordinated.h"
#include "replication/node/node.h"
#include "replication/node/regions/regions_report.h"
#include "replication/util/address.h"
#include "replication/util/sized_struct.h"
#include "replication/util/text.h"
#include "wal/base/process/standard_fds.h"
#include "wal/base/status.h"

#define COORDINATOR SIZED_STRUCT(dw_coordinator, wait_ms)
#define DAY_MS 86400000ull

typedef unsigned long long ull;

void dw_coordinator_init(dw_coordinator *out, size_t size) {
  static const dw_coordinator defaults = {.lease_ttl_ms = 5000,
                                          .renew_ms = 500,
                                          .poll_ms = 250,
                                          .candidate_wait_ms = 1000,
                                          .cooldown_ms = 30000,
                                          .missed_renewals = 3,
                                          .max_per_hour = 10,
                                          .early = 1};
  sized_write(COORDINATOR, &defaults, out, size);
}

/* ---- checks that come before the coordinator hears of the node ---- */

/* The ranges are those of the daemons' options. */
static int check_numbers(const dw_coordinator *c) {
  const struct {
    const char *name;
    uint64_t value, min, max;
  } numbers[] = {{"lease_ttl_ms", c->lease_ttl_ms, 2000, 600000},
                 {"renew_ms", c->renew_ms, 50, c->lease_ttl_ms < 120000 ? c->lease_ttl_ms / 2 : 60000},
                 {"poll_ms", c->poll_ms, 20, 60000},
                 {"candidate_wait_ms", c->candidate_wait_ms, 10, 600000},
                 {"cooldown_ms", c->cooldown_ms, 0, DAY_MS},
                 {"max_lag_ms", c->max_lag_ms, 0, 365 * DAY_MS},
                 {"missed_renewals", c->missed_renewals, 1, 100},
                 {"max_per_hour", c->max_per_hour, 0, FAILOVER_STAMPS}};
  for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
    if (numbers[i].value < numbers[i].min || numbers[i].value > numbers[i].max)
      return dw_fail(DW_INVALID, "dw_coordinator.%s is %llu, but must be between %llu and %llu", numbers[i].name,
                     (ull)numbers[i].value, (ull)numbers[i].min, (ull)numbers[i].max);
  return DW_OK;
}

static int check_advertised(const char *text) {
  struct address a;
  if (strlen(text) < DW_ADDRESS_BYTES && address_check_peer(text) == DW_OK && address_parse(text, &a) == DW_OK &&
      a.host[0] && strcmp(a.host, "0.0.0.0") != 0 && strcmp(a.host, "::") != 0)
    return DW_OK;
  return dw_fail(
      DW_INVALID,
      "other nodes cannot connect to '%.100s': set dw_coordinator.advertise to a specific host and port, in at "
      "most %d bytes",
      text, DW_ADDRESS_BYTES - 1);
}

static int check_region(const char *name, const char *text) {
  if (!text || (strlen(text) < DW_REGION_BYTES && text_is_utf8(text, strlen(text)))) return DW_OK;
  return dw_fail(DW_INVALID, "%s must be UTF-8 text of at most %d bytes", name, DW_REGION_BYTES - 1);
}

static int check(const dw_options *opt, const dw_coordinator *c) {
  if (!c->url || !c->cluster_name) return dw_fail(DW_INVALID, "dw_coordinator needs `url` and `cluster_name`");
  if (strchr(c->url, '@')) /* other messages quote the URL */
    return dw_fail(DW_INVALID,
                   "dw_coordinator.url must not contain a user or a password; use `user` and `password_file`");
  if (!opt->node_id || !opt->listen)
    return dw_fail(DW_INVALID, "a node with a coordinator needs the options `node_id` and `listen`");
  int rc = check_numbers(c);
  if (rc == DW_OK) rc = node_check_options(opt);
  if (rc == DW_OK) rc = check_advertised(c->advertise ? c->advertise : opt->listen);
  if (rc == DW_OK) rc = check_region("option region", opt->region);
  if (rc == DW_OK) rc = check_region("dw_coordinator.preferred_region", c->preferred_region);
  return rc ? rc : coordinated_check_app_address(c->app_address);
}

/* ---- opening and closing ---- */

struct embedded_node {
  struct daemon_hooks hooks;
  dw_engine *engine;
  struct logger_queue *log; /* the engine and the failover thread share it, so that lines come one at a time */
  char advertise[DW_ADDRESS_BYTES], client_address[DW_ADDRESS_BYTES];
  char region[DW_REGION_BYTES], preferred_region[DW_REGION_BYTES];
};

static int close_node(void *arg) {
  struct embedded_node *n = arg;
  if (n->engine) coordinated_hand_over(n->engine, n->hooks.failover, NULL, logger_queue_add, n->log);
  if (n->hooks.failover) failover_run_stop(n->hooks.failover);
  const int rc = n->engine ? node_close_engine(n->engine) : DW_OK;
  failover_run_free(n->hooks.failover);
  (void)logger_queue_close(n->log, LOG_CLOSE_MS);
  free(n);
  standard_fds_release();
  return rc;
}

static void keep_text(char *room, size_t cap, const char **text) {
  if (!*text) return;
  snprintf(room, cap, "%s", *text);
  *text = room;
}

/* Any callback switches on the probe write and the failover report, which the daemons always have. */
static void ignore_role_change(void *arg, const dw_role_event *event) {
  (void)arg;
  (void)event;
}

static int open_node(struct embedded_node *n, const char *dir, dw_options *opt, dw_coordinator *c) {
  char primary[FAILOVER_TEXT];
  if (!c->advertise)
    c->advertise = opt->listen;
  else
    n->hooks.advertise = n->advertise;
  keep_text(n->advertise, sizeof n->advertise, &c->advertise);
  keep_text(n->client_address, sizeof n->client_address, &opt->client_address);
  keep_text(n->region, sizeof n->region, &opt->region);
  keep_text(n->preferred_region, sizeof n->preferred_region, &c->preferred_region);
  n->hooks.preferred_region = c->preferred_region;
  int rc = c->master_key ? key_source_of(c->master_key, &n->hooks.key_source) : DW_OK;
  if (rc == DW_OK) rc = logger_queue_for(env_posix(), opt->log, opt->log_arg, &n->log);
  if (rc) return rc;
  opt->log = logger_queue_add;
  opt->log_arg = n->log;
  if (!opt->on_role_change) opt->on_role_change = ignore_role_change;
  rc = coordinated_start(c, &(struct coordinated_node){.dir = dir, .options = opt, .may_create = true},
                         &n->hooks.failover);
  if (rc == DW_OK) rc = coordinated_await_role(n->hooks.failover, c, opt, primary);
  if (rc) return rc;
  rc = node_open_beside(dir, opt, NULL, &n->hooks, &n->engine);
  rc = coordinated_attach(n->hooks.failover, opt, n->engine, rc);
  opt->primary = NULL;
  return rc;
}

int dw_open_coordinated(const char *dir, const dw_options *given_options, size_t options_size,
                        const dw_coordinator *given, size_t size, dw_engine **out) {
  CANCEL_GUARD;
  dw_options whole;
  dw_coordinator c;
  if (!dir || !given_options) return dw_fail_null("dw_open_coordinated", dir ? "the dw_options" : "the directory");
  if (!given || !out) return dw_fail_null("dw_open_coordinated", given ? "the output pointer" : "the dw_coordinator");
  dw_coordinator_init(&c, sizeof c);
  int rc = options_whole(&whole, given_options, options_size);
  if (rc) return rc;
  dw_options opt = whole;
  opt.primary = NULL;
  rc = options_normalize(&opt);
  if (rc == DW_OK) rc = sized_read(COORDINATOR, &c, given, size);
  if (rc == DW_OK) rc = check(&opt, &c);
  if (rc) return rc;
  struct embedded_node *n = calloc(1, sizeof *n);
  if (!n) return dw_fail_nomem(sizeof *n);
  n->hooks = (struct daemon_hooks){.close = close_node, .owner = n};
  standard_fds_reserve();
  rc = open_node(n, dir, &opt, &c);
  if (rc == DW_OK) options_set_given(engine_options(n->engine), &whole);
  const struct dw_message why = dw_error_keep();
  if (rc)
    (void)close_node(n);
  else
    *out = n->engine;
  return dw_fail_again(rc, &why);
}

/* ---- calls on an open engine ---- */

int dw_primary_get(dw_engine *e, dw_primary *out) {
  CANCEL_GUARD;
  if (!e || !out) return dw_fail_null("dw_primary_get", e ? "the output pointer" : "the engine");
  int rc = engine_ours(e);
  if (rc) return rc;
  dw_status *status = malloc(sizeof *status);
  if (!status) return dw_fail_nomem(sizeof *status);
  const unsigned call = engine_call_begin(e);
  rc = dw_status_get(e, status);
  if (rc == DW_OK) failover_run_primary(daemon_hooks_of(e)->failover, status, out);
  engine_call_end(e, call);
  free(status);
  return rc;
}

static bool failover_is_blocked(struct failover_run *run) {
  struct failover_report r;
  if (!run) return false;
  failover_run_report(run, &r);
  return r.paused || r.failovers_left == 0 || (r.reachable && !r.writable);
}

int dw_regions_get(dw_engine *e, dw_regions *out) {
  CANCEL_GUARD;
  if (!e || !out) return dw_fail_null("dw_regions_get", e ? "the output pointer" : "the engine");
  const int rc = engine_ours(e);
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  regions_report_get(e, out);
  if (out->protection == DW_PROTECTION_FULL && failover_is_blocked(daemon_hooks_of(e)->failover)) {
    out->protection = DW_PROTECTION_REDUCED;
    out->reason = DW_REDUCED_NO_FAILOVER;
  }
  engine_call_end(e, call);
  return DW_OK;
}

int dw_options_change(dw_engine *e, const dw_options *given, size_t size) {
  CANCEL_GUARD;
  dw_options opt;
  char kept[OPTIONS_KEPT_BYTES] = "";
  if (!e || !given) return dw_fail_null("dw_options_change", e ? "the dw_options" : "the engine");
  int rc = engine_ours(e);
  if (rc == DW_OK) rc = engine_refuse_read_only(e);
  if (rc == DW_OK) rc = options_whole(&opt, given, size);
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  const struct daemon_hooks *hooks = daemon_hooks_of(e);
  rc = hooks->has_settings ? dw_fail(DW_INVALID, "dw_server_open opened this engine, so use dw_server_set to change it")
                           : engine_set_live_options(e, &opt);
  /* Released programs rely on the call ignoring these options, so they cause a warning and no error. */
  if (rc == DW_OK) options_list_fixed_changes(engine_options(e), &opt, kept);
  if (rc == DW_OK && kept[0])
    engine_log(e, DW_LOG_WARN, "dw_options_change cannot change these options, so they keep their values: %s", kept);
  if (rc == DW_OK && hooks->failover) failover_run_set_priority(hooks->failover, engine_live_options(e)->priority);
  engine_call_end(e, call);
  return rc;
}
