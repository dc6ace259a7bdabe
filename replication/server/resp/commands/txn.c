/* MULTI, EXEC, DISCARD and UNWATCH; WATCH is in watch.c. The queued commands become one commit, which every node
 * applies completely or not at all.
 *
 * An EXEC that may write, or that depends on watched keys, runs in log order (key_command.h), so no other write comes
 * between its reads and its commit. An EXEC that only reads runs at one read position, with the connection's
 * consistency level. If the values are large, a worker thread runs either kind (large_command.c). */
#include "replication/server/resp/commands/txn.h"

#include <stdlib.h>

#include "engine/core/engine.h"
#include "engine/format/features.h"
#include "engine/policy/policies.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/commands/watch.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/writes/format_upgrade.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/large_command.h"
#include "replication/server/resp/exec/reads/pipeline_reads.h"
#include "replication/server/resp/exec/refused_multi.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/two_phase/two_phase_job.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define GROUP_RESERVED_BYTES 4096u

void txn_leave(struct conn *c) {
  c->txn.open = c->txn.aborted = c->txn.refused = c->txn.group = false;
  c->txn.count = 0;
  c->pubsub.id = (struct message_id){0};
  tokens_use_up(&c->tokens);
  buf_free(&c->txn.commands);
  watches_clear(&c->txn.watches);
}

static enum handled cmd_multi(struct conn *c, const struct cmd *cmd) {
  if (c->txn.open) return conn_error(c, "ERR MULTI calls can not be nested");
  c->txn.open = true;
  c->txn.refused = false;
  return reply_ok(c, cmd);
}

bool txn_groups_possible(dw_engine *e) {
  const uint32_t per_key = BLOCK_FEATURE_MULTI_PRIMARY | BLOCK_FEATURE_RESIDENCY | BLOCK_FEATURE_TWO_PHASE_COMMIT;
  return !(engine_features(e) & per_key) && !policies_in_use(e);
}

/* A rate limit counts each command, and the router repeats a group with MULTI. */
static enum handled cmd_dw_group(struct conn *c, const struct cmd *cmd) {
  const bool idle = !c->txn.open && !c->txn.watches.keys.len && !c->txn.watches.refused;
  if (!idle || !txn_groups_possible(c->s->e) || !auth_may_run(c, "multi") || !auth_may_run(c, "exec") ||
      admission_user_rate(c)) {
    c->quit = true;
    return conn_error(c, "ERR nothing was done: the writes of this connection must be sent separately");
  }
  c->txn.group = true;
  /* The group's commands are usually the rest of the input. If this fails, the queue grows as it does after MULTI. */
  (void)buf_reserve(&c->txn.commands, least(c->input.buf.len - c->input.used, GROUP_RESERVED_BYTES));
  return cmd_multi(c, cmd);
}

static enum handled cmd_discard(struct conn *c, const struct cmd *cmd) {
  if (!c->txn.open) return conn_error(c, "ERR DISCARD without MULTI");
  txn_leave(c);
  return reply_ok(c, cmd);
}

static enum handled cmd_unwatch(struct conn *c, const struct cmd *cmd) {
  if (!c->txn.open) watches_clear(&c->txn.watches); /* inside MULTI, UNWATCH has no effect */
  return reply_ok(c, cmd);
}

/* ---- EXEC ------------------------------------------------------------------------------------------ */

struct queue_summary {
  bool writes, others; /* a queued command may write; a queued command is not a key command */
  bool publishes;
  enum upgrade_need upgrade; /* the greatest of the queued commands */
  size_t keys;
};

static size_t queued_arguments(const struct conn *c) {
  const struct buf *queue = &c->txn.commands;
  size_t args = 0;
  for (size_t at = 0; at < queue->len;) {
    const uint32_t argc = get_u32(queue->data + at);
    at += 4;
    for (uint32_t i = 0; i < argc; i++) at += 4 + (size_t)get_u32(queue->data + at);
    args += argc;
  }
  return args;
}

/* Builds a job from the queued commands. The job's arguments point into the queue. Returns NULL if memory runs out. */
static struct job *job_from_queue(const struct conn *c, struct queue_summary *f) {
  size_t at = 0, args = 0;
  struct job *j = job_create(c->txn.count, queued_arguments(c), 0);
  if (!j) return NULL;
  j->array = true;
  j->channels = c->s->delivery.channels;
  j->db = c->db;
  j->watched_ms = c->txn.watches.expires_ms;
  for (; j->count < c->txn.count; j->count++) {
    const uint32_t argc = get_u32(c->txn.commands.data + at);
    j->begin[j->count] = args;
    at += 4;
    for (uint32_t i = 0; i < argc; i++, args++) {
      j->argl[args] = get_u32(c->txn.commands.data + at);
      j->argv[args] = c->txn.commands.data + at + 4;
      at += 4 + j->argl[args];
    }
    const struct cmd cmd = {argc, j->argv + j->begin[j->count], j->argl + j->begin[j->count]};
    const struct cmd_spec *spec = resp_find(cmd.argv[0], cmd.argl[0]);
    const bool has_keys = spec->subs ? key_command_of(&cmd) : spec->key_command;
    const unsigned flags = command_flags(&cmd, spec);
    f->writes |= flags & CMD_WRITE;
    j->libraries.needed |= flags & CMD_LIBRARIES;
    f->publishes |= cmd_is(&cmd, 0, "publish") || cmd_is(&cmd, 0, "spublish");
    f->others |= !has_keys;
    const enum upgrade_need need = format_upgrade_need(c, &cmd);
    if (need > f->upgrade) f->upgrade = need;
    j->selects |= cmd_is(&cmd, 0, "select") && !cmd_database(&cmd, 1, &j->selected);
    f->keys += has_keys ? argc : 0;
  }
  j->begin[j->count] = args;
  j->has_writes = f->writes;
  return j;
}

struct job *txn_job(const struct conn *c) {
  return job_from_queue(c, &(struct queue_summary){0});
}

/* Runs the queued commands that do not use keys (PING, DW.LSN, INFO and so on). Their handlers write to the
 * connection's output buffer, so that output is captured for the reply of EXEC. */
static int run_others(struct conn *c, struct job *j) {
  if (!(j->said = calloc(j->count, sizeof *j->said))) return dw_fail_nomem(j->count * sizeof *j->said);
  size_t bytes = 0;
  const enum resp_proto proto = c->proto;
  if (c->tokens.current.source) c->proto = RESP3; /* replies stored under a token use RESP3 (token_reply.c) */
  c->txn.loads_began_ns = 0;
  for (uint32_t k = 0; k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    const struct cmd_spec *spec = resp_find(cmd.argv[0], cmd.argl[0]);
    if (key_command_of(&cmd)) continue;
    struct buf kept = c->output.buf;
    c->output.buf = (struct buf){0};
    const uint64_t errors = atomic_load_explicit(&c->l->counts.errors, memory_order_relaxed);
    (void)spec->fn(c, &cmd);
    auth_audit_command(c, &cmd, spec, errors);
    j->said[k] = c->output.buf;
    c->output.buf = kept;
    bytes += j->said[k].len;
  }
  c->proto = proto;
  struct buf none = {0};
  int rc = memory_reserve(c, &none, bytes);
  buf_free(&none);
  return rc;
}

struct reads {
  struct job *job;
  struct conn *c;
  struct buf reply;
};

static int read_at_point(struct engine_point *point, void *arg) {
  struct reads *r = arg;
  struct key_command e = {.proto = r->c->proto, .reply = &r->reply, .point = point, .c = r->c};
  int rc = job_run(r->job, &e);
  key_command_end(&e);
  return rc;
}

static enum handled read_here(struct conn *c, struct job *j, size_t keys) {
  struct reads r = {.job = j, .c = c};
  const dw_read_options ro = read_now(c);
  memory_reads_begin(c->prefetch.set);
  int rc = engine_at_point(c->s->e, &ro, keys, read_at_point, &r);
  memory_reads_end();
  if (rc == DW_WOULD_BLOCK) {
    buf_free(&r.reply);
    /* `said`: commands without keys have run, and must not run again. */
    if (j->said || !cold_keys_missed_job(c, j)) return large_job_run(c, j, keys, false);
    job_free(j);
    return HANDLE_LATER;
  }
  const bool later = read_later(c, rc);
  if (rc == DW_OK) delivery_publish_job(c, j, 0);
  if (rc == DW_OK && j->news.len) delivery_after_publish(c);
  if (rc && !later) reply_rc(c, rc, dw_error());
  if (rc == DW_OK && j->selects) c->db = j->selected;
  if (rc == DW_OK && c->output.buf.len) {
    resp_raw(&c->output.buf, r.reply.data, r.reply.len);
  } else if (rc == DW_OK) {
    buf_free(&c->output.buf);
    c->output.buf = r.reply;
    r.reply = (struct buf){0};
  }
  buf_free(&r.reply);
  job_free(j);
  return later ? HANDLE_LATER : HANDLED;
}

/* Checks permissions again, because they may have been revoked since the commands were queued. Returns false if an
 * error has been sent. */
static bool permitted(struct conn *c, const struct job *j) {
  for (uint32_t k = 0; c->access.login.user && k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    if (!auth_permits_queued(c, &cmd)) return false;
  }
  return true;
}

static enum handled exec(struct conn *c, const struct cmd *cmd, bool prepares) {
  struct queue_summary f = {0};
  if (c->current.large_command) return large_job_run(c, NULL, 0, false);
  struct job *j = job_from_queue(c, &f);
  if (!j) return conn_error(c, "OOM out of memory; the transaction was discarded");
  if (!permitted(c, j) || (prepares && !(j->two_phase = two_phase_parse_prepare(c, cmd)))) {
    job_free(j);
    return HANDLED;
  }
  f.writes |= prepares;
  if (prepares && format_upgrade_need(c, cmd)) f.upgrade = UPGRADE_REQUIRED;
  const struct buf *watched = &c->txn.watches.keys;
  struct write_token *token = &c->tokens.current;
  const bool in_log_order = f.writes || watched->len || token->source == FROM_DW_ONCE || (token->source && f.publishes);
  if (!in_log_order) token->source = NO_TOKEN; /* it only reads, so there is nothing to record */
  if (c->queue.count && !in_log_order && ordered_transaction(c, cmd, j, &c->txn.commands)) return HANDLED;
  if (c->queue.count &&
      (f.others || !in_log_order)) { /* GET, DW.LSN, INFO and so on must see earlier pipelined writes */
    job_free(j);
    if (c->blocking.reason == BLOCK_NONE) set_block(c, BLOCK_WRITES);
    return HANDLE_LATER;
  }
  if (f.writes && f.upgrade) {
    job_free(j);
    return format_upgrade_await(c, f.upgrade);
  }
  if (((in_log_order || f.others) && cold_keys_before_job(c, j)) || (in_log_order && !admission_request(c, cmd))) {
    job_free(j);
    return HANDLE_LATER;
  }
  int rc = watched->len ? buf_append(&j->watched, watched->data, watched->len) : DW_OK;
  if (rc == DW_OK && f.others) rc = run_others(c, j);
  if (c->tracker) tracking_add_job(c, j); /* only now, because one of the others may have turned tracking on */
  if (rc) {
    job_free(j);
    reply_rc(c, rc, dw_error());
    return HANDLED;
  }
  if (!prepares && large_job_needed(c, j, c->txn.commands.len)) return large_job_run(c, j, f.keys, in_log_order);
  if (!in_log_order) return read_here(c, j, f.keys);
  const size_t bytes = c->txn.commands.len;
  j->bytes = c->txn.commands;
  c->txn.commands = (struct buf){0};
  write_job(c, j, cmd, bytes);
  return HANDLED;
}

static enum handled end_transaction(struct conn *c, const struct cmd *cmd, bool prepares) {
  if (!c->txn.open || c->txn.aborted) {
    const bool bad = c->txn.aborted;
    if (c->txn.open) txn_leave(c);
    return conn_error(c, bad        ? FAILED_QUEUEING_ENDS
                         : prepares ? "ERR DW.PREPARE without MULTI"
                                    : "ERR EXEC without MULTI");
  }
  if (c->txn.watches.refused) {
    txn_leave(c);
    return conn_error(c, EXEC_ABORTED " an earlier WATCH failed, so its keys were not being watched");
  }
  enum handled h = exec(c, cmd, prepares);
  if (h == HANDLED) txn_leave(c);
  return h;
}

static enum handled cmd_exec(struct conn *c, const struct cmd *cmd) {
  return end_transaction(c, cmd, false);
}

enum handled cmd_dw_prepare(struct conn *c, const struct cmd *cmd) {
  return end_transaction(c, cmd, true);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("multi", 1, CMD_NO_MULTI | CMD_PIPELINE, ANY_USER, cmd_multi, NULL, NO_KEY, "transactions", "", "Starts a transaction. The following commands are queued until EXEC or DISCARD.", "If MULTI is refused, the following commands are refused too, until EXEC, DISCARD or a successful MULTI."),
    COMMAND("dw.group", 1, CMD_NO_MULTI | CMD_PIPELINE, ANYBODY, cmd_dw_group, NULL, NO_KEY, "dabbawal", "", "Used by `dabbawal-router` in place of MULTI, to commit independent writes together. It fails if rules or limits could apply to only some of them. If it or a queued command fails, the node closes the connection.", "Not in Redis."),
    COMMAND("exec", 1, CMD_NO_MULTI | CMD_PIPELINE | CMD_READ, ANY_USER, cmd_exec, NULL, NO_KEY, "transactions", "",
            "Runs the queued commands atomically. They read from one point in time, and their writes form one commit.", SAME),
    COMMAND("discard", 1, CMD_NO_MULTI | CMD_PIPELINE, ANY_USER, cmd_discard, NULL, NO_KEY, "transactions", "", "Ends a transaction without running its queued commands.", SAME),
    COMMAND("watch", -2, CMD_NO_MULTI, PERM_READ, cmd_watch, NULL, ALL_KEYS, "transactions", "key [key ...]",
            "Makes the next transaction run only if none of these keys changes or expires before EXEC.", "Works only on the primary. A connection can watch up to 1 MiB of keys; each distinct key counts as its length plus 21 bytes. If WATCH fails outside MULTI, the next EXEC also fails, unless UNWATCH or DISCARD comes first."),
    COMMAND("unwatch", 1, 0, ANY_USER, cmd_unwatch, NULL, NO_KEY, "transactions", "", "Stops watching all keys that this connection watches.", SAME),
};
/* clang-format on */
COMMAND_LIST(txn_commands, specs);
