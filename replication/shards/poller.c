/* The thread that polls the nodes of all shards, and publishes their views. See peers_state.h. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>

#include "engine/commit/failover_safety.h"
#include "engine/core/access.h"
#include "engine/role/known_nodes_run.h"
#include "engine/shard/shard.h"
#include "engine/shard/start.h"
#include "replication/shards/node_poll.h"
#include "replication/shards/peers_state.h"
#include "wal/base/service/clock.h"

#define TICK_MS 250u
#define ROUND_MS 1000u       /* between polls of a reachable shard; an unreachable one is polled at each tick */
#define EXTRA_ROUND_MS 50u   /* the least time between the rounds of shard_peers_poll_now */
#define ANNOUNCE_MS 1000u    /* for which new addresses must stay the same */
#define STEADY_MS 4000u      /* for which a count of slots must stay the same, because the reports differ in age */
#define SLOW_ROUND_MS 10000u /* between the polls of POLL_SLOWLY */
#define QUIET_START_MS 3000u /* after which a node logs that it is waiting */
/* Each wake-up looks at all nodes. A pause of a millisecond for this many nodes lets it handle many replies. */
#define BATCH_NODES 16u

struct watched_shard {
  struct shard_entry entry;
  bool is_polled; /* only for this node's own shard */
  enum removed_polls polls_as;
  size_t count;
  struct poll_result *results;
  struct node_poll *polls;
  struct peer_state state;
};

struct steady_count {
  uint32_t count;
  uint64_t since_ms;
};

struct poller {
  struct shard_peers *shared;
  struct shard_map *map;
  struct shard_map fetched;
  uint64_t map_changes, entries_hash;
  struct shard_login login;
  struct watched_shard *shards; /* as many as the map has */
  size_t count;
  struct pollfd *fds; /* the eventfd, and then one for each node */
  size_t fds_n;
  uint64_t start_ms, now_ms, tick_ms, round_ms;
  bool is_primary, lacks_followers, was_waiting;
  dw_status status;
  dw_membership membership;
  struct roster roster;
  char addresses[DW_LINK_REMOTES_BYTES];
  uint64_t addresses_since;
  struct steady_count lacking, excess;
};

/* ---- following the map ----------------------------------------------------------------------------- */

static void stop_watching(struct watched_shard *w) {
  for (size_t i = 0; i < w->count; i++) node_poll_close(&w->polls[i]);
  free(w->polls);
  free(w->results);
  w->polls = NULL;
  w->results = NULL;
  w->count = 0;
}

static bool watch(struct watched_shard *w, const struct shard_entry *entry) {
  char address[ADDRESS_BYTES];
  size_t count = 0;
  for (const char *list = entry->addresses; address_next(&list, address);) count++;
  w->entry = *entry;
  w->results = calloc(count + 1, sizeof *w->results);
  w->polls = calloc(count + 1, sizeof *w->polls);
  if (!w->results || !w->polls) return false;
  for (const char *list = entry->addresses; w->count < count; w->count++) {
    (void)address_next(&list, w->results[w->count].address);
    w->polls[w->count].result = &w->results[w->count];
  }
  memcpy(w->state.name, entry->name, sizeof entry->name);
  w->state.incarnation = entry->incarnation;
  peer_view_init(entry, &w->state.view);
  return true;
}

/* Keeps the view, and the connections to the addresses that remain. */
static void take_over(struct watched_shard *w, struct watched_shard *old, bool same_login) {
  if (strcmp(w->entry.name, old->entry.name) != 0 || w->entry.incarnation != old->entry.incarnation) return;
  w->state = old->state;
  w->is_polled = old->is_polled;
  if (w->entry.is_removed) w->polls_as = old->polls_as;
  for (size_t i = 0; same_login && i < w->count; i++)
    for (size_t k = 0; k < old->count; k++) {
      if (strcmp(w->results[i].address, old->results[k].address) != 0) continue;
      w->results[i] = old->results[k];
      w->polls[i] = old->polls[k];
      w->polls[i].result = &w->results[i];
      old->polls[k] = (struct node_poll){0};
      break;
    }
}

static void forget_shards(struct watched_shard *shards, size_t count) {
  for (size_t i = 0; shards && i < count; i++) stop_watching(&shards[i]);
  free(shards);
}

/* If memory runs out, it watches no shard, and the next tick tries again. */
static void follow_map(struct poller *p) {
  struct shard_peers *shared = p->shared;
  const uint64_t changes = shard_changes(shared->e);
  if (changes == p->map_changes) return;
  shard_map_copy(shared->e, p->map);
  const uint64_t entries_hash = map_entries_hash(p->map);
  if (entries_hash != p->entries_hash) atomic_store(&shared->refetch, true); /* to see who has an old entry */
  p->entries_hash = entries_hash;
  const struct shard_login *login = &p->map->login;
  const bool same_login = !strcmp(login->user, p->login.user) && !strcmp(login->credentials, p->login.credentials);
  size_t count = p->map->count, fds_n = 1;
  struct watched_shard *shards = calloc(count + 1, sizeof *shards);
  struct peer_state *published = calloc(count + 1, sizeof *published);
  bool ok = shards && published;
  for (size_t i = 0; ok && i < count; i++) {
    ok = watch(&shards[i], &p->map->shards[i]);
    if (ok && i < p->count) take_over(&shards[i], &p->shards[i], same_login);
    published[i] = shards[i].state;
    fds_n += shards[i].count;
  }
  forget_shards(p->shards, p->count);
  free(p->fds);
  p->fds = ok ? calloc(fds_n, sizeof *p->fds) : NULL;
  if (!p->fds) forget_shards(shards, count);
  p->shards = p->fds ? shards : NULL;
  p->count = p->fds ? count : 0;
  p->fds_n = p->fds ? fds_n : 0;
  p->map_changes = p->fds ? changes : UINT64_MAX;
  p->login = *login;
  pthread_mutex_lock(&shared->mu);
  free(shared->shards);
  shared->shards = published;
  shared->count = p->count;
  pthread_mutex_unlock(&shared->mu);
  atomic_fetch_add(&shared->changes, 1);
  service_wake(&shared->learner);
}

/* ---- publishing ------------------------------------------------------------------------------------ */

static void note_since(uint64_t *since, bool holds, uint64_t now_ms) {
  *since = !holds ? 0 : *since ? *since : now_ms;
}

static void publish(struct poller *p, size_t index) {
  struct shard_peers *shared = p->shared;
  struct peer_state *s = &p->shards[index].state;
  note_since(&s->unreachable_since, !s->view.is_reachable, p->now_ms);
  note_since(&s->unarchived_since, s->report.node_id && !s->report.is_archived, p->now_ms);
  pthread_mutex_lock(&shared->mu);
  const bool changed = !peer_views_equal(&shared->shards[index].view, &s->view);
  shared->shards[index] = *s;
  pthread_mutex_unlock(&shared->mu);
  if (changed) atomic_fetch_add(&shared->changes, 1);
}

static void update_view(struct poller *p, size_t index) {
  struct watched_shard *w = &p->shards[index];
  const struct poll_reply *primary = peer_view_update(&w->state.view, &w->entry, w->results, w->count, p->now_ms);
  if (primary) w->state.report = *primary;
  publish(p, index);
  w->polls_as = w->entry.is_removed && !w->state.view.is_reachable
                    ? peer_removed_polls(&w->entry, w->results, w->count, p->now_ms - w->state.unreachable_since)
                    : POLL_USUALLY;
}

/* ---- this node's own shard ------------------------------------------------------------------------- */

static bool is_connected(const dw_status *s, uint64_t node_id) {
  for (uint32_t i = 0; i < s->member_count; i++)
    if (s->members[i].node_id == node_id) return true;
  return false;
}

static bool are_all_nodes_connected(struct poller *p) {
  const dw_membership *m = &p->membership;
  if (dw_member_list(p->shared->e, &p->membership)) return false;
  for (uint32_t i = 0; i < m->count; i++)
    if (m->member[i].state != DW_MEMBER_REMOVED && !is_connected(&p->status, m->member[i].node_id)) return false;
  if (m->version) return true;
  known_roster(p->shared->e, &p->roster);
  for (uint32_t i = 0; i < p->roster.count; i++)
    if (!p->roster.node[i].forgotten && !is_connected(&p->status, p->roster.node[i].id)) return false;
  return true;
}

/* Returns true if p->addresses should be announced. */
static bool decide_addresses(struct poller *p, const struct watched_shard *own, bool is_confirmed) {
  char wanted[DW_LINK_REMOTES_BYTES] = "";
  if (p->is_primary && is_confirmed && own->is_polled)
    peer_entry_addresses(&own->entry, own->results, own->count, &p->status, are_all_nodes_connected(p), wanted);
  if (strcmp(wanted, p->addresses) != 0) p->addresses_since = p->now_ms;
  memcpy(p->addresses, wanted, sizeof wanted);
  return wanted[0] && strcmp(wanted, own->entry.addresses) != 0 && p->now_ms - p->addresses_since >= ANNOUNCE_MS;
}

static bool is_replaced(const struct poller *p, const struct watched_shard *own) {
  for (const struct poll_result *r = own->results; own->is_polled && r < own->results + own->count; r++)
    if (r->state == POLL_ANSWERED && r->report.is_confirmed && r->report.is_primary &&
        (r->report.epoch != p->status.epoch || memcmp(r->report.cluster_id.b, p->status.cluster_id, 16) != 0))
      return true;
  return false;
}

/* Returns the count once it is steady, and 0 until then. */
static uint32_t once_steady(struct steady_count *s, uint64_t count, uint64_t now_ms) {
  if (count != s->count) *s = (struct steady_count){(uint32_t)count, now_ms};
  return now_ms - s->since_ms >= STEADY_MS ? s->count : 0;
}

/* A shard that does not answer is assumed to serve the slots that this node's map gives it. */
static uint32_t count_unserved(struct poller *p, bool is_confirmed) {
  uint64_t served = 0;
  bool assumed[MAX_SHARDS] = {false};
  for (size_t i = 0; i < p->count; i++) {
    const struct peer_state *s = &p->shards[i].state;
    if (i == p->map->self || p->shards[i].entry.is_removed) continue;
    assumed[i] = !s->view.is_reachable || !s->report.node_id;
    if (!assumed[i]) served += s->report.served_slots;
  }
  for (const struct slot *s = p->map->slots; s < p->map->slots + SLOT_COUNT; s++)
    served += s->state == SLOT_OWNED ? is_confirmed : assumed[s->owner];
  return once_steady(&p->lacking, served < SLOT_COUNT ? SLOT_COUNT - served : 0, p->now_ms);
}

/* The reports of removed shards count too. A follower cannot tell, because its own map may be far behind. */
static uint32_t count_excess(struct poller *p, bool is_confirmed) {
  uint64_t served = is_confirmed ? shard_map_slots(p->map, SLOT_OWNED, NULL) : 0;
  for (size_t i = 0; i < p->count; i++)
    if (i != p->map->self && p->shards[i].state.view.is_reachable) served += p->shards[i].state.report.served_slots;
  return once_steady(&p->excess, p->is_primary && served > SLOT_COUNT ? served - SLOT_COUNT : 0, p->now_ms);
}

/* A cleared node has known all replacements at some time since its start. One that has just started has no such proof,
 * so it must show that it is still the primary, even in async mode. */
static bool may_be_deposed(dw_engine *e) {
  const uint32_t signs = DW_PROBLEM_LEASE_OVER | DW_PROBLEM_FEW_FOLLOWERS | DW_PROBLEM_IN_DOUBT | DW_PROBLEM_DEGRADED;
  return dw_problems(e, NULL, 0) & signs ||
         (!shard_is_cleared(e) && !engine_has_lease(e) && failover_lacks_followers(e));
}

static struct poll_reply live_report(dw_engine *e, const dw_status *s, const struct shard_view *own) {
  struct poll_reply r = {.node_id = s->node_id,
                         .epoch = s->epoch,
                         .applied_lsn = s->applied_lsn,
                         .is_primary = s->role == DW_PRIMARY && !s->fenced,
                         .is_connected = own->is_reachable,
                         .is_delayed = s->apply_delay_ms != 0,
                         .lacks_followers = s->role == DW_PRIMARY && may_be_deposed(e)};
  memcpy(r.cluster_id.b, s->cluster_id, sizeof r.cluster_id.b);
  memcpy(r.primary, s->primary_client, sizeof r.primary);
  for (const dw_member *m = s->members; m < s->members + s->member_count; m++)
    if (m->node_id == s->node_id) memcpy(r.address, m->client_address, sizeof r.address);
  return r;
}

static void look_at_own_shard(struct poller *p) {
  struct shard_peers *shared = p->shared;
  struct watched_shard *own = &p->shards[p->map->self];
  if (dw_status_get(shared->e, &p->status)) return;
  peer_view_update_own(&own->state.view, &p->status, p->now_ms);
  publish(p, p->map->self);
  const struct poll_reply live = live_report(shared->e, &p->status, &own->state.view);
  if (live.is_primary && !p->is_primary) atomic_store(&shared->refetch, true);
  p->is_primary = live.is_primary;
  p->lacks_followers = live.lacks_followers;
  const bool is_confirmed = shard_is_confirmed(shared->e), announces = decide_addresses(p, own, is_confirmed);
  own->is_polled = (p->is_primary || !is_confirmed) && !peer_entry_matches(&own->entry, &p->status);
  own->is_polled |= shard_is_waiting(shared->e);
  const bool replaced = !is_confirmed && is_replaced(p, own);
  const uint32_t unserved = count_unserved(p, is_confirmed), excess = count_excess(p, is_confirmed);
  pthread_mutex_lock(&shared->mu);
  shared->live = live;
  shared->is_replaced = replaced;
  shared->unserved_slots = unserved;
  shared->excess_slots = excess;
  snprintf(shared->addresses, sizeof shared->addresses, "%s", announces ? p->addresses : "");
  pthread_mutex_unlock(&shared->mu);
  if (announces) service_wake(&shared->learner);
}

/* ---- polling --------------------------------------------------------------------------------------- */

static void take_map(struct poller *p, struct node_poll *poll, struct poll_step *step) {
  struct buf *map = &step->new_map;
  const bool is_valid = shard_map_decode(map->data, map->len, &p->fetched) == DW_OK; /* if not, the learner complains */
  if (is_valid && node_poll_is_answer(poll, step))
    shard_take_answer(step->e, &p->fetched, !poll->result->report.is_starting);
  poll->has_old_entry = is_valid && p->is_primary && poll->result->report.is_primary && shard_is_confirmed(step->e) &&
                        peer_has_old_entry(p->map, &p->fetched);
  if (!shard_peers_take_map(p->shared->e, is_valid ? &p->fetched : NULL, map)) poll->fetched = (struct map_hashes){0};
}

/* `fds` has the events of the shard's nodes, and gets their new descriptors. */
static void poll_shard(struct poller *p, size_t index, struct pollfd *fds, bool refetch) {
  struct watched_shard *w = &p->shards[index];
  const bool is_own = index == p->map->self, waits = shard_is_waiting(p->shared->e) && !w->entry.is_removed;
  const bool is_missed = waits || (!w->state.view.is_reachable && !w->entry.is_removed);
  struct poll_step step = {.e = p->shared->e,
                           .map = p->map,
                           .entry = &w->entry,
                           .entries_hash = p->entries_hash,
                           .now_ms = p->now_ms,
                           .round_ms = is_missed ? p->tick_ms : p->round_ms,
                           .needs_slots = p->is_primary};
  if (w->polls_as == POLL_SLOWLY) step.round_ms = p->now_ms - p->now_ms % SLOW_ROUND_MS;
  step.sends_map = p->is_primary && shard_entry_is_removed_by_force(&w->entry) && shard_is_confirmed(step.e);
  if (!is_own) step.fetch = w->state.view.is_reachable ? FETCH_PRIMARYS_MAP : FETCH_ANY_MAP;
  if (waits && is_own) step.needs = NEEDS_CLEARED_NODE;
  if (waits && !is_own)
    step.needs = shard_has_answered(step.e, (unsigned)index) ? NEEDS_CLEARED_PRIMARY : NEEDS_PRIMARY;
  for (size_t i = 0; i < w->count; i++) {
    struct node_poll *poll = &w->polls[i];
    if (refetch) poll->fetched = (struct map_hashes){0};
    if (is_own ? w->is_polled : w->polls_as != POLL_NO_MORE) {
      node_poll_step(poll, &step, fds[i].revents != 0);
    } else {
      node_poll_close(poll);
      poll->result->state = POLL_PENDING;
    }
    if (step.new_map.data) take_map(p, poll, &step);
    fds[i] = node_poll_descriptor(poll);
  }
  if (step.has_news && !is_own) update_view(p, index);
}

static bool has_polled_all(const struct poller *p) {
  for (size_t i = 0; shard_is_waiting(p->shared->e) && i < p->count; i++)
    for (size_t k = 0; !p->shards[i].entry.is_removed && k < p->shards[i].count; k++)
      if (!node_poll_has_finished(&p->shards[i].polls[k])) return false;
  return true;
}

/* A follower or a deposed primary may have an old map, which lacks shards. */
static void finish_start(struct poller *p) {
  dw_engine *e = p->shared->e;
  if (!shard_is_cleared(e) && p->is_primary && !p->lacks_followers) shard_count_answers(e);
  if (!atomic_load(&p->shared->has_polled_all) && has_polled_all(p)) atomic_store(&p->shared->has_polled_all, true);
}

static void log_waiting(struct poller *p) {
  dw_engine *e = p->shared->e;
  const bool waits = shard_is_waiting(e) && p->now_ms - p->start_ms >= QUIET_START_MS;
  if (waits && !p->was_waiting)
    engine_log(e, DW_LOG_WARN, "this node serves no slot until the other shards answer; see `dabbawal shard status`");
  if (!waits && p->was_waiting && shard_is_confirmed(e)) engine_log(e, DW_LOG_INFO, "this node now serves its slots");
  p->was_waiting = waits;
}

/* Returns the milliseconds until the next tick. */
static uint64_t pump(struct poller *p) {
  struct shard_peers *shared = p->shared;
  p->now_ms = monotonic_ms();
  const bool is_early = atomic_load(&shared->poll_wanted) && p->now_ms - p->round_ms >= EXTRA_ROUND_MS;
  if (is_early || p->now_ms - p->tick_ms >= TICK_MS) {
    p->tick_ms = p->now_ms;
    if (is_early || p->now_ms - p->round_ms >= ROUND_MS) {
      atomic_store(&shared->poll_wanted, false);
      p->round_ms = p->now_ms;
    }
    follow_map(p);
    if (p->count) look_at_own_shard(p);
  }
  const bool refetch = atomic_exchange(&shared->refetch, false);
  for (size_t i = 0, at = 1; i < p->count; at += p->shards[i++].count) poll_shard(p, i, p->fds + at, refetch);
  finish_start(p);
  log_waiting(p);
  return atomic_load(&shared->poll_wanted) ? EXTRA_ROUND_MS : p->tick_ms + TICK_MS - p->now_ms;
}

void shard_poller_run(void *peers) {
  struct shard_peers *shared = peers;
  struct poller *p = NULL;
  struct shard_map *map = NULL;
  int wake_fd = -1;
  do {
    if (!p) p = calloc(1, sizeof *p);
    if (!map) map = shard_map_create();
    if (wake_fd < 0) wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  } while ((!p || !map || wake_fd < 0) && service_sleep(&shared->poller, NS_PER_S));
  atomic_store(&shared->wake_fd, wake_fd);
  if (p && map && wake_fd >= 0) {
    p->shared = shared;
    p->map = map;
    p->start_ms = monotonic_ms();
    p->map_changes = UINT64_MAX;
    while (!atomic_load(&shared->stopping)) {
      const uint64_t wait_ms = pump(p);
      if (p->fds_n >= BATCH_NODES) sleep_ms(p->fds_n / BATCH_NODES);
      struct pollfd only_wake, *fds = p->fds ? p->fds : &only_wake;
      eventfd_t wakes;
      fds[0] = (struct pollfd){.fd = wake_fd, .events = POLLIN};
      if (poll(fds, p->fds ? p->fds_n : 1, (int)wait_ms) > 0 && fds[0].revents) (void)eventfd_read(wake_fd, &wakes);
    }
    forget_shards(p->shards, p->count);
    free(p->fds);
  }
  free(map);
  free(p);
}
