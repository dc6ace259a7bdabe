/* Our own commands: DW.LSN DW.READ DW.MODE DW.STATUS DW.CHECKSUM DW.BOOKED DW.WAIT; and Redis' WAIT and WAITAOF. */
#include "replication/server/resp/commands/dw.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dabbawal_prepared.h"
#include "engine/core/engine.h"
#include "engine/prepared/record.h"
#include "engine/txn/reservations.h"
#include "replication/failover/status.h"
#include "replication/server/digest/data_checksum.h"
#include "replication/server/drill/drill.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/commands/session.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/reads/pipeline_reads.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/notify/notify.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/status/findings/findings.h"
#include "replication/server/status/latency_json.h"
#include "replication/server/status/status_json.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

static enum handled cmd_dw_lsn(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  if (c->queue.count)
    ordered_lsn(c);
  else
    resp_int(&c->output.buf, (long long)c->last_lsn);
  return HANDLED;
}

static enum handled cmd_dw_bulk(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  c->bulk = true;
  resp_simple(&c->output.buf, "OK");
  return HANDLED;
}

/* Takes "ID id [LISTENS]" from the end of the command. A router's client must not change what the router has set. */
static void take_routed_id(struct conn *c, struct cmd *cmd) {
  const bool listens = cmd_is(cmd, cmd->argc - 1, "LISTENS");
  const size_t end = cmd->argc - listens;
  uint64_t id;
  if (end < 4 || !cmd_is(cmd, end - 2, "ID") || !cmd_number(cmd, end - 1, ROUTED_ID_MIN, INT64_MAX, &id)) return;
  clients_set_routed_id(c, id, listens);
  cmd->argc = end - 2;
}

static enum handled reply_addresses(struct conn *c) {
  char local[DW_ADDRESS_BYTES], both[2 * DW_ADDRESS_BYTES];
  client_local_address(c, local);
  snprintf(both, sizeof both, "%s %s", c->peer, local);
  resp_simple(&c->output.buf, both);
  return HANDLED;
}

static enum handled cmd_dw_routed(struct conn *c, const struct cmd *whole) {
  if (whole->argc == 5 && (cmd_is(whole, 2, "PUBLISH") || cmd_is(whole, 2, "SPUBLISH")))
    return publish_with_id(c, whole);
  if (whole->argc == 3 && cmd_is(whole, 2, "EXEC")) return reply_ok(c, whole); /* no transaction is open */
  if (c->queue.count) {
    set_block(c, BLOCK_WRITES);
    return HANDLE_LATER;
  }
  delivery_open_backlog(c->s);
  if (whole->argc == 3 && cmd_is(whole, 2, "PROBES") && !c->pubsub.subscriber && !c->tracker && !c->listens) {
    clients_set_probe(c);
    return reply_ok(c, whole);
  }
  if (whole->argc == 3 && cmd_is(whole, 2, "MARK") && c->listens) {
    delivery_answer_mark(c);
    return HANDLED;
  }
  if (whole->argc == 3 && cmd_is(whole, 2, "PEER") && c->listens) { /* routers of earlier releases send this */
    resp_simple(&c->output.buf, c->peer);
    return HANDLED;
  }
  if (whole->argc == 3 && cmd_is(whole, 2, "ADDRESSES") && c->listens) return reply_addresses(c);
  uint64_t absent_ms, process = 0;
  const bool wants_gaps = whole->argc == 5 && cmd_is(whole, 3, "GAPS") && cmd_number(whole, 4, 0, INT64_MAX, &process);
  if ((whole->argc == 3 || wants_gaps) && cmd_is(whole, 2, "RESUMES") && c->listens && !c->pubsub.subscriber &&
      cmd_number(whole, 1, 0, INT64_MAX, &absent_ms)) {
    const uint64_t now_ms = server_now_ns() / 1000000;
    const bool restarted = process && process != notifications_process(c->s);
    c->pubsub.resumes_ms = !restarted && absent_ms < now_ms ? now_ms - absent_ms : 1;
    c->pubsub.wants_gaps = wants_gaps;
    if (!wants_gaps) return reply_ok(c, whole);
    resp_int(&c->output.buf, (long long)notifications_process(c->s));
    return HANDLED;
  }
  struct cmd rest = *whole, *cmd = &rest;
  if (!c->routed) take_routed_id(c, cmd);
  uint64_t lsn, gap_epoch = c->gap_epoch;
  if (!cmd_number(cmd, 1, 0, INT64_MAX, &lsn)) {
    conn_error(c, NOT_AN_INTEGER);
    return HANDLED;
  }
  const bool repeats = cmd->argc > 2 && cmd_is(cmd, 2, "REPEATS");
  const size_t i = repeats ? 3 : 2;
  if (cmd->argc > i &&
      (cmd->argc != i + 2 || !cmd_is(cmd, i, "GAP") || !cmd_number(cmd, i + 1, 0, INT64_MAX, &gap_epoch))) {
    conn_error(c, SYNTAX_ERROR);
    return HANDLED;
  }
  c->routed = c->write_stream.stops_at_refusal = true;
  c->repeats = repeats;
  c->gap_epoch = gap_epoch;
  c->last_lsn = lsn;
  return reply_ok(c, cmd);
}

/* A refusal is no error, because the router sends this on its probe connection and gives that up after an error. */
static enum handled cmd_dw_readpoint(struct conn *c, const struct cmd *cmd) {
  uint64_t epoch;
  if (!cmd_number(cmd, 1, 0, INT64_MAX, &epoch)) return conn_error(c, NOT_AN_INTEGER);
  const bool has_lease = engine_lease_holds(c->s->e);
  struct engine_positions now;
  engine_positions(c->s->e, &now);
  /* After a restart, the log may have acknowledged writes that are not yet committed again. */
  const bool sure =
      has_lease && now.role == DW_PRIMARY && !now.fenced && now.epoch == epoch && now.strong_lsn <= now.commit_lsn;
  resp_int(&c->output.buf, sure ? (long long)now.commit_lsn : -1);
  return HANDLED;
}

static const char read_usage[] = "ERR usage: DW.READ <EVENTUAL|BOUNDED ms|SESSION lsn|STRONG|SETTLED|DEFAULT> [WAIT "
                                 "ms]; with STRONG or SETTLED, WAIT can be at most 60000 ms";

static enum handled cmd_dw_read(struct conn *c, const struct cmd *cmd) {
  dw_read_options ro = {0};
  uint64_t v = 0;
  size_t i = 2;
  bool ok = true;
  if (cmd_is(cmd, 1, "EVENTUAL")) {
    ro.consistency = DW_EVENTUAL;
  } else if (cmd_is(cmd, 1, "STRONG")) {
    ro.consistency = DW_STRONG;
  } else if (cmd_is(cmd, 1, "SETTLED")) {
    ro.consistency = DW_SETTLED;
  } else if (cmd_is(cmd, 1, "BOUNDED")) {
    ro.consistency = DW_BOUNDED;
    ok = cmd_number(cmd, i++, 0, UINT64_MAX / 4000000, &v);
    ro.max_staleness_ms = v;
  } else if (cmd_is(cmd, 1, "SESSION")) {
    ro.consistency = DW_SESSION;
    ok = cmd_number(cmd, i++, 0, INT64_MAX, &v);
    ro.min_lsn = v;
  } else if (cmd_is(cmd, 1, "DEFAULT")) {
    ro = conn_default_read(c->s);
  } else {
    ok = false;
  }
  if (ok && i < cmd->argc) { /* STRONG waits in a thread, and the server's end waits for that: not for long */
    uint64_t max = waits_in_thread(ro.consistency) ? 60000 : 86400000;
    ok = i + 2 == cmd->argc && cmd_is(cmd, i, "WAIT") && cmd_number(cmd, i + 1, 0, max, &v);
    ro.wait_ms = (uint32_t)v;
  }
  if (!ok) {
    conn_error(c, "%s", read_usage);
    return HANDLED;
  }
  c->read = ro;
  c->cluster.reads_here = true;
  c->read_source = cmd->argc == 2 && cmd_is(cmd, 1, "DEFAULT") ? READ_BY_DEFAULT : READ_BY_CLIENT;
  resp_simple(&c->output.buf, "OK");
  return HANDLED;
}

static const char mode_usage[] =
    "ERR usage: DW.MODE <ASYNC|SEMISYNC n|SYNC n [REGIONS r]|REGIONS r|DEFAULT> [RECEIVED|DURABLE|APPLIED] [OS|DISK] "
    "[TIMEOUT ms]";

static enum handled cmd_dw_mode(struct conn *c, const struct cmd *cmd) {
  dw_write_options wo = {0};
  uint64_t v = 0, regions = 0;
  size_t i = 2;
  bool ok = true;
  if (cmd_is(cmd, 1, "ASYNC")) {
    wo.mode = DW_ASYNC;
  } else if (cmd_is(cmd, 1, "SEMISYNC") || cmd_is(cmd, 1, "SYNC")) {
    wo.mode = cmd_is(cmd, 1, "SYNC") ? DW_SYNC : DW_SEMI_SYNC;
    ok = cmd_number(cmd, i++, 1, DW_MAX_ACKS, &v);
    wo.acks = (uint32_t)v;
  } else if (cmd_is(cmd, 1, "REGIONS")) {
    wo.mode = DW_SYNC;
    i = 1;
  } else {
    ok = cmd_is(cmd, 1, "DEFAULT");
  }
  for (; ok && i < cmd->argc; i++) {
    if (cmd_is(cmd, i, "RECEIVED"))
      wo.ack = DW_ACK_RECEIVED;
    else if (cmd_is(cmd, i, "DURABLE"))
      wo.ack = DW_ACK_DURABLE;
    else if (cmd_is(cmd, i, "APPLIED"))
      wo.ack = DW_ACK_APPLIED;
    else if (cmd_is(cmd, i, "OS"))
      wo.durability = DW_DURABILITY_OS;
    else if (cmd_is(cmd, i, "DISK"))
      wo.durability = DW_DURABILITY_DISK;
    else if (cmd_is(cmd, i, "REGIONS"))
      ok = wo.mode == DW_SYNC && cmd_number(cmd, ++i, 1, DW_MAX_REGIONS - 1, &regions);
    else if (cmd_is(cmd, i, "TIMEOUT") && cmd_number(cmd, ++i, 1, 86400000, &v))
      wo.timeout_ms = (uint32_t)v;
    else
      ok = false;
  }
  if (!ok) {
    conn_error(c, "%s", mode_usage);
    return HANDLED;
  }
  wo.acks += DW_ACK_REGIONS(regions);
  c->write = wo;
  resp_simple(&c->output.buf, "OK");
  return HANDLED;
}

static enum handled cmd_dw_status(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  dw_status *s = malloc(sizeof *s);
  struct status_epochs epochs;
  struct uncounted uncounted;
  size_t n;
  uncounted_get(c->s->e, &uncounted);
  bool got = s && dw_status_get(c->s->e, s) == DW_OK && status_epochs_get(c->s->e, &epochs) == DW_OK;
  char *json = got ? status_json(s, &uncounted, &epochs, &n) : NULL;
  if (json && c->s->opt.failover) {
    struct failover_report report;
    c->s->opt.failover(c->s->opt.failover_arg, &report);
    json = failover_json_join(json, &report, &n);
  }
  if (json) {
    struct resp_metrics clients;
    resp_server_metrics(c->s, &clients);
    json = client_json_join(json, &clients, &n);
    struct latency_snapshot meters;
    latency_stats_read(c->s->e, &meters);
    if (json) json = latency_json_join(json, &meters, &clients, &n);
  }
  struct drill_report drill;
  drill_report(c->s->opt.drill, &drill);
  if (json) json = drill_json_join(json, &drill, &n);
  if (json) json = findings_json_join(json, &n);
  if (json)
    resp_bulk(&c->output.buf, json, n);
  else
    conn_error(c, "OOM out of memory; cannot run DW.STATUS");
  free(json);
  free(s);
  return HANDLED;
}

/* ---- DW.CHECKSUM: records, applied LSN, XXH3-128 over all records in key order ------------------------------ */

static int checksum(struct admin_call *call) {
  uint64_t records = 0;
  dw_lsn lsn = 0;
  struct hash128 hash = {0};
  char hex[33];
  const int rc = records_hash(call->e, &call->read, &call->work.cancel, &records, &lsn, &hash);
  if (rc) return rc;
  hash128_hex(&hash, hex);
  resp_array(&call->reply, 3);
  resp_int(&call->reply, (long long)records);
  resp_int(&call->reply, (long long)lsn);
  return resp_bulk_str(&call->reply, hex);
}
ADMIN_COMMAND(start_checksum) = {.run = checksum, .not_started = "cannot run DW.CHECKSUM"};

static enum handled cmd_dw_checksum(struct conn *c, const struct cmd *cmd) {
  enum handled h;
  return may_count(c, &h) ? start_checksum(c, cmd) : h;
}

static enum handled cmd_dw_booked(struct conn *c, const struct cmd *cmd) {
  dw_token token;
  dw_lsn lsn;
  if (cmd->argl[1] != sizeof token.bytes) {
    conn_error(c, "ERR DW.BOOKED needs the idempotency token in binary form, as exactly %zu bytes", sizeof token.bytes);
    return HANDLED;
  }
  memcpy(token.bytes, cmd->argv[1], sizeof token.bytes);
  if (cmd->argc > 3 || (cmd->argc == 3 && !cmd_is(cmd, 2, "CONFIRMED"))) {
    conn_error(c, "ERR syntax error");
    return HANDLED;
  }
  int rc = (cmd->argc == 3 ? reservation_confirmed : engine_token_look)(c->s->e, &token, &lsn);
  const dw_token lasting = prepared_lasting_token(&token);
  if (rc == DW_STALE && cmd->argc == 2 && engine_token_look(c->s->e, &lasting, &lsn) == DW_TIMEOUT) rc = DW_TIMEOUT;
  if (rc == DW_OK)
    resp_int(&c->output.buf, (long long)lsn);
  else if ((rc == DW_NOT_FOUND || rc == DW_TIMEOUT) && cmd->argc == 2 &&
           dw_prepared_get(c->s->e, NULL, &token, &(dw_prepared){0}) == DW_OK)
    resp_simple(&c->output.buf, "the primary has prepared or ended this transaction itself");
  else if (rc == DW_NOT_FOUND)
    resp_nil(&c->output.buf, c->proto);
  else if (rc == DW_TIMEOUT)
    resp_bulk_str(&c->output.buf, "pending");
  else if (rc == DW_CONFLICT)
    resp_simple(
        &c->output.buf,
        "the primary has recorded this write as abandoned: DW.OUTCOME told a client that it will never be applied");
  else if (rc == DW_STALE)
    resp_simple(&c->output.buf,
                "the write's idempotency token is too old for the primary to tell whether it already has the write");
  else
    conn_error(c, "ERR %s", dw_last_error());
  return HANDLED;
}

/* ---- DW.WAIT lsn [ms]: asks again for an in-doubt commit, by the connection's write options ---------------- */

#define WAIT_SLICE_MS 50u
#define WAIT_DEFAULT_MS 10000u

struct awaited {
  dw_lsn lsn;
  uint64_t deadline_ns;
};

static int parse_wait(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  uint64_t lsn, ms = 0;
  if (cmd->argc > 3 || !cmd_number(cmd, 1, 0, INT64_MAX, &lsn) ||
      (cmd->argc == 3 && !cmd_number(cmd, 2, 0, 86400000, &ms)))
    return dw_fail(DW_INVALID, "usage: DW.WAIT lsn [ms]");
  if (!ms) ms = call->write.timeout_ms ? call->write.timeout_ms : WAIT_DEFAULT_MS;
  *(struct awaited *)call->state = (struct awaited){lsn, server_now_ns() + ms * 1000000u};
  return DW_OK;
}

/* In slices, so that the server can end and more clients than threads can wait. */
static int wait_run(struct admin_call *call) {
  const struct awaited *k = call->state;
  uint64_t now = server_now_ns(), left_ms = k->deadline_ns > now ? (k->deadline_ns - now) / 1000000u : 0;
  call->write.timeout_ms = left_ms >= WAIT_SLICE_MS ? WAIT_SLICE_MS : (uint32_t)left_ms + 1;
  const int rc = dw_wait(call->e, k->lsn, &call->write);
  call->again = rc == DW_TIMEOUT && server_now_ns() < k->deadline_ns;
  return rc;
}

ADMIN_COMMAND(cmd_dw_wait) = {.parse = parse_wait,
                              .run = wait_run,
                              .state_bytes = sizeof(struct awaited),
                              .waits = true,
                              .reply_error = reply_outcome,
                              .not_started = "DW.WAIT did not check whether the write is committed"};

/* ---- WAIT and WAITAOF: how many nodes have this connection's last write --------------------------------------- */

/* WAIT counts at the level that the connection's writes ask for, which by default is on disk. Followers that a
 * promotion would not ask do not count, because they do not keep the write safe. */
static long long followers_with(const struct conn *c, const dw_status *st) {
  struct uncounted uncounted;
  const dw_ack level = c->blocking.wait_kind == WAIT_FOR_ACKS ? c->write.ack : DW_ACK_DURABLE;
  long long n = 0;
  uncounted_get(c->s->e, &uncounted);
  for (uint32_t i = 0; i < st->follower_count; i++) {
    const dw_follower_status *f = &st->followers[i];
    dw_lsn has = level == DW_ACK_RECEIVED ? f->received_lsn : level == DW_ACK_APPLIED ? f->applied_lsn : f->durable_lsn;
    bool there = f->state == DW_PEER_CATCHING_UP || f->state == DW_PEER_STREAMING;
    n += there && !uncounted_has(&uncounted, f->node_id) && has >= c->last_lsn;
  }
  return n;
}

/* A router sends the WAIT to the new primary instead. */
static void refuse_wait_on_follower(struct conn *c, const char *error) {
  const size_t at = c->output.buf.len;
  conn_error(c, "%s", error);
  if (!c->txn.open) conn_mark_retryable(c, &c->output.buf, at);
}

bool wait_check(struct conn *c, const dw_status *st, uint64_t now_ns) {
  long long n = followers_with(c, st);
  if (server_role(c->s) == DW_FOLLOWER) { /* nobody will ever follow it that far */
    refuse_wait_on_follower(
        c, "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)");
    return true;
  }
  const bool synced = st->durable_lsn >= c->last_lsn;
  const bool met =
      n >= (long long)c->blocking.wait_replicas && (synced || c->blocking.wait_kind != WAIT_FOR_LOCAL_SYNC);
  /* Inside MULTI, as in Redis, it reports on the writes before the transaction without waiting. */
  if (!met && !c->txn.open && now_ns < c->blocking.deadline_ns && !conn_ended(c)) return false;
  if (c->blocking.wait_kind != WAIT_FOR_ACKS) {
    resp_array(&c->output.buf, 2);
    resp_int(&c->output.buf, synced);
  }
  resp_int(&c->output.buf, n);
  return true;
}

/* The last argument is the timeout. */
static enum handled start_wait(struct conn *c, const struct cmd *cmd, enum wait_kind kind, long long replicas) {
  long long ms;
  if (!cmd_int(cmd, cmd->argc - 1, &ms) || ms > 86400000)
    return conn_error(c, "ERR timeout is not an integer or out of range");
  if (ms < 0) return conn_error(c, "ERR timeout is negative");
  dw_status *st = malloc(sizeof *st);
  const uint64_t now = server_now_ns();
  c->blocking.wait_kind = kind;
  c->blocking.wait_replicas = replicas < 0 ? 0 : replicas > DW_STATUS_MAX_FOLLOWERS ? UINT32_MAX : (uint32_t)replicas;
  if (!c->txn.open) c->blocking.deadline_ns = ms ? now + (uint64_t)ms * 1000000u : UINT64_MAX;
  if (!st || dw_status_get(c->s->e, st))
    conn_error(c, "OOM out of memory; cannot count the followers that have this connection's writes");
  else if (!wait_check(c, st, now))
    poll_begin(c, BLOCK_WAIT);
  free(st);
  return HANDLED;
}

static enum handled cmd_wait(struct conn *c, const struct cmd *cmd) {
  long long replicas;
  if (server_role(c->s) == DW_FOLLOWER) {
    refuse_wait_on_follower(
        c, "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is "
           "configured to be writable (which is not the default) writes to replicas are just local and are not "
           "propagated.");
    return HANDLED;
  }
  return cmd_int(cmd, 1, &replicas) ? start_wait(c, cmd, WAIT_FOR_ACKS, replicas) : conn_error(c, NOT_AN_INTEGER);
}

static enum handled cmd_waitaof(struct conn *c, const struct cmd *cmd) {
  long long local;
  uint64_t replicas;
  if (!cmd_int(cmd, 1, &local)) return conn_error(c, NOT_AN_INTEGER);
  if (local != 0 && local != 1) return conn_error(c, "ERR value is out of range, value must between 0 and 1");
  if (!cmd_number(cmd, 2, 0, INT64_MAX, &replicas)) return conn_error(c, "ERR value is out of range, must be positive");
  if (server_role(c->s) != DW_FOLLOWER)
    return start_wait(c, cmd, local ? WAIT_FOR_LOCAL_SYNC : WAIT_FOR_FOLLOWER_SYNC, (long long)replicas);
  refuse_wait_on_follower(c, "ERR WAITAOF cannot be used with replica instances. Send it to the primary");
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("wait", 3, 0, ANY_USER, cmd_wait, NULL, NO_KEY, "generic", "numreplicas timeout", "Waits until the given number of followers have this connection's writes, or until the timeout (in milliseconds) ends. Returns how many followers have the writes. Inside MULTI, it does not wait.", SAME),
    COMMAND("waitaof", 4, 0, ANY_USER, cmd_waitaof, NULL, NO_KEY, "generic", "numlocal numreplicas timeout", "Waits until this connection's writes are synced to disk on the primary (if numlocal is 1) and on the given number of followers, or until the timeout (in milliseconds) ends. Returns both counts. Inside MULTI, it does not wait.", "It refers to the write-ahead log, which is always on."),
    COMMAND("dw.lsn", 1, CMD_PIPELINE, ANY_USER, cmd_dw_lsn, NULL, NO_KEY, "dabbawal", "", "Returns the log sequence number (LSN) of this connection's last write.", "Not in Redis."),
    COMMAND("dw.routed", -2, CMD_PIPELINE | CMD_PUBSUB | CMD_BAD_MULTI, ANYBODY, cmd_dw_routed, NULL, NO_KEY, "dabbawal", "lsn [REPEATS] [GAP epoch] [ID id [LISTENS]]", "Used by `dabbawal-router`. Sets the LSN of this connection's last write, and extends the protocol: `@lsn` precedes the reply to a write, and an error that a retry may overcome starts with `!` and ends the connection. With REPEATS, that includes OVERLOADED. GAP gives `dw_gap_epoch` as it was when the router's client connected. ID sets the client ID, in a connection's first `DW.ROUTED` only. `@0` then precedes an error that shows that no attempt of a repeated write had an effect. With LISTENS, the connection can only log in and subscribe, subscriptions get only the messages that originate on this node as the primary, and `DW.ROUTED 0 MARK` is answered with `@0` after all earlier messages. `DW.ROUTED id PUBLISH channel message` (or SPUBLISH) gives a message an ID, by which routers recognize a repeat. `DW.ROUTED id EXEC` does that for the messages of the open transaction. After `DW.ROUTED ms RESUMES`, a listener also gets what the node has kept of the messages of the last `ms` milliseconds and of a former primary's keyspace events, and a primary answers a mark with the position of its last event. `DW.ROUTED 0 PEER` returns a listener's address as the node sees it. `DW.ROUTED 0 ADDRESSES` returns that address and the node's local address. After `DW.ROUTED 0 PROBES`, a connection can only send INFO and DW.READPOINT, and the clients of routers do not see it.", "Not in Redis."),
    COMMAND("dw.readpoint", 2, CMD_BAD_MULTI, ANY_USER, cmd_dw_readpoint, NULL, NO_KEY, "dabbawal", "epoch", "Used by `dabbawal-router`. Returns an LSN that covers every acknowledged write, or -1 unless the node is sure to be the primary of that epoch.", "Not in Redis."),
    COMMAND("dw.read", -2, CMD_BAD_MULTI, ANY_USER, cmd_dw_read, NULL, NO_KEY, "dabbawal", "level [WAIT ms]", "Sets the consistency level for this connection's reads: `EVENTUAL`, `BOUNDED ms`, `SESSION lsn`, `STRONG`, `SETTLED` or `DEFAULT`. WAIT sets how long a read may wait for the node to reach that level.", "Not in Redis."),
    COMMAND("dw.mode", -2, CMD_BAD_MULTI, ANY_USER, cmd_dw_mode, NULL, NO_KEY, "dabbawal", "mode [REGIONS r] [level] [OS | DISK] [TIMEOUT ms]", "Sets what this connection's writes wait for before they are acknowledged. The mode is `ASYNC`, `SEMISYNC n`, `SYNC n` or `DEFAULT`, where n is a number of followers. `REGIONS r` makes `SYNC n` also wait for voters in r other regions, from 1 to 7. In place of the mode, it selects sync mode with the cluster's number of followers. The level is the state that a write must reach on those followers: `RECEIVED`, `DURABLE` or `APPLIED`. On a node in async mode, `DEFAULT` with a level selects sync mode. DISK waits for an fsync on the primary, and OS only for the write to the operating system.", "Not in Redis."),
    COMMAND("dw.bulk", 1, CMD_BAD_MULTI, ANY_USER, cmd_dw_bulk, NULL, NO_KEY, "dabbawal", "", "Marks this connection's writes as bulk work, until `RESET`. Under overload or a rate limit they yield to other writes, and wait instead of being refused.", "Not in Redis."),
    COMMAND("dw.status", 1, 0, PERM_MONITOR, cmd_dw_status, NULL, NO_KEY, "dabbawal", "", "Returns the full status of this node as JSON.", "Not in Redis."),
    COMMAND("dw.checksum", 1, CMD_BAD_MULTI | CMD_READ, PERM_READ | EVERY_KEY, cmd_dw_checksum, NULL, NO_KEY, "dabbawal", "", "Hashes all stored keys, values and expiry times in all databases. Returns the number of records, the LSN at which the data was read, and the hash.", "Not in Redis."),
    COMMAND("dw.booked", -2, CMD_READ, PERM_WRITE, cmd_dw_booked, NULL, NO_KEY, "dabbawal", "token [CONFIRMED]", "Used by `dabbawal diverged replay` to check whether a write was already applied. Returns the LSN of the write with this 16-byte idempotency token or, with CONFIRMED, the LSN at which this reservation was confirmed. Returns nil if there is no such write, `pending` for one that is being replayed, or a status reply that explains why the write must not be replayed.", "Not in Redis."),
    COMMAND("dw.wait", -2, CMD_BAD_MULTI, ANY_USER, cmd_dw_wait, NULL, NO_KEY, "dabbawal", "lsn [ms]", "Waits until the write at this LSN is committed. Use it after an INDOUBT error, which means that the outcome of a write is not yet known.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(dw_commands, specs);
