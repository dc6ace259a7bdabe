/* Replaces replication/shards/: the driver of the move machine, its connection to the source, and the polling. */
#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/shard/move/export.h"
#include "engine/shard/move/garbage.h"
#include "engine/shard/move/import.h"
#include "engine/shard/move/move_machine.h"
#include "engine/shard/move/move_terms.h"
#include "tests/sim/shards/sim_shards.h"
#include "wal/base/status.h"

#define ANSWER_NS (3 * SEC) /* longer than a freeze */
#define NEVER UINT64_MAX

static const char *const action_names[] = {"wait", "open",  "fetch",  "freeze", "release",
                                           "ask",  "store", "secure", "step",   "clean"};

/* ---- the network ----------------------------------------------------------------------------------- */

/* As with TCP, the source still carries out a late request after the target has closed the connection. */
struct connection {
  struct primary *source;
  struct sim_shard *target;
  struct slot_export *export;
  unsigned users;
  uint64_t request_at, reply_at, closed_at; /* when these arrive */

  enum move_action action;
  struct slot_set slots;
  dw_lsn attempt;
  uint64_t tag;
  struct buf target_map, terms, reply;
  struct dw_message error;
  int rc;
};

static uint64_t arrival(struct shard_world *w) {
  struct rng *r = &w->base.r_network;
  if (!w->base.faulty || !rng_ppm(r, w->base.network_ppm)) return w->base.now;
  return rng_percent(r, 10) ? NEVER : w->base.now + rng_between(r, 1, PICK(r, 300, 1000, 2800, 5000)) * MS;
}

static void connection_release(struct connection *c) {
  if (--c->users) return;
  buf_free(&c->target_map);
  buf_free(&c->terms);
  buf_free(&c->reply);
  free(c);
}

/* ---- the source ------------------------------------------------------------------------------------ */

static int serve_open(struct connection *c) {
  struct shard_map *target = shard_map_create();
  int rc = shard_map_decode(c->target_map.data, c->target_map.len, target);
  if (rc == DW_OK)
    rc = export_open(c->source->e, &(struct export_request){target, c->tag, buf_slice(&c->terms)}, &c->slots,
                     &c->export);
  free(target);
  return rc;
}

static int serve_request(struct connection *c) {
  c->reply.len = 0;
  switch (c->action) {
  case MOVE_OPEN: return serve_open(c);
  case MOVE_FETCH: return export_read(c->export, c->attempt, c->target->w->batch_bytes, &c->reply);
  case MOVE_FREEZE: return export_freeze(c->export);
  case MOVE_RELEASE: return export_release(c->export, buf_slice(&c->terms), &c->reply);
  default: return export_settle(c->source->e, c->target->bank->name, &c->reply);
  }
}

static void serve_connection(void *connection) {
  struct connection *c = connection;
  struct shard_world *w = c->target->w;
  const struct bank *bank = c->source->shard->bank;
  while (c->source->e && (c->request_at != NEVER || c->closed_at > w->base.now)) {
    if (c->request_at <= w->base.now && bank->cut_until <= w->base.now) {
      c->request_at = NEVER;
      c->rc = serve_request(c);
      c->error = dw_error_keep();
      if (c->source->e) c->reply_at = arrival(w);
      if (c->action != MOVE_FETCH)
        bank_trace(bank, "serves %s for %s: %s", action_names[c->action], c->target->bank->name, dw_rc_name(c->rc));
    }
    (void)job_sleep(w, 0);
  }
  export_close(c->export);
  connection_release(c);
}

/* ---- the target ------------------------------------------------------------------------------------ */

struct mover {
  struct shard_world *w;
  struct primary *p;
  dw_engine *e;
  struct move_machine machine;
  struct connection *connection;
  struct slot_import import;
  struct shard_map answer;
};

static struct sim_shard *source_of(const struct mover *m) {
  return shard_named(m->w, m->p->map->shards[m->machine.source].name);
}

static void disconnect(struct mover *m) {
  if (!m->connection) return;
  const uint64_t at = arrival(m->w);
  m->connection->closed_at = at == NEVER ? m->w->base.now + 10 * SEC : at;
  connection_release(m->connection);
  m->connection = NULL;
}

static void connect_to_source(struct mover *m) {
  struct primary *source = primary_reach(source_of(m));
  disconnect(m);
  if (!source) return;
  struct connection *c = m->connection = malloc(sizeof *c);
  *c = (struct connection){source, m->p->shard, .users = 2, NEVER, NEVER, NEVER, .tag = engine_value_tag(m->e)};
  job_start(m->w, source, serve_connection, c);
  BANK_MUST(m->p->shard->bank, shard_map_encode(m->p->map, &c->target_map));
}

/* Returns NULL if there is no connection. */
static struct connection *send_request(struct mover *m, enum move_action action) {
  if (!m->machine.has_export) connect_to_source(m);
  struct connection *c = m->connection;
  if (!c) return NULL;
  c->action = action;
  c->slots = m->machine.slots;
  c->attempt = m->machine.attempt;
  c->terms.len = 0;
  if (action == MOVE_OPEN || action == MOVE_RELEASE) BANK_MUST(m->p->shard->bank, move_terms_describe(m->e, &c->terms));
  c->request_at = arrival(m->w);
  c->reply_at = NEVER;
  return c;
}

static int take_reply(struct mover *m, const struct connection *c) {
  const enum move_action action = c->action;
  struct move_batch batch;
  if (action == MOVE_OPEN) m->machine.slots = c->slots;
  if (action == MOVE_RELEASE || action == MOVE_ASK) return shard_map_decode(c->reply.data, c->reply.len, &m->answer);
  if (action != MOVE_FETCH) return DW_OK;
  BANK_MUST(m->p->shard->bank, move_batch_decode(buf_slice(&c->reply), &batch));
  BANK_MUST(m->p->shard->bank, import_load(&m->import, &batch));
  m->machine.stage = batch.stage;
  return DW_OK;
}

/* A request that needs no export may be repeated on another connection. A connection may also be reset while its
 * request is on the way, so that later requests overtake that one. */
static int ask(struct mover *m, enum move_action action) {
  struct bank_world *base = &m->w->base;
  const bool repeats = !m->machine.has_export && base->faulty && rng_ppm(&base->r_network, base->network_ppm);
  if (repeats) (void)send_request(m, action);
  struct connection *c = send_request(m, action);
  if (!c) return dw_fail(DW_IO, "the source is unreachable");
  const bool is_reset = base->faulty && rng_ppm(&base->r_network, base->network_ppm * (action == MOVE_RELEASE ? 5 : 1));
  if (is_reset) c->request_at = base->now + rng_skewed(&base->r_network, MS, 3 * SEC);
  for (const uint64_t deadline = is_reset ? 0 : base->now + ANSWER_NS; c->reply_at > base->now;) {
    if (base->now < deadline && (c->source->e || c->reply_at != NEVER) && job_sleep(m->w, 0)) continue;
    disconnect(m);
    return dw_fail_in_doubt(dw_fail(DW_IO, "the source has not answered"), 0);
  }
  return c->rc ? dw_fail_again(c->rc, &c->error) : take_reply(m, c);
}

static int commit(const struct mover *m, const dw_batch *batch, write_decide_fn decide, void *arg) {
  const dw_write_options options = {.durability = DW_DURABILITY_OS};
  return conditional_write(m->e, &options, batch, &(struct conditional_write){decide, arg}, NULL);
}

static int take_step(struct mover *m) {
  struct shard_step step = m->machine.step;
  dw_lsn lsn;
  step.others = (const struct shard_map *const[]){&m->answer};
  step.others_n = m->machine.has_answer;
  const int rc = shard_change(m->e, &step, &lsn);
  if (rc || step.kind != SHARD_BEGIN) return rc;
  import_free(&m->import);
  m->import = (struct slot_import){
      .slots = m->machine.slots, .attempt = lsn, .epoch = m->p->epoch, .tag = engine_value_tag(m->e)};
  m->machine.attempt = lsn;
  m->machine.stage = MOVE_IN_SNAPSHOT;
  m->w->base.stats->shard_attempts++;
  return DW_OK;
}

static int clean(struct mover *m) {
  struct garbage g = {0};
  int rc = garbage_begin(&g, m->e, m->p->map, m->p->epoch);
  while (rc == DW_OK && !g.is_done) {
    rc = job_sleep(m->w, 0) ? garbage_scan(&g, m->e) : dw_fail(DW_CLOSED, "the engine is closing");
    if (rc == DW_OK && g.deletes.ops) rc = commit(m, &g.deletes, garbage_decide, &g);
  }
  const struct shard_step cleaned = {SHARD_CLEANED, .slots = &g.slots, .attempt = g.failed_attempt,
                                     .epoch = m->p->epoch};
  if (rc == DW_OK) rc = shard_change(m->e, &cleaned, NULL);
  garbage_free(&g);
  return rc;
}

static int carry_out(struct mover *m, enum move_action action) {
  struct slot_import *i = &m->import;
  switch (action) {
  case MOVE_STORE: return i->data.ops || i->records.ops ? commit(m, &i->data, import_decide, i) : DW_OK;
  case MOVE_SECURE: return shard_await_safety(m->e);
  case MOVE_STEP: return take_step(m);
  case MOVE_CLEAN: return clean(m);
  default: return ask(m, action);
  }
}

static bool act(struct mover *m) {
  const enum move_action action = move_next(&m->machine, applied_map(m->p), m->p->epoch);
  const bool is_copying = action == MOVE_FETCH || action == MOVE_STORE;
  if (!m->machine.has_export) disconnect(m);
  if (action == MOVE_WAIT) return false;
  if (!is_copying || m->machine.stage == MOVE_COMPLETE || rng_percent(&m->w->base.r_fault, 10))
    strike_soon(m->p->shard, source_of(m));
  const int rc = carry_out(m, action);
  if (rc || !is_copying)
    bank_trace(m->p->shard->bank, "%s mover: %s %d: %s", m->p == m->p->shard->primary ? "the" : "the deposed",
               action_names[action], action == MOVE_STEP ? (int)m->machine.step.kind : 0, rc ? dw_last_error() : "OK");
  move_done(&m->machine, action, rc, rc && dw_error()->in_doubt);
  if (!m->machine.has_export) disconnect(m);
  return true;
}

/* The pauses are shortened, so that a run has more moves. */
void run_mover(void *primary) {
  struct primary *p = primary;
  struct mover *m = calloc(1, sizeof *m);
  m->w = p->shard->w, m->p = p, m->e = p->e;
  for (uint64_t idle_at = 0; job_sleep(m->w, m->machine.pause_ms * MS / 8);)
    if (applied_map(p)->count && idle_at != p->map_reads && !act(m)) idle_at = p->map_reads;
  disconnect(m);
  import_free(&m->import);
  free(m);
}

/* ---- polling --------------------------------------------------------------------------------------- */

static void encode_for_poll(struct primary *from, struct buf *out) {
  struct bank_world *base = &from->shard->w->base;
  (void)applied_map(from);
  from->map->is_archived = !base->faulty || base->seed % 3 || base->now / SEC % 4 == 0;
  out->len = 0;
  BANK_MUST(from->shard->bank, shard_map_encode(from->map, out));
}

/* It sometimes keeps a map, and learns from it again much later. */
void run_learner(void *primary) {
  struct primary *p = primary;
  struct shard_world *w = p->shard->w;
  struct rng *r = &w->base.r_network;
  struct shard_map *other = shard_map_create();
  struct buf fresh = {0}, old = {0};
  uint64_t learned[SHARDS] = {0};
  while (job_sleep(w, rng_between(r, 50, 700) * MS)) {
    const uint64_t number = rng_below(r, SHARDS);
    struct primary *from = primary_reach(&w->shards[number]);
    if (!from || from->shard == p->shard || !w->is_set_up) continue;
    encode_for_poll(from, &fresh);
    if (rng_percent(r, 10)) encode_for_poll(from, &old);
    const struct buf *bytes = w->base.faulty && old.len && rng_percent(r, 15) ? &old : &fresh;
    const uint64_t state = hash64(bytes->data, bytes->len) + shard_changes(p->e);
    if (state == learned[number]) continue;
    BANK_MUST(p->shard->bank, shard_map_decode(bytes->data, bytes->len, other));
    shard_notice_map(p->e, other);
    const struct shard_step learn = {SHARD_LEARN, .others = (const struct shard_map *const[]){other}, .others_n = 1};
    if (shard_change(p->e, &learn, NULL) == DW_OK) learned[number] = state;
  }
  buf_free(&fresh);
  buf_free(&old);
  free(other);
}
