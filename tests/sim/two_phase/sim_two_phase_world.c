/* One run of the two-phase worlds: the plan that the seed draws, the faults, and the invariants. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tests/sim/two_phase/sim_two_phase.h"

#define EACH_BANK(b, w) for (struct bank * (b) = (w)->banks; (b) < (w)->banks + BANKS; (b)++)

/* ---- reporting ------------------------------------------------------------------------------------- */

void bank_trace(const struct bank *b, const char *fmt, ...) {
  struct bank_world *w = b->w;
  va_list ap;
  w->hash = mix64(w->hash ^ hash64(fmt, strlen(fmt)) ^ w->now);
  if (!w->trace) return;
  printf("%13.3f %s  ", (double)w->now / 1e9, b->name);
  va_start(ap, fmt);
  vprintf(fmt, ap);
  va_end(ap);
  printf("\n");
}

_Noreturn void bank_violation(const struct bank *b, const char *invariant, const char *fmt, ...) {
  va_list ap;
  printf("%sVIOLATION seed %llu time %.3f s cluster %s: %s: ", sim_label, (unsigned long long)b->w->seed,
         (double)b->w->now / 1e9, b->name, invariant);
  va_start(ap, fmt);
  vprintf(fmt, ap);
  va_end(ap);
  printf("\n  replay: ./dw sim --seed %llu --trace\n", (unsigned long long)b->w->seed);
  fflush(stdout);
  _exit(1);
}

/* ---- invariants ------------------------------------------------------------------------------------ */

struct bank_key bank_key(char kind, unsigned number) {
  struct bank_key key;
  snprintf(key.text, sizeof key.text, "%c%u", kind, number);
  return key;
}

static int64_t number_at(const struct bank *b, struct bank_key key) {
  dw_value value;
  if (dw_get(b->primary->e, NULL, key.text, strlen(key.text), &value) == DW_NOT_FOUND) return 0;
  const int64_t number = (int64_t)get_u64(value.data);
  dw_value_release(&value);
  return number;
}

static int64_t sum_of(const struct bank *b, char kind, unsigned keys) {
  int64_t sum = 0;
  for (unsigned i = 0; i < keys; i++) sum += number_at(b, bank_key(kind, i));
  return sum;
}

/* A new primary may not have applied the opening balances yet. */
static void check_books(const struct bank *b) {
  if (!b->primary->e || engine_settled(b->primary->e, NULL)) return;
  const int64_t balances = sum_of(b, 'a', b->w->accounts), receipts = sum_of(b, 'r', b->w->transfers_n);
  if (balances - receipts != (int64_t)b->w->accounts * OPENING_BALANCE)
    bank_violation(b, "the total never changes", "the accounts hold %lld, and the receipts add up to %lld",
                   (long long)balances, (long long)receipts);
}

/* A strong read waits until a new primary has applied its log. */
void check_told_committed(const struct transfer *t) {
  if (t->number < t->parts->bank->w->transfers_before_gap) return;
  for (const struct transfer_part *p = t->parts; p < t->parts + t->parts_n; p++)
    if (p->bank->primary->e && engine_settled(p->bank->primary->e, NULL) == DW_OK &&
        number_at(p->bank, bank_key('r', t->number)) != p->amount)
      bank_violation(p->bank, "a committed transfer is readable", "transfer %u is not", t->number);
}

static void check_transfer(const struct transfer *t) {
  const bool committed = number_at(t->parts->bank, bank_key('r', t->number)) != 0;
  const dw_txn_state told = t->coordinator.state;
  for (const struct transfer_part *p = t->parts; p < t->parts + t->parts_n; p++) {
    const int64_t receipt = number_at(p->bank, bank_key('r', t->number));
    if (receipt != (committed ? p->amount : 0))
      bank_violation(p->bank, "the total never changes", "transfer %u was %s, but its part of %lld has moved %lld",
                     t->number, committed ? "committed" : "aborted", (long long)p->amount, (long long)receipt);
  }
  if (told == (committed ? DW_TXN_ABORTED : DW_TXN_COMMITTED))
    bank_violation(t->parts->bank, "the caller is told the truth", "transfer %u is not %s", t->number,
                   dw_txn_state_name(told));
  t->parts->bank->w->stats->transfers++;
  t->parts->bank->w->stats->transfers_committed += committed;
}

/* ---- running --------------------------------------------------------------------------------------- */

static void inject_fault(struct bank_world *w) {
  struct rng *r = &w->r_fault;
  struct bank *b = &w->banks[rng_below(r, BANKS)];
  const uint64_t until = w->now + rng_skewed(r, 100 * MS, 12 * SEC), kind = rng_below(r, 20);
  if (kind < 3) {
    bank_trace(b, "it is cut off");
    b->cut_until = until;
    w->stats->partitions++;
  } else if (kind < 7) {
    b->follower_stalled_until = until;
  } else if (kind < 12 && b->primary->e) {
    bank_crash(b, rng_percent(r, 50));
    b->down_until = rng_percent(r, 60) ? 0 : until;
  } else if (kind < 19) {
    bank_fail_over(b);
    b->deposed_until = rng_percent(r, 50) ? 0 : until;
    if (rng_percent(r, 70)) b->follower_stalled_until = 0;
  } else { /* The other clusters delete their outcomes, while old messages for this one are still on their way. */
    bank_trace(b, "it is cut off for three hours");
    w->now += 3 * 3600 * SEC;
    b->cut_until = until + 3 * 3600 * SEC;
    if (b->deposed->e) b->deposed_until = b->cut_until + 5 * SEC;
  }
}

static void step(struct bank_world *w, uint64_t most_ms) {
  w->now += rng_between(&w->r_schedule, 1, most_ms) * MS;
  calls_step(w);
  EACH_BANK(b, w) bank_step(b);
}

static bool is_quiet(struct bank_world *w, const struct bank **busy) {
  size_t count = 0;
  EACH_BANK(b, w) {
    *busy = b;
    if (!b->primary->e || engine_settled(b->primary->e, NULL)) return false;
    BANK_MUST(b, dw_prepared_list(b->primary->e, NULL, NULL, 0, &count));
    if (count) return false;
  }
  for (unsigned i = 0; i < w->transfers_n; i++) count += w->transfers[i].running;
  return !count && !w->calls;
}

static void settle(struct bank_world *w) {
  const uint64_t patience = w->now + 120 * SEC;
  const struct bank *busy = w->banks;
  bank_trace(busy, "the faults end");
  w->faulty = false;
  EACH_BANK(b, w) b->down_until = b->cut_until = b->follower_stalled_until = b->deposed_until = 0;
  for (unsigned quiet = 0; quiet < 10; quiet = is_quiet(w, &busy) ? quiet + 1 : 0) {
    if (w->now > patience) bank_violation(busy, "no lock remains", "a transaction or a decision is still listed");
    if (w->now > patience - 90 * SEC) EACH_BANK(b, w) operator_step(b);
    step(w, 200);
  }
}

static int set_balances(void *world, struct write_view *v, dw_batch *out) {
  int rc = DW_OK;
  (void)v;
  for (unsigned i = 0; rc == DW_OK && i < ((const struct bank_world *)world)->accounts; i++)
    rc = bank_put(out, bank_key('a', i), OPENING_BALANCE);
  return rc;
}

static void run(struct bank_world *w) {
  struct rng *r = &w->r_plan;
  const unsigned fault_ppm = (unsigned)PICK(r, 3000, 10000, 30000), transfer_ppm = (unsigned)PICK(r, 30000, 150000);
  w->network_ppm = (unsigned)PICK(r, 0, 30000, 150000);
  w->death_ppm = (unsigned)PICK(r, 0, 20000, 100000);
  w->faulty = true;
  for (uint64_t steps = rng_between(r, 200, 800); steps; steps--) {
    if (rng_ppm(&w->r_work, transfer_ppm)) transfer_begin(w);
    if (rng_percent(&w->r_work, 15)) local_transfer(&w->banks[rng_below(&w->r_work, BANKS)]);
    if (rng_ppm(&w->r_fault, fault_ppm)) inject_fault(w);
    disaster_step(w);
    step(w, 60);
    if (steps % 16 == 0) check_books(&w->banks[steps % BANKS]);
  }
}

uint64_t two_phase_run(uint64_t seed, bool trace, struct sim_stats *stats) {
  struct bank_world *w = calloc(1, sizeof *w);
  w->seed = seed, w->trace = trace, w->stats = stats;
  w->r_plan = rng_make(seed, 1), w->r_schedule = rng_make(seed, 2), w->r_work = rng_make(seed, 3);
  w->r_fault = rng_make(seed, 4), w->r_network = rng_make(seed, 5);
  w->accounts = (unsigned)PICK(&w->r_plan, 3, 10, 40);
  EACH_BANK(b, w) {
    *b = (struct bank){.w = w, .name = {(char)('A' + (b - w->banks))}};
    b->mode = rng_percent(&w->r_plan, 50) ? DW_SYNC : DW_SEMI_SYNC;
    b->clock_offset_ns = ((int64_t)PICK(&w->r_plan, 0, 600, 600, 601, 1200) - 600) * (int64_t)SEC;
    bank_create(b);
    bank_write_now(b, set_balances, w);
  }
  disaster_begin(w);
  run(w);
  disaster_end(w);
  settle(w);
  for (unsigned i = w->transfers_before_gap; i < w->transfers_n; i++) check_transfer(&w->transfers[i]);
  EACH_BANK(b, w) {
    check_books(b);
    bank_write_now(b, set_balances, w); /* a lock that only the memory still has would hold this up */
    bank_destroy(b);
  }
  if (seed % 16 == 1) check_deciders_are_reached(w->banks);
  const uint64_t hash = w->hash;
  stats->seeds++;
  stats->virtual_ns += w->now % (3 * 3600 * SEC);
  free(w);
  return hash;
}
