/* What holds for every command: arity, rights, read-only followers, MULTI, its turn behind writes in
 * flight, and the consistency that reads must meet. */
#include "replication/server/resp/dispatch.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/engine.h"
#include "engine/shard/shard.h"
#include "engine/txn/counter.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/exec/refused_multi.h"
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/commands/watch.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/exec/large_command.h"
#include "replication/server/resp/exec/reads/large_read.h"
#include "replication/server/resp/exec/writes/large_write.h"
#include "replication/server/resp/exec/reads/pipeline_reads.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/policy/command_policy.h"
#include "replication/util/error_reply.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/reply_mode.h"
#include "replication/server/resp/residency/client_region.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/redirect.h"
#include "replication/server/resp/stats.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

bool whole_number(const uint8_t *text, size_t n, long long *v) {
  int64_t value = 0;
  const bool is = counter_parse((const char *)text, n, &value);
  *v = value;
  return is;
}

bool cmd_int(const struct cmd *c, size_t i, long long *v) {
  return whole_number(c->argv[i], c->argl[i], v);
}

static struct key_range keys_counted_at(const struct cmd *cmd, size_t at) {
  long long count;
  const bool valid = cmd_int(cmd, at, &count) && count >= 0 && (size_t)count < cmd->argc - at;
  return (struct key_range){at + 1, at + 1 + (valid ? (size_t)count : 0), 1, 0};
}

struct key_range keys_counted_at_1(const struct cmd *cmd) {
  return keys_counted_at(cmd, 1);
}

struct key_range keys_counted_at_2(const struct cmd *cmd) {
  return keys_counted_at(cmd, 2);
}

struct key_range keys_stored_and_counted(const struct cmd *cmd) {
  return (struct key_range){1, keys_counted_at(cmd, 2).end, 1, 2};
}

const char *cmd_database(const struct cmd *c, size_t i, unsigned *db) {
  long long n;
  if (!cmd_int(c, i, &n)) return NOT_AN_INTEGER;
  if (n < INT32_MIN || n > INT32_MAX) return "ERR value is out of range, value must between -2147483648 and 2147483647";
  if (n < 0 || n >= DATABASES) return "ERR DB index is out of range";
  *db = (unsigned)n;
  return NULL;
}

/* True if an earlier attempt of a router's write must have failed too, because its arguments are invalid. The errors
 * that depend on the node's state have other codes, or come from reply_rc. Only routers that set IDs expect "@0". */
static bool rejects_repeat(const struct conn *c, const char *error) {
  return c->repeats && c->id >= ROUTED_ID_MIN && c->tokens.current.source == FROM_DW_ONCE && c->current.spec &&
         c->current.spec->flags & CMD_WRITE && strncmp(error, "ERR ", 4) == 0;
}

enum handled conn_error(struct conn *c, const char *fmt, ...) {
  char line[700];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  count_up(&c->l->counts.errors);
  stats_error(c->l, line, strlen(line));
  if (rejects_repeat(c, line)) resp_raw(&c->output.buf, "@0\r\n", 4);
  resp_error(&c->output.buf, "%s", line);
  conn_said(c);
  return HANDLED;
}

void conn_wrote(struct conn *c, dw_lsn lsn) {
  if (!lsn) return;
  c->last_lsn = lsn;
  if (c->routed) delivery_hold_replies(c); /* for its keyspace events */
  const size_t at = c->output.buf.len;
  if (c->routed && resp_int(&c->output.buf, (long long)lsn) == DW_OK) c->output.buf.data[at] = '@';
}

void conn_mark_retryable(struct conn *c, struct buf *out, size_t at) {
  if (!c->routed || at >= out->len) return;
  out->data[at] = '!'; /* a script can return any text, but not this type */
  c->quit = true;      /* later commands must not overtake the retry */
}

bool router_may_retry(const struct conn *c, int rc) {
  /* Overload is decided before the token is looked up, so it says nothing about an earlier attempt. The limit on long
   * replies stops the stream, because only the router can still hold that write. */
  if (rc == DW_OVERLOADED) return c->repeats || c->write_stream.stopped;
  return rc == DW_READ_ONLY || rc == DW_FENCED || rc == DW_NOT_ENOUGH_FOLLOWERS || rc == DW_STALE || rc == DW_TIMEOUT ||
         rc == DW_CLOSED || rc == DW_IO;
}

static void reply_in_doubt(struct buf *out, const struct dw_message *why) {
  if (why->lsn)
    resp_error(out, "INDOUBT lsn=%llu %s", (unsigned long long)why->lsn, why->text);
  else
    resp_error(out, "INDOUBT %s", why->text);
}

static void reply_not_done(struct conn *c, struct buf *out, int rc, const struct dw_message *why) {
  const char *text = why->text, *reason = error_reply_suffix(why->reason);
  switch (rc) {
  case DW_READ_ONLY:
    if (!redirect_to_primary(c, out)) reply_read_only(c, out);
    break;
  case DW_FENCED:
    if (!redirect_to_primary(c, out)) reply_fenced(c, out, 0);
    break;
  case DW_WRONG_SHARD: redirect_reply(c, out, why); break;
  case DW_NOT_ENOUGH_FOLLOWERS: resp_error(out, "NOREPLICAS Not enough good replicas to write. (%s)", text); break;
  case DW_OVERLOADED: resp_error(out, "OVERLOADED %s", text); break;
  case DW_NOT_HOME: resp_error(out, "NOTHOME %s", text); break;
  case DW_RESIDENCY: resp_error(out, "RESIDENCY %s%s", text, reason); break;
  case DW_STALE: resp_error(out, "STALE %s%s", text, reason); break;
  case DW_NO_SPACE: resp_error(out, "NOSPACE %s", text); break;
  case DW_NO_MEMORY: /* Redis clients take OOM for a full data set, which would mislead if descriptors have run out */
    if (why->reason == REASON_NO_DESCRIPTORS)
      resp_error(out, "IOERR nothing was done: %s", text);
    else
      resp_error(out, "OOM %s%s", text, reason);
    break;
  case DW_INVALID: resp_error(out, "ERR %s%s", text, reason); break;
  case DW_WRONG_TYPE: resp_error(out, WRONGTYPE); break;
  case DW_CONFLICT: resp_error(out, "CONFLICT %s", text); break;
  case DW_TIMEOUT: resp_error(out, "TIMEOUT certainly not done: %s", text); break;
  case DW_CLOSED:
  case DW_IO: resp_error(out, "IOERR %s", text); break;
  default: resp_error(out, "ERR %s: %s%s", dw_rc_name(rc), text, reason); break;
  }
}

/* Counts the error reply that begins at `before`. */
static void replied_error(struct conn *c, size_t before) {
  const struct buf *out = &c->output.buf;
  count_up(&c->l->counts.errors);
  if (out->len > before + 1) stats_error(c->l, out->data + before + 1, out->len - before - 1);
  conn_said(c);
}

void reply_rc(struct conn *c, int rc, const struct dw_message *why) {
  if (why->in_doubt) count_up(&c->l->counts.indoubt);
  reply_outcome(c, rc, why);
}

void reply_outcome(struct conn *c, int rc, const struct dw_message *why) {
  struct buf *out = &c->output.buf;
  const size_t before = out->len;
  if (rc == DW_STALE) count_up(&c->l->counts.stale);
  if (rc == DW_NO_MEMORY) resp_lost(); /* that is what the answer is about */
  if (!why->in_doubt)
    reply_not_done(c, out, rc, why);
  else if (rc == DW_FENCED && why->lsn)
    reply_fenced(c, out, why->lsn);
  else
    reply_in_doubt(out, why);
  if (router_may_retry(c, rc)) conn_mark_retryable(c, out, before);
  replied_error(c, before);
}

void reply_change(struct conn *c, int rc, const struct dw_message *why) {
  if (rc == DW_OK) {
    resp_simple(&c->output.buf, "OK");
  } else if (why->in_doubt) {
    const size_t before = c->output.buf.len;
    count_up(&c->l->counts.indoubt);
    reply_in_doubt(&c->output.buf, why);
    replied_error(c, before);
  } else {
    reply_rc(c, rc, why);
  }
}

void reply_setting(struct conn *c, int rc, const struct dw_message *why) {
  if (rc == DW_LOCKED || rc == DW_NOT_FOUND || rc == DW_UNSUPPORTED)
    conn_error(c, "%s %s", rc == DW_LOCKED ? "LOCKED" : "ERR", why->text);
  else
    reply_change(c, rc, why);
}

/* Redis' words, and its limit of 128 bytes for the arguments it quotes. */
static void unknown_command(struct conn *c, const struct cmd *cmd) {
  char args[300] = "";
  size_t at = 0;
  for (size_t i = 1; i < cmd->argc && at < 128; i++) {
    size_t n = cmd->argl[i] < 128 - at ? cmd->argl[i] : 128 - at;
    at += (size_t)snprintf(args + at, sizeof args - at, "'%.*s' ", (int)n, (const char *)cmd->argv[i]);
  }
  conn_error(c, "ERR unknown command '%.*s', with args beginning with: %s",
             (int)(cmd->argl[0] < 128 ? cmd->argl[0] : 128), (const char *)cmd->argv[0], args);
}

/* What was queued is of no use any more. */
void spoil_multi(struct conn *c) {
  c->txn.aborted = true;
  buf_free(&c->txn.commands);
}

/* MULTI: a copy of the command for EXEC. Of a spoiled transaction nothing is kept. DW_OK or DW_NO_MEMORY. */
static int queue_command(struct conn *c, const struct cmd *cmd) {
  struct buf *queue = &c->txn.commands;
  size_t bytes = 4;
  for (size_t i = 0; i < cmd->argc; i++) bytes += 4 + cmd->argl[i];
  if (c->txn.aborted) return DW_OK;
  if (queue->len + bytes > RESP_MAX_COMMAND)
    return dw_fail(DW_NO_MEMORY, "the commands queued since MULTI exceed the maximum size of a transaction; EXEC will "
                                 "fail. Use smaller transactions");
  c->txn.count++;
  int rc = memory_reserve(c, queue, bytes);
  if (rc == DW_OK) rc = buf_reserve(queue, bytes);
  if (rc) return rc;
  uint8_t *at = queue->data + queue->len;
  put_u32(at, (uint32_t)cmd->argc);
  at += 4;
  for (size_t i = 0; i < cmd->argc; i++) {
    put_u32(at, (uint32_t)cmd->argl[i]);
    if (cmd->argl[i]) memcpy(at + 4, cmd->argv[i], cmd->argl[i]);
    at += 4 + cmd->argl[i];
  }
  queue->len += bytes;
  return DW_OK;
}

/* ---- the consistency of reads -------------------------------------------------------------------- */

bool waits_in_thread(dw_consistency consistency) {
  return consistency == DW_STRONG || consistency == DW_SETTLED;
}

dw_read_options read_now(const struct conn *c) {
  dw_read_options ro = c->read;
  ro.wait_ms = 0;
  if (waits_in_thread(ro.consistency)) ro = (dw_read_options){0}; /* strong_enough() has seen to it */
  return ro;
}

/* The timer runs the command again until it gets through or its time is up: no thread per waiting client. */
bool wait_more(struct conn *c, uint32_t ms) {
  uint64_t now = server_now_ns();
  if (!c->blocking.deadline_ns) c->blocking.deadline_ns = now + (uint64_t)ms * 1000000u;
  if (now >= c->blocking.deadline_ns || conn_ended(c)) return false;
  poll_begin(c, BLOCK_READ);
  return true;
}

bool read_later(struct conn *c, int rc) {
  return rc == DW_STALE && c->read.wait_ms && wait_more(c, c->read.wait_ms);
}

bool may_count(struct conn *c, enum handled *h) {
  dw_read_options ro = read_now(c);
  dw_value v;
  memory_reads_begin(NULL); /* only the consistency check matters */
  int rc = dw_get(c->s->e, &ro, "-", 1, &v);
  memory_reads_end();
  if (rc == DW_OK) dw_value_release(&v);
  *h = read_later(c, rc) ? HANDLE_LATER : HANDLED;
  return *h == HANDLED;
}

/* STRONG, SETTLED: on a follower a question to the primary, in another thread; on a primary that has not applied all
 * that is committed a moment's patience, likewise. Once it has been answered and reached, what the command reads is
 * strong enough, since what is applied only grows. */
struct strong_work {
  struct work w;
  dw_read_options ro;
  int rc;
  char error[200];
};

static bool strong_run(struct work *w) {
  struct strong_work *k = (struct strong_work *)w;
  dw_value v = {0};
  k->rc = dw_get(w->e, &k->ro, "-", 1, &v); /* any key will do */
  dw_value_release(&v);
  if (k->rc == DW_NOT_FOUND || k->rc == DW_WRONG_SHARD) k->rc = DW_OK;
  if (k->rc) snprintf(k->error, sizeof k->error, "%s", dw_last_error());
  return false;
}

static void strong_after(struct work *w) {
  struct strong_work *k = (struct strong_work *)w;
  w->c->current.strong_done = true;
  w->c->current.strong_rc = k->rc;
  w->c->input.strong_met = k->rc == DW_OK;
  memcpy(w->c->current.strong_error, k->error, sizeof k->error);
  free(k);
}

/* One wait on a follower serves all commands that had arrived when it began, so a pipeline costs one round trip. */
static bool arrived_before_last_wait(const struct conn *c) {
  const struct conn_input *in = &c->input;
  return in->strong_met && c->read.consistency == DW_STRONG && server_role(c->s) == DW_FOLLOWER &&
         in->buf.len - in->used >= in->parsed_bytes + in->since_strong;
}

/* True: the command may read. False with *h set: it waits, or has been refused. */
static bool strong_enough(struct conn *c, enum handled *h) {
  if (!waits_in_thread(c->read.consistency) || arrived_before_last_wait(c)) return true;
  if (c->current.strong_done && c->current.strong_rc == DW_OK) return true;
  if (!c->current.strong_done && server_role(c->s) == DW_PRIMARY &&
      (c->read.consistency == DW_SETTLED ? engine_settled(c->s->e, NULL) == DW_OK : engine_strong_now(c->s->e)))
    return true;
  *h = HANDLED;
  if (c->current.strong_done) {
    reply_rc(c, dw_fail(c->current.strong_rc, "%s", c->current.strong_error), dw_error());
    return false;
  }
  struct strong_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; the read was not run");
    return false;
  }
  k->w.run = strong_run;
  k->w.after = strong_after;
  k->ro = c->read;
  c->input.strong_met = false;
  c->input.since_strong = 0;
  work_start(c, &k->w);
  *h = HANDLE_LATER;
  return false;
}

/* ---- dispatch ------------------------------------------------------------------------------------ */

static bool reads_by_policy(const struct conn *c) {
  return c->read_source == READ_BY_POLICY || (c->read_source == READ_BY_DEFAULT && policies_in_use(c->s->e));
}

static enum handled run_handler(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec) {
  enum handled h;
  const bool reads = command_flags(cmd, spec) & CMD_READ;
  if (monitors_exist(&c->s->monitors)) monitor_command(c, cmd, spec);
  if (tokens_in_use(&c->tokens) && !tokens_admit(c, cmd, spec, &h)) return h;
  if (reads && reads_by_policy(c) && !command_policy_read(c, cmd, spec)) return HANDLED;
  if (c->queue.count && ordered_is_read(spec)) return ordered_read(c, cmd);
  if (c->tracker) tracker_add_keys(tracking_of_reads(c), cmd, spec);
  if (reads && !c->txn.group && !strong_enough(c, &h)) {
    if (h == HANDLED && c->txn.open) txn_leave(c); /* it was EXEC, which ends a transaction whatever it answers */
    return h;
  }
  const uint64_t errors = atomic_load_explicit(&c->l->counts.errors, memory_order_relaxed);
  h = spec->fn(c, cmd);
  if (h == HANDLED && (spec->subs || spec->rights & PERM_ADMIN)) auth_audit_command(c, cmd, spec, errors);
  if (reads && !auth_is_unrestricted(&c->access)) auth_recheck_after_read(c);
  return h;
}

/* What depends on a command that did not run must not run either. */
static void after_rejection(struct conn *c, const struct cmd *cmd) {
  c->quit |= c->txn.group || cmd_is(cmd, 0, "dw.group");
  if (c->txn.open)
    spoil_multi(c);
  else if (cmd->argc > 1 && cmd_is(cmd, 0, "watch"))
    watches_refuse(&c->txn.watches);
  else if (cmd_is(cmd, 0, "multi") && (cmd->argc == 1 || !cmd->argv[1])) /* as in Redis, "MULTI x" has no effect */
    c->txn.refused = true;
  else if (c->txn.refused && command_ends_transaction(cmd))
    txn_leave(c);
}

/* A client may have sent a whole transaction before it reads the reply to MULTI. Closing the connection would not be
 * enough, because some clients connect again and send the rest. Returns false if the command may run. */
static bool refuse_after_multi(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec) {
  if (command_runs_after_refused_multi(cmd, spec)) return false;
  if (cmd_is(cmd, 0, "discard"))
    resp_simple(&c->output.buf, "OK");
  else
    conn_error(c, command_ends_transaction(cmd) ? REFUSED_MULTI_ENDS : REFUSED_MULTI);
  return true;
}

void resp_refused_unread(struct conn *c, const uint8_t *name, size_t n) {
  const struct cmd cmd = {2, (const uint8_t *[]){name, NULL}, (size_t[]){name ? n : 0, 0}};
  /* A command without arguments whose name has not arrived may be MULTI. */
  c->quit |= !name && !c->txn.open && c->input.parser.expect <= 1 && !c->input.parser.skippable;
  after_rejection(c, &cmd);
  if (c->tracker) tracking_after_command(c, NULL);
  tokens_command_ended(c, &cmd, name ? resp_find(name, n) : NULL, true);
}

/* CLIENT LIST leaves out a listener without subscriptions, so a listener must not be able to do anything else. */
static bool listener_may_run(const struct cmd *cmd, const struct cmd_spec *spec) {
  return spec->flags & CMD_PUBSUB || cmd_is(cmd, 0, "auth") || cmd_is(cmd, 0, "hello") ||
         (cmd_is(cmd, 0, "client") && cmd_is(cmd, 1, "setname"));
}

/* *rejected: it got no further than here. */
static enum handled run(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, bool *rejected) {
  bool queueing = c->txn.open && !(spec && spec->flags & CMD_NO_MULTI);
  enum redirect_verdict verdict;
  int rc;
  if (!spec) {
    unknown_command(c, cmd);
  } else if (!arity_fits(spec->arity, cmd->argc)) {
    const bool ends = strcmp(spec->name, "exec") == 0; /* a transaction, whatever is wrong with it */
    if (ends) txn_leave(c);
    conn_error(c, "%s wrong number of arguments for '%s' command", ends ? EXEC_ABORTED : "ERR", spec->name);
  } else if ((!auth_is_unrestricted(&c->access) && !auth_permits(c, cmd, spec)) ||
             (c->txn.refused && refuse_after_multi(c, cmd, spec))) {
    /* it has been answered */
  } else if (spec->flags & CMD_DUMPS &&
             client_region_check(c, NULL, spec->name, (dw_bytes){cmd->argv[1], cmd->argl[1]}, true)) {
    reply_rc(c, DW_RESIDENCY, dw_error());
  } else if (c->txn.open && spec->flags & CMD_BAD_MULTI) {
    if (take_transaction_id(c, cmd)) return reply_ok(c, cmd);
    conn_error(c, "ERR Command not allowed inside a transaction");
  } else if (c->pubsub.subscriber && c->proto == RESP2 && !(spec->flags & CMD_PUBSUB) && !cmd_is(cmd, 0, "dw.once")) {
    conn_error(
        c,
        "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this "
        "context",
        spec->name);
  } else if (c->probes && !cmd_is(cmd, 0, "info") && !cmd_is(cmd, 0, "dw.readpoint") &&
             !(cmd_is(cmd, 0, "dw.shard") && cmd_is(cmd, 1, "map"))) {
    conn_error(c, "ERR Can't execute '%s': a router's probe can only send INFO, DW.READPOINT and DW.SHARD MAP",
               spec->name);
  } else if (c->listens && !listener_may_run(cmd, spec)) {
    conn_error(c, "ERR Can't execute '%s': a router's listener can only log in and subscribe", spec->name);
  } else if (shard_in_use(c->s->e) && (verdict = redirect_check(c, cmd, spec)) != REDIRECT_NONE) {
    if (verdict != REDIRECT_REFUSED) return verdict == REDIRECT_WAITS ? HANDLE_LATER : HANDLED;
  } else if (command_flags(cmd, spec) & CMD_WRITE && server_role(c->s) == DW_FOLLOWER && !c->current.large_command) {
    /* A command that a worker has run reports its own result: READONLY would make the client repeat the write. */
    reply_rc(c, DW_READ_ONLY, &(struct dw_message){0});
  } else if (queueing && bad_key_subcommand(cmd, spec)) {
    (void)cmd_container(c, cmd); /* only sends the error */
  } else if (queueing && (rc = queue_command(c, cmd)) != DW_OK) {
    reply_rc(c, rc, dw_error());
  } else if (queueing) {
    resp_simple(&c->output.buf, "QUEUED");
    return HANDLED;
  } else {
    return run_handler(c, cmd, spec);
  }
  *rejected = true;
  after_rejection(c, cmd);
  return HANDLED;
}

enum handled resp_run_inner(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec) {
  c->current.inner_rejected = false;
  return run(c, cmd, spec, &c->current.inner_rejected);
}

enum handled resp_dispatch(struct conn *c, const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  const uint64_t errors = atomic_load_explicit(&c->l->counts.errors, memory_order_relaxed);
  bool rejected = false;
  enum handled h;
  if (c->pubsub.subscriber && !delivery_collect(c))
    return HANDLED; /* what was published before a command comes before its reply */
  if (c->tracker && !tracking_before_command(c)) return HANDLE_LATER;
  c->current.spec = spec;
  c->current.answers_later = false;
  if (!c->queue.count) {
    h = run(c, cmd, spec, &rejected);
  } else if (c->queue.count >= CONN_INFLIGHT_MAX || c->queue.ordered.failed || !spec ||
             !(spec->flags & CMD_PIPELINE || ordered_is_read(spec) || (c->txn.open && !(spec->flags & CMD_NO_MULTI)))) {
    set_block(c, BLOCK_WRITES);
    return HANDLE_LATER;
  } else { /* what it says at once must not overtake the writes before it */
    struct buf sent = c->output.buf;
    c->output.buf = (struct buf){0};
    h = run(c, cmd, spec, &rejected);
    struct buf said = c->output.buf;
    c->output.buf = sent;
    if (said.len)
      queue_reply(c, &said);
    else
      buf_free(&said);
  }
  if (h != HANDLED && !c->current.first_try_ns) c->current.first_try_ns = c->l->now_ns;
  if (h != HANDLED) return h;
  if (c->prefetch.keys) cold_keys_command_ended(c);
  if (c->blocking.waiter) waiter_command_handled(c);
  if (c->current.large_write) large_write_discard(c);
  if (c->current.large_read) large_read_discard(c);
  if (c->current.large_command) large_command_free(c);
  if (rejected || tokens_in_use(&c->tokens)) tokens_command_ended(c, cmd, spec, rejected);
  if (c->current.spec == spec)
    stats_ran(c, cmd, rejected, errors);
  else /* DW.ONCE has run the command that it wraps */
    stats_ran(c, &(struct cmd){cmd->argc - 2, cmd->argv + 2, cmd->argl + 2}, c->current.inner_rejected, errors);
  if (c->output.mode) reply_mode_command_done(c);
  if (c->tracker) tracking_after_command(c, spec);
  return h;
}
