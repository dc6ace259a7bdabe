/* WATCH. Each key is stored with the read position at which it was first watched. Any later write to the key counts
 * as a change. So does the key's expiry, even before the delete is logged. EXEC checks for changes in log order
 * (key_command.c). */
#include "replication/server/resp/commands/watch.h"

#include <stdlib.h>

#include "engine/core/engine.h"
#include "engine/store/memory/treap.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/reads/large_read.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

void watches_clear(struct watches *w) {
  buf_free(&w->keys);
  treap_unref(w->index);
  *w = (struct watches){0};
}

void watches_refuse(struct watches *w) {
  watches_clear(w);
  w->refused = true;
}

static int add_key(struct watches *w, const dw_point *at, uint8_t ns, const uint8_t *key, size_t klen) {
  const size_t begin = w->keys.len;
  uint8_t head[WATCH_HEAD_BYTES];
  put_u64(head, at->epoch);
  put_u64(head + 8, at->lsn);
  put_u32(head + 16, (uint32_t)klen);
  head[WATCH_HEAD_BYTES - 1] = ns;
  int rc = klen > WATCHED_MAX ? DW_INVALID : buf_append(&w->keys, head, sizeof head);
  if (rc == DW_OK) rc = buf_append(&w->keys, key, klen);
  const uint8_t *name = rc ? NULL : w->keys.data + begin + WATCH_HEAD_BYTES - 1;
  if (name && treap_find(w->index, name, 1 + klen)) {
    w->keys.len = begin;
    return DW_OK;
  }
  if (rc == DW_INVALID || w->keys.len > WATCHED_MAX)
    return dw_fail(DW_INVALID,
                   "too many watched keys: a connection can watch at most %u bytes, and each key counts as its length "
                   "plus %u bytes",
                   WATCHED_MAX, WATCH_HEAD_BYTES);
  return rc ? rc : treap_put(&w->index, name, (uint32_t)(1 + klen), NULL, 0);
}

/* Looks up the keys that one WATCH has added, to find their expiry times. If a value is large or not in memory, a
 * worker thread does the lookup while the connection waits. */
struct lookup {
  struct work w;
  uint8_t *keys;
  size_t bytes, count;
  unsigned db;
  uint64_t expires_ms;
};

static int look_at_point(struct engine_point *point, void *arg) {
  struct lookup *k = arg;
  struct key_command e = {.db = k->db, .point = point};
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && at < k->bytes;) {
    uint8_t *entry = k->keys + at;
    const uint32_t klen = get_u32(entry + 16);
    rc = key_exists(&e, entry + WATCH_HEAD_BYTES, klen);
    entry[WATCH_HEAD_BYTES - 1] = (uint8_t)(database_ns(k->db) | (rc == DW_NOT_FOUND ? WATCH_WAS_MISSING : 0));
    if (rc == DW_NOT_FOUND || rc == DW_INVALID) rc = DW_OK; /* EXEC reports invalid keys */
    at += WATCH_HEAD_BYTES + klen;
  }
  k->expires_ms = e.holds_ms;
  key_command_end(&e);
  return rc;
}

static bool lookup_run(struct work *w) {
  struct lookup *k = (struct lookup *)w;
  if (engine_at_point(w->e, NULL, k->count, look_at_point, k)) k->expires_ms = 1; /* unreadable counts as changed */
  return false;
}

static void lookup_after(struct work *w) {
  struct lookup *k = (struct lookup *)w;
  struct watches *all = &w->c->txn.watches;
  all->expires_ms = earlier_expiry(all->expires_ms, k->expires_ms);
  resp_simple(&w->c->output.buf, "OK");
  free(k);
}

/* Sends the reply to WATCH, or starts a worker that does. If it returns an error, the caller must reply. */
static int look_up_keys(struct conn *c, const struct cmd *cmd, size_t from) {
  const struct buf *keys = &c->txn.watches.keys;
  struct lookup *k = malloc(sizeof *k);
  if (!k) return dw_fail_nomem(sizeof *k);
  *k = (struct lookup){.w = {.c = c, .e = c->s->e, .run = lookup_run, .after = lookup_after, .reads = true},
                       .keys = keys->data + from,
                       .bytes = keys->len - from,
                       .count = cmd->argc - 1,
                       .db = c->db};
  memory_reads_begin(c->prefetch.set);
  const bool done =
      !any_large(c, cmd, cmd->argc - 1) && engine_at_point(c->s->e, NULL, k->count, look_at_point, k) == DW_OK;
  memory_reads_end();
  if (done)
    lookup_after(&k->w);
  else
    work_start(c, &k->w);
  return DW_OK;
}

enum handled cmd_watch(struct conn *c, const struct cmd *cmd) {
  if (c->txn.open) return conn_error(c, "ERR WATCH inside MULTI is not allowed");
  if (engine_format(c->s->e) >= 2 && cold_keys_before(c, cmd)) return HANDLE_LATER;
  const dw_point at = engine_read_point(c->s->e);
  const size_t before = c->txn.watches.keys.len;
  int rc = server_role(c->s) == DW_PRIMARY ? DW_OK : DW_READ_ONLY; /* only the primary knows what is logged */
  for (size_t i = 1; rc == DW_OK && i < cmd->argc; i++)
    rc = add_key(&c->txn.watches, &at, database_ns(c->db), cmd->argv[i], cmd->argl[i]);
  if (rc == DW_OK && engine_format(c->s->e) < 2) return reply_ok(c, cmd); /* no key has an expiry time */
  if (rc == DW_OK) rc = look_up_keys(c, cmd, before);
  if (rc) {
    reply_rc(c, rc, dw_error());
    watches_refuse(&c->txn.watches);
  }
  return HANDLED;
}
