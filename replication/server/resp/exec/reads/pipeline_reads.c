/* Ordered reads: reads between pipelined writes.
 *
 * A read must see the connection's earlier writes and none of its later ones. Waiting for the earlier ones to commit
 * achieves that, but it also holds back the later ones, which then need a sync of their own. So a read that has a write
 * after it in the input goes through the engine's write queue instead, as an exact write that writes nothing
 * (engine/conditional/conditional_write.h). The log leader runs it between its neighbors, and the engine releases the
 * answer once everything that it saw is committed.
 *
 *   GET, TTL, EVAL_RO, a read-only EXEC...   the log leader makes the reply
 *   SCAN, KEYS, DBSIZE, RANDOMKEY            the log leader takes a snapshot, which a worker reads after the commit
 *
 * If the engine does not release the answer, because a write that the read saw has failed or is in doubt, the answer is
 * discarded. The read waits until all of the connection's writes have ended, and a worker repeats it on committed data.
 * That result is wrong only if one of the later writes was committed all the same; the client then gets -TRYAGAIN.
 *
 * A read that has no write after it, that involves large values, or that may read much of a large collection, waits
 * until the queue is empty (BLOCK_WRITES).
 */
#include "replication/server/resp/exec/reads/pipeline_reads.h"

#include <stdlib.h>

#include "engine/collections/collection.h"
#include "engine/core/engine.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/data_commands/scan.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/writes/large_write.h"
#include "replication/server/resp/exec/reads/read_command.h"
#include "replication/server/resp/exec/scripts.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/stats.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

/* What a read returns to the log leader when it has its reply. DW_OK would count as a commit. */
#define ANSWERED DW_NOT_FOUND
#define WALK_ESTIMATE ((size_t)16 << 10) /* bytes, for a walk's snapshot and reply */
#define TOO_LARGE SIZE_MAX
#define NOT_IN_MEMORY (SIZE_MAX - 1)

static const struct cmd_spec *spec_of(const struct cmd *cmd) {
  return resp_find(cmd->argv[0], cmd->argl[0]);
}

bool ordered_is_read(const struct cmd_spec *spec) {
  return (spec->flags & (CMD_READ | CMD_PIPELINE)) == CMD_READ && (spec->key_command || spec->flags & CMD_WALKS);
}

static bool is_walk(const struct pending_write *p) {
  return p->spec->flags & CMD_WALKS;
}

/* ---- running a read: the log leader's thread, or a worker's ---------------------------------------- */

/* The connection has room for the estimate. A larger reply must fit into --client-memory. */
static int hold_reply(struct pending_write *p, size_t bytes) {
  struct job *j = p->job;
  if (bytes <= p->ordered.estimate || scripts_reserve_reply(j->scripts, &j->scripts_held, bytes) == DW_OK) return DW_OK;
  return dw_fail(DW_NO_MEMORY,
                 "not enough client memory for a reply of %zu bytes. Try again later, or raise --client-memory", bytes);
}

static int end_reply(struct pending_write *p, int rc) {
  if (resp_lost() && rc == DW_OK) rc = dw_fail_nomem(p->reply.len);
  if (rc == DW_OK) rc = hold_reply(p, p->reply.len);
  if (rc) buf_free(&p->reply);
  return rc;
}

static int run_key_command(struct pending_write *p, struct key_command *e) {
  e->proto = p->proto;
  e->reply = &p->reply;
  const int rc = (e->log && (p->job->array || p->spec->flags & CMD_SCRIPT) ? job_run_movable : job_run)(p->job, e);
  p->ordered.looks = e->looks;
  p->ordered.hits = e->hits;
  key_command_end(e);
  return end_reply(p, rc);
}

static int run_in_log_order(void *entry, struct write_view *view, dw_batch *out) {
  struct pending_write *p = entry;
  write_view_read_from_group(view);
  if (p->loaded) write_view_use_prefetched(view, loaded_keys_set(p->loaded));
  const int rc = is_walk(p) ? write_view_key_snapshot(view, database_ns(p->job->db), &p->ordered.snapshot)
                            : run_key_command(p, &(struct key_command){.log = view, .out = out});
  return p->ordered.verdict = rc ? rc : ANSWERED;
}

/* Any code but the read's own means that the engine did not release the answer. */
static void on_answer(void *entry, int rc, dw_lsn lsn) {
  struct pending_write *p = entry;
  (void)lsn;
  if (rc != p->ordered.verdict)
    p->ordered.state = ORDERED_FAILED;
  else if (p->ordered.snapshot)
    p->ordered.state = ORDERED_SNAPSHOT;
  queue_committed(p, p->ordered.state == ORDERED_FINAL && rc != ANSWERED ? rc : DW_OK, 0);
}

/* ---- joining the queue ----------------------------------------------------------------------------- */

/* How many reads, from the command at hand on, come before the next write in the input? 0: no write has arrived, or a
 * command before it will wait for the queue anyway. */
static unsigned reads_before_write(const struct conn *c) {
  struct resp_parser parser;
  unsigned reads = 1;
  bool found = false;
  resp_parser_init(&parser);
  for (size_t i = 0, at = c->input.used, used; i < CONN_INFLIGHT_MAX && at < c->input.buf.len; i++, at += used) {
    const char *error;
    const enum resp_result r = resp_parse(&parser, c->input.buf.data + at, c->input.buf.len - at, &used, &error);
    if (r == RESP_ERROR || !parser.argc) break;
    size_t n;
    const uint8_t *name = resp_arg_at(&parser, c->input.buf.data + at, 0, &n);
    const struct cmd_spec *spec = resp_find(name, n);
    found = spec && spec->flags & CMD_WRITE;
    if (found || r == RESP_MORE || !spec || !(spec->flags & CMD_PIPELINE || ordered_is_read(spec))) break;
    reads += i && spec->flags & CMD_READ;
  }
  resp_parser_free(&parser);
  return found ? reads : 0;
}

/* The log has every committed write, provided that no other node can be primary. */
static bool log_is_fresh_enough(const struct conn *c) {
  if (c->read.consistency == DW_EVENTUAL) return true;
  if (c->read.consistency == DW_SESSION) return c->read.min_lsn <= engine_read_point(c->s->e).lsn;
  return engine_lease_holds(c->s->e);
}

static bool may_join(struct conn *c) {
  if (c->queue.ordered.largest_write >= LARGE_COMMAND || budget_is_used_up(&c->s->memory)) return false;
  if (!admission_has_capacity(c->s) || atomic_load_explicit(&c->s->room.waiters, memory_order_relaxed)) return false;
  if (!c->queue.ordered.reads_ahead) c->queue.ordered.reads_ahead = reads_before_write(c);
  if (!c->queue.ordered.reads_ahead) return false;
  c->queue.ordered.reads_ahead--;
  return log_is_fresh_enough(c);
}

static int add_length(void *total, const char *val, size_t n) {
  (void)val;
  *(size_t *)total += n;
  return DW_OK;
}

/* True if the command reads at most one element of a collection for each argument. Others may read all elements. */
static bool reads_few_elements(const struct cmd_spec *spec) {
  static const char *const names[] = {"hget",   "hmget",     "hexists",    "hstrlen", "hlen",    "scard",
                                      "zcard",  "sismember", "smismember", "zscore",  "zmscore", "llen",
                                      "lindex", "xlen",      "exists",     "type",    "ttl",     "pttl"};
  for (size_t i = 0; i < sizeof names / sizeof *names; i++)
    if (strcmp(spec->name, names[i]) == 0) return true;
  return false;
}

struct collection_size {
  uint8_t ns;
  struct slice key;
  size_t bytes; /* of a reply with all elements */
};

static int measure_collection(struct engine_point *point, void *arg) {
  struct collection_size *size = arg;
  struct collection c;
  const int rc = collection_open(&c, &(struct keyspace){.point = point}, size->ns, size->key, VALUE_BYTES);
  size->bytes = c.bytes + c.count * VALUE_FRAMING_BYTES;
  collection_close(&c);
  return rc;
}

/* Returns `bytes` plus the sizes that the command's values have now, or TOO_LARGE or NOT_IN_MEMORY if the log leader
 * should not read them. */
static size_t add_values(const struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, size_t bytes) {
  const uint8_t ns = database_ns(c->db);
  const struct key_range keys = command_keys(cmd, spec, subcommand_of(cmd, spec));
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) {
    if (engine_large_value(c->s->e, ns, cmd->argv[i], cmd->argl[i])) return TOO_LARGE;
    struct collection_size size = {ns, {cmd->argv[i], cmd->argl[i]}, 0};
    memory_reads_begin(c->prefetch.set);
    int rc = engine_look(c->s->e, NULL, ns, cmd->argv[i], cmd->argl[i], add_length, &bytes);
    if (rc == DW_WRONG_TYPE && !reads_few_elements(spec))
      rc = engine_at_point(c->s->e, NULL, 1, measure_collection, &size);
    memory_reads_end();
    if (rc == DW_WOULD_BLOCK) return NOT_IN_MEMORY; /* the read itself reports other errors */
    bytes += size.bytes + VALUE_FRAMING_BYTES;
    if (bytes > OUT_SOFT) return TOO_LARGE;
  }
  return bytes;
}

/* The expected size of the job's reply, or TOO_LARGE or NOT_IN_MEMORY if the job cannot join the queue. */
static size_t estimate(const struct conn *c, const struct job *j) {
  size_t bytes = c->queue.ordered.largest_write; /* it may read what one of them has written */
  for (uint32_t k = 0; k < j->count && bytes < NOT_IN_MEMORY; k++) {
    const struct cmd cmd = job_command(j, k);
    const struct cmd_spec *spec = spec_of(&cmd);
    if (spec->flags & CMD_WALKS) return j->array ? TOO_LARGE : WALK_ESTIMATE;
    if (!ordered_is_read(spec) || !key_command_of(&cmd)) return TOO_LARGE;
    bytes = add_values(c, &cmd, spec, bytes);
  }
  return bytes;
}

/* True: the job is taken over. Otherwise the connection may now wait for the job's keys (BLOCK_WORK). */
static bool join(struct conn *c, const struct cmd *cmd, struct job *j, size_t argument_bytes) {
  const size_t expected = estimate(c, j);
  if (expected == NOT_IN_MEMORY && cold_keys_missed_job(c, j)) c->queue.ordered.reads_ahead++; /* undoes may_join */
  struct pending_write *p = expected >= NOT_IN_MEMORY ? NULL : malloc(sizeof *p);
  if (!p) return false;
  *p = (struct pending_write){.c = c,
                              .job = j,
                              .proto = c->proto,
                              .bytes = argument_bytes,
                              .used = c->cluster.used,
                              .ordered = {.state = ORDERED_FINAL, .estimate = expected}};
  stats_write_begins(p, cmd, 1);
  job_attach(j, c);
  if (c->tracker) tracking_add_job(c, j);
  p->loaded = loaded_keys_ref(c);
  write_source_of_thread.stream = &c->write_stream; /* the connection's later writes must not overtake the read */
  const int rc = conditional_write_async(c->s->e, &c->write, NULL, &(struct conditional_write){run_in_log_order, p},
                                         true, on_answer, p);
  write_source_of_thread.stream = NULL;
  if (rc) {
    c->current.answers_later = false;
    loaded_keys_unref(p->loaded);
    free(p);
    return false;
  }
  queue_append(c, p);
  p->counted = expected;
  c->queue.bytes += expected;
  c->l->inflight++;
  admission_write_started(c->s, p);
  return true;
}

enum handled ordered_read(struct conn *c, const struct cmd *cmd) {
  const size_t bytes = cmd_bytes(cmd);
  struct job *j = bytes < LARGE_COMMAND && may_join(c) ? job_copy(cmd) : NULL;
  if (j && join(c, cmd, j, bytes)) return HANDLED;
  job_free(j);
  if (c->blocking.reason == BLOCK_NONE) set_block(c, BLOCK_WRITES);
  return HANDLE_LATER;
}

bool ordered_transaction(struct conn *c, const struct cmd *cmd, struct job *j, struct buf *arguments) {
  if (arguments->len >= LARGE_COMMAND || !may_join(c) || !join(c, cmd, j, arguments->len)) return false;
  j->bytes = *arguments; /* only job_free uses this field, in this thread */
  *arguments = (struct buf){0};
  return true;
}

void ordered_lsn(struct conn *c) {
  struct pending_write *p = malloc(sizeof *p);
  if (!p) {
    conn_error(c, "OOM out of memory while building the reply");
    return;
  }
  *p = (struct pending_write){.c = c, .done = true, .ordered.state = ORDERED_LSN};
  queue_append(c, p);
}

/* ---- on a worker: a walk through its snapshot, or any read that has to be repeated ----------------- */

struct late_read {
  struct work w;
  struct pending_write *p; /* the head of its queue, and the worker's until `after` */
  struct cursors *cursors;
  dw_read_options ro;
  dw_lsn newest; /* of a repeated read: it saw no write after this one */
};

static int read_at_point(struct engine_point *point, void *entry) {
  return run_key_command(entry, &(struct key_command){.point = point});
}

static int walk(struct late_read *k) {
  struct pending_write *p = k->p;
  const struct cmd cmd = job_command(p->job, 0);
  const struct user_record *user = user_is(p->job->user);
  struct reading r = {.e = k->w.e,
                      .ro = k->ro,
                      .snapshot = p->ordered.snapshot,
                      .proto = p->proto,
                      .db = p->job->db,
                      .user = user && !user_may_every_key(user, PERM_READ) ? user : NULL,
                      .cancel = &k->w.cancel,
                      .cmd = &cmd,
                      .out = &p->reply,
                      .room = OUT_SOFT};
  int rc = walk_run(&r, k->cursors, p->job->routed);
  while (rc == DW_OK && r.bytes_needed > r.room) {
    r.room = r.bytes_needed;
    p->reply.len = 0;
    rc = hold_reply(p, r.room);
    if (rc == DW_OK) rc = walk_run(&r, k->cursors, p->job->routed);
  }
  return end_reply(p, rc);
}

static bool late_read_run(struct work *w) {
  struct late_read *k = (struct late_read *)w;
  struct pending_write *p = k->p;
  p->rc = is_walk(p) ? walk(k) : engine_at_point(w->e, &k->ro, SIZE_MAX, read_at_point, p);
  if (p->rc) pending_keep_error(p);
  if (p->ordered.state == ORDERED_FAILED) {
    struct engine_positions now;
    engine_positions(w->e, &now);
    k->newest = now.commit_lsn > now.applied.lsn ? now.commit_lsn : now.applied.lsn;
  }
  return false;
}

static bool later_write_up_to(const struct pending_write *p, dw_lsn lsn) {
  while ((p = p->next))
    if (p->lsn && p->lsn <= lsn) return true;
  return false;
}

static void late_read_after(struct work *w) {
  struct late_read *k = (struct late_read *)w;
  struct pending_write *p = k->p;
  struct conn *c = w->c;
  if (p->ordered.state == ORDERED_FAILED && !p->rc && later_write_up_to(p, k->newest)) {
    p->reply.len = 0;
    p->ordered.looks = p->ordered.hits = 0;
    resp_error(&p->reply, "TRYAGAIN this read cannot be answered in pipeline order: a write before it failed or timed "
                          "out, and a write after it was committed. Send the read again");
    conn_said(c);
  }
  p->ordered.state = ORDERED_FINAL;
  p->done = true;
  free(k);
  auth_recheck_after_read(c);
  queue_drain(c);
}

/* False: there is no memory for it. */
static bool start_late_read(struct conn *c, struct pending_write *p) {
  struct late_read *k = malloc(sizeof *k);
  if (!k) return false;
  const bool waits = waits_in_thread(c->read.consistency) && !p->ordered.snapshot;
  *k = (struct late_read){.w = {.run = late_read_run, .after = late_read_after, .reads = !waits},
                          .p = p,
                          .cursors = &c->s->cursors,
                          .ro = waits ? c->read : read_now(c)};
  p->done = false;
  work_start_detached(c, &k->w);
  return true;
}

/* ---- at the head of the queue ---------------------------------------------------------------------- */

static void drop_snapshot(struct pending_write *p) {
  dw_snapshot_destroy(p->ordered.snapshot);
  p->ordered.snapshot = NULL;
}

static bool all_done(const struct pending_write *p) {
  while (p && p->done) p = p->next;
  return !p;
}

bool ordered_finish(struct conn *c, struct pending_write *p) {
  if (p->ordered.state == ORDERED_LSN) {
    resp_int(&p->reply, (long long)c->last_lsn);
    return true;
  }
  if (p->ordered.state == ORDERED_FAILED && !c->closing) {
    drop_snapshot(p);
    c->queue.ordered.failed = true;
    if (!all_done(p)) return false;
  }
  if (p->ordered.state != ORDERED_FINAL && !c->closing) {
    if (start_late_read(c, p)) return false;
    p->rc = dw_fail_nomem(sizeof(struct late_read));
    pending_keep_error(p);
  }
  drop_snapshot(p);
  if (!p->job->array && !(p->spec->flags & CMD_SCRIPT)) { /* as for reads that do not come this way */
    count_more(&c->l->counts.reads, p->ordered.looks);
    count_more(&c->l->counts.hits, p->ordered.hits);
  }
  return true;
}
