/* Command statistics: calls, time and errors for each command (INFO commandstats, /metrics), SLOWLOG, and the
 * LATENCY command, which has no data.
 *
 * Each loop has counters that only it writes. The clock is read once per command, because the end of one command is
 * the start of the next. A command's time ends when its reply is ready: for a write, when the commit is
 * acknowledged, and for a work item, when the item finishes. Time spent waiting before the command ran is included
 * only in the read histograms.
 *
 * The slow log keeps a command's arguments, truncated as in Redis. A write's arguments are gone by the time it
 * completes, so the write carries the start of its first argument (pending_write.noted).
 *
 * The arguments of a failed command can be anything, such as a password meant for a Redis setting, so only its name
 * is kept. A command that MULTI has queued has not run yet, and is not kept at all. */
#include "engine/erasure/erasure.h"
#include "replication/server/resp/stats.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/env.h"
#include "wal/base/service/clock.h"

#define SLOW_US 10000
#define SLOW_WRITE_FACTOR 50 /* multiplies the slow log threshold for writes, which wait for disks and followers */
#define SLOW_MOST 128u
#define SLOW_ARGS 32u
#define SLOW_BYTES 128u
#define ERROR_CODE_MAX 32u
#define RATE_NS 1000000000u

struct slow_command {
  struct slow_command *older;
  uint64_t id, us;
  uint64_t wall_s;
  char peer[DW_ADDRESS_BYTES];
  char name[SLOW_BYTES]; /* the connection's name, truncated */
  size_t n;
  uint8_t args[]; /* encoded as a RESP array */
};

void stats_init(struct statistics *s) {
  atomic_init(&s->slower_than_us, SLOW_US);
  atomic_init(&s->slow_most, SLOW_MOST);
  pthread_mutex_init(&s->mu, NULL);
}

static void forget_slow(struct statistics *s, unsigned keep) {
  struct slow_command **at = &s->newest;
  for (unsigned i = 0; i < keep && *at; i++) at = &(*at)->older;
  for (struct slow_command *k = *at, *older; k; k = older) {
    older = k->older;
    free(k);
    s->slow_count--;
  }
  *at = NULL;
}

void stats_free(struct statistics *s) {
  forget_slow(s, 0);
  free(s->before);
  pthread_mutex_destroy(&s->mu);
}

/* ---- slow commands --------------------------------------------------------------------------------- */

static void note_argument(struct buf *b, const uint8_t *arg, size_t n) {
  uint8_t cut[SLOW_BYTES + 40];
  if (n <= SLOW_BYTES) {
    resp_bulk(b, arg, n);
    return;
  }
  memcpy(cut, arg, SLOW_BYTES);
  int more = snprintf((char *)cut + SLOW_BYTES, 40, "... (%zu more bytes)", n - SLOW_BYTES);
  resp_bulk(b, cut, SLOW_BYTES + (size_t)more);
}

static void note_more(struct buf *b, size_t n) {
  char text[48];
  snprintf(text, sizeof text, "... (%zu more arguments)", n);
  resp_bulk_str(b, text);
}

static void note_command(struct buf *b, const struct cmd *cmd) {
  const size_t n = cmd->argc > SLOW_ARGS ? SLOW_ARGS - 1 : cmd->argc;
  resp_array(b, n < cmd->argc ? SLOW_ARGS : n);
  for (size_t i = 0; i < n; i++) note_argument(b, cmd->argv[i], cmd->argl[i]);
  if (n < cmd->argc) note_more(b, cmd->argc - n);
}

static void note_name(struct buf *b, const struct cmd_spec *spec) {
  resp_array(b, 1);
  resp_bulk(b, spec->name, spec->name_n);
}

static void note_write(struct buf *b, const struct pending_write *p) {
  if (p->rc == DW_OK && p->reply.len && p->reply.data[0] == '-') {
    note_name(b, p->spec);
    return;
  }
  const size_t shown = p->noted_n < NOTED_BYTES ? p->noted_n : NOTED_BYTES;
  uint8_t text[NOTED_BYTES + 40];
  resp_array(b, p->argc > 1 ? 3 : 1 + p->argc);
  resp_bulk(b, p->spec->name, p->spec->name_n);
  if (!p->argc) return;
  memcpy(text, p->noted, shown);
  int more = 0;
  if (shown < p->noted_n) more = snprintf((char *)text + shown, 40, "... (%zu more bytes)", p->noted_n - shown);
  resp_bulk(b, text, shown + (size_t)more);
  if (p->argc > 1) note_more(b, p->argc - 1);
}

static bool is_slow(const struct resp_server *s, uint64_t ns) {
  const long long limit = atomic_load_explicit(&s->stats.slower_than_us, memory_order_relaxed);
  return limit >= 0 && ns / 1000 >= (uint64_t)limit;
}

/* Adds an entry to the slow log, unless there is no memory for it. */
static void remember(struct conn *c, const struct buf *args, uint64_t ns) {
  struct statistics *s = &c->s->stats;
  struct slow_command *k = resp_lost() ? NULL : malloc(sizeof *k + args->len);
  if (!k) return;
  *k = (struct slow_command){.us = ns / 1000, .wall_s = env_wall_s(env_posix()), .n = args->len};
  memcpy(k->peer, c->peer, sizeof k->peer);
  snprintf(k->name, sizeof k->name, "%s", c->labels[LABEL_NAME] ? c->labels[LABEL_NAME] : "");
  memcpy(k->args, args->data, args->len);
  pthread_mutex_lock(&s->mu);
  k->id = s->slow_next++;
  k->older = s->newest;
  s->newest = k;
  s->slow_count++;
  const unsigned most = atomic_load_explicit(&s->slow_most, memory_order_relaxed);
  if (s->slow_count > most) forget_slow(s, most);
  pthread_mutex_unlock(&s->mu);
}

/* False for commands that may contain a password, and for SLOWLOG itself. */
static bool may_log_arguments(const struct cmd_spec *spec) {
  return !(spec->flags & CMD_SECRET);
}

/* ---- counting -------------------------------------------------------------------------------------- */

static void count_answer(struct resp_loop *l, const struct cmd_spec *spec, uint64_t ns, bool failed) {
  count_more(&l->counts.by_command[spec->index].ns, ns);
  if (failed) count_up(&l->counts.by_command[spec->index].failed);
}

/* True for a read of named keys. The time of a scan, a script or a transaction depends on how much work it was
 * given, and a command inside MULTI is only queued. */
static bool is_timed_read(const struct conn *c, const struct cmd_spec *spec) {
  return (spec->flags & (CMD_READ | CMD_WALKS | CMD_SCRIPT | CMD_NO_MULTI | CMD_BAD_MULTI)) == CMD_READ && !c->txn.open;
}

void stats_ran(struct conn *c, const struct cmd *cmd, bool rejected, uint64_t errors) {
  struct resp_loop *l = c->l;
  const struct cmd_spec *spec = c->current.spec;
  if (!spec) {
    count_up(&l->counts.unknown);
    return;
  }
  if (rejected) {
    count_up(&l->counts.by_command[spec->index].rejected);
    return;
  }
  count_up(&l->counts.by_command[spec->index].calls);
  if (!(spec->flags & CMD_SENTINEL)) c->asked_more = true;
  const uint64_t begun = l->now_ns, now = server_now_ns();
  l->now_ns = now;
  if (is_timed_read(c, spec))
    latency_add(&l->counts.read_times[c->read.consistency], c->current.first_try_ns ? c->current.first_try_ns : begun,
                now, 1);
  if (c->current.answers_later) {
    if (!c->blocking.work) return;
    c->current.begun_ns = begun;
    note_command(&c->current.noted, may_log_arguments(spec) ? cmd : &(struct cmd){1, cmd->argv, cmd->argl});
    return;
  }
  const bool failed = atomic_load_explicit(&l->counts.errors, memory_order_relaxed) != errors;
  count_answer(l, spec, now - begun, failed);
  if (!is_slow(c->s, now - begun) || !may_log_arguments(spec) || (c->txn.open && !(spec->flags & CMD_NO_MULTI))) return;
  struct buf args = {0};
  conn_said(c); /* `remember` would take a lost reply for a lost entry */
  note_command(&args, failed ? &(struct cmd){subcommand_of(cmd, spec) ? 2 : 1, cmd->argv, cmd->argl} : cmd);
  remember(c, &args, now - begun);
  buf_free(&args);
}

void stats_write_begins(struct pending_write *p, const struct cmd *cmd, size_t first) {
  struct conn *c = p->c;
  c->current.answers_later = true;
  p->spec = c->current.spec;
  p->begun_ns = c->l->now_ns;
  p->argc = first < cmd->argc ? cmd->argc - first : 0;
  if (!p->argc) return;
  p->noted_n = cmd->argl[first];
  memcpy(p->noted, cmd->argv[first], p->noted_n < NOTED_BYTES ? p->noted_n : NOTED_BYTES);
}

void stats_write_ends(const struct pending_write *p, uint64_t now_ns) {
  const uint64_t ns = now_ns > p->begun_ns ? now_ns - p->begun_ns : 0;
  count_answer(p->c->l, p->spec, ns, p->rc != 0);
  if (!is_slow(p->c->s, ns / SLOW_WRITE_FACTOR)) return;
  struct buf args = {0};
  note_write(&args, p);
  remember(p->c, &args, ns);
  buf_free(&args);
}

void stats_work_ends(struct conn *c, uint64_t errors) {
  if (!c->current.noted.len) return; /* the work item only waited for read consistency; the command has not run yet */
  const uint64_t ns = server_now_ns() - c->current.begun_ns;
  const bool failed = atomic_load_explicit(&c->l->counts.errors, memory_order_relaxed) != errors;
  count_answer(c->l, c->current.spec, ns, failed);
  if (failed) {
    c->current.noted.len = 0;
    note_name(&c->current.noted, c->current.spec);
  }
  if (is_slow(c->s, ns) && may_log_arguments(c->current.spec)) remember(c, &c->current.noted, ns);
  buf_free(&c->current.noted);
}

/* The first word of an error becomes part of an INFO field name, and scripts choose that word. As in Redis, an error
 * that does not start with a code and a space counts as ERR. */
void stats_error(struct resp_loop *l, const void *text, size_t n) {
  const uint8_t *from = text, *end = memchr(text, ' ', n < ERROR_CODE_MAX ? n : ERROR_CODE_MAX);
  char name[sizeof l->counts.by_error[0].name] = {0};
  if (!end || end == from) strcpy(name, "ERR");
  for (size_t i = 0; end && from + i < end && i < sizeof name - 1; i++)
    name[i] = (char)((from[i] < 0x80 && isalnum(from[i])) || from[i] == '-' || from[i] == '.' ? from[i] : '_');
  for (size_t i = 0; i < ERROR_KINDS; i++) {
    const bool is_new = !atomic_load_explicit(&l->counts.by_error[i].count, memory_order_relaxed);
    if (is_new) memcpy(l->counts.by_error[i].name, name, sizeof name);
    if (!is_new && memcmp(l->counts.by_error[i].name, name, sizeof name) != 0) continue;
    atomic_fetch_add_explicit(&l->counts.by_error[i].count, 1, memory_order_release);
    return;
  }
}

/* ---- sums ------------------------------------------------------------------------------------------ */

void stats_totals(struct resp_server *s, struct command_total all[COMMANDS_MAX]) {
  memset(all, 0, COMMANDS_MAX * sizeof *all);
  for (unsigned l = 0; l < s->loop_count; l++) {
    for (size_t i = 0; i < resp_command_count(); i++) {
      all[i].calls += atomic_load_explicit(&s->loops[l]->counts.by_command[i].calls, memory_order_relaxed);
      all[i].ns += atomic_load_explicit(&s->loops[l]->counts.by_command[i].ns, memory_order_relaxed);
      all[i].rejected += atomic_load_explicit(&s->loops[l]->counts.by_command[i].rejected, memory_order_relaxed);
      all[i].failed += atomic_load_explicit(&s->loops[l]->counts.by_command[i].failed, memory_order_relaxed);
    }
  }
}

void stats_reset(struct resp_server *s) {
  struct resp_metrics *now = malloc(sizeof *now);
  if (now) resp_server_metrics(s, now);
  pthread_mutex_lock(&s->stats.mu);
  if (now) {
    free(s->stats.before);
    s->stats.before = now;
  }
  stats_totals(s, s->stats.commands_before);
  for (unsigned l = 0; l < s->loop_count; l++)
    for (size_t i = 0; i < ERROR_KINDS; i++)
      s->stats.errors_before[l][i] = atomic_load_explicit(&s->loops[l]->counts.by_error[i].count, memory_order_relaxed);
  pthread_mutex_unlock(&s->stats.mu);
}

void stats_metrics(struct resp_server *s, struct resp_metrics *m, uint64_t *per_second) {
  struct statistics *k = &s->stats;
  resp_server_metrics(s, m);
  const uint64_t now = server_now_ns();
  pthread_mutex_lock(&k->mu);
  if (!k->rate_ns) k->rate_ns = s->started_ns;
  if (now - k->rate_ns >= RATE_NS) {
    k->rate = (uint64_t)((double)(m->commands_total - k->rate_commands) * 1e9 / (double)(now - k->rate_ns));
    k->rate_ns = now;
    k->rate_commands = m->commands_total;
  }
  *per_second = k->rate;
  if (k->before) {
    m->connections_total -= k->before->connections_total;
    m->rejected_total -= k->before->rejected_total;
    m->commands_total -= k->before->commands_total;
    m->errors_total -= k->before->errors_total;
    m->reads_total -= k->before->reads_total;
    m->hits_total -= k->before->hits_total;
    m->io_reads_total -= k->before->io_reads_total;
    m->slow_subscribers_total -= k->before->slow_subscribers_total;
    m->messages_dropped_total -= k->before->messages_dropped_total;
  }
  pthread_mutex_unlock(&k->mu);
}

static void add_line(struct buf *b, const char *line, int n) {
  resp_raw(b, line, (size_t)n);
}

void stats_info_commands(struct resp_server *s, struct buf *b) {
  struct command_total now[COMMANDS_MAX];
  char line[300];
  stats_totals(s, now);
  pthread_mutex_lock(&s->stats.mu);
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct command_total *then = &s->stats.commands_before[i];
    const uint64_t calls = now[i].calls - then->calls, ns = now[i].ns - then->ns;
    const uint64_t rejected = now[i].rejected - then->rejected, failed = now[i].failed - then->failed;
    if (!calls && !rejected) continue;
    add_line(b, line,
             snprintf(line, sizeof line,
                      "cmdstat_%s:calls=%llu,usec=%llu,usec_per_call=%.2f,rejected_calls=%llu,failed_calls=%llu\r\n",
                      resp_command(i)->name, (unsigned long long)calls, (unsigned long long)(ns / 1000),
                      calls ? (double)ns / 1000 / (double)calls : 0.0, (unsigned long long)rejected,
                      (unsigned long long)failed));
  }
  pthread_mutex_unlock(&s->stats.mu);
}

/* Merges the counters by name, because each loop lists error codes in the order in which it first saw them. */
void stats_info_errors(struct resp_server *s, struct buf *b) {
  struct {
    char name[sizeof s->loops[0]->counts.by_error[0].name];
    uint64_t count;
  } all[2 * ERROR_KINDS] = {0};
  char line[100];
  pthread_mutex_lock(&s->stats.mu);
  for (unsigned l = 0; l < s->loop_count; l++) {
    for (size_t i = 0, k; i < ERROR_KINDS; i++) {
      const uint64_t n = atomic_load_explicit(&s->loops[l]->counts.by_error[i].count, memory_order_acquire);
      if (n == s->stats.errors_before[l][i]) continue;
      const char *name = s->loops[l]->counts.by_error[i].name;
      for (k = 0; k < 2 * ERROR_KINDS && all[k].count && strcmp(all[k].name, name) != 0;) k++;
      if (k == 2 * ERROR_KINDS) continue;
      memcpy(all[k].name, name, sizeof all[k].name);
      all[k].count += n - s->stats.errors_before[l][i];
    }
  }
  pthread_mutex_unlock(&s->stats.mu);
  for (size_t k = 0; k < 2 * ERROR_KINDS && all[k].count; k++)
    add_line(b, line,
             snprintf(line, sizeof line, "errorstat_%s:count=%llu\r\n", all[k].name, (unsigned long long)all[k].count));
}

/* ---- SLOWLOG --------------------------------------------------------------------------------------- */

/* Arguments contain keys, values and tokens. A user who may not read every key sees only the command's name. */
static void reply_arguments(struct conn *c, const struct slow_command *k) {
  if (auth_has_permissions(c, PERM_READ | EVERY_KEY)) {
    resp_raw(&c->output.buf, k->args, k->n);
    return;
  }
  const uint8_t *end = k->args + k->n, *from = memchr(k->args, '$', k->n), *to = from;
  for (int line = 0; line < 2; line++) to = (const uint8_t *)memchr(to, '\n', (size_t)(end - to)) + 1;
  resp_array(&c->output.buf, 1);
  resp_raw(&c->output.buf, from, (size_t)(to - from));
}

/* The arguments of earlier commands may hold erased keys and values. */
static void forget_erased(struct conn *c) {
  struct statistics *s = &c->s->stats;
  const uint64_t erased_ms = erasures_last_ms(c->s->e);
  unsigned newer = 0;
  pthread_mutex_lock(&s->mu);
  for (const struct slow_command *k = s->newest; k && k->wall_s * 1000 > erased_ms; k = k->older) newer++;
  forget_slow(s, newer);
  pthread_mutex_unlock(&s->mu);
}

static enum handled slowlog_get(struct conn *c, const struct cmd *cmd) {
  struct statistics *s = &c->s->stats;
  long long most = 10;
  if (cmd->argc > 3) return conn_error(c, "ERR wrong number of arguments for 'slowlog|get' command");
  if (cmd->argc == 3 && (!cmd_int(cmd, 2, &most) || most < -1)) {
    return conn_error(c, "ERR count should be greater than or equal to -1");
  }
  forget_erased(c);
  pthread_mutex_lock(&s->mu);
  size_t n = most < 0 || most > s->slow_count ? s->slow_count : (size_t)most, bytes = 0;
  const struct slow_command *to = s->newest;
  for (size_t i = 0; i < n; i++, to = to->older) bytes += to->n + 2 * SLOW_BYTES;
  const int rc = memory_reserve(c, &c->output.buf, bytes);
  if (rc) {
    pthread_mutex_unlock(&s->mu);
    reply_rc(c, rc, dw_error());
    return HANDLED;
  }
  resp_array(&c->output.buf, n);
  for (const struct slow_command *k = s->newest; n; k = k->older, n--) {
    resp_array(&c->output.buf, 6);
    resp_int(&c->output.buf, (long long)k->id);
    resp_int(&c->output.buf, (long long)k->wall_s);
    resp_int(&c->output.buf, (long long)k->us);
    reply_arguments(c, k);
    resp_bulk_str(&c->output.buf, k->peer);
    resp_bulk_str(&c->output.buf, k->name);
  }
  pthread_mutex_unlock(&s->mu);
  return HANDLED;
}

static enum handled slowlog_len(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  forget_erased(c);
  pthread_mutex_lock(&c->s->stats.mu);
  resp_int(&c->output.buf, c->s->stats.slow_count);
  pthread_mutex_unlock(&c->s->stats.mu);
  return HANDLED;
}

static enum handled slowlog_reset(struct conn *c, const struct cmd *cmd) {
  pthread_mutex_lock(&c->s->stats.mu);
  forget_slow(&c->s->stats, 0);
  pthread_mutex_unlock(&c->s->stats.mu);
  return reply_ok(c, cmd);
}

static const struct subcommand slowlog_subs[] = {
    {"get", -2, PERM_MONITOR, slowlog_get, "[<count>]",
     "Returns the latest <count> entries of the slow log (default: 10; -1: all).", 0},
    {"len", 2, PERM_MONITOR, slowlog_len, "", "Returns the number of entries in the slow log.", 0},
    {"reset", 2, PERM_ADMIN, slowlog_reset, "", "Deletes all entries of the slow log.", 0},
};

/* ---- LATENCY: behaves like Redis with latency monitoring off, its default ------------------------ */

static enum handled latency_none(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_array(&c->output.buf, 0);
  return HANDLED;
}

static enum handled latency_histogram(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_map(&c->output.buf, c->proto, 0);
  return HANDLED;
}

static enum handled latency_reset(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_int(&c->output.buf, 0);
  return HANDLED;
}

static enum handled latency_graph(struct conn *c, const struct cmd *cmd) {
  return conn_error(c, "ERR No samples available for event '%.*s'", QUOTED_ARG(cmd, 2));
}

static enum handled latency_doctor(struct conn *c, const struct cmd *cmd) {
  static const char text[] = "This server does not record latency samples. Use SLOWLOG GET for slow commands, INFO "
                             "commandstats for the time spent in each command, and /metrics for latency histograms.\n";
  (void)cmd;
  resp_text(&c->output.buf, c->proto, text, sizeof text - 1);
  return HANDLED;
}

static const struct subcommand latency_subs[] = {
    {"doctor", 2, PERM_MONITOR, latency_doctor, "", "Lists the commands and metrics to use instead of LATENCY.", 0},
    {"graph", 3, PERM_MONITOR, latency_graph, "<event>",
     "Returns an error, because the server records no latency samples.", 0},
    {"histogram", -2, PERM_MONITOR, latency_histogram, "[<command> ...]",
     "Returns an empty result, because the server records no latency samples.", 0},
    {"history", 3, PERM_MONITOR, latency_none, "<event>",
     "Returns an empty list, because the server records no latency samples.", 0},
    {"latest", 2, PERM_MONITOR, latency_none, "",
     "Returns an empty list, because the server records no latency samples.", 0},
    {"reset", -2, PERM_ADMIN, latency_reset, "[<event> ...]",
     "Returns 0, because the server has no latency samples to reset.", 0},
};

/* clang-format off */
static struct cmd_spec specs[] = {
    CONTAINER("slowlog", CMD_SECRET, NULL, "server", "Reads or clears the log of slow commands.", "Writes wait for disks and followers, so a write is logged only if it takes 50 times slowlog-log-slower-than (0.5 s by " "default), and only with the start of its first argument. A command that failed is logged without its arguments.", slowlog_subs),
    CONTAINER("latency", 0, NULL, "server", "Exists for compatibility and returns no data. Use SLOWLOG, INFO commandstats or /metrics instead.", "The server records no latency samples.", latency_subs),
};
/* clang-format on */
COMMAND_LIST(stats_commands, specs);
