/* dabbawal_server.h: runs a daemon's node (daemon.h) inside another program. */
#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/c_locale.h"
#include "engine/core/cancel_guard.h"
#include "engine/core/engine.h"
#include "replication/failover/coordinated.h"
#include "replication/server/config/config_live.h"
#include "replication/server/daemon.h"
#include "replication/server/http/http.h"
#include "replication/server/metrics/metrics.h"
#include "replication/server/process/process_info.h"
#include "replication/util/sized_struct.h"
#include "wal/base/process/standard_fds.h"
#include "wal/base/status.h"
#include "wal/crypto/cipher.h"

struct server {
  struct daemon node;
  int argc;
  char **argv;             /* a reload reads the flags again */
  struct dw_message error; /* the lines of daemon_host.failed */
  atomic_flag said_refused;
  pthread_rwlock_t calls; /* the public calls hold it for reading, so that closing can wait for them */
  bool closing;           /* guarded by `calls` */
};

static const struct live_config_requester the_program = {.is_program = true};

/* ---- opening and closing ---- */

static void note_failure(void *arg, const char *line) {
  char *text = ((struct server *)arg)->error.text;
  const size_t n = strlen(text);
  snprintf(text + n, sizeof dw_error()->text - n, "%s%s", n ? " " : "", line);
}

/* A daemon exits here. A library must not, so the node stays without data. */
static void say_refused(void *arg) {
  struct server *s = arg;
  char lines[PROTECTED_MODE_LINES][PROTECTED_MODE_LINE_BYTES];
  if (atomic_flag_test_and_set(&s->said_refused)) return;
  protected_mode_refusal(&s->node.security_setup.protected_mode, true, lines);
  for (int i = 0; i < PROTECTED_MODE_LINES; i++) logger_line(s->node.log, DW_LOG_ERROR, "%s", lines[i]);
}

/* Frees the server, and turns the exit code into a result code. */
static int finish(struct server *s, int code) {
  const struct dw_message why = s->error;
  const int rc = code == EXIT_OK ? DW_OK : s->node.rc;
  daemon_free(&s->node);
  for (int i = 0; i < s->argc; i++) free(s->argv[i]);
  free(s->argv);
  pthread_rwlock_destroy(&s->calls);
  free(s);
  standard_fds_release();
  return dw_fail_again(rc, &why);
}

static int close_server(void *arg) {
  struct server *s = arg;
  pthread_rwlock_wrlock(&s->calls);
  s->closing = true;
  pthread_rwlock_unlock(&s->calls);
  return finish(s, daemon_shut_down(&s->node, "the program called dw_close"));
}

/* If the program links both libraries, its other calls may go to libdabbawal. They would then use this library's engine
 * with the other one's threads and state. */
static int check_single_copy(void) {
  static const char message[] = "this program uses both libdabbawal and libdabbawal-server; link only "
                                "libdabbawal-server, which contains the other library";
  const char *(*last_error)(void);
  void *found = dlsym(RTLD_DEFAULT, "dw_last_error");
  if (!found) return DW_OK;
  memcpy(&last_error, &found, sizeof found);
  dw_fail(DW_UNSUPPORTED, "%s", message);
  if (strcmp(last_error(), message) == 0) return dw_fail(DW_OK, "%s", "");
  fprintf(stderr, "dabbawal: error: %s\n", message); /* the program's dw_last_error cannot show it */
  return DW_UNSUPPORTED;
}

static int copy_flags(struct server *s, const char *const *flags) {
  size_t n = 0;
  while (flags[n]) n++;
  if (!(s->argv = calloc(n + 2, sizeof *s->argv))) return dw_fail_nomem(0);
  for (; (size_t)s->argc <= n; s->argc++)
    if (!(s->argv[s->argc] = strdup(s->argc ? flags[s->argc - 1] : ""))) return dw_fail_nomem(0);
  return DW_OK;
}

static int load_config(struct server *s) {
  struct buf errors = {0};
  const struct config *c = &s->node.c;
  const dw_server_options *o = &s->node.host.options;
  int rc = config_load(&s->node.c, s->node.kind, s->argc, s->argv, &errors);
  for (size_t i = 0; i < errors.len; i++)
    if (errors.data[i] == '\n') errors.data[i] = ' ';
  if (rc == DW_INVALID && errors.len) dw_fail(rc, "%.*s", (int)errors.len - 1, (const char *)errors.data);
  buf_free(&errors);
  if (rc) return rc;
  if (c->help || c->version || c->pid_file)
    return dw_fail(DW_INVALID, "--help, --version and --pid-file work only in the daemons");
  if (!c->coordinator && (o->app_address || o->on_primary))
    return dw_fail(DW_INVALID, "app_address and on_primary need --coordinator");
  if (c->log_file && o->log) return dw_fail(DW_INVALID, "give either --log-file or a log function, but not both");
  return coordinated_check_app_address(o->app_address);
}

static int start(struct server *s, const char *const *flags) {
  struct daemon *d = &s->node;
  int rc = copy_flags(s, flags);
  if (rc == DW_OK) rc = load_config(s);
  if (rc) return daemon_fail(d, rc, "%s", dw_last_error()), EXIT_CONFIG;
  int code = daemon_prepare(d, s->argc, s->argv);
  if (code) return code;
  code = daemon_open(d);
  if (code == DAEMON_CANCELLED) note_failure(s, dw_last_error());
  if (code) return daemon_close(d, code);
  if (d->security_setup.refused) return daemon_shut_down(d, "");
  daemon_ready(d);
  return EXIT_OK;
}

int dw_server_open(const char *const *flags, const dw_server_options *given, size_t size, dw_engine **out) {
  CANCEL_GUARD;
  C_LOCALE_GUARD;
  dw_server_options o = {0};
  if (!flags || !out) return dw_fail_null("dw_server_open", flags ? "the output pointer" : "the list of flags");
  int rc = check_single_copy();
  if (rc == DW_OK) rc = sized_read(SIZED_STRUCT(dw_server_options, wait_ms), &o, given, size);
  if (rc) return rc;
  if (o.role != DW_PRIMARY && o.role != DW_FOLLOWER)
    return dw_fail(DW_INVALID, "dw_server_options.role must be DW_PRIMARY or DW_FOLLOWER");
  (void)cipher_load(); /* keeps OpenSSL from freeing its tables at exit, while the audit log still uses them */
  struct server *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  pthread_rwlock_init(&s->calls, NULL);
  s->node.kind = o.role == DW_PRIMARY ? DAEMON_PRIMARY : DAEMON_FOLLOWER;
  s->node.host = (struct daemon_host){
      .options = o, .failed = note_failure, .refused = say_refused, .close = close_server, .arg = s};
  standard_fds_reserve();
  const int code = start(s, flags);
  if (code) return finish(s, code);
  *out = s->node.engine;
  return DW_OK;
}

/* ---- calls on an open engine ---- */

struct call {
  dw_engine *engine;
  unsigned token;
  struct server *server; /* NULL: dw_server_open did not open the engine */
};

static void call_end(struct call *c) {
  if (c->server) pthread_rwlock_unlock(&c->server->calls);
  engine_call_end(c->engine, c->token);
}

/* After DW_OK, the caller must call call_end. */
static int call_begin(const char *name, dw_engine *e, bool needs_server, struct call *c) {
  if (!e) return dw_fail_null(name, "the engine"), DW_INVALID;
  if (engine_ours(e)) return DW_INVALID;
  *c = (struct call){.engine = e, .token = engine_call_begin(e)};
  const struct daemon_hooks *hooks = daemon_hooks_of(e);
  if (hooks->close == close_server) c->server = hooks->owner;
  if (c->server) pthread_rwlock_rdlock(&c->server->calls);
  const bool closing = c->server && c->server->closing;
  if (c->server ? !closing : !needs_server) return DW_OK;
  call_end(c);
  if (closing) return dw_fail(DW_CLOSED, "the engine is closing"), DW_CLOSED;
  return dw_fail(DW_INVALID, "%s needs an engine that dw_server_open opened", name), DW_INVALID;
}

static void free_text(char *text) {
  free(text);
}

/* Copies the text into a value that dw_value_release frees. */
static int give_text(const void *text, size_t n, dw_value *out) {
  void (*release)(char *) = free_text;
  char *copy = strndup(text, n);
  if (!copy) return dw_fail_nomem(n);
  *out = (dw_value){.data = copy, .size = strlen(copy)};
  memcpy(&out->owner, &release, sizeof release);
  return DW_OK;
}

int dw_server_ports(dw_engine *e, uint16_t *resp, uint16_t *http) {
  CANCEL_GUARD;
  struct call c;
  const int rc = call_begin("dw_server_ports", e, true, &c);
  if (rc) return rc;
  const struct daemon *d = &c.server->node;
  if (resp) *resp = d->resp ? resp_server_port(d->resp) : 0;
  if (http) *http = d->http ? http_server_port(d->http) : 0;
  call_end(&c);
  return DW_OK;
}

int dw_server_set(dw_engine *e, const char *name, const char *value) {
  CANCEL_GUARD;
  C_LOCALE_GUARD;
  struct call c;
  if (!name) return dw_fail_null("dw_server_set", "the name");
  int rc = call_begin("dw_server_set", e, true, &c);
  if (rc) return rc;
  const struct config_change change = {name, value, strlen(name), value ? strlen(value) : 0};
  rc = live_config_change(c.server->node.live_config, &change, 1, &the_program);
  call_end(&c);
  return rc;
}

int dw_server_get(dw_engine *e, const char *name, dw_value *value) {
  CANCEL_GUARD;
  C_LOCALE_GUARD;
  struct call c;
  struct config now;
  char room[OPTION_TEXT_BYTES];
  if (!name || !value) return dw_fail_null("dw_server_get", name ? "the output pointer" : "the name");
  const size_t row = option_find(name, strlen(name));
  if (row == option_count || !option_is_setting(&option_table[row]))
    return dw_fail(DW_INVALID, "there is no setting named '%.80s'", name);
  int rc = call_begin("dw_server_get", e, true, &c);
  if (rc) return rc;
  (void)live_config_now(c.server->node.live_config, &now);
  const char *text = option_text(&now, &option_table[row], room);
  rc = text ? give_text(text, strlen(text), value) : dw_fail(DW_NOT_FOUND, "the setting %s has no value", name);
  call_end(&c);
  return rc;
}

int dw_server_reload(dw_engine *e) {
  CANCEL_GUARD;
  C_LOCALE_GUARD;
  struct call c;
  char summary[LIVE_CONFIG_SUMMARY_BYTES];
  int rc = call_begin("dw_server_reload", e, true, &c);
  if (rc) return rc;
  const struct daemon *d = &c.server->node;
  logger_reopen(d->log);
  if (d->c.file) rc = live_config_reload(d->live_config, &the_program, summary);
  call_end(&c);
  return rc;
}

static double process_start_s(void) {
  struct process_info p;
  process_info_get(&p);
  return (double)(p.wall_ms - p.uptime_ms) / 1000;
}

int dw_metrics(dw_engine *e, dw_value *text) {
  CANCEL_GUARD;
  C_LOCALE_GUARD;
  struct call c;
  struct buf out = {0};
  if (!text) return dw_fail_null("dw_metrics", "the output pointer");
  int rc = call_begin("dw_metrics", e, false, &c);
  if (rc) return rc;
  struct node_view *view = calloc(1, sizeof *view);
  rc = view ? daemon_collect(c.server ? &c.server->node : NULL, e, view) : dw_fail_nomem(sizeof *view);
  if (view && c.server && c.server->node.http) view->http_requests = http_server_requests(c.server->node.http);
  if (view && !c.server) view->start_time_s = process_start_s();
  call_end(&c);
  if (rc == DW_OK) metrics_process(view);
  if (rc == DW_OK) rc = metrics_render(view, &out);
  if (rc == DW_OK) rc = give_text(out.data, out.len, text);
  buf_free(&out);
  free(view);
  return rc;
}
