/* Writes in flight: a connection's queue of answers, and the way of a commit to the engine and back.
 *
 *   write_pairs  keys and values as they are
 *   write_until  one, with a deadline
 *   run_write_command   what looks before it writes
 *   write_job    a transaction
 *     -> engine -> (its thread) queue_committed -> stack of completions -> uv_async -> writes_completed
 *
 * A completion marks its queue entry as done, and the connection says what its queue's head has to say, as far as it is
 * done. What an edit answers is made by the log leader, when it is decided.
 */
#include "replication/server/resp/exec/write.h"

#include <stdlib.h>

#include "engine/admission/admission_run.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/submit/write_user.h"
#include "engine/core/engine.h"
#include "engine/expiry/ttl.h"
#include "engine/policy/policy_write.h"
#include "engine/read/prefetch.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/writes/format_upgrade.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/large_command.h"
#include "replication/server/resp/exec/writes/large_write.h"
#include "replication/server/resp/exec/writes/merged_writes.h"
#include "replication/server/resp/exec/reads/pipeline_reads.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/policy/command_policy.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/stats.h"
#include "replication/server/resp/two_phase/two_phase_job.h"
#include "wal/base/status.h"

/* ---- the queue ----------------------------------------------------------------------------------- */

/* A loop reuses its entries with their small reply buffers. Hundreds are freed at once, which overflows malloc's
 * thread cache, and the log leader would allocate each reply in another thread's arena. */
#define SPARE_WRITES_MAX 1024u
#define SPARE_REPLY_BYTES 256u

/* Returns a cleared entry, or NULL if memory runs out. */
static struct pending_write *pending_take(struct conn *c) {
  struct pending_write *p = c->l->spare_writes.first;
  struct buf reply = {0};
  if (p) {
    c->l->spare_writes.first = p->next;
    c->l->spare_writes.count--;
    reply = (struct buf){.data = p->reply.data, .cap = p->reply.cap};
  } else if (!(p = malloc(sizeof *p))) {
    return NULL;
  }
  *p = (struct pending_write){.c = c, .reply = reply};
  return p;
}

static void pending_free(struct pending_write *p) {
  struct resp_loop *l = p->c->l;
  if (p->waiter) waiter_free(p->waiter);
  job_free(p->job);
  if (p->loaded) loaded_keys_unref(p->loaded);
  free(p->error);
  if (l->spare_writes.count == SPARE_WRITES_MAX || p->reply.cap > SPARE_REPLY_BYTES) {
    buf_free(&p->reply);
    free(p);
    return;
  }
  p->next = l->spare_writes.first;
  l->spare_writes.first = p;
  l->spare_writes.count++;
}

void writes_free_spares(struct resp_loop *l) {
  for (struct pending_write *p; (p = l->spare_writes.first);) {
    l->spare_writes.first = p->next;
    buf_free(&p->reply);
    free(p);
  }
}

void queue_append(struct conn *c, struct pending_write *p) {
  *c->queue.tail = p;
  c->queue.tail = &p->next;
  c->refs++;
  c->queue.count++;
  p->counted = p->job ? 0 : p->reply.len; /* that of an edit another thread is writing */
  c->queue.bytes += p->counted;
}

void queue_reply(struct conn *c, struct buf *reply) {
  struct pending_write *p = pending_take(c);
  if (!p) {
    buf_free(reply);
    conn_drop(c);
    return;
  }
  p->done = true;
  buf_free(&p->reply);
  p->reply = *reply;
  *reply = (struct buf){0};
  queue_append(c, p);
}

int queue_message(struct conn *c, const struct pubsub_item *m) {
  struct pending_write *p = pending_take(c);
  if (!p) return dw_fail_nomem(sizeof *p);
  p->done = p->publishes = true;
  int rc = pubsub_item_put(&p->reply, m);
  if (rc == DW_OK) rc = buf_append(&p->reply, &c->pubsub.id, sizeof c->pubsub.id);
  if (rc)
    pending_free(p);
  else
    queue_append(c, p);
  return rc;
}

/* A transaction that has committed publishes even after a change of role, so the messages before it must do so too. */
static bool precedes_transaction(const struct conn *c, const struct pending_write *p) {
  if (c->quit || c->pubsub.awaits_repeat) return false;
  while ((p = p->next))
    if (p->job && p->job->message_id.publisher) return true;
  return false;
}

/* Also for a client that is gone: its writes were done, too. */
static void publish(struct conn *c, struct pending_write *p) {
  if (p->job && p->rc == DW_OK) delivery_publish_job(c, p->job, p->token.source ? p->lsn : 0);
  if (p->job && p->rc && p->lsn) delivery_abandon_job(p->job);
  if (p->job && p->rc && p->job->message_id.publisher && (c->closing || router_may_retry(c, p->rc)))
    c->pubsub.awaits_repeat = true;
  if (!p->publishes) return;
  if (delivery_refuses(c) && !precedes_transaction(c, p)) {
    p->rc = DW_READ_ONLY;
    c->pubsub.awaits_repeat = true;
    return;
  }
  struct pubsub_item m;
  struct message_id id;
  size_t at = 0;
  (void)pubsub_item_next(&p->reply, &at, &m);
  memcpy(&id, p->reply.data + at, sizeof id);
  const size_t reached = delivery_publish(c, &m, &id);
  p->reply.len = 0;
  if (!c->closing) resp_int(&p->reply, (long long)reached);
}

void pending_keep_error(struct pending_write *p) {
  p->error = strdup(dw_last_error());
  p->reason = dw_error_reason();
  p->slot = dw_error()->slot;
}

static struct dw_message failure_of(const struct pending_write *p) {
  struct dw_message why = {.reason = p->reason, .slot = p->slot, .in_doubt = p->lsn != 0, .lsn = p->lsn};
  snprintf(why.text, sizeof why.text, "%s", p->error ? p->error : "");
  return why;
}

static void audit_library_changes(const struct pending_write *p) {
  const struct dw_message why = failure_of(p);
  job_libraries_audit(p->job, p->rc, &why);
}

static void say(struct conn *c, struct pending_write *p) {
  if (p->job && p->job->two_phase) two_phase_set_reply(p);
  if (p->job && p->job->lost) { /* WATCH */
    resp_nil_array(&c->output.buf, c->proto);
    conn_said(c);
    return;
  }
  if (p->rc) {
    if (p->rc == DW_TIMEOUT && p->lsn) c->last_lsn = p->lsn;
    const struct dw_message why = failure_of(p);
    c->cluster.used = p->used;
    reply_rc(c, p->rc, &why);
    return;
  }
  conn_wrote(c, p->lsn);
  if (c->tracker && p->lsn) tracking_wrote(c, p->lsn);
  if (p->waiter && waiter_found_nothing(p->waiter)) {
    waiter_reply(p->waiter);
    return;
  }
  if (p->job && p->job->selects) c->db = p->job->selected;
  if (p->token.source) tokens_job_answered(c, &p->token, p->job, &p->reply);
  if (p->reply.len) {
    if (p->reply.data[0] == '-') count_up(&c->l->counts.errors), stats_error(c->l, p->reply.data + 1, p->reply.len - 1);
    resp_raw(&c->output.buf, p->reply.data, p->reply.len);
  } else
    resp_raw(&c->output.buf, "+OK\r\n", 5);
  conn_said(c);
}

/* The queue's head speaks, as far as it is done. */
void queue_drain(struct conn *c) {
  c->refs++; /* the last entry of a connection that is gone would take it along */
  for (struct pending_write *p; (p = c->queue.head) && p->done;) {
    if (p->ordered.state && !ordered_finish(c, p)) break;
    c->queue.head = p->next;
    if (!p->next) c->queue.tail = &c->queue.head;
    c->queue.count--;
    c->queue.bytes -= p->counted;
    publish(c, p);
    if (p->job && p->job->libraries.audit_events.len) audit_library_changes(p);
    if (!c->closing) say(c, p);
    if (p->job && p->job->merged_bytes && !c->closing) {
      struct dw_message why;
      if (p->rc) why = failure_of(p);
      merged_job_reply(c, p->job, &p->reply, p->rc, p->rc ? &why : NULL);
    }
    pending_free(p);
    conn_unref(c);
  }
  if (!c->queue.count) c->queue.announced = 0; /* by its next write this node may have another history */
  if (!c->queue.count) memset(&c->queue.ordered, 0, sizeof c->queue.ordered);
  conn_dirty(c);
  if (!c->closing && c->blocking.reason == BLOCK_WRITES && !c->queue.count) conn_resume(c);
  conn_unref(c);
}

/* ---- from the engine and back -------------------------------------------------------------------- */

/* An engine thread: hands the answer to the loop, one wake-up per burst. */
void queue_committed(void *arg, int rc, dw_lsn lsn) {
  struct pending_write *p = arg;
  struct resp_loop *l = p->c->l;
  atomic_fetch_add(&l->in_callback, 1);
  p->rc = rc;
  p->lsn = lsn;
  if (rc) pending_keep_error(p);
  struct pending_write *top = atomic_load_explicit(&l->done, memory_order_relaxed);
  do {
    p->done_next = top;
  } while (!atomic_compare_exchange_weak_explicit(&l->done, &top, p, memory_order_release, memory_order_relaxed));
  if (!top) uv_async_send(&l->wake); /* whoever finds it empty wakes the loop for all that follow */
  atomic_fetch_sub(&l->in_callback, 1);
}

/* Sends it, by `kind` of call. Whatever comes of it is said. */
enum sending { SEND_COPY, SEND_TAKING, SEND_JOB, SEND_STEP };

static int decide(void *arg, struct write_view *view, dw_batch *out) {
  struct pending_write *p = arg;
  struct key_command e = {.proto = p->proto, .reply = &p->reply, .log = view, .out = out, .waiter = p->waiter};
  if (p->loaded) write_view_use_prefetched(view, loaded_keys_set(p->loaded));
  int rc = p->token.source     ? token_run_job(&p->token, p->job, &e)
           : p->job->two_phase ? two_phase_run_prepare(p->job, &e)
                               : job_run_movable(p->job, &e);
  key_command_end(&e);
  p->logged_bytes = out->body.len;
  return resp_lost() && rc == DW_OK ? dw_fail_nomem(p->reply.len) : rc;
}

static int decide_or_wait(void *arg, struct write_view *view, dw_batch *out) {
  return waiter_decide(((struct pending_write *)arg)->waiter, view, out, decide, arg);
}

static int send_job_with_policy(struct conn *c, struct pending_write *p, const struct conditional_write *write) {
  struct policy_lookup hint;
  int rc = command_policy_of_job(c, p->job, &hint);
  if (rc) return rc;
  policy_hint_of_thread = &hint;
  rc = conditional_write_async(c->s->e, &c->write, NULL, write, true, queue_committed, p);
  policy_hint_of_thread = NULL;
  return rc;
}

static int send_it(struct conn *c, struct pending_write *p, dw_batch *batch, enum sending kind) {
  dw_engine *e = c->s->e;
  if (kind == SEND_COPY) return engine_write_async(e, &c->write, batch, queue_committed, p);
  if (kind == SEND_TAKING) return engine_write_taking(e, &c->write, batch, queue_committed, p);
  const struct conditional_write write = {p->waiter ? decide_or_wait : decide, p};
  if (policies_in_use(e)) return send_job_with_policy(c, p, &write);
  return conditional_write_async(e, &c->write, NULL, &write, true, queue_committed, p);
}

/* A step releases locks, so neither overload nor a user's rate limit may refuse it. */
static int send_step(struct conn *c, struct pending_write *p) {
  const struct conditional_write write = {prepared_step_decide, &p->job->two_phase->step};
  write_source_of_thread = (struct write_source){.stream = &c->write_stream};
  return conditional_write_async(c->s->e, &c->write, NULL, &write, true, queue_committed, p);
}

static void write_start(struct conn *c, struct pending_write *p, dw_batch *batch, enum sending kind) {
  int rc = p->token.source ? engine_format_ahead(c->s->e, false) : DW_OK;
  write_user_set(auth_user_id(c));
  write_source_of_thread = admission_source(c, p->bytes);
  if (rc == DW_OK && kind == SEND_JOB && c->current.spec->first_key == 1 && p->job->begin[p->job->count] > 1)
    write_source_of_thread.key_hash = prefetch_hash(database_ns(c->db), p->job->argv[1], p->job->argl[1]);
  if (kind == SEND_STEP)
    rc = send_step(c, p);
  else if (rc == DW_OK && (rc = admission_charge_user(c)) == DW_OK)
    rc = send_it(c, p, batch, kind);
  write_source_of_thread = (struct write_source){0};
  write_user_set(0);
  if (rc) { /* refused at once: certainly not done. The dispatcher queues this behind what is in flight */
    reply_rc(c, rc, dw_error());
    if (rc == DW_OVERLOADED && p->job && p->job->merged_bytes) { /* or each command would merge the rest again */
      merged_job_consume(c, p->job);
      merged_job_reply(c, p->job, &c->output.buf, rc, dw_error());
    }
    c->current.answers_later = false;
    pending_free(p);
    return;
  }
  count_more(&c->l->counts.writes, c->txn.group ? c->txn.count : 1);
  if (p->job && p->job->merged_bytes) {
    merged_job_consume(c, p->job);
    count_more(&c->l->counts.writes, p->job->count - 1);
  }
  c->was_master = true;
  if (p->bytes > c->queue.ordered.largest_write) c->queue.ordered.largest_write = p->bytes;
  queue_append(c, p);
  c->l->inflight++;
  admission_write_started(c->s, p);
  if (p->job && p->job->selects) set_block(c, BLOCK_WRITES); /* whether it runs decides where the next command does */
}

/* What one needs to know of the write; NULL: no memory, which is said. */
static inline struct pending_write *pending_create(struct conn *c, const struct cmd *cmd, size_t bytes) {
  struct pending_write *p = pending_take(c);
  if (!p) {
    conn_error(c, "OOM out of memory; nothing was written");
    return NULL;
  }
  p->proto = c->proto;
  p->bytes = bytes;
  p->token = c->tokens.current;
  p->used = c->cluster.used;
  stats_write_begins(p, cmd, 1);
  return p;
}

enum handled write_pairs(struct conn *c, const struct cmd *cmd, size_t pairs) {
  if (c->tokens.current.source) return run_write_command(c, cmd);
  if (c->db && format_upgrade_need(c, cmd)) return format_upgrade_await(c, UPGRADE_REQUIRED);
  if (large_write_later(c, cmd, pairs) || !admission_request(c, cmd)) return HANDLE_LATER;
  const size_t bytes = cmd_bytes(cmd);
  int rc;
  dw_batch *b = large_write_batch(c, cmd, pairs, &rc);
  struct pending_write *p = rc == DW_OK ? pending_create(c, cmd, bytes) : NULL;
  if (rc) reply_rc(c, rc, dw_error());
  if (p) write_start(c, p, b, bytes < LARGE_COMMAND ? SEND_COPY : SEND_TAKING);
  if (bytes > (1u << 20)) batch_done(c->l);
  return HANDLED;
}

/* As a plain SET, without a turn in the log's order: one such turn has the engine note all writes for minutes. */
enum handled write_until(struct conn *c, const struct cmd *cmd, size_t val, uint64_t deadline_ms) {
  const size_t bytes = cmd->argl[1] + cmd->argl[val];
  const uint64_t tag = ttl_value_tag(c->s->e);
  const uint8_t ns = database_ns(c->db);
  if (!tag || c->tokens.current.source || c->current.large_command || bytes >= LARGE_COMMAND || !cmd->argl[1])
    return run_write_command(c, cmd);
  if (!admission_request(c, cmd)) return HANDLE_LATER;
  const unsigned hint = (unsigned)ns << 8 | cmd->argv[1][0];
  const struct value_head head = {.deadline_ms = deadline_ms};
  dw_batch *b = batch_take(c->l);
  if (!b) return run_write_command(c, cmd);
  b->tag = tag;
  int rc = c->queue.announced == hint ? DW_OK : ttl_add_hint_to_batch(c->s->e, b, ns, cmd->argv[1]);
  const bool stored = rc == DW_OK && !b->ops;
  if (rc == DW_OK) rc = batch_put_head(b, tag, ns, cmd->argv[1], cmd->argl[1], &head, cmd->argv[val], cmd->argl[val]);
  struct pending_write *p = rc == DW_OK ? pending_create(c, cmd, bytes) : NULL;
  if (rc) reply_rc(c, rc, dw_error());
  if (p) write_start(c, p, b, SEND_COPY);
  if (stored && c->queue.count) c->queue.announced = hint;
  return HANDLED;
}

enum handled run_write_command(struct conn *c, const struct cmd *cmd) {
  const enum upgrade_need need = format_upgrade_need(c, cmd);
  if (need) return format_upgrade_await(c, need);
  if (large_command_needed(c, cmd)) return large_command_run(c, cmd);
  if (cold_keys_before(c, cmd) || !admission_request(c, cmd)) return HANDLE_LATER;
  struct job *j = job_copy(cmd);
  if (j)
    write_job(c, j, cmd, cmd_bytes(cmd));
  else
    conn_error(c, "OOM out of memory; nothing was written");
  return HANDLED;
}

#define MERGED_WRITES_MAX 1024u
/* The size of a pop's changes is unknown, and those of this many always fit into a commit. */
#define MERGED_POPS_MAX 16u

static enum handled run_merged(struct conn *c, const struct cmd *cmd, uint32_t most) {
  if (c->current.large_command) return large_command_run(c, cmd);
  const enum upgrade_need need = format_upgrade_need(c, cmd);
  if (need) return format_upgrade_await(c, need);
  /* A rate limit counts each command. */
  struct job *j = admission_user_rate(c) ? NULL : merged_job_create(c, cmd, most);
  if (!j) return run_write_command(c, cmd);
  const bool large = large_command_needed(c, cmd);
  if (large ? admission_overload_waits(c, cmd) : cold_keys_before(c, cmd) || !admission_request(c, cmd)) {
    job_free(j);
    return HANDLE_LATER;
  }
  if (large) return large_job_run(c, j, 1, true);
  write_job(c, j, cmd, j->bytes.len);
  return HANDLED;
}

enum handled run_mergeable_write(struct conn *c, const struct cmd *cmd) {
  return run_merged(c, cmd, MERGED_WRITES_MAX);
}

enum handled run_mergeable_pop(struct conn *c, const struct cmd *cmd) {
  return cmd->argc == 2 ? run_merged(c, cmd, MERGED_POPS_MAX) : run_write_command(c, cmd);
}

void write_job(struct conn *c, struct job *j, const struct cmd *cmd, size_t bytes) {
  struct pending_write *p = pending_create(c, cmd, bytes);
  if (!p) {
    job_free(j);
    return;
  }
  p->job = j;
  p->group = c->txn.group;
  if (c->prefetch.keys) p->loaded = loaded_keys_ref(c);
  job_attach(j, c);
  if (c->blocking.waiter) waiter_attach(c->blocking.waiter, p);
  write_start(c, p, NULL, j->two_phase && !j->two_phase->prepares ? SEND_STEP : SEND_JOB);
}

static struct pending_write *take_done(struct resp_loop *l) {
  struct pending_write *stack = atomic_exchange_explicit(&l->done, NULL, memory_order_acquire), *in_order = NULL;
  while (stack) {
    struct pending_write *next = stack->done_next;
    stack->done_next = in_order;
    in_order = stack;
    stack = next;
  }
  return in_order;
}

void writes_completed(struct resp_loop *l) {
  struct pending_write *first = take_done(l);
  if (!first) return;
  for (const struct pending_write *p = first; p; p = p->done_next) admission_write_ended(l->s, p);
  admission_wake_loops(l->s);
  const uint64_t now = server_now_ns();
  for (struct pending_write *p = first, *next; p; p = next) {
    next = p->done_next;                                              /* queue_drain() frees it */
    if (p->waiter && waiter_has_waited(p->waiter)) p->begun_ns = now; /* the time spent waiting is not latency */
    stats_write_ends(p, now);
    l->inflight--;
    p->done = true;
    p->c->queue.bytes += p->reply.len - p->counted;
    p->counted = p->reply.len;
    if (p->c->queue.head->done) queue_drain(p->c); /* this entry, or a failed read that waits for it */
  }
}

/* ---- the batch ----------------------------------------------------------------------------------- */

dw_batch *batch_take(struct resp_loop *l) {
  if (!l->batch)
    l->batch = dw_batch_create();
  else
    dw_batch_clear(l->batch);
  return l->batch;
}

/* A large one is given back: its memory would stay for good. */
void batch_done(struct resp_loop *l) {
  dw_batch_destroy(l->batch);
  l->batch = NULL;
}
