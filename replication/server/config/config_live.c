/* See config_live.h. */
#include "replication/server/config/config_live.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "replication/server/config/config_json.h"
#include "replication/server/config/config_memory.h"
#include "replication/server/process/log.h"
#include "wal/base/status.h"

#define LOGGED_LINES 20 /* maximum number of configuration errors to log */

struct live_config {
  int argc;
  char **argv;
  const struct config *start;
  enum daemon_kind kind;
  struct logger *log;
  pthread_mutex_t reload_mu; /* serializes reloads; held while reading the file; lock it before mu */

  pthread_mutex_t mu; /* guards the fields below; never held during I/O */
  pthread_cond_t begun;
  enum { STARTING, RUNS, ENDED } state;
  bool sighup_pending; /* SIGHUP arrived while STARTING */
  struct live_config_hooks parts;
  struct config_merge merge;
  struct config *next;    /* owns merge.next after the first reload */
  char reload_error[512]; /* "" if the last reload succeeded */
};

int live_config_create(enum daemon_kind kind, int argc, char **argv, const struct config *start, struct logger *log,
                       struct live_config **out) {
  struct live_config *r = malloc(sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  *r = (struct live_config){.argc = argc, .argv = argv, .start = start, .kind = kind, .log = log};
  r->merge = (struct config_merge){.kind = kind, .start = start, .next = start};
  pthread_mutex_init(&r->reload_mu, NULL);
  pthread_mutex_init(&r->mu, NULL);
  pthread_cond_init(&r->begun, NULL);
  *out = r;
  return DW_OK;
}

void live_config_begin(struct live_config *r, const struct live_config_hooks *parts) {
  pthread_mutex_lock(&r->mu);
  r->parts = *parts;
  r->merge.client_limit = parts->client_limit;
  r->merge.override = parts->override;
  r->merge.arg = parts->arg;
  r->state = RUNS;
  const bool sighup_pending = r->sighup_pending;
  pthread_cond_broadcast(&r->begun);
  pthread_mutex_unlock(&r->mu);
  if (sighup_pending) (void)live_config_sighup(r); /* the result is logged */
}

void live_config_end(struct live_config *r) {
  pthread_mutex_lock(&r->mu);
  r->state = ENDED;
  r->merge.override = NULL;
  pthread_cond_broadcast(&r->begun);
  pthread_mutex_unlock(&r->mu);
}

static void drop(struct config *c) {
  if (c) config_free(c);
  free(c);
}

void live_config_free(struct live_config *r) {
  if (!r) return;
  drop(r->next);
  pthread_mutex_destroy(&r->reload_mu);
  pthread_mutex_destroy(&r->mu);
  pthread_cond_destroy(&r->begun);
  free(r);
}

enum daemon_kind live_config_now(struct live_config *r, struct config *now) {
  pthread_mutex_lock(&r->mu);
  merge_now(&r->merge, now);
  pthread_mutex_unlock(&r->mu);
  return r->kind;
}

char *live_config_json(struct live_config *r) {
  pthread_mutex_lock(&r->mu);
  char *json = config_json(&r->merge, r->reload_error[0] ? r->reload_error : NULL);
  pthread_mutex_unlock(&r->mu);
  return json;
}

/* ---- applying a change; mu must be held ---- */

static int await_begin(struct live_config *r) {
  while (r->state == STARTING) pthread_cond_wait(&r->begun, &r->mu);
  return r->state == RUNS ? DW_OK : dw_fail(DW_CLOSED, "nothing was changed: the node is shutting down");
}

static void record(const struct live_config *r, const struct live_config_requester *who, const char *event,
                   const char *what, const char *why) {
  audit_record(r->parts.audit, &(struct audit_event){.event = event,
                                                     .via = !who              ? "signal"
                                                            : who->is_program ? "program"
                                                                              : "resp",
                                                     .address = who && who->address[0] ? who->address : NULL,
                                                     .user = who && who->user[0] ? who->user : NULL,
                                                     .what = what,
                                                     .why = why});
}

/* True for the options that change what an OK reply guarantees. Changes to them are logged as warnings. */
static bool affects_guarantees(const struct option *o) {
  return strcmp(o->name, "mode") == 0 || strcmp(o->name, "ack") == 0 || strcmp(o->name, "durability") == 0;
}

static void log_change(const struct live_config *r, const struct live_config_requester *who, const char *how,
                       const struct config *before, const struct config *now, const struct option *o) {
  char room[OPTION_TEXT_BYTES], what[100], why[100];
  snprintf(what, sizeof what, "%.40s=%.40s", o->name, option_text(now, o, room));
  snprintf(why, sizeof why, "%s; it was %.40s", how, option_text(before, o, room));
  record(r, who, "setting", what, why);
  logger_line(r->log, affects_guarantees(o) ? DW_LOG_WARN : DW_LOG_INFO, "setting %s: %s%s%s%s%s", what, why,
              who && who->user[0] ? "; user " : "", who ? who->user : "", who && who->address[0] ? "; from " : "",
              who ? who->address : "");
}

static int apply_change(struct live_config *r, const struct config_merge *after,
                        const struct live_config_requester *who, const char *how, unsigned *changed) {
  struct config before, now;
  merge_now(&r->merge, &before);
  merge_now(after, &now);
  const int rc = r->parts.apply(r->parts.arg, &now);
  if (rc) return rc;
  r->merge = *after;
  if (now.log_level < before.log_level) logger_level(r->log, (dw_log_level)now.log_level);
  for (const struct option *o = option_table; o < option_table + option_count; o++) {
    if (option_same(&before, &now, o)) continue;
    log_change(r, who, how, &before, &now, o);
    ++*changed;
  }
  logger_level(r->log, (dw_log_level)now.log_level); /* raised only now, so that the change itself is logged */
  return DW_OK;
}

static void log_lines(const struct live_config *r, dw_log_level level, const struct buf *lines) {
  for (size_t at = 0, n, count = 0; at < lines->len && count < LOGGED_LINES; at += n + 1, count++) {
    const char *line = (const char *)lines->data + at, *end = memchr(line, '\n', lines->len - at);
    n = end ? (size_t)(end - line) : lines->len - at;
    logger_line(r->log, level, "%.*s", (int)n, line);
  }
}

int live_config_change(struct live_config *r, const struct config_change *changes, size_t count,
                       const struct live_config_requester *who) {
  struct buf warnings = {0};
  unsigned changed = 0;
  pthread_mutex_lock(&r->mu);
  int rc = await_begin(r);
  struct config_merge after = r->merge;
  if (rc == DW_OK) rc = merge_change(&after, changes, count, &warnings);
  const char *how = count && changes->value ? "set at run time (lasts until the node stops)" : "reset";
  if (rc == DW_OK) rc = apply_change(r, &after, who, how, &changed);
  if (rc == DW_OK) log_lines(r, DW_LOG_WARN, &warnings);
  pthread_mutex_unlock(&r->mu);
  buf_free(&warnings);
  return rc;
}

/* ---- the file ---------------------------------------------------------------------------------------- */

/* Called without mu. On failure, the error message has the first error and `errors` has all of them. */
static int read_again(const struct live_config *r, struct config *next, struct buf *errors) {
  struct stat st;
  /* Reading a pipe again would block, or return nothing and so reset every option to its default. */
  if (stat(r->start->file, &st) == 0 && !S_ISREG(st.st_mode))
    return dw_fail(DW_INVALID, "cannot read the configuration file %.300s again, because it is not a regular file",
                   r->start->file);
  const int rc = config_load(next, r->kind, r->argc, r->argv, errors);
  if (rc != DW_INVALID) return rc;
  size_t first = 0, lines = 0;
  for (size_t i = 0; i < errors->len; i++)
    if (errors->data[i] == '\n' && !lines++) first = i;
  char more[80] = "";
  if (lines > 1) snprintf(more, sizeof more, " (%zu errors in total; see the log for the others)", lines);
  if (lines == 1) errors->len = 0; /* the message already has the only error */
  return dw_fail(rc, "%.*s%s", (int)(first < 380 ? first : 380), (const char *)errors->data, more);
}

/* Logs the values in the file that are not in effect. Returns the number that need a restart. */
static unsigned log_unapplied(const struct live_config *r, const struct config *last) {
  const struct config_merge *m = &r->merge;
  unsigned waiting = 0;
  for (size_t k = 0; k < option_count; k++) {
    const struct option *o = &option_table[k];
    char room[OPTION_TEXT_BYTES];
    const char *text = option_text(m->next, o, room);
    const char *command = merge_override(m, o);
    if (command && !option_same(last, m->next, o)) {
      logger_line(r->log, DW_LOG_WARN,
                  "setting %s has changed in the configuration file, but the cluster's membership record overrides it; "
                  "run '%s' instead",
                  o->name, command);
    } else if (merge_needs_restart(m, o)) {
      logger_line(r->log, DW_LOG_WARN,
                  "setting %s has changed in the configuration file, but needs a restart to become %.200s", o->name,
                  text ? text : "its default");
      waiting++;
    } else if (m->is_set[k] && !option_same(last, m->next, o)) {
      logger_line(r->log, DW_LOG_WARN,
                  "setting %s keeps the value that was set at run time; to use the configured value %s, run `dabbawal "
                  "config --reset`",
                  o->name, text);
    }
  }
  return waiting;
}

/* Requires mu. On success, takes ownership of *next and replaces it with the old configuration to free. */
static int take_file(struct live_config *r, struct config **next, const struct live_config_requester *who,
                     char said[LIVE_CONFIG_SUMMARY_BYTES]) {
  struct config_merge after = r->merge;
  struct config *read = *next;
  const struct config *last = r->merge.next;
  unsigned changed = 0;
  const bool too_many = read->resp && after.client_limit && read->max_clients > after.client_limit;
  if (too_many) read->max_clients = after.client_limit;
  config_memory_keep(read, r->start);
  int rc = merge_reload(&after, read);
  if (rc == DW_OK) rc = apply_change(r, &after, who, "changed by a reload", &changed);
  if (rc) return rc;
  log_lines(r, DW_LOG_WARN, &read->warnings);
  if (too_many)
    logger_line(r->log, DW_LOG_WARN, "max-clients is reduced to %u because of the open file limit (ulimit -n)",
                after.client_limit);
  snprintf(said, LIVE_CONFIG_SUMMARY_BYTES, "settings changed: %u; settings that still need a restart: %u", changed,
           log_unapplied(r, last));
  logger_line(r->log, DW_LOG_INFO, "reloaded %s: %s", r->start->file, said);
  record(r, who, "reload", r->start->file, said);
  r->reload_error[0] = 0;
  *next = r->next;
  r->next = read;
  return DW_OK;
}

/* Requires mu. The audit record does not quote the file. */
static int refuse_file(struct live_config *r, int rc, const struct live_config_requester *who,
                       const struct buf *errors) {
  dw_error_copy(r->reload_error, sizeof r->reload_error);
  log_lines(r, DW_LOG_ERROR, errors);
  logger_line(r->log, DW_LOG_ERROR, "cannot reload the configuration file; nothing was changed: %s", r->reload_error);
  record(r, who, "reload", r->start->file, "the reload failed; nothing was changed");
  return dw_fail(rc, "nothing was changed: %s", r->reload_error);
}

int live_config_reload(struct live_config *r, const struct live_config_requester *who,
                       char said[LIVE_CONFIG_SUMMARY_BYTES]) {
  if (!r->start->file)
    return dw_fail(DW_INVALID, "nothing was changed: there is no configuration file to reload, because this node was "
                               "started without --config");
  struct buf errors = {0};
  struct config *next = calloc(1, sizeof *next);
  pthread_mutex_lock(&r->reload_mu);
  int rc = next ? read_again(r, next, &errors) : dw_fail_nomem(sizeof *next);
  pthread_mutex_lock(&r->mu);
  if (await_begin(r) != DW_OK) rc = DW_CLOSED;
  if (rc == DW_OK && next) rc = take_file(r, &next, who, said);
  if (rc && r->state == RUNS) rc = refuse_file(r, rc, who, &errors);
  pthread_mutex_unlock(&r->mu);
  pthread_mutex_unlock(&r->reload_mu);
  drop(next);
  buf_free(&errors);
  return rc;
}

int live_config_sighup(struct live_config *r) {
  char said[LIVE_CONFIG_SUMMARY_BYTES];
  pthread_mutex_lock(&r->mu);
  const bool runs = r->state == RUNS;
  r->sighup_pending = !runs;
  pthread_mutex_unlock(&r->mu);
  return runs && r->start->file ? live_config_reload(r, NULL, said) : DW_OK;
}
