/* The callers and the resolvers of the two-phase worlds, and the network that carries their calls. */
#include <stdlib.h>

#include "engine/admission/admission_run.h"
#include "engine/commit/batch_v2.h"
#include "engine/prepared/id_mark.h"
#include "tests/sim/two_phase/sim_two_phase.h"

/* A request and its answer. It goes on after its sender has given up. */
struct bank_call {
  struct prepared_step step; /* unless it prepares */
  struct bank_call *next;
  enum { CALL_SENT, CALL_RUNNING, CALL_ANSWERED, CALL_OVER } state;
  struct bank *to;
  bool prepares;
  struct transfer *transfer; /* NULL if a resolver has sent it */
  uint32_t participant;
  struct bank *resolver; /* which has asked this question */
  bool awaited;
  uint64_t arrives, deadline;
  int rc;
  uint64_t gap_epoch;         /* of the cluster that has answered */
  struct write_stream stream; /* each call has its own connection */
};

/* ---- the network ----------------------------------------------------------------------------------- */

static void travel(struct bank_call *c) {
  struct bank_world *w = c->to->w;
  struct rng *r = &w->r_network;
  c->arrives = w->now + rng_between(r, 1, 35) * MS;
  if (!w->faulty || !rng_ppm(r, w->network_ppm)) return;
  if (rng_percent(r, 30))
    c->state = CALL_OVER;
  else
    c->arrives += rng_between(r, 1, 12000) * MS;
}

static void send_once(struct bank_call call) {
  struct bank_call *c = malloc(sizeof *c);
  call.next = call.to->w->calls;
  *c = call;
  c->to->w->calls = c;
  travel(c);
}

/* Only the clocks stop a prepare that is repeated after a gap, and no real caller repeats one. */
static void send_call(struct bank_call call) {
  struct bank_world *w = call.to->w;
  send_once(call);
  if (w->wrong_clocks && call.prepares) {
    if (!call.participant && rng_percent(&w->r_clocks, 25)) w->calls->arrives += rng_between(&w->r_clocks, 6, 12) * SEC;
    return;
  }
  call.awaited = false;
  if (w->faulty && rng_ppm(&w->r_network, w->network_ppm)) send_once(call);
}

static int see_number(void *number, const struct value_head *head, const char *val, size_t n) {
  (void)head, (void)n;
  *(int64_t *)number = (int64_t)get_u64(val);
  return DW_OK;
}

int bank_put(dw_batch *out, struct bank_key key, int64_t number) {
  uint8_t value[8];
  put_u64(value, (uint64_t)number);
  return batch_put_in(out, NS_USER, key.text, strlen(key.text), value, sizeof value);
}

static int change(struct write_view *v, dw_batch *out, struct bank_key key, int64_t amount, int64_t min) {
  int64_t number = 0;
  const int rc = write_view_get(v, NS_USER, key.text, strlen(key.text), see_number, &number);
  if (rc && rc != DW_NOT_FOUND) return rc;
  return number + amount < min ? dw_fail(DW_CONFLICT, "the balance is too low") : bank_put(out, key, number + amount);
}

static int decide_prepare(void *arg, struct write_view *v, dw_batch *out) {
  const struct bank_call *c = arg;
  const struct transfer_part *p = &c->transfer->parts[c->participant];
  int rc = write_view_prepare(v, &c->transfer->id, &p->options);
  if (rc == DW_OK) rc = change(v, out, bank_key('a', p->account), p->amount, 0);
  return rc ? rc : change(v, out, bank_key('r', c->transfer->number), p->amount, INT64_MIN);
}

static void completed(void *arg, int rc, dw_lsn lsn) {
  static const char *const actions[] = {"commit", "abort", "decision", "confirm", "forget"};
  struct bank_call *c = arg;
  bank_trace(c->to, "%s of %u: %s at LSN %llu, %s", c->prepares ? "prepare" : actions[c->step.action],
             get_u32(c->step.id.bytes + 12), dw_rc_name(rc), (unsigned long long)lsn,
             rc ? dw_last_error() : dw_txn_state_name(c->step.state));
  if (rc == DW_OK && !c->prepares) check_outcome(c->to, &c->step);
  c->rc = rc;
  c->gap_epoch = c->to->gap_epoch;
  c->state = CALL_ANSWERED;
  travel(c);
}

static void arrive(struct bank_call *c) {
  const struct bank *b = c->to;
  dw_engine *e = b->deposed->e && rng_percent(&b->w->r_network, 50) ? b->deposed->e : b->primary->e;
  const struct conditional_write write = {c->prepares ? decide_prepare : prepared_step_decide, c};
  c->state = CALL_RUNNING;
  write_source_of_thread.stream = &c->stream;
  const int rc = e ? conditional_write_async(e, NULL, NULL, &write, true, completed, c) : dw_fail(DW_IO, "it is down");
  write_source_of_thread.stream = NULL;
  if (rc) completed(c, rc, 0);
}

/* ---- callers --------------------------------------------------------------------------------------- */

void transfer_begin(struct bank_world *w) {
  struct rng *r = &w->r_work;
  if (w->transfers_n == MAX_TRANSFERS) return;
  struct transfer *t = &w->transfers[w->transfers_n];
  *t = (struct transfer){.number = w->transfers_n++, .running = true};
  t->parts_n = (unsigned)rng_between(r, 2, BANKS);
  t->timeout_ms = (uint32_t)PICK(r, 1000, 5000, 15000);
  const unsigned first = (unsigned)rng_below(r, BANKS), stride = (unsigned)rng_between(r, 1, 2);
  const struct bank *decider = &w->banks[first];
  const uint64_t ms = bank_wall_ns(decider) / MS + (w->wrong_clocks ? PICK(&w->r_clocks, 0, 60, 1800) * 1000 : 0);
  for (int i = 0; i < 6; i++) t->id.bytes[i] = (uint8_t)(ms >> (40 - 8 * i));
  t->id.bytes[6] = 0x70, t->id.bytes[8] = 0x80;
  put_u32(t->id.bytes + 12, t->number);
  t->marked = t->number % 4 != 3;
  if (t->marked) id_mark(&t->id, decider->gap_epoch);
  const int64_t amount = (int64_t)rng_between(r, 1, 300);
  const uint64_t payer = rng_below(r, t->parts_n);
  for (uint32_t i = 0; i < t->parts_n; i++)
    t->parts[i] = (struct transfer_part){
        .bank = &w->banks[(first + i * stride) % BANKS],
        .account = (unsigned)rng_below(r, w->accounts),
        .amount = i == payer ? -amount * (t->parts_n - 1) : amount,
        .options = {
            .decider = decider->cluster_id, .participant = i, .participants = t->parts_n, .remotes = decider->name}};
  t->gap_epoch = decider->gap_epoch;
  coordinator_init(&t->coordinator, t->parts_n, rng_percent(r, 20), t->timeout_ms, w->now / MS);
  bank_trace(decider, "transfer %u begins with %u participants", t->number, t->parts_n);
}

static void caller_step(struct bank_world *w, struct transfer *t) {
  const struct coordinator *c = &t->coordinator;
  for (uint32_t i; t->running && coordinator_next(&t->coordinator, w->now / MS, &i);) {
    if (w->faulty && rng_ppm(&w->r_fault, w->death_ppm)) {
      bank_trace(t->parts->bank, "the caller of %u dies", t->number);
      w->stats->callers_died++;
      t->running = false;
      return;
    }
    const bool confirms = c->phase == COORDINATOR_CONFIRM;
    struct prepared_step step = {.id = t->id, .participant = confirms ? i : 0};
    step.action = confirms ? PREPARED_CONFIRM : c->phase == COORDINATOR_ABORT ? PREPARED_ABORT : PREPARED_COMMIT;
    memcpy(step.decider, t->parts->bank->cluster_id, sizeof step.decider);
    send_call((struct bank_call){.step = step,
                                 .to = t->parts[confirms ? 0 : i].bank,
                                 .prepares = c->phase == COORDINATOR_PREPARE,
                                 .transfer = t,
                                 .participant = i,
                                 .awaited = true,
                                 .deadline = c->deadline_ms * MS});
  }
  if (!t->running || c->phase != COORDINATOR_DONE) return;
  t->running = false;
  bank_trace(t->parts->bank, "transfer %u ends: %s, %s", t->number, dw_rc_name(c->rc), dw_txn_state_name(c->state));
  if (c->rc == DW_OK) check_told_committed(t);
}

static int decide_local(void *arg, struct write_view *v, dw_batch *out) {
  const unsigned from = (unsigned)((uintptr_t)arg % 256), to = (unsigned)((uintptr_t)arg / 256);
  const int rc = change(v, out, bank_key('a', from), -7, 0);
  return rc ? rc : change(v, out, bank_key('a', to), 7, 0);
}

static void ignore_result(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

/* If it ignored a lock, the commit would overwrite one half of it. */
void local_transfer(struct bank *b) {
  const uintptr_t from = rng_below(&b->w->r_work, b->w->accounts), to = rng_below(&b->w->r_work, b->w->accounts);
  const struct conditional_write write = {decide_local,
                                          (void *)(from + 256 * to)}; /* NOLINT(performance-no-int-to-ptr) */
  if (b->primary->e) (void)conditional_write_async(b->primary->e, NULL, NULL, &write, true, ignore_result, NULL);
}

/* ---- resolvers ------------------------------------------------------------------------------------- */

static int resolve_entry(void *arg, const dw_prepared *p) {
  struct bank *b = arg;
  struct bank_call call = {.resolver = b, .awaited = true, .deadline = b->w->now + 15 * SEC};
  call.to = p->participant ? &b->w->banks[p->remotes[0] - 'A'] : b;
  if (resolution_question(p, &call.step)) send_call(call);
  return DW_OK;
}

static void resolver_step(struct bank *b) {
  if (b->resolve_at > b->w->now || b->cut_until > b->w->now) return;
  b->resolve_at = b->w->now + SEC;
  if (b->primary->e) BANK_MUST(b, prepared_each(b->primary->e, NULL, resolve_entry, b));
  if (b->deposed->e) BANK_MUST(b, prepared_each(b->deposed->e, NULL, resolve_entry, b));
}

void calls_send(struct bank *b, const struct prepared_step *step) {
  send_call((struct bank_call){.step = *step, .to = b});
}

/* A resolver's steps in its own cluster travel like messages here, but in fact they never leave its process. */
void calls_drop_resolver(struct bank *b) {
  for (struct bank_call *c = b->w->calls; c; c = c->next) {
    if (c->resolver == b) c->awaited = false;
    if (c->to == b && !c->transfer && !c->resolver && c->state == CALL_SENT) c->state = CALL_OVER;
  }
}

/* ---- turns ----------------------------------------------------------------------------------------- */

static void deliver(struct bank_call *c, int rc) {
  struct bank_call next = {.to = c->resolver};
  c->awaited = false;
  if (c->prepares && !c->participant && rc == DW_OK)
    rc = coordinator_check_decider(c->transfer->gap_epoch, c->gap_epoch);
  if (c->transfer) (void)coordinator_answer(&c->transfer->coordinator, c->to->w->now / MS, c->participant, rc);
  if (!c->resolver || rc || !resolution_step(&c->step, &next.step)) return;
  c->to->w->stats->resolved += next.step.action != PREPARED_FORGET;
  send_call(next);
}

void calls_step(struct bank_world *w) {
  for (struct bank_call *c = w->calls; c; c = c->next) {
    const bool arrives = c->arrives <= w->now && c->to->cut_until <= w->now;
    if (arrives && c->state == CALL_SENT) {
      arrive(c);
    } else if (arrives && c->state == CALL_ANSWERED) {
      c->state = CALL_OVER;
      if (c->awaited) deliver(c, c->rc);
    }
    if (c->awaited && c->deadline <= w->now) deliver(c, DW_TIMEOUT);
  }
  for (struct bank_call **at = &w->calls, *c; (c = *at);) {
    if (c->state == CALL_OVER && !c->awaited)
      *at = c->next, free(c);
    else
      at = &c->next;
  }
  for (unsigned i = 0; i < w->transfers_n; i++) caller_step(w, &w->transfers[i]);
  for (unsigned i = 0; i < BANKS; i++) resolver_step(&w->banks[i]);
}
