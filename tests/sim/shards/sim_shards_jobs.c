/* The primaries of the shards, and the jobs that run on them. */
#include <stdlib.h>

#include "engine/admission/admission_run.h"
#include "engine/core/access.h"
#include "tests/sim/shards/sim_shards.h"
#include "tests/sim/sim_fiber.h"

/* ---- jobs ------------------------------------------------------------------------------------------ */

void job_start(struct shard_world *w, struct primary *on, void (*run)(void *), void *arg) {
  struct job *j = malloc(sizeof *j), **last = &w->jobs;
  *j = (struct job){.w = w, .fiber = fiber_create(run, arg), .on = on};
  while (*last) last = &(*last)->next;
  *last = j;
}

static bool must_end(const struct job *j) {
  return j->w->is_over || (j->on && !j->on->e);
}

bool job_sleep(struct shard_world *w, uint64_t ns) {
  struct job *j = w->running;
  j->wake_at = w->base.now + ns;
  if (!must_end(j)) fiber_pause();
  j->wake_at = 0;
  return !must_end(j);
}

/* Resumes the jobs on one primary, or all jobs that are due. Returns true if there were any. */
static bool resume_jobs(struct shard_world *w, const struct primary *only) {
  bool any = false;
  for (struct job **at = &w->jobs, *j; (j = *at);) {
    bool goes_on = true;
    if (only ? j->on == only : j->wake_at <= w->base.now || w->is_over) {
      any = true;
      w->running = j;
      write_source_of_thread = (struct write_source){.stream = &j->stream};
      goes_on = fiber_resume(j->fiber);
      write_source_of_thread = (struct write_source){0};
    }
    if (goes_on)
      at = &j->next;
    else
      *at = j->next, free(j);
  }
  return any;
}

void jobs_step(struct shard_world *w) {
  (void)resume_jobs(w, NULL);
}

/* ---- primaries ------------------------------------------------------------------------------------- */

static bool is_former_follower(void *bank, const struct known_node *n) {
  return n->node_id != ((const struct bank *)bank)->follower->id;
}

/* A real node knows its voters from its configuration. */
void primary_begin(struct sim_shard *s) {
  struct primary *p = malloc(sizeof *p);
  dw_engine *e = s->bank->primary->e;
  struct engine_positions at;
  struct engine_identity follower;
  engine_identity(s->bank->follower->e, &follower);
  (void)engine_known_forget_if(e, is_former_follower, s->bank);
  engine_known_follower(e, follower.node_id, &follower.incarnation, "follower");
  engine_positions(e, &at);
  *p = (struct primary){s, s->w->primaries, e, at.epoch, UINT64_MAX, .map = shard_map_create()};
  if (s->primary) s->primary->kept_lsn = at.tail.lsn;
  if (s->primary && s->primary->e) s->deposed = s->primary;
  s->primary = s->w->primaries = p;
  job_start(s->w, p, run_mover, p);
  job_start(s->w, p, run_learner, p);
}

void primary_end(struct bank_node *n) {
  struct shard_world *w = (struct shard_world *)n->bank->w;
  struct primary *p = w->primaries;
  while (p && p->e != n->e) p = p->allocated_before;
  if (!p) return;
  if (n == n->bank->primary) shard_model_read_log(p->shard);
  p->e = NULL;
  disk_kill(n->disk);
  dw_stop(n->e);
  for (unsigned turns = 0; resume_jobs(w, p); turns++) {
    if (turns == 100) bank_violation(n->bank, "every write is answered", "a call still waits after dw_stop");
    (void)engine_step(n->e);
  }
  free(p->map);
  p->map = NULL;
}

struct primary *primary_reach(struct sim_shard *s) {
  struct bank_world *base = &s->w->base;
  if (s->bank->cut_until > base->now) return NULL;
  if (s->deposed && s->deposed->e && rng_percent(&base->r_network, 40)) return s->deposed;
  return s->primary->e ? s->primary : NULL;
}

/* Reading the map is slow, so this does it only if the log has a newer one. */
const struct shard_map *applied_map(struct primary *p) {
  if (p->map_changes != shard_changes(p->e)) {
    struct engine_positions at;
    engine_positions(p->e, &at);
    p->map_changes = shard_changes(p->e);
    p->map_changed_lsn = at.tail.lsn;
  }
  const dw_lsn applied = engine_applied_lsn(p->e);
  if (p->map_read_lsn < p->map_changed_lsn && p->map_read_lsn != applied) {
    BANK_MUST(p->shard->bank, shard_map_read(p->e, p->map));
    p->map_read_lsn = applied;
    p->map_reads++;
  }
  return p->map;
}

struct sim_shard *shard_named(struct shard_world *w, const char *name) {
  return &w->shards[name[0] - 'A'];
}
