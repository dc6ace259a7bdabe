/* The RESP server: start, stop, the listener and who gets a new connection, metrics. conn.h has the rules.
 *
 * The first loop has the listener. A new connection goes to the loop that has fewest.
 */
#include "engine/core/memory_plan.h"
#include "replication/server/resp/notify/notify.h"
#include "replication/server/resp/server.h"

#include "engine/commit/write.h"
#include "replication/net/listener.h"
#include "replication/server/process/process_memory_limit.h"
#include "replication/server/resp/accept.h"
#include "replication/server/resp/exec/scan_cursors.h"

#include <errno.h>
#include <sched.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "replication/server/resp/exec/scripts.h"
#include "replication/server/resp/io/io_pool.h"
#include "replication/server/resp/links/lua_resolver.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/setting_digests.h"
#include "replication/server/resp/shards/broadcast.h"
#include "replication/server/resp/shards/released_slots.h"
#include "replication/server/resp/stats.h"
#include "replication/server/resp/work.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

uint64_t server_now_ns(void) {
  return env_posix()->ops->mono_ns(env_posix());
}

void server_log(const struct resp_server *s, dw_log_level level, const char *fmt, ...) {
  if (!s->opt.log) return;
  char line[400];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  s->opt.log(s->opt.log_arg, level, line);
}

/* ---- the listener -------------------------------------------------------------------------------- */

static struct resp_loop *idlest(struct resp_server *s) {
  struct resp_loop *best = s->loops[0];
  for (unsigned i = 1; i < s->loop_count; i++)
    if (atomic_load(&s->loops[i]->load) < atomic_load(&best->load)) best = s->loops[i];
  return best;
}

static int on_taken(void *ctx, int fd, const struct sockaddr *from) {
  struct resp_server *s = ctx;
  struct resp_loop *to = idlest(s);
  (void)from;
  atomic_fetch_add(&to->load, 1);
  if (to == s->loops[0])
    conn_adopt(to, fd);
  else
    loop_hand_over(to, fd);
  return 0;
}

static void on_accept_failed(void *ctx, const char *why) {
  struct resp_server *s = ctx;
  uint64_t so_far = ++s->accepts_failed; /* 1, 2, 4, 8... */
  if (!(so_far & (so_far - 1)))
    server_log(s, DW_LOG_ERROR, "RESP: cannot accept client connections at the moment: %s (%llu failures so far)", why,
               (unsigned long long)so_far);
}

static int start_listening(struct resp_server *s, const char *text) {
  int fd = s->opt.bound, rc = fd ? listener_port(fd, &s->port) : listener_bind(text, &fd, &s->port);
  if (rc) return dw_fail_prefix(rc, "RESP");
  s->opt.bound = 0;
  const struct listener_events ev = {.ctx = s, .taken = on_taken, .failed = on_accept_failed};
  int err = listener_open(&s->listener, &s->loops[0]->uv, fd, &ev);
  if (!err) return DW_OK;
  close(fd);
  return dw_fail(DW_IO, "RESP: can't listen on %s: %s", text, uv_strerror(err));
}

/* ---- start and stop ------------------------------------------------------------------------------ */

/* That this process may run on. */
static unsigned processors(void) {
  cpu_set_t allowed;
  const long n = sched_getaffinity(0, sizeof allowed, &allowed) ? sysconf(_SC_NPROCESSORS_ONLN) : CPU_COUNT(&allowed);
  return n < 1 ? 1 : (unsigned)n;
}

/* A processor is left for the log, the store and whatever else runs here: a loop that has to wait for one keeps all its
 * clients waiting for milliseconds. */
static unsigned default_threads(void) {
  return processors() > 2 ? 2 : 1;
}

static int init_identity(struct resp_server *s) {
  uint8_t noise[20] = {0};
  int rc = env_posix()->ops->random(env_posix(), noise, sizeof noise);
  for (size_t i = 0; i < sizeof noise; i++) snprintf(s->run_id + 2 * i, 3, "%02x", noise[i]);
  uint32_t start;
  memcpy(&start, noise, sizeof start);
  cursors_init(&s->cursors, start);
  return rc;
}

void resp_server_tune(struct resp_server *s, const struct resp_options *o) {
  s->opt.max_clients = o->max_clients ? o->max_clients : 10000;
  s->opt.login_ms = o->login_ms ? o->login_ms : RESP_LOGIN_MS;
  s->opt.script_timeout_ms = o->script_timeout_ms ? o->script_timeout_ms : RESP_SCRIPT_TIMEOUT_MS;
  s->opt.script_memory = o->script_memory ? o->script_memory : RESP_SCRIPT_MEMORY;
  s->opt.max_staleness_ms = o->max_staleness_ms == UINT64_MAX ? 0 : o->max_staleness_ms;
  s->memory.limit = o->client_memory ? o->client_memory : s->usual_memory;
  for (unsigned i = 0; i < s->loop_count; i++) s->loops[i]->preauth.opt.patience_ms = s->opt.login_ms;
  s->opt.keyspace_events = o->keyspace_events;
  s->opt.tracking_max_keys = o->tracking_max_keys;
  s->opt.user_write_rate = o->user_write_rate;
  notifications_tune(s);
}

static struct resp_server *server_create(dw_engine *e, const struct resp_options *opt) {
  struct resp_server *s = calloc(1, sizeof *s);
  if (!s) return NULL;
  s->e = e;
  s->room.pacing = engine_pacing(e);
  s->opt = *opt;
  if (!s->opt.feed_idle_ms) s->opt.feed_idle_ms = 600000;
  if (!s->opt.watch_ms) s->opt.watch_ms = 100;
  if (!s->opt.memory_wait_ms) s->opt.memory_wait_ms = 5000;
  const struct memory_plan *plan = engine_memory_plan(e);
  s->usual_memory = plan->limit && plan->clients ? plan->clients : budget_default(memory_limit());
  admission_init(&s->room, plan);
  resp_server_tune(s, opt);
  if (!s->opt.threads) s->opt.threads = default_threads();
  if (s->opt.threads > RESP_MAX_THREADS) s->opt.threads = RESP_MAX_THREADS;
  s->processor_to_spare = processors() > s->opt.threads;
  snprintf(s->cluster_name, sizeof s->cluster_name, "%s", opt->cluster_name ? opt->cluster_name : "dabbawal");
  s->started_ns = server_now_ns();
  pthread_mutex_init(&s->clients.mu, NULL);
  pthread_mutex_init(&s->monitors.mu, NULL);
  pthread_mutex_init(&s->finished.mu, NULL);
  pthread_cond_init(&s->finished.moved, NULL);
  stats_init(&s->stats);
  return s;
}

/* Whatever of it there is. Loops are told first, all of them: one may wait for what another one has. */
static void server_end(struct resp_server *s) {
  lua_resolver_stop(s->resolver);
  delivery_stop(s);
  released_slots_stop(s);
  notifications_stop(s);
  atomic_store(&s->stop, true);
  if (s->scripts) scripts_kill(s->scripts, false), scripts_kill(s->scripts, true);
  for (unsigned i = 0; i < s->loop_count; i++) uv_async_send(&s->loops[i]->wake);
  for (unsigned i = 0; i < s->loop_count; i++) loop_end(s->loops[i]);
  broadcast_free(s->delivery.broadcast);
  io_pool_free(s->io);
  work_pool_stop(s);
  for (unsigned i = 0; i < s->loop_count; i++) loop_free(s->loops[i]);
  free(s->local);
  notifications_free(s);
  channels_free(s->delivery.channels);
  scripts_free(s->scripts);
  cursors_free(&s->cursors);
  stats_free(&s->stats);
  pthread_mutex_destroy(&s->clients.mu);
  pthread_mutex_destroy(&s->monitors.mu);
  pthread_mutex_destroy(&s->finished.mu);
  pthread_cond_destroy(&s->finished.moved);
  if (s->opt.bound) close(s->opt.bound);
  free(s);
}

static int start_all(struct resp_server *s) {
  int rc = init_identity(s);
  if (rc == DW_OK) rc = work_pool_start(s);
  if (rc == DW_OK) rc = io_pool_create(processors(), &s->io);
  if (rc == DW_OK) rc = scripts_create(s, &s->scripts);
  if (rc == DW_OK) rc = lua_resolver_start(s->e, &s->resolver);
  while (rc == DW_OK && s->loop_count < s->opt.threads) {
    rc = loop_create(s, &s->loops[s->loop_count]);
    if (rc == DW_OK) s->loop_count++;
  }
  if (rc == DW_OK) rc = delivery_start(s);
  if (rc == DW_OK) rc = notifications_start(s);
  if (rc == DW_OK) released_slots_start(s);
  if (rc == DW_OK) rc = start_listening(s, s->opt.listen);
  if (rc == DW_OK) rc = accept_start_admin_socket(s);
  for (unsigned i = s->loop_count; rc == DW_OK && i-- > 0;) rc = loop_start(s->loops[i]); /* the listener's last */
  return rc;
}

int resp_server_start(dw_engine *e, const struct resp_options *opt, struct resp_server **out) {
  struct resp_server *s = server_create(e, opt);
  if (!s) {
    if (opt->bound) close(opt->bound);
    return dw_fail_nomem(sizeof *s);
  }
  int rc = start_all(s);
  if (rc) {
    const struct dw_message why = dw_error_keep();
    server_end(s);
    return dw_fail_again(rc, &why);
  }
  shard_peers_set_digests(e, setting_digests_update);
  *out = s;
  return DW_OK;
}

uint16_t resp_server_port(const struct resp_server *s) {
  return s->port;
}

bool resp_server_finish(struct resp_server *s, uint32_t timeout_ms) {
  struct env *env = env_posix();
  const uint64_t until_ns = env->ops->mono_ns(env) + timeout_ms * 1000000ull;
  atomic_store(&s->finish, true);
  for (unsigned i = 0; i < s->loop_count; i++) uv_async_send(&s->loops[i]->wake);
  pthread_mutex_lock(&s->finished.mu);
  for (bool in_time = true; s->finished.loops < s->loop_count && in_time;)
    in_time = env_cond_wait(env, &s->finished.moved, &s->finished.mu, until_ns);
  bool all = s->finished.loops == s->loop_count;
  pthread_mutex_unlock(&s->finished.mu);
  return all;
}

void resp_server_stop(struct resp_server *s) {
  if (s) server_end(s);
}

/* ---- metrics ------------------------------------------------------------------------------------- */

static void add_counts(struct resp_metrics *m, const struct resp_loop *l) {
  const struct loop_counts *k = &l->counts;
  m->errors_total += atomic_load_explicit(&k->errors, memory_order_relaxed);
  m->reads_total += atomic_load_explicit(&k->reads, memory_order_relaxed);
  m->hits_total += atomic_load_explicit(&k->hits, memory_order_relaxed);
  m->writes_total += atomic_load_explicit(&k->writes, memory_order_relaxed);
  m->stale_total += atomic_load_explicit(&k->stale, memory_order_relaxed);
  m->indoubt_total += atomic_load_explicit(&k->indoubt, memory_order_relaxed);
  m->commands_total += atomic_load_explicit(&k->unknown, memory_order_relaxed);
  for (unsigned i = 0; i < RESP_CONSISTENCIES; i++) latency_read(&k->read_times[i], &m->read_times[i]);
}

static uint64_t thread_cpu_ms(pthread_t thread) {
  clockid_t clock;
  struct timespec t;
  if (pthread_getcpuclockid(thread, &clock) != 0 || clock_gettime(clock, &t) != 0) return 0;
  return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

_Static_assert(RESP_METRICS_COMMANDS >= COMMANDS_MAX, "resp_metrics needs room for every command");

void resp_server_metrics(struct resp_server *s, struct resp_metrics *m) {
  struct command_total all[COMMANDS_MAX];
  *m = (struct resp_metrics){
      .threads = s->loop_count, .memory = atomic_load(&s->memory.used), .memory_limit = s->memory.limit};
  pthread_mutex_lock(&s->clients.mu);
  m->connections = s->clients.count;
  m->max_clients = s->opt.max_clients;
  m->connections_total = s->clients.total;
  m->rejected_total = s->clients.rejected;
  pthread_mutex_unlock(&s->clients.mu);
  for (unsigned i = 0; i < s->loop_count; i++) {
    m->thread_connections[i] = atomic_load(&s->loops[i]->load);
    add_counts(m, s->loops[i]);
    m->busy_ms += thread_cpu_ms(s->loops[i]->thread) / s->loop_count;
  }
  m->blocked_clients = clients_blocked(s);
  m->io_reads_total = io_pool_reads(s->io);
  delivery_metrics(s, m);
  stats_totals(s, all);
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct command_total *k = &all[i];
    m->commands_total += k->calls + k->rejected;
    if (!k->calls && !k->rejected) continue;
    m->by_command[m->command_count].name = resp_command(i)->name;
    m->by_command[m->command_count].calls = k->calls;
    m->by_command[m->command_count].ns = k->ns;
    m->by_command[m->command_count].rejected = k->rejected;
    m->by_command[m->command_count++].failed = k->failed;
  }
}
