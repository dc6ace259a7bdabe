/* The part of tracking.h that all threads share: the table, its limits and the inboxes. */
#include <stdlib.h>

#include "engine/apply/apply_listeners.h"
#include "engine/collections/changes.h"
#include "engine/commit/submit/probe_write.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/tracker.h"
#include "replication/server/resp/server_state.h"

#define INBOX_BYTES (4u << 20)

struct tracking *tracking_create(struct resp_server *s) {
  struct tracking *all = calloc(1, sizeof *all);
  if (!all) return NULL;
  all->s = s;
  pthread_mutex_init(&all->mu, NULL);
  tracking_table_init(&all->table);
  for (unsigned i = 0; i < RESP_MAX_THREADS; i++) TAILQ_INIT(&all->loops[i].woken);
  return all;
}

void tracking_free(struct tracking *all) {
  if (all) pthread_mutex_destroy(&all->mu);
  free(all);
}

static size_t table_bytes(const struct tracking *all) {
  return all->table.bytes[INTEREST_KEY] + all->table.bytes[INTEREST_PREFIX];
}

/* The table may use this much of --client-memory. Its prefixes, and the inboxes, may each use half as much. */
static size_t table_limit(const struct tracking *all) {
  return all->s->memory.limit / 4;
}

void tracking_lock(struct tracking *all) {
  pthread_mutex_lock(&all->mu);
}

void tracking_unlock(struct tracking *all) {
  budget_update(&all->s->memory, &all->held, table_bytes(all) + all->inbox_bytes);
  pthread_mutex_unlock(&all->mu);
}

struct tracking_counts tracking_counts(struct tracking *all) {
  tracking_lock(all);
  const struct tracking_counts counts = {.clients = all->clients,
                                         .keys = all->table.names[INTEREST_KEY],
                                         .items = all->table.interests[INTEREST_KEY],
                                         .prefixes = all->table.names[INTEREST_PREFIX],
                                         .bytes = table_bytes(all) + all->inbox_bytes};
  tracking_unlock(all);
  return counts;
}

/* ---- trackers -------------------------------------------------------------------------------------- */

struct tracker *tracker_of(struct conn *c) {
  struct tracker *t = c->tracker;
  if (t || !(t = malloc(sizeof *t))) return t;
  *t = (struct tracker){.all = c->s->tracking, .loop = c->l->index, .c = c, .refs = 1};
  c->tracker = t;
  return t;
}

void tracker_unref(struct tracker *t) {
  if (t && !--t->refs) free(t);
}

void tracker_release(struct tracker *t) {
  if (!t) return;
  struct tracking *all = t->all;
  tracking_lock(all);
  tracker_unref(t);
  tracking_unlock(all);
}

long long tracker_redirect(struct tracker *t) {
  if (!t) return -1;
  tracking_lock(t->all);
  const long long id = t->mode ? (long long)t->target_id : -1;
  tracking_unlock(t->all);
  return id;
}

/* ---- inboxes --------------------------------------------------------------------------------------- */

void tracker_set_woken(struct tracker *t, bool woken) {
  struct tracking_loop *l = &t->all->loops[t->loop];
  if (t->woken == woken) return;
  t->woken = woken;
  if (woken) {
    TAILQ_INSERT_TAIL(&l->woken, t, in_woken);
    l->woken_count++;
  } else {
    TAILQ_REMOVE(&l->woken, t, in_woken);
    l->woken_count--;
  }
}

static void wake(struct tracker *t) {
  if (t->pending) return;
  t->pending = true;
  tracker_set_woken(t, true);
  uv_async_send(&t->c->l->wake);
}

struct invalidations inbox_take(struct tracker *t, struct invalidations *inbox) {
  const struct invalidations taken = *inbox;
  t->all->inbox_bytes -= taken.list.cap;
  *inbox = (struct invalidations){0};
  return taken;
}

void inbox_add_all_keys(struct tracker *t, struct invalidations *inbox) {
  struct invalidations replaced = inbox_take(t, inbox);
  buf_free(&replaced.list);
  inbox->all_keys = true;
  wake(t);
}

void inbox_add_key(struct tracker *t, struct invalidations *inbox, struct invalidation head, const uint8_t *key) {
  struct tracking *all = t->all;
  struct buf *list = &inbox->list;
  const size_t n = sizeof head + head.key_n, old_cap = list->cap;
  const bool allocated = list->len + n <= INBOX_BYTES && buf_reserve(list, n) == DW_OK;
  all->inbox_bytes += list->cap - old_cap;
  if (!allocated || all->inbox_bytes > table_limit(all) / 2) {
    inbox_add_all_keys(t, inbox);
    return;
  }
  memcpy(list->data + list->len, &head, sizeof head);
  memcpy(list->data + list->len + sizeof head, key, head.key_n);
  list->len += n;
  wake(t);
}

/* ---- the table ------------------------------------------------------------------------------------- */

static void tell(void *lsn, struct table_client *client, struct slice key, uint32_t group) {
  struct tracker *t = (struct tracker *)client;
  if (t->mode) inbox_add_key(t, &t->own, (struct invalidation){*(dw_lsn *)lsn, group, (uint32_t)key.n}, key.data);
}

static void enforce_limits(struct tracking *all) {
  const uint64_t max_keys = all->s->opt.tracking_max_keys;
  dw_lsn no_commit = 0;
  while ((max_keys && all->table.names[INTEREST_KEY] > max_keys) || table_bytes(all) > table_limit(all))
    if (!tracking_table_evict(&all->table, tell, &no_commit)) break;
}

void tracking_limits_changed(struct tracking *all) {
  tracking_lock(all);
  enforce_limits(all);
  tracking_unlock(all);
}

bool tracker_add_prefix(struct tracker *t, struct slice prefix) {
  struct tracking *all = t->all;
  if (all->table.bytes[INTEREST_PREFIX] + TRACKING_OVERHEAD_BYTES + prefix.n > table_limit(all) / 2) return false;
  const bool added = tracking_table_add(&all->table, &t->entry, INTEREST_PREFIX, prefix);
  enforce_limits(all);
  return added;
}

/* The commands that a script calls come here one by one. An empty or oversized key can never exist. */
void tracker_add_keys(struct tracker *t, const struct cmd *cmd, const struct cmd_spec *spec) {
  if (!t || (spec->flags & (CMD_READ | CMD_SCRIPT)) != CMD_READ) return;
  const struct key_range keys = command_keys(cmd, spec, subcommand_of(cmd, spec));
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) {
    if (!cmd->argl[i] || cmd->argl[i] > DW_MAX_KEY_BYTES) continue;
    tracking_lock(t->all);
    if (t->mode &&
        !tracking_table_add(&t->all->table, &t->entry, INTEREST_KEY, (struct slice){cmd->argv[i], cmd->argl[i]}))
      inbox_add_all_keys(t, &t->own);
    enforce_limits(t->all);
    tracking_unlock(t->all);
  }
}

static void invalidate_all(struct tracking *all) {
  for (struct tracker *t = LIST_FIRST(&all->active); t; t = LIST_NEXT(t, in_active)) {
    while (tracking_table_remove_any(&all->table, &t->entry, INTEREST_KEY)) continue;
    inbox_add_all_keys(t, &t->own);
  }
}

void tracking_invalidate_all(struct tracking *all) {
  tracking_lock(all);
  invalidate_all(all);
  tracking_unlock(all);
}

/* The mutex is held for the whole commit, so a client gets all of its invalidations together. */
void tracking_applied(struct tracking *all, const struct applied_commit *applied) {
  if (!all->clients) return;
  struct change_reader r = changes_begin(applied->tag, applied->commit.body, applied->commit.body_bytes);
  struct change c;
  dw_lsn lsn = applied->lsn;
  int rc;
  tracking_lock(all);
  while ((rc = changes_next(&r, &c)) == DW_OK && c.kind != CHANGE_RANGE) {
    if (c.kind == CHANGE_INTERNAL || probe_write_is_key(c.key.data, c.key.n)) continue;
    if (c.kind == CHANGE_COLLECTION && c.old_ns) tracking_table_key_changed(&all->table, c.old_key, tell, &lsn);
    tracking_table_key_changed(&all->table, c.key, tell, &lsn);
  }
  if (rc != DW_NOT_FOUND) invalidate_all(all); /* a range was deleted, or the commit cannot be decoded */
  tracking_unlock(all);
}
