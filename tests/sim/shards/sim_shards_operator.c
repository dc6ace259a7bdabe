/* The operator of the shards. It does what `dabbawal shard` does, one command at a time. */
#include <stdlib.h>

#include "tests/sim/shards/sim_shards.h"
#include "wal/base/status.h"

struct operator_state {
  struct shard_world *w;
  struct shard_map maps[SHARDS];
  const struct shard_map *others[SHARDS];
};

static void add_group(struct slot_set *slots, unsigned group) {
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (slot * KEY_GROUPS / SLOT_COUNT == group) slot_set_add(slots, slot);
}

static int command(struct sim_shard *s, const char *name, struct shard_step step) {
  struct shard_world *w = s->w;
  struct primary *p = primary_reach(s);
  step.name = step.addresses = s->bank->name;
  w->running->on = p;
  const int rc = p ? shard_change(p->e, &step, NULL) : dw_fail(DW_IO, "it is unreachable");
  w->running->on = NULL;
  bank_trace(s->bank, "the operator's %s: %s", name, rc ? dw_last_error() : "OK");
  const bool is_answered = p && p->e;
  return job_sleep(w, 0) && is_answered ? rc : DW_IO;
}

/* The maps are read at different times. */
static bool read_maps(struct operator_state *o) {
  for (unsigned i = 0; i < SHARDS; i++) {
    const struct sim_shard *s = &o->w->shards[i];
    if (!s->primary->e || s->bank->cut_until > o->w->base.now) return false;
    o->maps[i] = *applied_map(s->primary);
    if (!job_sleep(o->w, 0)) return false;
  }
  return true;
}

static struct shard_step with_others(struct operator_state *o, const struct sim_shard *s, enum shard_step_kind kind) {
  size_t n = 0;
  for (unsigned i = 0; i < SHARDS; i++)
    if (&o->w->shards[i] != s && o->maps[i].count) o->others[n++] = &o->maps[i];
  return (struct shard_step){kind, .others = o->others, .others_n = n};
}

static bool introduce(struct operator_state *o, const struct sim_shard *to_introduce) {
  bool done = read_maps(o);
  EACH_SHARD(s, o->w) {
    struct shard_step learn = with_others(o, s, SHARD_LEARN);
    learn.force = true;
    done = done && (s == to_introduce || command(s, "learn", learn) == DW_OK);
  }
  return done;
}

static void set_up(struct operator_state *o) {
  struct shard_world *w = o->w;
  EACH_SHARD(s, w) {
    (void)read_maps(o);
    BANK_MUST(s->bank, command(s, "init", with_others(o, s, s == w->shards ? SHARD_INIT : SHARD_JOIN)));
  }
  if (!introduce(o, NULL)) bank_violation(w->shards->bank, "no unexpected error", "%s", dw_last_error());
  w->is_set_up = true;
}

static void plan_or_cancel(struct shard_world *w) {
  struct rng *r = &w->base.r_plan;
  struct slot_set slots = {0};
  const bool plans = rng_percent(r, 80);
  for (uint64_t n = rng_between(r, 1, 3); n; n--) add_group(&slots, (unsigned)rng_below(r, KEY_GROUPS));
  (void)command(&w->shards[rng_below(r, SHARDS)], plans ? "plan" : "cancel",
                (struct shard_step){plans ? SHARD_PLAN : SHARD_CANCEL, .slots = &slots});
}

/* ---- after a restore ------------------------------------------------------------------------------- */

static void confirm(struct operator_state *o, struct sim_shard *s) {
  if (command(s, "replace", with_others(o, s, SHARD_REPLACE)) == DW_OK && introduce(o, s) && read_maps(o))
    (void)command(s, "confirm", with_others(o, s, SHARD_CONFIRM));
}

/* A plan for the slots would block the claim. */
static void claim_if_lost(struct operator_state *o, unsigned group) {
  struct sim_shard *s = &o->w->shards[rng_below(&o->w->base.r_plan, SHARDS)];
  const uint16_t slot = o->w->groups[group].slot;
  struct slot_set slots = {0};
  for (unsigned i = 0; i < SHARDS; i++)
    if (o->maps[i].slots[slot].state == SLOT_OWNED || o->maps[i].slots[slot].state == SLOT_IMPORTING) return;
  add_group(&slots, group);
  for (unsigned i = 0; i < SHARDS; i++)
    if (o->maps[i].slots[slot].is_wanted)
      (void)command(&o->w->shards[i], "cancel", (struct shard_step){SHARD_CANCEL, .slots = &slots});
  if (!read_maps(o)) return;
  struct shard_step claim = with_others(o, s, SHARD_CLAIM);
  claim.slots = &slots;
  o->w->base.stats->shard_claims += command(s, "claim", claim) == DW_OK;
}

static void repair(struct operator_state *o) {
  if (!read_maps(o)) return;
  for (unsigned i = 0; i < SHARDS; i++)
    if (!o->maps[i].is_confirmed) confirm(o, &o->w->shards[i]);
  for (unsigned group = 0; group < KEY_GROUPS; group++) claim_if_lost(o, group);
}

void run_operator(void *world) {
  struct shard_world *w = world;
  struct operator_state *o = calloc(1, sizeof *o);
  o->w = w;
  set_up(o);
  while (job_sleep(w, rng_between(&w->base.r_plan, 50, 1200) * MS)) {
    if (w->base.faulty) plan_or_cancel(w);
    if (w->restores) repair(o);
  }
  free(o);
}
