/* A connection's open feed, and DW.FEED READ.
 *
 * A READ stays in the connection's input, and is dispatched again after each step:
 *
 *   reserve memory -> a worker fills a batch -> reply
 *         ^                     | nothing to read
 *         +-- engine wakes it <-+ pause, then feed_watch
 *
 * So each step checks the user's permissions, and a waiting reader has no thread and no batch. The worker uses the
 * reader only while the connection is blocked on it. */
#include <stdlib.h>

#include "engine/feed/feed.h"
#include "replication/server/resp/blocking/waiter.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/feed/change_wire.h"
#include "replication/server/resp/feed/feed_commands.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/residency/client_region.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/status.h"

#define BATCH_BYTES (256u << 10)
#define SMALL_BATCH_BYTES (16u << 10) /* within BUDGET_FREE, so readers continue when client memory is used up */

struct feed_reader {
  struct work work;
  uv_timer_t timer; /* during a READ, the pause; between READs, the idle limit. Closing it frees the reader */
  dw_feed *feed;
  dw_bytes prefix;       /* its bytes follow this struct */
  const dw_change *held; /* taken from the feed, but it did not fit into the last batch */
  dw_lsn reported_lsn;   /* of the last position that the client was given */

  /* The current READ */
  struct users *users;
  struct login login; /* the worker's copy */
  enum resp_proto proto;
  size_t max_changes, max_bytes;

  /* The worker's result, valid while `filled` is set */
  bool filled;
  bool denied; /* the user may no longer read at all, and changes may have been skipped since */
  struct buf batch;
  size_t count;
  int rc;
  struct dw_message why;
};

/* ---- on the worker --------------------------------------------------------------------------------- */

/* Refreshes the login for each key, so that no commit after a change of permissions is read with the old ones. */
static bool may_read(void *arg, unsigned database, const void *key, size_t klen) {
  struct feed_reader *r = arg;
  (void)database;
  r->denied = r->denied || !users_allow(r->users, &r->login, PERM_READ);
  return !r->denied && (!r->login.user || user_may_key(user_is(r->login.user), PERM_READ, key, klen));
}

static bool changes_permission(void *arg, const void *key, size_t klen) {
  struct feed_reader *r = arg;
  (void)users_allow(r->users, &r->login, PERM_READ); /* the commit may have given the connection its first user */
  const char *name = login_name(&r->login), *bytes = key;
  return klen == 1 + strlen(name) && bytes[0] == KEY_READS_CHANGED && memcmp(bytes + 1, name, klen - 1) == 0;
}

/* The feed has checked the key, but that may have been during an earlier READ. */
static bool is_visible(struct feed_reader *r, const dw_change *c) {
  if (c->kind == DW_CHANGE_DELETE_RANGE || c->kind >= DW_CHANGE_COMMIT) return true;
  return may_read(r, c->database, c->key.data, c->key.size);
}

static bool fill_batch(struct work *w) {
  struct feed_reader *r = (struct feed_reader *)w;
  r->rc = DW_OK;
  while (r->count < r->max_changes && !r->denied && !atomic_load(&w->cancel)) {
    const dw_change *c = r->held;
    if (!c && (r->rc = dw_feed_next(r->feed, 0, &c)) != DW_OK) break;
    r->held = c;
    if (is_visible(r, c)) {
      if (r->batch.len + change_wire_bound(c) > r->max_bytes) break;
      if ((r->rc = change_encode(&r->batch, r->proto, c)) != DW_OK) break;
      r->count++;
      if (c->position) r->reported_lsn = c->position->lsn;
    }
    r->held = NULL;
    if (c->kind == DW_CHANGE_PROGRESS) break; /* or a filtered reader could keep the worker indefinitely */
  }
  if (r->rc) r->why = dw_error_keep();
  return false;
}

static void batch_filled(struct work *w) {
  ((struct feed_reader *)w)->filled = true;
}

/* ---- opening and closing --------------------------------------------------------------------------- */

static void free_reader(uv_handle_t *timer) {
  free((char *)timer - offsetof(struct feed_reader, timer));
}

void feed_reader_close(struct conn *c) {
  struct feed_reader *r = c->feed;
  if (!r) return;
  c->feed = NULL;
  dw_feed_close(r->feed);
  buf_free(&r->batch);
  uv_close((uv_handle_t *)&r->timer, free_reader);
}

/* An open snapshot keeps the store from freeing space, so a client that has stopped reading must not keep it. */
static void on_idle(uv_timer_t *t) {
  feed_reader_close(t->data);
}

static void start_idle_timer(struct conn *c) {
  uv_timer_start(&c->feed->timer, on_idle, c->s->opt.feed_idle_ms, 0);
}

void feed_reader_attach(struct conn *c, dw_feed *feed, dw_bytes prefix) {
  struct feed_reader *r = calloc(1, sizeof *r + prefix.size);
  if (!r) {
    dw_feed_close(feed);
    conn_error(c, "OOM out of memory; the feed was not opened");
    return;
  }
  r->feed = feed;
  r->prefix = (dw_bytes){prefix.size ? memcpy(r + 1, prefix.data, prefix.size) : NULL, prefix.size};
  r->users = c->s->opt.users;
  feed_set_permission(feed, may_read, changes_permission, r);
  uv_timer_init(&c->l->uv, &r->timer);
  r->timer.data = c;
  c->feed = r;
  start_idle_timer(c);

  dw_position position;
  char text[DW_POSITION_BYTES];
  if (dw_feed_position(feed, &position) != DW_OK) {
    resp_nil(&c->output.buf, c->proto);
    return;
  }
  r->reported_lsn = position.lsn;
  resp_bulk_str(&c->output.buf, dw_position_format(&position, text));
}

/* ---- READ ------------------------------------------------------------------------------------------ */

/* A batch is left over if the READ was refused after the worker had filled it. The feed is then closed, because the
 * next READ would skip those changes. */
static void read_ended(struct conn *c) {
  struct feed_reader *r = c->feed;
  feed_unwatch(r->feed);
  login_end(&r->login);
  c->memory.for_worker = 0;
  if (r->count || r->denied) {
    feed_reader_close(c);
    return;
  }
  r->filled = false;
  buf_free(&r->batch);
  start_idle_timer(c);
}

static enum handled start_batch(struct conn *c, struct feed_reader *r) {
  const size_t next = r->held ? change_wire_bound(r->held) : 0;
  int rc = memory_reserve_for_worker(c, next > BATCH_BYTES ? next : BATCH_BYTES);
  if (rc) rc = memory_reserve_for_worker(c, next > SMALL_BATCH_BYTES ? next : SMALL_BATCH_BYTES);
  if (memory_later(c, rc)) return HANDLE_LATER;
  if (rc) {
    reply_rc(c, rc, dw_error());
    return HANDLED;
  }
  r->max_bytes = c->memory.for_worker;
  r->work = (struct work){.run = fill_batch, .after = batch_filled, .feeds = true};
  work_start(c, &r->work);
  return HANDLE_LATER;
}

static void on_commit(void *waiter) {
  waiter_notify(waiter);
}

static void on_pause_over(uv_timer_t *t) {
  struct conn *c = t->data;
  if (!feed_watch(c->feed->feed, on_commit, c->blocking.waiter)) waiter_notify(c->blocking.waiter);
}

static enum handled await_commit(struct conn *c, struct feed_reader *r) {
  c->memory.wait_until_ns = 0;
  waiter_block(c->blocking.waiter);
  uv_timer_start(&r->timer, on_pause_over, feed_pause_ms(r->feed), 0);
  return HANDLE_LATER;
}

static void reply_failure(struct conn *c, const struct feed_reader *r) {
  dw_dropped d;
  char resume[DW_POSITION_BYTES];
  if (r->rc == DW_DIVERGED && dw_feed_dropped(r->feed, &d) == DW_OK)
    conn_error(c, "DROPPED first=%llu last=%llu exact=%d resume=%s %s", (unsigned long long)d.first,
               (unsigned long long)d.last, d.exact != 0, dw_position_format(&d.resume, resume), r->why.text);
  else if (r->rc == DW_STALE)
    conn_error(c, "BEHIND %s", r->why.text);
  else if (r->rc == DW_NOT_FOUND)
    conn_error(c, "NOFEED the snapshot is complete, and SNAPSHOT-ONLY does not continue with changes");
  else
    reply_rc(c, r->rc, &r->why);
}

/* The feed reports progress only from time to time. A client that stops at the first empty reply needs it now, or the
 * commits that did not match would count as its lag forever. */
static void add_progress(struct feed_reader *r) {
  dw_position at;
  if (dw_feed_position(r->feed, &at) != DW_OK || at.lsn == r->reported_lsn) return;
  if (change_encode(&r->batch, r->proto, &(dw_change){.kind = DW_CHANGE_PROGRESS, .lsn = at.lsn, .position = &at}))
    return;
  r->reported_lsn = at.lsn;
  r->count++;
}

/* If the batch has changes, an error after them is left to the next READ, which meets it again. */
static enum handled use_batch(struct conn *c, struct feed_reader *r, bool blocks) {
  r->filled = false;
  c->memory.for_worker = 0;
  if (!r->count && r->rc == DW_TIMEOUT && (!blocks || c->blocking.wait_state == WAIT_TIMED_OUT)) add_progress(r);
  if (r->denied) {
    conn_error(c, "NOFEED the feed was closed because the user's permissions changed; open it again");
  } else if (r->count) {
    resp_array(&c->output.buf, r->count);
    resp_raw(&c->output.buf, r->batch.data, r->batch.len);
    r->count = 0;
  } else if (r->rc == DW_OK) {
    return start_batch(c, r); /* the next change needs a larger batch */
  } else if (r->rc != DW_TIMEOUT) {
    reply_failure(c, r);
  } else if (!blocks) {
    resp_nil_array(&c->output.buf, c->proto);
  } else if (waiter_is_released(c->blocking.waiter)) {
    waiter_reply(c->blocking.waiter);
  } else {
    return await_commit(c, r);
  }
  return HANDLED;
}

/* *block_ms is -1 without BLOCK. Returns NULL, or the error to send. */
static const char *parse_read(const struct cmd *cmd, long long *count, long long *block_ms) {
  for (size_t i = 2; i < cmd->argc; i += 2) {
    long long *value = cmd_is(cmd, i, "COUNT") ? count : cmd_is(cmd, i, "BLOCK") ? block_ms : NULL;
    if (!value || i + 1 == cmd->argc) return SYNTAX_ERROR;
    if (!cmd_int(cmd, i + 1, value)) return NOT_AN_INTEGER;
    if (value == count && *count < 1) return "ERR COUNT must be at least 1";
    if (*value < 0) return "ERR timeout is negative";
  }
  return NULL;
}

static const char *begin_read(struct conn *c, struct feed_reader *r, long long count, long long block_ms) {
  struct waiter *w = waiter_create(c, false);
  if (!w) return "OOM out of memory; the feed was not read";
  w->ended = read_ended;
  w->request.timeout_ms = block_ms > 0 ? (uint64_t)block_ms : 0;
  r->login = c->access.login;
  user_hold(r->login.user);
  r->proto = c->proto;
  r->max_changes = (size_t)count;
  return NULL;
}

enum handled feed_read_command(struct conn *c, const struct cmd *cmd) {
  struct feed_reader *r = c->feed;
  long long count = INT32_MAX, block_ms = -1;
  const char *error = parse_read(cmd, &count, &block_ms);
  if (!error && !r)
    error = "NOFEED this connection has no open feed, or it was not read for too long. Send DW.FEED OPEN";
  if (!error && !c->blocking.waiter) error = begin_read(c, r, count, block_ms);
  if (error) return conn_error(c, "%s", error);
  if (!client_region_permits(c, "dw.feed|read", r->prefix)) return HANDLED;
  uv_timer_stop(&r->timer);
  feed_unwatch(r->feed);
  return r->filled ? use_batch(c, r, block_ms >= 0) : start_batch(c, r);
}
