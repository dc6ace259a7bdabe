/* One run of the linked worlds: the plan that the seed draws, the faults, and the checks at the end. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/merge/merge.h"
#include "tests/sim/links/sim_links.h"

/* A link is its source, its puller and the mask of its groups. B has every group. */
static const char *const topologies[] = {
    "AB3 BA3 BC3 CB3 AC3 CA3",                         /* a mesh */
    "AB3 BC3 CA3",                                     /* a ring */
    "AB3 BA3 BC3 CB3",                                 /* a hub and two spokes */
    "AB3 BA3 BC1 CB1",                                 /* C has only one group */
    "AB3 BA3 BC1 CB1 AC2 CA2",                         /* C gets each group from another cluster */
    "AB1 BC1 CA1 BA2 CB2 AC2",                         /* the groups go around a ring in opposite directions */
    "AB1 BA1 BC1 CB1 AC1 CA1 AB2 BA2 BC2 CB2 AC2 CA2", /* a mesh whose groups advance at different speeds */
    "AB3 BA3 BC3",                                     /* C only pulls */
};

/* ---- reporting ------------------------------------------------------------------------------------- */

void links_trace(struct linked_world *w, const struct cluster *c, const char *fmt, ...) {
  va_list ap;
  w->hash = mix64(w->hash ^ hash64(fmt, strlen(fmt)) ^ w->now);
  if (!w->trace) return;
  printf("%13.3f %s%c ", (double)w->now / 1e9, c ? c->name : " ", c == &w->twin ? '\'' : ' ');
  va_start(ap, fmt);
  vprintf(fmt, ap);
  va_end(ap);
  printf("\n");
}

static void print_plan(const struct linked_world *w) {
  printf("  plan: links %s;%s%s%s%s%s%s%s\n", w->topology, w->cuts ? " cuts" : "", w->restarts ? " restarts" : "",
         w->lost_tails ? " lost-tails" : "", w->restores ? " restores" : "", w->absence ? " long-absence" : "",
         w->late_join ? " late-join" : "", w->ballast ? " ballast" : "");
}

_Noreturn void links_violation(struct linked_world *w, const struct cluster *c, const char *invariant, const char *fmt,
                               ...) {
  va_list ap;
  EACH_CLUSTER(each, w)
  if (w->trace && w->linked) print_progress(each);
  printf("%sVIOLATION seed %llu time %.3f s cluster %s: %s: ", sim_label, (unsigned long long)w->seed,
         (double)w->now / 1e9, c ? c->name : "-", invariant);
  va_start(ap, fmt);
  vprintf(fmt, ap);
  va_end(ap);
  printf("\n");
  print_plan(w);
  printf("  replay: ./dw sim --seed %llu --trace\n", (unsigned long long)w->seed);
  fflush(stdout);
  _exit(1);
}

/* ---- the plan -------------------------------------------------------------------------------------- */

static void draw_links(struct linked_world *w) {
  struct rng *r = &w->r_plan;
  w->topology = topologies[rng_below(r, sizeof topologies / sizeof *topologies)];
  for (size_t at = 0; at < strlen(w->topology); at += 4) {
    const char *text = w->topology + at;
    struct linked_link *l = &w->links[w->links_n++];
    *l = (struct linked_link){.from = &w->clusters[text[0] - 'A'],
                              .to = &w->clusters[text[1] - 'A'],
                              .groups = (unsigned)(text[2] - '0'),
                              .delay_ns = rng_between(r, 35, 75) * MS};
    l->bytes_per_s = rng_percent(r, 20) ? 20000 + 100 * w->value_bytes : 0;
    memcpy(l->name, text, 3);
    l->from->writes |= l->groups;
    l->to->groups |= l->groups;
  }
}

static void draw_plan(struct linked_world *w) {
  struct rng *r = &w->r_plan;
  dw_options *o = &w->options;
  dw_options_init(o);
  o->durability = DW_DURABILITY_OS;
  o->sync_interval_ms = (uint32_t)PICK(r, 200, 2000, 10000);
  o->segment_bytes = o->memtable_bytes = 65536;
  o->retain_bytes = PICK(r, 65536, 1u << 30);
  o->zstd_level = 0;
  o->scrub_bytes_per_s = 0;
  w->steps = (unsigned)rng_between(r, 300, 1200);
  w->write_ppm = (unsigned)PICK(r, 20000, 50000, 150000);
  w->fault_ppm = (unsigned)PICK(r, 10000, 30000);
  w->collect_ppm = (unsigned)PICK(r, 0, 20000, 200000);
  w->value_bytes = (unsigned)PICK(r, 0, 0, 100, 3000);
  w->filler_bytes = (unsigned)PICK(r, 0, 0, 16000);
  w->busy_items = (unsigned)PICK(r, 4, 10, ITEMS);
  w->cuts = rng_percent(r, 85);
  w->restarts = rng_percent(r, 70);
  w->lost_tails = rng_percent(r, 55);
  w->restores = rng_percent(r, 25);
  w->absence = rng_percent(r, 15);
  w->late_join = rng_percent(r, 15);
  w->ballast = rng_percent(r, 8) && !links_change_lives(w);
  if (links_change_lives(w)) w->steps /= 2;
  for (unsigned i = 0; i < CLUSTERS; i++) {
    w->clusters[i] =
        (struct cluster){.w = w, .index = i, .name = {(char)('A' + i)}, .has_follower = rng_percent(r, 60)};
    w->clusters[i].clock_offset_ns = ((int64_t)PICK(r, 0, 3, 5, 5, 5, 9) - 5) * 3600 * (int64_t)SEC;
    if (links_retry(w)) w->clusters[i].clock_offset_ns = 0; /* a token that is an hour off is refused */
    w->clusters[i].most_offset_ns = w->clusters[i].clock_offset_ns;
  }
  draw_links(w);
}

/* ---- faults ---------------------------------------------------------------------------------------- */

static void isolate(struct cluster *c, uint64_t until) {
  links_trace(c->w, c, "it is cut off");
  EACH_LINK(l, c->w)
  if (l->from == c || l->to == c) l->cut_until = until;
}

static void disturb_link(struct linked_world *w, uint64_t until) {
  struct linked_link *l = &w->links[rng_below(&w->r_fault, w->links_n)];
  const uint64_t how = rng_below(&w->r_fault, 10);
  links_trace(w, l->to, "link %s is cut", l->name);
  if (how < 7) l->cut_until = greatest(l->cut_until, until);
  if (how > 3) link_disconnect(l);
  if (how == 9) link_replace(l);
}

/* Clients write at once, and again when all but one of the links may have caught up. */
static void rebuild(struct cluster *c) {
  struct linked_world *w = c->w;
  struct linked_link *late = NULL;
  w->may_rebuild = false;
  cluster_rebuild(c);
  for (unsigned i = 0; i < ITEMS; i++) clients_write_item(c, i);
  EACH_LINK(l, w)
  if (l->to == c && (!late || rng_percent(&w->r_fault, 50))) late = l;
  if (!late || rng_percent(&w->r_fault, 50)) return;
  EACH_LINK(l, w)
  if (l == late || l->from == c) l->cut_until = greatest(l->cut_until, w->now + 3 * SEC);
  links_work(w, 100, false);
  const bool removes = rng_percent(&w->r_fault, 50) && cluster_engine(c) && !late->change;
  if (removes) link_remove_now(late);
  for (unsigned i = 0; i < ITEMS; i++) clients_write_item(c, i);
  if (removes) cluster_secure(c), link_add_now(late);
}

static void inject_fault(struct linked_world *w) {
  struct rng *r = &w->r_fault;
  struct cluster *c = &w->clusters[rng_below(r, CLUSTERS)];
  const uint64_t until = w->now + rng_skewed(r, 100 * MS, 8 * SEC), kind = rng_below(r, 12);
  if (!cluster_engine(c) || c->unlinked) return;
  if (kind < 3 && w->cuts) {
    disturb_link(w, until);
  } else if (kind == 3 && w->cuts) {
    isolate(c, until);
  } else if ((kind == 4 && w->restarts) || (kind == 5 && w->lost_tails)) {
    cluster_stop(c, kind == 5 ? POWER_CUT : rng_percent(r, 50) ? CLEAN_STOP : CRASH);
    c->down_until = rng_percent(r, 70) ? 0 : until;
  } else if ((kind == 6 || kind == 7) && w->lost_tails) {
    c->follower_stalled_until = w->now + rng_between(r, 1, 8) * SEC;
  } else if (kind == 8 && c->has_follower && (w->lost_tails || w->restarts)) {
    if (!w->lost_tails) cluster_replicate(c);
    cluster_fail_over(c);
  } else if (kind == 9 && w->restores && !w->twin.w) {
    (c->backup.commit && rng_percent(r, 70) ? cluster_restore : cluster_back_up)(c);
  } else if (kind == 10) {
    clients_move_home(c);
  } else if (links_change_rules(w)) {
    clients_set_rule(c, rng_percent(r, 50));
  } else if (kind == 11 && w->may_rebuild) {
    rebuild(c);
  }
}

/* ---- running --------------------------------------------------------------------------------------- */

static void take_turn(struct cluster *c, unsigned collect_ppm) {
  struct rng *r = &c->w->r_schedule;
  if (!cluster_engine(c) && c->down_until <= c->w->now) cluster_start(c);
  if (cluster_engine(c) && rng_ppm(r, collect_ppm)) merge_collect_soon(cluster_engine(c));
  for (uint64_t n = rng_below(r, 8); n && cluster_step(c); n--) continue;
  if (rng_percent(r, 50)) cluster_replicate(c);
}

/* Lets up to 40 ms pass, in which each part may or may not get a turn. */
static void step(struct linked_world *w, unsigned collect_ppm) {
  struct rng *r = &w->r_schedule;
  w->now += rng_between(r, 1, 40) * MS;
  EACH_LINK(l, w)
  if (rng_percent(r, 70)) link_turn(l);
  EACH_CLUSTER(c, w) take_turn(c, collect_ppm);
  if (w->twin.w) take_turn(&w->twin, collect_ppm);
}

void links_work(struct linked_world *w, unsigned steps, bool faults) {
  while (steps--) {
    EACH_CLUSTER(c, w)
    for (unsigned n = 0; n < 3 && rng_ppm(&w->r_work, n ? 300000 : w->write_ppm); n++) clients_write(c);
    if (w->twin.w && rng_percent(&w->r_work, 15)) clients_write(&w->twin);
    EACH_CLUSTER(c, w)
    if (links_retry(w) && rng_percent(&w->r_work, 20)) clients_retry(c);
    if (faults && rng_ppm(&w->r_fault, w->fault_ppm)) inject_fault(w);
    step(w, w->collect_ppm);
  }
}

/* Waits until all links stream, and no cluster has logged anything for a while. */
static void await_rest(struct linked_world *w) {
  const uint64_t patience = w->now + 120 * SEC;
  for (uint64_t quiet_since = w->now, n = 1; w->now < quiet_since + 1200 * MS; n++) {
    const uint64_t commits = w->commits;
    step(w, n % 10 ? 0 : 1000000);
    if (w->commits != commits) quiet_since = w->now;
    EACH_LINK(l, w) {
      if (l->is_refused) continue;
      if (l->report.state == DW_LINK_STREAMING && l->report.merged_lsn >= l->from->head->lsn && !l->is_partial)
        continue;
      quiet_since = w->now;
      if (w->now > patience)
        links_violation(w, l->to, "liveness", "link %s is in state %d at LSN %llu of %llu", l->name,
                        (int)l->report.state, (unsigned long long)l->report.merged_lsn,
                        (unsigned long long)l->from->head->lsn);
    }
    if (w->now > patience + SEC) links_violation(w, NULL, "liveness", "idle clusters keep writing");
  }
}

void links_settle(struct linked_world *w) {
  lives_end_wait_for_links(w);
  await_rest(w);
  for (unsigned n = 0; lives_end_wait_for_puller(w); n++) {
    if (n == CLUSTERS) links_violation(w, NULL, "liveness", "the operator cannot end the wait for a puller");
    await_rest(w);
  }
}

/* The others keep writing for longer than tombstones wait for the cluster. */
static void stay_away(struct linked_world *w) {
  struct cluster *c = &w->clusters[rng_below(&w->r_fault, CLUSTERS)];
  isolate(c, UINT64_MAX);
  EACH_LINK(l, w)
  if (l->from == c || l->to == c) link_disconnect(l);
  w->collected_early = true;
  for (unsigned i = 0; i < 5; i++) {
    links_work(w, 40, false);
    w->now += 4 * DAY;
  }
  links_work(w, 40, false);
  isolate(c, w->now);
}

void links_heal(struct linked_world *w) {
  links_trace(w, NULL, "the faults end");
  EACH_CLUSTER(c, w) c->down_until = c->follower_stalled_until = 0;
  EACH_LINK(l, w) l->cut_until = 0;
  if (!links_change_rules(w)) return;
  links_work(w, 50, false);
  EACH_CLUSTER(c, w) clients_set_rule(c, false);
}

static void check_end(struct linked_world *w) {
  links_settle(w);
  w->now += DAY; /* the short TTLs pass on all clocks */
  links_settle(w);
  check_clusters_equal(w);
  EACH_CLUSTER(c, w) check_garbage_collected(c);
}

uint64_t links_run(uint64_t seed, bool trace, struct sim_stats *stats) {
  struct linked_world *w = calloc(1, sizeof *w);
  w->seed = seed, w->trace = trace, w->stats = stats;
  w->r_plan = rng_make(seed, 1), w->r_schedule = rng_make(seed, 2);
  w->r_work = rng_make(seed, 3), w->r_fault = rng_make(seed, 4);
  draw_plan(w);
  if (trace) print_plan(w);
  clients_make_items(w);
  EACH_CLUSTER(c, w) {
    cluster_create(c);
    clients_set_up(c);
    cluster_add_follower(c);
  }
  w->linked = true;
  w->collected_early = w->late_join;
  if (w->late_join)
    isolate(&w->clusters[rng_below(&w->r_fault, CLUSTERS)], rng_between(&w->r_fault, 1, 10) * SEC);
  else
    links_settle(w);
  EACH_CLUSTER(c, w)
  if (links_retry(w)) cluster_secure(c);   /* a cluster cannot wait for one that it has never heard of */
  for (unsigned i = 0; i < 4 * ITEMS; i++) /* some lists begin large */
    if (w->items[i % ITEMS].is_list) clients_write_item(&w->clusters[1], i % ITEMS);
  w->may_rebuild = links_change_lives(w) && seed % 3 == 0 && !w->late_join;
  links_work(w, w->steps, true);
  w->may_rebuild = false;
  if (links_change_lives(w) && seed % 3) (seed % 3 == 1 ? lives_run_twin : lives_unlink)(w);
  if (links_change_lives(w)) links_work(w, 150, true);
  if (w->absence) stay_away(w), links_work(w, 100, true);
  if (links_have_all_types(w) && seed % 5 == 0) lives_change_family(w);
  if (links_have_all_types(w) && seed % 5 == 1) lives_split_home(w);
  links_heal(w);
  check_end(w);
  links_trace(w, NULL, "all keys are deleted");
  EACH_CLUSTER(c, w) clients_delete_all(c);
  check_end(w);

  const uint64_t hash = w->hash;
  stats->seeds++;
  stats->events += w->commits;
  stats->virtual_ns += w->now % DAY;
  EACH_CLUSTER(c, w) cluster_destroy(c);
  EACH_LINK(l, w) buf_free(&l->memory.wanted);
  free(w);
  return hash;
}
