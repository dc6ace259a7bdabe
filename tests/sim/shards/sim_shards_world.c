/* One run of the sharded worlds: the plan that the seed draws, the faults, and the end. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/role/known_nodes_run.h"
#include "tests/sim/shards/sim_shards.h"

#define CLIENTS 6u
#define PATIENCE_NS (90 * SEC)

/* ---- faults ---------------------------------------------------------------------------------------- */

static void fail_over(struct sim_shard *s) {
  struct bank_world *base = &s->w->base;
  shard_model_read_log(s);
  bank_fail_over(s->bank);
  primary_begin(s);
  shard_model_new_primary(s, false);
  s->bank->deposed_until = rng_percent(&base->r_fault, 50) ? 0 : base->now + rng_between(&base->r_fault, 1, 4000) * MS;
  s->bank->follower_stalled_until = 0;
}

static void crash(struct sim_shard *s) {
  struct bank_world *base = &s->w->base;
  if (!s->primary->e) return;
  bank_crash(s->bank, rng_percent(&base->r_fault, 50));
  s->bank->down_until = base->now + rng_skewed(&base->r_fault, 0, 2 * SEC);
}

/* A follower that stalls before a failover makes that lose as much as it can. */
static void plan_fault(struct sim_shard *s) {
  struct bank_world *base = &s->w->base;
  struct rng *r = &base->r_fault;
  const uint64_t kind = rng_below(r, 10), soon = base->now + rng_skewed(r, 1, 400 * MS);
  const uint64_t until = base->now + rng_skewed(r, 100 * MS, 4 * SEC);
  if (kind < 3) s->crash_at = soon;
  if (kind >= 3 && kind < 8) s->fail_over_at = soon;
  if (kind >= 5 && kind < 9) s->bank->follower_stalled_until = kind == 8 ? until : soon;
  if (kind == 9) s->bank->cut_until = until;
}

void strike_soon(struct sim_shard *a, struct sim_shard *b) {
  struct bank_world *base = &a->w->base;
  if (base->faulty && rng_ppm(&base->r_fault, a->w->strike_ppm)) plan_fault(rng_percent(&base->r_fault, 50) ? a : b);
}

/* A node saves its list of known nodes with its first tick. A copy without that list enables no feature for a day. */
static void copy_or_restore(struct sim_shard *s) {
  struct rng *r = &s->w->base.r_disaster;
  struct bank *b = s->bank;
  const struct bank_node *n = rng_percent(r, 40) ? b->primary : b->follower;
  if (b->copy.disk) {
    if (s->primary->e) bank_crash(b, false);
    bank_keep_former(b);
    bank_roll_back(b, (enum bank_return)rng_below(r, BANK_RETURNS));
    primary_begin(s);
    shard_model_new_primary(s, true);
    s->w->restores++;
    s->w->base.stats->restores++;
  } else if (n->e && !known_first_save_pending(n->e) && s->primary->e) {
    bank_copy(b, n);
    memcpy(s->copied_versions, s->versions, sizeof s->versions);
  }
}

static void inject_faults(struct shard_world *w, unsigned fault_ppm) {
  struct bank_world *base = &w->base;
  if (rng_ppm(&base->r_fault, fault_ppm)) plan_fault(&w->shards[rng_below(&base->r_fault, SHARDS)]);
  if (w->has_restores && rng_ppm(&base->r_disaster, 4000)) {
    const uint64_t first = rng_below(&base->r_disaster, SHARDS);
    copy_or_restore(&w->shards[first]);
    if (rng_percent(&base->r_disaster, 30)) copy_or_restore(&w->shards[(first + 1) % SHARDS]);
  }
  EACH_SHARD(s, w) {
    if (s->crash_at && s->crash_at <= base->now) s->crash_at = 0, crash(s);
    if (s->fail_over_at && s->fail_over_at <= base->now) s->fail_over_at = 0, fail_over(s);
  }
}

/* ---- running --------------------------------------------------------------------------------------- */

static void step(struct shard_world *w) {
  struct rng *r = &w->base.r_schedule;
  w->base.now += rng_between(r, 1, 20) * MS;
  jobs_step(w);
  EACH_SHARD(s, w) {
    if (bank_restart(s->bank)) {
      primary_begin(s);
      shard_model_new_primary(s, false);
    }
    bank_step(s->bank);
    starts_step(s);
    shard_model_read_log(s);
  }
  if (!w->is_set_up) return;
  check_writers(w);
  struct sim_shard *s = &w->shards[rng_below(r, SHARDS)];
  dw_engine *e = rng_percent(r, 50) ? s->bank->follower->e : s->primary->e;
  if (e && rng_percent(r, 30)) (void)check_group(s, e, (unsigned)rng_below(r, KEY_GROUPS));
}

static void await_quiet(struct shard_world *w) {
  const uint64_t deadline = w->base.now + PATIENCE_NS;
  for (unsigned quiet = 0; quiet < 2; quiet++) {
    for (unsigned i = 0; i < 30; i++) step(w);
    EACH_SHARD(s, w) {
      const char *unfinished = check_unfinished(s);
      if (unfinished && w->base.now > deadline) bank_violation(s->bank, unfinished, "the faults have long ended");
      if (unfinished) quiet = 0;
    }
  }
}

/* A freeze that has never ended would hold up these writes. */
static void write_everywhere(void *world) {
  struct shard_world *w = world;
  for (unsigned group = 0; group < KEY_GROUPS; group++) {
    unsigned attempts = 0;
    for (bool done = false; !done; (void)job_sleep(w, 0)) {
      if (++attempts == 20)
        bank_violation(w->shards->bank, "every slot takes writes", "group %u: %s", group, dw_last_error());
      EACH_SHARD(s, w) done = done || (s->is_checked[group] && write_string(s->primary, group) == DW_OK);
    }
  }
  w->clients_stop = true;
}

static void settle(struct shard_world *w) {
  bank_trace(w->shards->bank, "the faults end");
  w->base.faulty = false;
  EACH_SHARD(s, w)
  s->bank->down_until = s->bank->cut_until = s->bank->follower_stalled_until = s->bank->deposed_until = 0;
  w->flush_ppm = 0;
  await_quiet(w);
  job_start(w, NULL, write_everywhere, w);
  while (!w->clients_stop) step(w);
  for (unsigned group = 0; group < KEY_GROUPS; group++) EACH_SHARD(s, w)(void) check_group(s, s->primary->e, group);
}

static void choose_groups(struct shard_world *w) {
  for (unsigned found = 0, number = 0; found < KEY_GROUPS; number++) {
    struct group *g = &w->groups[found];
    g->slot = key_slot(g->tag, (size_t)snprintf(g->tag, sizeof g->tag, "{%u}", number % 100000));
    found += g->slot * KEY_GROUPS / SLOT_COUNT == found;
  }
}

static void create(struct shard_world *w) {
  struct rng *r = &w->base.r_plan;
  w->has_restores = w->base.seed >= RESTORES_FIRST_SEED;
  w->base.network_ppm = (unsigned)PICK(r, 0, 10000, 40000);
  w->strike_ppm = (unsigned)PICK(r, 20000, 60000, 150000);
  w->flush_ppm = (unsigned)PICK(r, 0, 0, 3000, 10000);
  w->batch_bytes = (unsigned)PICK(r, 2000, 8000, 256u << 10);
  w->element_bytes = (unsigned)PICK(r, 8, 100, 300);
  w->logged_map = shard_map_create();
  w->polled_map = shard_map_create();
  /* If a power cut left a store ahead of its log, the follower would need a checkpoint, which these worlds lack. */
  w->base.memtable_bytes = 64u << 20;
  w->base.before_close = primary_end;
  choose_groups(w);
  for (unsigned i = 0; i < SHARDS; i++) {
    struct bank *b = &w->base.banks[i];
    *b = (struct bank){.w = &w->base, .name = {(char)('A' + i)}, .mode = rng_percent(r, 50) ? DW_SYNC : DW_ASYNC};
    b->clock_offset_ns = (int64_t)(PICK(r, 0, 0, 1, 5) * SEC);
    bank_create(b);
    w->shards[i] = (struct sim_shard){.w = w, .bank = b};
    primary_begin(&w->shards[i]);
    shard_model_new_primary(&w->shards[i], false);
  }
  job_start(w, NULL, run_operator, w);
  for (unsigned i = 0; i < CLIENTS; i++) job_start(w, NULL, run_client, w);
  while (!w->is_set_up) step(w);
}

static void destroy(struct shard_world *w) {
  w->is_over = true;
  EACH_SHARD(s, w) bank_destroy(s->bank);
  while (w->jobs) jobs_step(w);
  for (struct primary *p; (p = w->primaries); free(p)) w->primaries = p->allocated_before;
  for (struct version *v; (v = w->versions); free(v)) w->versions = v->allocated_before;
  free(w->logged_map);
  free(w->polled_map);
  free(w);
}

uint64_t shards_run(uint64_t seed, bool trace, struct sim_stats *stats) {
  struct shard_world *w = calloc(1, sizeof *w);
  struct bank_world *base = &w->base;
  base->seed = seed, base->trace = trace, base->stats = stats;
  base->r_plan = rng_make(seed, 1), base->r_schedule = rng_make(seed, 2), base->r_work = rng_make(seed, 3);
  base->r_fault = rng_make(seed, 4), base->r_network = rng_make(seed, 5), base->r_disaster = rng_make(seed, 6);
  create(w);
  const unsigned fault_ppm = (unsigned)PICK(&base->r_plan, 0, 1000, 4000);
  base->faulty = true;
  for (uint64_t steps = rng_between(&base->r_plan, 800, 2000); steps; steps--) {
    inject_faults(w, fault_ppm);
    step(w);
  }
  settle(w);
  const uint64_t hash = base->hash;
  stats->seeds++;
  stats->virtual_ns += base->now;
  destroy(w);
  return hash;
}
