/* Episodes in a cluster's life: a copy runs beside it, it unlinks its keys, or a prefix gets another family of rules.
 */
#include <stdlib.h>

#include "tests/sim/links/sim_links.h"

#define SWAP(type, a, b)                                                                                               \
  do {                                                                                                                 \
    type swapped = (a);                                                                                                \
    (a) = (b), (b) = swapped;                                                                                          \
  } while (0)

static struct cluster *draw_writer(struct linked_world *w) {
  struct cluster *c = &w->clusters[rng_below(&w->r_fault, CLUSTERS)];
  return c->writes ? c : &w->clusters[1];
}

/* Afterwards, every cluster knows all that the others know, and only a restore can lose that. */
static void come_to_rest(struct linked_world *w) {
  links_heal(w);
  links_settle(w);
  EACH_CLUSTER(c, w) cluster_secure(c);
}

/* ---- a cluster that only pulls --------------------------------------------------------------------- */

static bool awaits_puller(struct cluster *c) {
  struct merge_clusters known = {0};
  MUST(c, merge_list_clusters(cluster_engine(c), &known));
  const bool awaits = known.awaited.len && known.awaited.data[known.awaited.len - 1] == 'C';
  merge_clusters_free(&known);
  return awaits;
}

/* The operator discards the lost writes, or lets the others go on without them. */
bool lives_end_wait_for_puller(struct linked_world *w) {
  struct cluster *puller = &w->clusters[2], *waiting = NULL;
  EACH_CLUSTER(c, w)
  if (!puller->writes && !w->twin.w && cluster_engine(c) && awaits_puller(c)) waiting = c;
  if (!waiting) return false;
  EACH_LINK(l, w) {
    if (l->to == puller && !l->report.has_diverged)
      links_violation(w, waiting, "liveness", "it waits for a puller that has no lost write");
  }
  if (links_change_lives(w) && !w->changed_family && rng_percent(&w->r_fault, 70)) {
    cluster_rebuild(puller);
    w->has_diverged_puller = false;
    return true;
  }
  links_trace(w, waiting, "it stops waiting for C");
  w->sales_were_abandoned = w->has_diverged_puller = true;
  cluster_write_now(waiting, merge_decide_stop_waiting, puller->name);
  return true;
}

/* A cluster that shares one group of keys also has the rules of the other one. After a restore, only the operator knows
 * that those keys were never linked. */
void lives_end_wait_for_links(struct linked_world *w) {
  EACH_CLUSTER(c, w) {
    struct merge_clusters known = {0};
    if (c->groups == BOTH_GROUPS || !cluster_engine(c)) continue;
    MUST(c, merge_list_clusters(cluster_engine(c), &known));
    if (known.awaited.len && known.awaited.data[0] == (uint8_t)c->name[0])
      cluster_write_now(c, merge_decide_stop_waiting, c->name);
    merge_clusters_free(&known);
  }
}

/* ---- twins ----------------------------------------------------------------------------------------- */

static struct linked_link *copy_link(struct linked_world *w, const struct linked_link *like) {
  struct linked_link *l = &w->links[w->links_n++];
  *l = (struct linked_link){.from = like->from, .to = like->to, .groups = like->groups, .delay_ns = like->delay_ns};
  memcpy(l->name, like->name, sizeof l->name);
  return l;
}

/* The twin has the links of the original. Returns a new link, with which another cluster pulls from the twin. */
static struct linked_link *start_twin(struct cluster *c) {
  struct linked_world *w = c->w;
  const struct linked_link *out = NULL;
  w->twin = (struct cluster){.w = w,
                             .index = c->index,
                             .name = {c->name[0]},
                             .groups = c->groups,
                             .writes = c->writes,
                             .lacks_rights = BOTH_GROUPS};
  w->twin.clock_offset_ns = c->clock_offset_ns;
  w->twin.has_follower = c->has_follower;
  cluster_copy(&w->twin, c);
  EACH_LINK(l, w) {
    if (l->to == c) copy_link(w, l)->to = &w->twin;
    if (l->from == c && l->to->writes && (!out || rng_percent(&w->r_fault, 50))) out = l;
  }
  if (!out) links_violation(w, c, "no unexpected error", "no cluster that writes pulls from it");
  struct linked_link *added = copy_link(w, out);
  added->from = &w->twin;
  added->name[0] = 'T';
  added->must_refuse = true;
  w->stats->linked_twins++;
  return added;
}

/* From here on, the copy is the cluster and the original is the twin. The machines keep their connections. */
static void change_places(struct cluster *c, struct cluster *twin) {
  SWAP(struct machine *, c->primary, twin->primary);
  SWAP(struct machine *, c->follower, twin->follower);
  SWAP(struct commit *, c->head, twin->head);
  SWAP(uint64_t, c->next_conflict, twin->next_conflict);
  c->primary->cluster = c->follower->cluster = c;
  twin->primary->cluster = twin->follower->cluster = twin;
  c->checked_lsn = twin->checked_lsn = c->down_until = 0;
  c->was_replaced = true;
  twin->lacks_rights = 0;
  EACH_LINK(l, c->w) {
    l->from = l->from == c ? twin : l->from == twin ? c : l->from;
    l->to = l->to == c ? twin : l->to == twin ? c : l->to;
  }
}

/* The operator points a link at the cluster that remains. */
static void repoint(struct linked_link *l, struct cluster *c) {
  link_disconnect(l);
  if (l->from == &c->w->twin) l->from = c;
  if (l->to == &c->w->twin) l->to = c;
  l->is_refused = l->must_refuse = false;
}

/* The twin answers at the addresses of the original for a while. */
static void try_in_place(struct cluster *c) {
  struct linked_world *w = c->w;
  struct linked_link *out = NULL;
  EACH_LINK(l, w) out = l->from == c && l->to->writes && l->to != &w->twin ? l : out;
  if (!out) links_violation(w, c, "no unexpected error", "no cluster that writes pulls from it");
  links_trace(w, &w->twin, "link %s finds it at the addresses of the original", out->name);
  link_disconnect(out);
  cluster_secure(out->to);
  out->from = &w->twin;
  out->must_refuse = true;
  links_work(w, 40, false);
  cluster_secure(out->to);
  repoint(out, c);
}

/* The operator treats its links like those that have refused it. */
static void shut_down(struct cluster *c) {
  cluster_secure(c);
  cluster_stop(c, CLEAN_STOP);
  c->down_until = UINT64_MAX;
  EACH_LINK(l, c->w) l->is_refused |= l->from == c || l->to == c;
}

static void start_alone(struct cluster *c) {
  EACH_LINK(l, c->w) {
    if (l->from == c || l->to == c) link_disconnect(l), l->cut_until = UINT64_MAX;
  }
  c->down_until = 0;
  cluster_secure(c);
  clients_write(c); /* the default wait for a link begins with the first write */
  cluster_secure(c);
  c->w->now += 3 * SEC;
}

static void replace_original(struct cluster *c, struct linked_link *added) {
  struct linked_world *w = c->w;
  const bool returns_alone = w->seed % 5 == 0; /* the original is down meanwhile, and confirms its starts */
  cluster_secure(c);
  cluster_secure(added->to);
  if (returns_alone) cluster_write_now(c, merge_decide_confirm_starts, &(struct merge_start_setting){.is_on = true});
  change_places(c, &w->twin);
  if (returns_alone) shut_down(&w->twin);
  added->must_refuse = added->is_refused = false;
  links_declare_now(added->to, c);
  cluster_secure(added->to);
  EACH_LINK(l, w) l->must_refuse = l->from == &w->twin && l->to == added->to;
  for (unsigned i = 0; i < 4; i++) {
    links_work(w, 40, true);
    EACH_LINK(l, w) {
      if (!l->is_refused || l->from != &w->twin) continue;
      cluster_secure(l->to);
      repoint(l, c);
    }
  }
  come_to_rest(w);
  links_trace(w, &w->twin, "it must use no right from now on");
  w->twin.lacks_rights = BOTH_GROUPS;
  if (returns_alone) start_alone(&w->twin);
  for (unsigned i = 0; i < ITEMS; i++) clients_write_item(&w->twin, i);
  links_work(w, 20, false);
  if (returns_alone) links_heal(w);
}

void lives_run_twin(struct linked_world *w) {
  struct cluster *c = draw_writer(w);
  const unsigned links_n = w->links_n;
  come_to_rest(w);
  if (!c->backup.commit || rng_percent(&w->r_fault, 50)) cluster_back_up(c);
  links_work(w, 40, false);
  struct linked_link *added = start_twin(c);
  if (rng_percent(&w->r_fault, 30)) {
    cluster_stop(c, CLEAN_STOP);
    c->down_until = w->now + 2 * SEC;
    try_in_place(c);
  }
  links_work(w, 150, true);
  if (rng_percent(&w->r_fault, 60)) replace_original(c, added);

  links_trace(w, &w->twin, "the twin is shut down");
  cluster_stop(&w->twin, CRASH);
  EACH_LINK(l, w) link_disconnect(l);
  EACH_CLUSTER(each, w) cluster_secure(each);
  link_remove_now(added);
  cluster_forgive(c, c->head);
  while (w->links_n > links_n) buf_free(&w->links[--w->links_n].memory.wanted);
  EACH_LINK(l, w) repoint(l, c);
  cluster_destroy(&w->twin);
  w->twin.w = NULL;
}

/* ---- unlinking ------------------------------------------------------------------------------------- */

/* Returns a group that has links of its own in the cluster, or else all of its groups. */
static unsigned draw_groups(struct cluster *c) {
  unsigned groups = (unsigned)rng_between(&c->w->r_fault, 1, BOTH_GROUPS) & c->groups;
  EACH_LINK(l, c->w)
  if ((l->from == c || l->to == c) && l->groups & groups) groups |= l->groups;
  return groups ? groups : c->groups;
}

/* Increments would count twice, and only the home may bring its keys. */
static bool may_stay(struct cluster *c, unsigned i) {
  const struct item *item = &c->w->items[i];
  return c->writes && item->rule != MERGE_BOUNDED && item->rule != MERGE_HOME && !item->counts && !item->expires &&
         !shows_ttl(c, i);
}

static void cut_pullers(struct cluster *c) {
  EACH_LINK(l, c->w) {
    if (l->from != c) continue;
    link_disconnect(l);
    l->cut_until = UINT64_MAX;
  }
}

/* The first puller then hears of the relinking from the others. */
static void reconnect_pullers(struct cluster *c) {
  uint64_t until = c->w->now + 2 * SEC;
  EACH_LINK(l, c->w) {
    if (l->from == c) l->cut_until = until, until = 0;
  }
}

void lives_unlink(struct linked_world *w) {
  struct cluster *c = draw_writer(w);
  const unsigned groups = draw_groups(c);
  struct merge_unlinking x = {group_prefix(groups), DW_MERGE_FORCE};
  const bool lags = w->seed % 7 == 0; /* the pullers have not read the cluster's last writes before the unlinking */
  if (w->late_join || lags) come_to_rest(w);
  if (lags) cut_pullers(c), links_work(w, 40, false);
  EACH_LINK(l, w)
  if (l->to == c && l->groups & groups) link_remove_now(l);
  cluster_secure(c);
  links_trace(w, c, "%.*s is unlinked", (int)x.prefix.size, (const char *)x.prefix.data);
  struct commit *last_linked = c->head;
  c->unlinked = groups;
  c->was_unlinked = w->has_two_homes = w->sales_were_abandoned = w->collected_early = true;
  cluster_write_now(c, merge_decide_unlink, &x);
  for (struct commit *at = c->head; at != last_linked; at = at->parent) {
    at->last_linked = last_linked;
    for (unsigned i = 0; i < ITEMS; i++)
      if (groups >> w->items[i].group & 1) at->has[i] = 0;
  }
  cluster_stop(c, CLEAN_STOP); /* this ends the writes that wait, and relinking needs a new epoch */
  cluster_secure(c);
  for (unsigned i = 0; i < ITEMS; i++)
    if (groups >> w->items[i].group & 1 && (!may_stay(c, i) || rng_percent(&w->r_fault, 40))) clients_delete(c, i);
  cluster_secure(c);
  links_work(w, (unsigned)rng_between(&w->r_fault, 20, 200), true);

  cluster_secure(c);
  links_trace(w, c, "it is linked again");
  cluster_write_now(c, merge_decide_relink, &x);
  clients_link(c);
  cluster_secure(c);
  cluster_forgive(c, c->head);
  c->unlinked = 0;
  if (lags) reconnect_pullers(c);
  w->stats->linked_unlinks++;
}

/* ---- changes of the rules -------------------------------------------------------------------------- */

static void set_rule_now(struct cluster *c, dw_bytes prefix, const char *rule) {
  struct merge_rule_change change = {.prefix = prefix, .rule = rule};
  cluster_secure(c);
  links_trace(c->w, c, "the rule of %.*s is set to %s", (int)prefix.size, (const char *)prefix.data, rule);
  MUST(c, merge_scan_for_rule(cluster_engine(c), &change));
  cluster_write_now(c, merge_decide_rule, &change);
}

static void work_on(struct linked_world *w, unsigned item) {
  for (unsigned n = 0; n < 10; n++) {
    clients_write_item(&w->clusters[rng_below(&w->r_work, CLUSTERS)], item);
    links_work(w, 4, false);
  }
}

/* A deleted string becomes a counter or a hash, while some clusters still have its record. The conflict logs keep the
 * string's values, so no cluster may restart afterwards. */
void lives_change_family(struct linked_world *w) {
  const unsigned i = (unsigned)model_item_of(w, (dw_bytes){"kal0", KEY_BYTES}, (dw_bytes){0});
  const bool hash = rng_percent(&w->r_fault, 50);
  struct item *item = &w->items[i];
  work_on(w, i);
  item->is_frozen = true;
  come_to_rest(w);
  EACH_CLUSTER(c, w) clients_delete(c, i);
  w->collect_ppm /= 10;
  links_work(w, 40, false);
  w->changed_family = true;
  EACH_CLUSTER(c, w) {
    set_rule_now(c, (dw_bytes){item->key, 3}, hash ? "hash" : "counter");
    links_work(w, (unsigned)rng_below(&w->r_fault, 20), false);
  }
  item->rule = hash ? MERGE_HASH : MERGE_COUNTER;
  item->field = hash ? 'x' : 0;
  item->counts = item->resets = true;
  item->touched = item->is_frozen = false;
  work_on(w, i);
}

/* A longer prefix gets a home of its own, in one cluster after the other. Some links are cut meanwhile. */
void lives_split_home(struct linked_world *w) {
  const unsigned i = (unsigned)model_item_of(w, (dw_bytes){"kao0", KEY_BYTES}, (dw_bytes){0});
  const struct cluster *home = &w->clusters[rng_below(&w->r_fault, CLUSTERS)];
  const uint64_t first = rng_below(&w->r_fault, CLUSTERS);
  const char rule[] = {'h', 'o', 'm', 'e', ':', home->name[0], '\0'};
  if (!(home->writes & 1)) return;
  come_to_rest(w);
  w->split_home = true;
  EACH_LINK(l, w) l->cut_until = rng_percent(&w->r_fault, 50) ? w->now + rng_between(&w->r_fault, 1, 4) * SEC : 0;
  for (unsigned n = 0; n < CLUSTERS; n++) {
    struct cluster *c = &w->clusters[(first + n) % CLUSTERS];
    if (c->groups & 1) set_rule_now(c, (dw_bytes){w->items[i].key, KEY_BYTES}, rule);
    work_on(w, i);
  }
}
