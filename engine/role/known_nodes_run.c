/* Keeps the list of known nodes (known_nodes.h) of an open engine in memory, and saves it to DIR/KNOWN soon after a
 * change.
 *
 * A thread that updates the list never waits for the disk. The maintenance job writes the file (engine_step does if
 * there are no threads), and engine_close writes it once more. A new or changed node is saved at most once per
 * second, so a flood of unknown nodes costs little. If only last-seen times changed, the file is saved every few
 * minutes. Entries that a crash loses are added again when the nodes reconnect.
 *
 * A node that leaves the list moves to the roster (roster.h), which is saved to DIR/ROSTER in the same way. */
#include "engine/role/known_nodes_run.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "engine/lifecycle/identity.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define ROSTER_FILE "ROSTER"
#define SAVE_NS 1000000000ull
#define SAVE_TIMES_NS (300 * 1000000000ull)

struct known {
  pthread_mutex_t saving; /* held while the file is written */
  pthread_mutex_t mu;     /* guards all fields except `failed`; taken after all other locks and never held during I/O */
  struct known_nodes list;
  struct roster roster;
  bool roster_changed; /* since the last save; `changed` is then set too */
  bool changed;        /* a node was added or changed since the last save */
  uint64_t version;    /* rises when `changed` is cleared, and with a change that does not set it */
  bool moved;          /* a last-seen time changed since the last save */
  uint64_t saved_ns;   /* 0 if the list was not saved since open */
  uint64_t unsure_ns;  /* when a directory with an incomplete list was opened; 0 if the list is complete */
  bool failed;         /* a failed save has been logged; guarded by `saving` */
};

int known_create(dw_engine *e) {
  e->known = calloc(1, sizeof *e->known);
  if (!e->known) return dw_fail_nomem(sizeof *e->known);
  pthread_mutex_init(&e->known->mu, NULL);
  pthread_mutex_init(&e->known->saving, NULL);
  return DW_OK;
}

void known_destroy(dw_engine *e) {
  if (!e->known) return;
  pthread_mutex_destroy(&e->known->mu);
  pthread_mutex_destroy(&e->known->saving);
  free(e->known);
}

void known_mark_new(dw_engine *e) {
  e->known->changed = true;
}

bool known_save_new(dw_engine *e) {
  if (known_nodes_save(e->env, e->dir, &e->known->list)) return false;
  e->known->changed = false;
  return true;
}

bool known_first_save_pending(dw_engine *e) {
  pthread_mutex_lock(&e->known->mu);
  const bool pending = e->known->changed && !e->known->saved_ns;
  pthread_mutex_unlock(&e->known->mu);
  return pending;
}

static int load_roster(dw_engine *e) {
  uint8_t *bytes = NULL;
  size_t n = 0;
  bool exists = false;
  char *path = path_join(e->dir, ROSTER_FILE);
  int rc = path ? e->env->ops->exists(e->env, path, &exists) : DW_NO_MEMORY;
  if (rc == DW_OK && exists) rc = env_read_file(e->env, path, ROSTER_MAX_BYTES, &bytes, &n);
  if (rc == DW_OK && exists) rc = roster_decode(bytes, n, &e->known->roster);
  if (rc && rc != DW_NO_MEMORY)
    engine_log(e, DW_LOG_WARN, "cannot read %s, so erasures may not wait for nodes that have left: %s", path,
               dw_last_error());
  free(bytes);
  free(path);
  return rc == DW_NO_MEMORY ? rc : DW_OK;
}

int known_open(dw_engine *e) {
  struct known *k = e->known;
  int rc = known_nodes_load(e->env, e->dir, &k->list);
  if (rc == DW_NO_MEMORY) return rc; /* the file itself may be valid */
  if ((rc && !k->changed) || k->list.unsure) k->unsure_ns = engine_now_ns(e);
  if (rc && rc != DW_NOT_FOUND)
    engine_log(e, DW_LOG_WARN, "cannot read the list of known nodes; nodes will be added again as they reconnect: %s",
               dw_last_error());
  return load_roster(e);
}

/* Requires k->mu. */
static void set_in_roster(dw_engine *e, uint64_t node_id, const char *address, bool forgotten, uint64_t wall_ns) {
  struct known *k = e->known;
  if (roster_set(&k->roster, node_id, address, forgotten, wall_ns)) k->changed = k->roster_changed = true;
}

/* Moves a node from the list to the roster. Requires k->mu. */
static void unlist(dw_engine *e, const struct known_node *n, bool forgotten) {
  const uint64_t wall_ns = forgotten ? greatest(e->env->ops->wall_ns(e->env), n->seen_wall_ns + 1) : n->seen_wall_ns;
  set_in_roster(e, n->node_id, n->address, forgotten, wall_ns);
  known_nodes_forget(&e->known->list, n->node_id);
  e->known->changed = true;
}

/* Returns the node's entry, updated as seen now. A new incarnation of a node id inherits the entry's roles. Requires
 * k->mu. */
static struct known_node *record_seen(dw_engine *e, uint64_t node_id, const struct hash128 *incarnation) {
  struct known *k = e->known;
  if (!known_nodes_find(&k->list, node_id)) k->changed = true;
  if (roster_find(&k->roster, node_id)) set_in_roster(e, node_id, NULL, false, e->env->ops->wall_ns(e->env));
  struct known_node *n = known_nodes_put(&k->list, node_id);
  if (incarnation && !hash128_zero(incarnation) && !hash128_eq(&n->incarnation, incarnation)) {
    n->incarnation = *incarnation;
    k->changed = true;
  }
  n->seen_wall_ns = e->env->ops->wall_ns(e->env);
  k->moved = true;
  return n;
}

/* Releases k->mu, and wakes the maintenance job if the list must be saved. */
static void unlock_and_wake(dw_engine *e) {
  const bool changed = e->known->changed;
  pthread_mutex_unlock(&e->known->mu);
  if (changed) stir(e);
}

static void set_address(struct known_node *n, const char *address) {
  snprintf(n->address, sizeof n->address, "%s", address ? address : "");
}

void engine_known_follower(dw_engine *e, uint64_t node_id, const struct hash128 *incarnation, const char *address) {
  struct known *k = e->known;
  if (!node_id) return;
  pthread_mutex_lock(&k->mu);
  struct known_node *n = record_seen(e, node_id, incarnation);
  k->changed |= !n->follower;
  n->follower = true;
  if (!n->peer) set_address(n, address);
  unlock_and_wake(e);
}

void known_follower_listens(dw_engine *e, uint64_t node_id, const char *address) {
  pthread_mutex_lock(&e->known->mu);
  struct known_node *n = known_nodes_find(&e->known->list, node_id);
  if (n) snprintf(n->listen, sizeof n->listen, "%s", address);
  pthread_mutex_unlock(&e->known->mu);
}

void engine_known_peer(dw_engine *e, uint64_t node_id, const struct hash128 *incarnation, const char *address) {
  struct known *k = e->known;
  if (!node_id) return;
  pthread_mutex_lock(&k->mu);
  struct known_node *n = record_seen(e, node_id, incarnation);
  k->changed |= !n->peer || strncmp(n->address, address, sizeof n->address - 1) != 0;
  n->peer = true;
  set_address(n, address);
  unlock_and_wake(e);
}

void engine_known_member(dw_engine *e, uint64_t node_id, const char *address) {
  struct known *k = e->known;
  if (!node_id || node_id == e->node.node_id) return;
  pthread_mutex_lock(&k->mu);
  struct known_node *n = record_seen(e, node_id, NULL);
  k->changed |= !n->member;
  n->member = true;
  if (!n->peer && !n->follower) set_address(n, address);
  unlock_and_wake(e);
}

void engine_known_applied(dw_engine *e, uint64_t node_id, dw_lsn applied) {
  struct known *k = e->known;
  pthread_mutex_lock(&k->mu);
  struct known_node *n = known_nodes_find(&k->list, node_id);
  if (n) {
    n->applied_lsn = applied;
    n->seen_wall_ns = e->env->ops->wall_ns(e->env);
    k->moved = true;
  }
  pthread_mutex_unlock(&k->mu);
}

void engine_known_reads(dw_engine *e, uint64_t node_id, uint8_t reads, uint8_t all_read) {
  struct known *k = e->known;
  pthread_mutex_lock(&k->mu);
  struct known_node *n = known_nodes_find(&k->list, node_id);
  if (n && (n->reads != reads || n->all_read != all_read)) {
    n->reads = reads;
    n->all_read = all_read;
    k->changed = true;
  }
  unlock_and_wake(e);
}

void engine_known_features(dw_engine *e, uint64_t node_id, uint32_t features, uint32_t shared) {
  struct known *k = e->known;
  pthread_mutex_lock(&k->mu);
  struct known_node *n = known_nodes_find(&k->list, node_id);
  if (n && (n->features != features || n->shared_features != shared)) {
    n->features = features;
    n->shared_features = shared;
    k->changed = true;
  }
  unlock_and_wake(e);
}

size_t engine_known_expected(dw_engine *e, struct known_node *out, size_t cap) {
  struct known *k = e->known;
  const uint64_t now = e->env->ops->wall_ns(e->env);
  size_t n = 0;
  pthread_mutex_lock(&k->mu);
  for (uint32_t i = 0; i < k->list.count && n < cap; i++)
    if (known_node_expected(&k->list.node[i], now, e->tuned.retain_ms, engine_clustered(e))) out[n++] = k->list.node[i];
  pthread_mutex_unlock(&k->mu);
  return n;
}

int engine_known_forget(dw_engine *e, uint64_t node_id) {
  struct known *k = e->known;
  int rc = DW_OK;
  pthread_mutex_lock(&k->mu);
  const struct known_node *n = known_nodes_find(&k->list, node_id);
  const struct roster_node *left = roster_find(&k->roster, node_id);
  if (!n && left && !left->forgotten)
    set_in_roster(e, node_id, NULL, true, e->env->ops->wall_ns(e->env));
  else if (!n)
    rc = dw_fail_reason(
        dw_fail(DW_NOT_FOUND, "cannot forget the node: no follower %llu is known here", (unsigned long long)node_id),
        REASON_UNKNOWN_NODE);
  else if (n->peer && engine_voters(e))
    rc = dw_fail(DW_INVALID, "cannot forget node %llu: it is a member (%s). Remove it with 'dabbawal member remove'",
                 (unsigned long long)node_id, n->address);
  else if (n->peer && e->opt.peers)
    rc = dw_fail(DW_INVALID,
                 "cannot forget node %llu: it is listed in --peers (%s). Remove it from --peers on all nodes",
                 (unsigned long long)node_id, n->address);
  else
    unlist(e, n, true);
  unlock_and_wake(e);
  return rc;
}

bool engine_known_forget_if(dw_engine *e, bool (*gone)(void *arg, const struct known_node *), void *arg) {
  struct known *k = e->known;
  pthread_mutex_lock(&k->mu);
  const uint32_t before = k->list.count;
  for (uint32_t i = before; i-- > 0;)
    if (gone(arg, &k->list.node[i])) unlist(e, &k->list.node[i], true);
  for (const struct roster_node *n = k->roster.node; n < k->roster.node + k->roster.count; n++)
    if (!n->forgotten && !known_nodes_find(&k->list, n->id) && gone(arg, &(struct known_node){.node_id = n->id}))
      set_in_roster(e, n->id, NULL, true, e->env->ops->wall_ns(e->env));
  const bool forgot = k->list.count != before;
  unlock_and_wake(e);
  return forgot;
}

bool engine_known_settings(dw_engine *e, uint64_t node_id, const struct node_settings *s, bool only) {
  struct known *k = e->known;
  bool holds = true;
  pthread_mutex_lock(&k->mu);
  struct known_node *n = known_nodes_find(&k->list, node_id);
  if (n && n->peer && s->mode) {
    struct node_settings next = *s;
    if (!only) node_settings_join(&next, &n->settings);
    holds = node_settings_eq(&next, s);
    k->changed |= !node_settings_eq(&next, &n->settings);
    n->settings = next;
  }
  unlock_and_wake(e);
  return holds;
}

void engine_known_careful(dw_engine *e, struct node_settings *all) {
  struct known *k = e->known;
  pthread_mutex_lock(&k->mu);
  for (uint32_t i = 0; i < k->list.count; i++)
    if (k->list.node[i].peer) node_settings_join(all, &k->list.node[i].settings);
  pthread_mutex_unlock(&k->mu);
}

static void drop(dw_engine *e, uint64_t node_id, bool follower, bool peer) {
  struct known *k = e->known;
  pthread_mutex_lock(&k->mu);
  struct known_node *n = known_nodes_find(&k->list, node_id);
  if (n && ((follower && n->follower) || (peer && n->peer))) {
    n->follower &= !follower;
    n->peer &= !peer;
    if (!n->follower && !n->peer && !n->member) unlist(e, n, false);
    k->changed = true;
  }
  unlock_and_wake(e);
}

void engine_known_no_follower(dw_engine *e, uint64_t node_id) {
  drop(e, node_id, true, false);
}

void engine_known_no_peer(dw_engine *e, uint64_t node_id) {
  drop(e, node_id, false, true);
}

void known_drop(dw_engine *e, uint64_t node_id) {
  pthread_mutex_lock(&e->known->mu);
  const struct known_node *n = known_nodes_find(&e->known->list, node_id);
  if (n) unlist(e, n, false);
  unlock_and_wake(e);
}

static void copy_roster(dw_engine *e, bool all_peers, struct roster *out) {
  struct known *k = e->known;
  pthread_mutex_lock(&k->mu);
  *out = k->roster;
  for (const struct known_node *n = k->list.node; n < k->list.node + k->list.count; n++) {
    if (!all_peers && !n->follower && !n->member) continue;
    struct roster_node seen = {.id = n->node_id, .wall_ns = n->seen_wall_ns};
    memcpy(seen.address, n->address, sizeof seen.address);
    (void)roster_add(out, &seen);
  }
  pthread_mutex_unlock(&k->mu);
}

void known_roster(dw_engine *e, struct roster *out) {
  copy_roster(e, true, out);
}

void known_roster_with_data(dw_engine *e, struct roster *out) {
  copy_roster(e, false, out);
}

bool known_roster_may_differ(dw_engine *e, uint64_t *version) {
  struct known *k = e->known;
  pthread_mutex_lock(&k->mu);
  const bool differs = k->changed || k->version != *version;
  *version = k->version;
  pthread_mutex_unlock(&k->mu);
  return differs;
}

void known_roster_inherit(dw_engine *e, const struct roster_node *n) {
  struct known *k = e->known;
  if (!n->id || n->id == e->node.node_id) return;
  pthread_mutex_lock(&k->mu);
  const bool added = !known_nodes_find(&k->list, n->id) && !roster_find(&k->roster, n->id) && roster_add(&k->roster, n);
  if (added) k->changed = k->roster_changed = true;
  pthread_mutex_unlock(&k->mu);
  if (added) stir(e);
}

void known_roster_set(dw_engine *e, uint64_t node_id, const char *address, bool forgotten) {
  if (!node_id || node_id == e->node.node_id) return;
  pthread_mutex_lock(&e->known->mu);
  set_in_roster(e, node_id, address, forgotten, e->env->ops->wall_ns(e->env));
  unlock_and_wake(e);
}

/* The result need not be saved, because the caller has a durable copy. */
void known_roster_import(dw_engine *e, const struct roster *from) {
  pthread_mutex_lock(&e->known->mu);
  for (const struct roster_node *n = from->node; n < from->node + from->count; n++)
    if (n->id != e->node.node_id) e->known->version += roster_add(&e->known->roster, n);
  pthread_mutex_unlock(&e->known->mu);
}

void engine_known_count(dw_engine *e, uint32_t *followers, uint32_t *peers) {
  struct known *k = e->known;
  uint32_t f = 0, p = 0;
  pthread_mutex_lock(&k->mu);
  for (uint32_t i = 0; i < k->list.count; i++) {
    f += k->list.node[i].follower;
    p += k->list.node[i].peer;
  }
  pthread_mutex_unlock(&k->mu);
  if (followers) *followers = f;
  if (peers) *peers = p;
}

void engine_known_nodes(dw_engine *e, struct known_nodes *out) {
  pthread_mutex_lock(&e->known->mu);
  *out = e->known->list;
  pthread_mutex_unlock(&e->known->mu);
}

/* A directory written by an older release may have disconnected followers that are not listed. A follower that stays
 * away for longer than the retention time no longer needs the log, so after that time the list is saved as complete. */
bool known_followers(dw_engine *e) {
  struct known *k = e->known;
  bool any = false;
  pthread_mutex_lock(&k->mu);
  for (uint32_t i = 0; i < k->list.count && !any; i++) any = k->list.node[i].follower;
  if (k->unsure_ns && engine_now_ns(e) - k->unsure_ns >= e->tuned.retain_ms * 1000000ull) {
    k->unsure_ns = 0;
    k->changed = true;
  }
  any |= k->unsure_ns != 0;
  pthread_mutex_unlock(&k->mu);
  return any;
}

static void check_support(dw_engine *e, uint32_t feature, bool finish, struct upgrade_decision *out) {
  struct known *k = e->known;
  const bool unsure = e->opt.listen && known_followers(e);
  struct buf members = {0};
  const bool members_unknown = quorum_peer_addresses(e, &members) != DW_OK;
  struct upgrade_input q = {.format = feature ? WAL_BLOCK_FEATURED : UPGRADE_FORMAT,
                            .feature = feature,
                            .finish = finish,
                            .peers = members.len && !members_unknown ? (const char *)members.data : e->opt.peers,
                            .listen = e->opt.listen,
                            .known = &k->list,
                            .wall_ns = e->env->ops->wall_ns(e->env),
                            .retain_ms = e->tuned.retain_ms};
  pthread_mutex_lock(&k->mu);
  q.unsure = (unsure && k->unsure_ns) || members_unknown;
  upgrade_evaluate(&q, out);
  pthread_mutex_unlock(&k->mu);
  buf_free(&members);
}

void known_check_upgrade(dw_engine *e, bool finish, struct upgrade_decision *out) {
  check_support(e, 0, finish, out);
}

void known_check_feature(dw_engine *e, uint32_t feature, struct upgrade_decision *out) {
  check_support(e, feature, false, out);
}

static bool due(const struct known *k, uint64_t now_ns) {
  if (!k->changed && !k->moved) return false;
  return !k->saved_ns || now_ns - k->saved_ns >= (k->changed ? SAVE_NS : SAVE_TIMES_NS);
}

bool known_unsaved(dw_engine *e) {
  pthread_mutex_lock(&e->known->mu);
  const bool changed = e->known->changed;
  pthread_mutex_unlock(&e->known->mu);
  return changed;
}

static void save_if_due(dw_engine *e, bool at_once) {
  struct known *k = e->known;
  uint64_t now = engine_now_ns(e);
  pthread_mutex_lock(&k->mu);
  bool save = at_once ? k->changed || k->moved : due(k, now);
  struct known_nodes *copy = save ? malloc(sizeof *copy) : NULL;
  struct buf roster = {0};
  int rc = copy && k->roster_changed ? roster_encode(&k->roster, &roster) : DW_OK;
  if (copy) {
    *copy = k->list;
    copy->unsure = k->unsure_ns != 0;
    k->version += k->changed;
    k->changed = k->moved = k->roster_changed = false;
    k->saved_ns = now;
  }
  pthread_mutex_unlock(&k->mu);
  if (!copy) return;
  /* The roster comes first, so that a crash leaves a node in at least one of the files. */
  if (rc == DW_OK && roster.len) rc = env_write_file_atomic(e->env, e->dir, ROSTER_FILE, roster.data, roster.len);
  const bool roster_saved = rc == DW_OK;
  if (rc == DW_OK) rc = known_nodes_save(e->env, e->dir, copy);
  buf_free(&roster);
  free(copy);
  if (rc) {
    char why[300];
    dw_error_copy(why, sizeof why);
    if (!k->failed) engine_log(e, DW_LOG_WARN, "cannot save the list of known nodes; will retry: %s", why);
    pthread_mutex_lock(&k->mu);
    k->changed = true;
    k->roster_changed |= !roster_saved;
    pthread_mutex_unlock(&k->mu);
  }
  k->failed = rc != DW_OK;
}

void known_save(dw_engine *e, bool at_once) {
  pthread_mutex_lock(&e->known->saving);
  save_if_due(e, at_once);
  pthread_mutex_unlock(&e->known->saving);
}
