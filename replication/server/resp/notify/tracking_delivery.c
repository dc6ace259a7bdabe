/* The part of tracking.h that runs on a connection's loop: when invalidations are sent, which ones, and to whom. */
#include "engine/apply/apply_listeners.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/tracker.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/minmax.h"

#define OUT_OF_DATE_TICKS 30u   /* of watch_ms */
#define REMOVALS_PER_LOCK 1024u /* so that a large cache does not delay commits when its client leaves */
#define MESSAGE_BYTES 64u       /* the most bytes of a message besides its keys */
#define KEY_FRAMING_BYTES 16u

/* ---- on and off ------------------------------------------------------------------------------------ */

void tracking_on(struct conn *c, unsigned mode, struct tracker *target, uint64_t target_id) {
  struct tracker *t = c->tracker;
  const bool was_on = t->mode;
  tracking_lock(t->all);
  tracker_unref(t->target);
  t->target = target;
  t->target_id = target_id;
  t->has_redirected = false;
  t->mode = mode;
  t->entry.keeps_interests = mode & TRACK_NOLOOP;
  if (!was_on) {
    LIST_INSERT_HEAD(&t->all->active, t, in_active);
    t->all->clients++;
  }
  tracking_unlock(t->all);
  t->target_gone = t->caching_command = false;
  if (was_on) return;
  t->user = user_hold(c->access.login.user);
  apply_listeners_demand(c->s->e, 1);
  delivery_watch(c->l);
}

static void discard(struct tracker *t, struct invalidations *inbox) {
  struct invalidations taken = inbox_take(t, inbox);
  buf_free(&taken.list);
}

static void remove_interests(struct tracker *t, enum interest_kind kind) {
  for (bool more = true; more;) {
    tracking_lock(t->all);
    for (unsigned i = 0; more && i < REMOVALS_PER_LOCK; i++)
      more = tracking_table_remove_any(&t->all->table, &t->entry, kind);
    tracking_unlock(t->all);
  }
}

void tracking_off(struct conn *c) {
  struct tracker *t = c->tracker;
  const bool was_on = t->mode;
  if (was_on) {
    tracking_lock(t->all);
    t->mode = 0;
    LIST_REMOVE(t, in_active);
    t->all->clients--;
    discard(t, &t->own);
    tracker_unref(t->target);
    t->target = NULL;
    tracking_unlock(t->all);
    apply_listeners_demand(c->s->e, -1);
    delivery_unwatch(c->l);
  }
  remove_interests(t, INTEREST_KEY);
  remove_interests(t, INTEREST_PREFIX);
  user_release(t->user);
  t->user = NULL;
  t->caching_command = t->target_gone = t->user_changed = t->missed = false;
  buf_free(&t->own_lsns);
}

void tracking_close(struct conn *c) {
  struct tracker *t = c->tracker;
  tracking_off(c);
  tracking_lock(t->all);
  t->c = NULL;
  t->pending = false;
  discard(t, &t->redirected);
  tracker_set_woken(t, false);
  tracking_unlock(t->all);
}

/* ---- choosing the keys ----------------------------------------------------------------------------- */

/* Reads the entry at *at and advances *at. Returns false at the end. */
static bool next_entry(const struct buf *list, size_t *at, struct invalidation *head, struct slice *key) {
  if (*at == list->len) return false;
  memcpy(head, list->data + *at, sizeof *head);
  *key = (struct slice){list->data + *at + sizeof *head, head->key_n};
  *at += sizeof *head + key->n;
  return true;
}

/* Ask in ascending order of LSNs, starting with *at = 0. */
static bool is_own_commit(const struct buf *lsns, size_t *at, dw_lsn lsn) {
  while (*at < lsns->len && get_u64(lsns->data + *at) < lsn) *at += sizeof lsn;
  return *at < lsns->len && get_u64(lsns->data + *at) == lsn;
}

/* Removes the keys of the given commits, and the keys that the user may not read. If the client may have cached one of
 * the latter, it has to drop all keys. */
static void filter(const struct conn *c, struct invalidations *in, const struct buf *own_lsns, bool hidden_is_cached) {
  struct invalidation head;
  struct slice key;
  size_t kept = 0, own_at = 0;
  for (size_t at = 0, from = 0; next_entry(&in->list, &at, &head, &key); from = at) {
    if (is_own_commit(own_lsns, &own_at, head.lsn)) continue;
    if (!auth_may_read_key(c, key.data, key.n)) {
      in->all_keys |= hidden_is_cached;
      continue;
    }
    memmove(in->list.data + kept, in->list.data + from, at - from);
    kept += at - from;
  }
  in->list.len = kept;
}

/* A client with NOLOOP may cache what it has written itself, so its interest ends only with a message. */
static void end_interests(struct tracker *t, const struct buf *list) {
  struct invalidation head;
  struct slice key;
  tracking_lock(t->all);
  for (size_t at = 0; next_entry(list, &at, &head, &key);) tracking_table_remove_key(&t->all->table, &t->entry, key);
  tracking_unlock(t->all);
}

static void note_user(struct conn *c, struct tracker *t) {
  if (!(t->mode & TRACK_BCAST) || t->user == c->access.login.user) return;
  user_release(t->user);
  t->user = user_hold(c->access.login.user);
  t->user_changed = true;
}

/* ---- sending --------------------------------------------------------------------------------------- */

static bool can_receive(const struct conn *c) {
  return c->proto == RESP3 || c->pubsub.subscriber;
}

/* Only invalidations count towards the limit, because replies may be much larger. False: the connection has been
 * closed. */
static bool begin_push(struct conn *c, size_t key_bytes) {
  struct tracker *t = c->tracker;
  const size_t bytes = MESSAGE_BYTES + key_bytes;
  t->unread_bytes = least(t->unread_bytes, c->output.buf.len + c->output.sending) + bytes;
  if (t->unread_bytes <= UNREAD_MAX && delivery_begin_push(c, bytes)) return true;
  delivery_disconnect_slow(c);
  return false;
}

static void end_push(struct conn *c) {
  delivery_end_push(c);
  conn_said(c);
}

static bool begin_message(struct conn *c, size_t key_bytes) {
  if (!begin_push(c, key_bytes)) return false;
  resp_push(&c->output.buf, c->proto, c->proto == RESP3 ? 2 : 3);
  if (c->proto == RESP2) resp_bulk_str(&c->output.buf, "message");
  resp_bulk_str(&c->output.buf, c->proto == RESP3 ? "invalidate" : "__redis__:invalidate");
  return true;
}

/* Sends the message that begins with the entry at *at, and advances *at. With BCAST, it has the consecutive keys that
 * one commit has changed under one prefix. */
static void send_keys(struct conn *c, const struct buf *list, size_t *at) {
  struct invalidation first = {0}, head;
  struct slice key;
  size_t end = *at, count = 1;
  (void)next_entry(list, &end, &first, &key);
  for (size_t ahead = end; first.group && next_entry(list, &ahead, &head, &key); end = ahead, count++)
    if (head.lsn != first.lsn || head.group != first.group) break;
  if (!begin_message(c, end - *at + count * KEY_FRAMING_BYTES)) return;
  resp_array(&c->output.buf, count);
  while (*at < end && next_entry(list, at, &head, &key)) resp_bulk(&c->output.buf, key.data, key.n);
  end_push(c);
}

static void send_all(struct conn *c, struct tracker *t, const struct invalidations *in) {
  if (!can_receive(c)) {
    t->missed |= in->all_keys || in->list.len;
    return;
  }
  if ((in->all_keys || t->missed) && begin_message(c, 0)) {
    resp_nil(&c->output.buf, c->proto);
    end_push(c);
  }
  t->missed = false;
  for (size_t at = 0; at < in->list.len && !c->closing;) send_keys(c, &in->list, &at);
}

/* RESP2 has no way to report this. A router that has given an ID closes its client's connection when it gets an
 * empty push. If the node closed the link instead, that router would resume tracking on a new one. */
static void report_lost_target(struct conn *c, struct tracker *t) {
  t->target_gone = true;
  if (c->proto == RESP2 && c->id < ROUTED_ID_MIN) {
    server_log(c->s, DW_LOG_INFO, "RESP: closed the connection of %s because its CLIENT TRACKING target is gone",
               c->peer);
    conn_drop(c);
  } else if (begin_push(c, 0)) {
    resp_push(&c->output.buf, RESP3, c->proto == RESP3 ? 2 : 0);
    if (c->proto == RESP3) {
      resp_bulk_str(&c->output.buf, "tracking-redir-broken");
      resp_int(&c->output.buf, (long long)t->target_id);
    }
    end_push(c);
  }
}

/* A router's client keeps its ID while its connections to this node come and go. Returns true if the target has changed
 * after it was sent invalidations, which may be lost. */
static bool follow_routed_target(struct conn *c, struct tracker *t) {
  struct tracker *found = NULL, *old = t->target;
  tracking_lock(t->all);
  const bool settled = old && old->c && old->listens;
  tracking_unlock(t->all);
  if (settled || tracker_find_target(c, t->target_id ? t->target_id : c->id, &found)) return false;
  tracking_lock(t->all);
  const bool missed = found != old && t->has_redirected;
  t->target = found;
  tracker_unref(old);
  tracking_unlock(t->all);
  return missed;
}

void tracking_listener_ready(struct conn *c) {
  struct tracking *all = c->s->tracking;
  if (!all || !all->clients) return;
  pthread_mutex_lock(&c->s->clients.mu); /* for the IDs */
  tracking_lock(all);
  for (struct tracker *t = LIST_FIRST(&all->active); t; t = LIST_NEXT(t, in_active)) {
    if ((t->target_id ? t->target_id : t->c->id) != c->id || t->c->access.shown != c->access.shown) continue;
    if (!t->target || t->target == c->tracker) continue;
    t->target->listens = false; /* look for the target again, because a broken connection can still seem open */
    if (t->has_redirected) inbox_add_all_keys(t, &t->own);
  }
  tracking_unlock(all);
  pthread_mutex_unlock(&c->s->clients.mu);
}

/* The replies go to the socket first, although the client may still read the two connections in either order. */
static void redirect(struct conn *c, struct tracker *t, const struct invalidations *in) {
  struct invalidation head;
  struct slice key;
  flush_out(c);
  if (c->closing) return;
  const bool missed = (!t->target || c->routed || t->target_id >= ROUTED_ID_MIN) && follow_routed_target(c, t);
  struct tracker *target = t->target;
  tracking_lock(t->all);
  t->has_redirected = true;
  const bool open = target && target->c;
  if (open && (in->all_keys || missed)) inbox_add_all_keys(target, &target->redirected);
  for (size_t at = 0; open && next_entry(&in->list, &at, &head, &key);)
    inbox_add_key(target, &target->redirected, head, key.data);
  tracking_unlock(t->all);
  if (!open) report_lost_target(c, t);
}

static void deliver_own(struct conn *c, struct tracker *t, struct invalidations *own) {
  note_user(c, t);
  own->all_keys |= t->user_changed;
  t->user_changed = false;
  filter(c, own, &t->own_lsns, !(t->mode & TRACK_BCAST));
  buf_free(&t->own_lsns);
  if (!own->all_keys && !own->list.len) return;
  if ((t->mode & (TRACK_NOLOOP | TRACK_BCAST)) == TRACK_NOLOOP) end_interests(t, &own->list);
  /* The subscription that a router's client needs in RESP2 is on its listener. */
  if ((t->target_id && t->target_id != c->id) || (c->id >= ROUTED_ID_MIN && !can_receive(c)))
    redirect(c, t, own);
  else
    send_all(c, t, own);
}

/* True if a reply may already have been read, or a write may already be committed, that is not in the output buffer
 * yet. A blocking write is the only entry of its queue. */
static bool has_replies_in_progress(const struct conn *c) {
  const struct work *w = c->blocking.work;
  if (c->queue.count) return !waiter_is_blocked(c);
  return c->current.large_read || c->current.large_command || (w && !w->waits && (w->reads || w->writes));
}

void tracking_deliver(struct conn *c) {
  struct tracker *t = c->tracker;
  if (!(t->pending || (t->missed && can_receive(c))) || c->closing) return;
  if (c->quit) return; /* nothing may follow the connection's last reply */
  tracking_lock(t->all);
  if (has_replies_in_progress(c)) {
    /* A reply makes the connection dirty again. A command that begins to wait only wakes the loop. */
    tracker_set_woken(t, c->blocking.waiter != NULL);
    tracking_unlock(t->all);
    return;
  }
  struct invalidations own = inbox_take(t, &t->own), redirected = inbox_take(t, &t->redirected);
  t->pending = false;
  tracker_set_woken(t, false);
  tracking_unlock(t->all);
  if (!auth_granted(c)) conn_drop(c);
  if (!c->closing) deliver_own(c, t, &own);
  filter(c, &redirected, &(struct buf){0}, true);
  if (!c->closing) send_all(c, t, &redirected);
  buf_free(&own.list);
  buf_free(&redirected.list);
}

/* ---- the loop -------------------------------------------------------------------------------------- */

void tracking_run(struct resp_loop *l) {
  struct tracking *all = l->s->tracking;
  if (!all || !all->loops[l->index].woken_count) return;
  tracking_lock(all);
  for (struct tracker *t; (t = TAILQ_FIRST(&all->loops[l->index].woken));) {
    tracker_set_woken(t, false);
    conn_dirty(t->c);
  }
  tracking_unlock(all);
}

/* On such a node keys expire, and reads may exceed their staleness bound, without any commit. */
void tracking_watch(struct resp_loop *l, bool out_of_date) {
  struct tracking *all = l->s->tracking;
  unsigned *ticks = &all->loops[l->index].out_of_date_ticks;
  *ticks = out_of_date ? *ticks + 1 : 0;
  if (*ticks < OUT_OF_DATE_TICKS) return;
  *ticks = 0;
  tracking_lock(all);
  for (struct tracker *t = LIST_FIRST(&all->active); t; t = LIST_NEXT(t, in_active))
    if (t->loop == l->index) inbox_add_all_keys(t, &t->own);
  tracking_unlock(all);
}

/* ---- commands -------------------------------------------------------------------------------------- */

bool tracking_before_command(struct conn *c) {
  struct tracker *t = c->tracker;
  note_user(c, t);
  if (c->queue.count && t->pending) {
    set_block(c, BLOCK_WRITES);
    return false;
  }
  tracking_deliver(c);
  return !c->closing;
}

/* As in Redis, CLIENT CACHING applies to a whole transaction, and lasts through other CLIENT commands. It also lasts
 * through the commands that a router inserts. PING and SCRIPT may also be the client's own, so only YES lasts through
 * them: tracking a key too many is harmless. */
static bool keeps_caching(const struct conn *c, const struct cmd_spec *spec) {
  if (c->txn.open || !spec) return c->txn.open;
  if (c->routed && c->tracker->mode & TRACK_OPTIN && name_is_among(spec->name, " ping script ")) return true;
  return name_is_among(spec->name, c->routed ? " client dw.read dw.policy dw.outcome dw.repeating " : " client ");
}

void tracking_after_command(struct conn *c, const struct cmd_spec *spec) {
  struct tracker *t = c->tracker;
  if (t->caching_command && !keeps_caching(c, spec)) t->caching_command = false;
  if (c->quit) tracking_close(c);
}

struct tracker *tracking_of_reads(struct conn *c) {
  struct tracker *t = c->tracker;
  if (!t->mode || t->mode & (TRACK_BCAST | (t->caching_command ? TRACK_OPTOUT : TRACK_OPTIN))) return NULL;
  return t;
}

void tracking_add_job(struct conn *c, const struct job *j) {
  struct tracker *t = tracking_of_reads(c);
  for (uint32_t k = 0; t && k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    tracker_add_keys(t, &cmd, resp_find(cmd.argv[0], cmd.argl[0]));
  }
}

/* A commit reaches the inbox before its writer is answered. Without memory, the client gets a needless message. */
void tracking_wrote(struct conn *c, dw_lsn lsn) {
  struct tracker *t = c->tracker;
  uint8_t bytes[sizeof lsn];
  put_u64(bytes, lsn);
  if (t->mode & TRACK_NOLOOP && t->pending) (void)buf_append(&t->own_lsns, bytes, sizeof bytes);
}
