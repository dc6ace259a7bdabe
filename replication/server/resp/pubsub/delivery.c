/* See delivery.h. */
#include "replication/server/resp/pubsub/delivery.h"

#include <stdio.h>
#include <sys/socket.h>

#include "engine/core/engine.h"
#include "engine/erasure/erasure.h"
#include "replication/failover/machine.h"
#include "replication/node/pubsub_relay.h"
#include "replication/protocol/pubsub_sharded.h"
#include "replication/server/config/event_classes.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/key_events.h"
#include "replication/server/resp/notify/notify.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/protocol/glob.h"
#include "replication/server/resp/pubsub/recovery.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/broadcast.h"
#include "replication/server/resp/shards/redirect.h"
#include "wal/base/status.h"

#define UNREAD_LONG (UNREAD_MAX / 4)
#define UNREAD_LONG_NS 60000000000ull
#define MESSAGE_FRAMING_BYTES 128u /* the most bytes of RESP framing around a message, with its ID */
#define CUT_OFF_TICKS 30u /* of watch_ms; a switchover or an automatic rejoin passes through the same states sooner */

/* ---- the server ------------------------------------------------------------------------------------ */

static void wake_loop(void *server, unsigned loop) {
  struct resp_server *s = server;
  uv_async_send(&s->loops[loop]->wake);
}

static void on_heard(void *server) {
  struct resp_server *s = server;
  atomic_store(&s->delivery.heard, true);
  wake_loop(s, 0);
}

static uint64_t clock_ms(void) {
  return server_now_ns() / 1000000;
}

int delivery_start(struct resp_server *s) {
  s->delivery.relaying = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
  s->delivery.channels = channels_create(s->loop_count, wake_loop, s, clock_ms, &s->memory);
  s->delivery.broadcast = broadcast_create(s);
  if (!s->delivery.channels || !s->delivery.broadcast) return dw_fail_nomem(0);
  s->delivery.node = engine_replication(s->e);
  pubsub_relay_listen(s->delivery.node, on_heard, s);
  return DW_OK;
}

void delivery_stop(struct resp_server *s) {
  pubsub_relay_listen(s->delivery.node, NULL, NULL);
}

void delivery_metrics(struct resp_server *s, struct resp_metrics *m) {
  m->channels = channels_topics(s->delivery.channels, TOPIC_CHANNEL);
  m->patterns = channels_topics(s->delivery.channels, TOPIC_PATTERN);
  m->slow_subscribers_total = atomic_load(&s->delivery.slow_disconnect);
  m->messages_dropped_total = pubsub_relay_dropped(s->delivery.node) + broadcast_dropped(s->delivery.broadcast);
}

static void from_the_primary(struct resp_server *s) {
  pthread_mutex_lock(&s->delivery.relaying);
  struct buf items = pubsub_relay_take(s->delivery.node);
  struct pubsub_item m;
  for (size_t at = 0; pubsub_item_next(&items, &at, &m) == DW_OK;) channels_publish_unrouted(s->delivery.channels, &m);
  pthread_mutex_unlock(&s->delivery.relaying);
  buf_free(&items);
}

size_t delivery_publish(struct conn *c, const struct pubsub_item *m, const struct message_id *id) {
  struct resp_server *s = c->s;
  if (shard_in_use(s->e) && !pubsub_is_sharded(m) && !message_is_repeat(id) &&
      broadcast_publish(c->l, m, !c->routed && server_role(s) != DW_PRIMARY))
    return channels_audience(s->delivery.channels, m);
  /* Relay first, so that a local subscriber's response cannot overtake it. Followers may already have a repeat. */
  if (!message_is_repeat(id)) pubsub_relay_publish(s->delivery.node, m);
  if (message_is_repeat(id)) from_the_primary(s); /* the direct_filter must know what the former primary has relayed */
  /* A router's request was accepted by a primary, even if the role has changed since. */
  if (!c->routed && server_role(s) != DW_PRIMARY) return channels_publish_unrouted(s->delivery.channels, m);
  const size_t reached = channels_publish(s->delivery.channels, m, id);
  delivery_hold_replies(c);
  return reached;
}

/* The node may have begun to follow a later epoch since the commit. */
static struct message_id script_id(const struct resp_server *s, dw_lsn lsn) {
  struct epoch_record epochs[4];
  const size_t count = engine_last_epochs(s->e, epochs, sizeof epochs / sizeof *epochs);
  size_t i = 0;
  while (i < count && epochs[i].start.lsn >= lsn) i++;
  const uint32_t term = i < count ? (uint32_t)epoch_term(epochs[i].epoch) + 1 : 0;
  return (struct message_id){SCRIPT_PUBLISHER, event_position(lsn, 0), 0, term};
}

void delivery_publish_job(struct conn *c, const struct job *j, dw_lsn token_lsn) {
  /* The router repeats this job too. Only a numbered transaction then publishes again, in the right order. */
  if (c->pubsub.awaits_repeat && j->message_id.publisher) return;
  if (c->pubsub.awaits_repeat) delivery_abandon_job(j);
  const bool names_commit = j->news.len && c->routed && token_lsn && !j->message_id.publisher;
  struct message_id id = names_commit ? script_id(c->s, token_lsn) : j->message_id;
  struct pubsub_item m;
  if (id.attempt && !j->repeats_messages) id.attempt |= ATTEMPT_IS_NEW_RUN;
  for (size_t at = 0; pubsub_item_next(&j->news, &at, &m) == DW_OK; id.sequence += !names_commit)
    delivery_publish(c, &m, &id);
}

void delivery_abandon_job(const struct job *j) {
  struct pubsub_item m;
  for (size_t at = 0; j->announcement && pubsub_item_next(&j->news, &at, &m) == DW_OK;)
    channels_abandon(j->channels, &m);
}

void delivery_hold_replies(struct conn *c) {
  c->pubsub.ticket = channels_ticket(c->s->delivery.channels);
}

bool delivery_holds_replies(struct conn *c) {
  if (c->closing || c->l->stopping || channels_are_sent(c->s->delivery.channels, c->pubsub.ticket, c->l->index))
    c->pubsub.ticket = 0;
  return c->pubsub.ticket;
}

void delivery_flushed(struct resp_loop *l) {
  if (l->s->delivery.channels) channels_end_sending(l->s->delivery.channels, l->index);
}

bool delivery_refuses(const struct conn *c) {
  return c->routed && (c->quit || c->pubsub.awaits_repeat || server_role(c->s) != DW_PRIMARY);
}

/* A client that only publishes never gets READONLY. It would stay at a former primary, whose messages reach no other
 * node, except in a shard. */
void delivery_after_publish(struct conn *c) {
  if (c->was_master && !c->routed && server_role(c->s) != DW_PRIMARY && !redirect_keeps_connection(c)) c->leave = true;
}

/* ---- gaps in what a listener gets ------------------------------------------------------------------ */

/* No keyspace event so far has a later position. Returns 0 if events are off. */
static uint64_t events_end(const struct resp_server *s) {
  struct engine_positions now;
  if (!events_are_on(s->opt.keyspace_events)) return 0;
  engine_positions(s->e, &now);
  return event_position(now.applied.lsn, EVENT_INDEX_MAX);
}

/* Events up to this position may name erased keys. */
static uint64_t purged_position(const struct resp_server *s) {
  const dw_lsn lsn = erasures_purged_lsn(s->e);
  return lsn ? event_position(lsn, EVENT_INDEX_MAX) : 0;
}

void delivery_open_backlog(struct resp_server *s) {
  if (!channels_backlog_was_opened(s->delivery.channels)) channels_open_backlog(s->delivery.channels, events_end(s));
}

/* A former primary that hung may have published after its successor. If the listener has missed that node's time as
 * the primary, its router notices. */
static void catch_up(struct conn *c, bool is_primary) {
  struct subscriber *who = c->pubsub.subscriber;
  if (!subscriber_catch_up(who, c->pubsub.resumes_ms, purged_position(c->s), c->pubsub.wants_gaps && !is_primary))
    subscriber_lacks_events(who, events_end(c->s));
}

/* The subscription has begun on the primary, and this node has not kept its events since then. */
void delivery_subscribed(struct conn *c, const struct topic_name *name) {
  if (c->pubsub.wants_gaps && c->marked && topic_may_have_key_events(name) && server_role(c->s) != DW_PRIMARY)
    subscriber_lacks_events(c->pubsub.subscriber, events_end(c->s));
}

/* The kernel obeys this when it closes the socket of a process that has crashed. */
static void set_reset(int socket, bool on) {
  (void)setsockopt(socket, SOL_SOCKET, SO_LINGER, &(struct linger){.l_onoff = on}, sizeof(struct linger));
}

void delivery_note_unsent(struct conn *c) {
  if (c->pubsub.subscriber) subscriber_set_unsent(c->pubsub.subscriber, c->output.sending || c->output.buf.len);
}

/* ---- to a connection ------------------------------------------------------------------------------- */

static bool keeps_up(struct conn *c, size_t more) {
  const size_t unread = c->output.buf.len + c->output.sending;
  if (unread + more > UNREAD_MAX) return false;
  if (unread <= UNREAD_LONG) {
    c->pubsub.behind_since_ns = 0;
    return true;
  }
  const uint64_t now = server_now_ns();
  if (!c->pubsub.behind_since_ns) c->pubsub.behind_since_ns = now;
  return now - c->pubsub.behind_since_ns < UNREAD_LONG_NS;
}

bool delivery_begin_push(struct conn *c, size_t bytes) {
  const size_t asks = c->memory.wanted; /* preserve the request of a command that waits for memory */
  if (c->output.mode) reply_mode_discard(c);
  if (memory_reserve(c, &c->output.buf, bytes)) return false;
  c->memory.wanted = asks;
  return true;
}

void delivery_end_push(struct conn *c) {
  if (c->output.mode) c->output.pushed = c->output.buf.len;
  conn_dirty(c);
}

static void push_id_frame(struct conn *c, const uint8_t bytes[MESSAGE_ID_BYTES]) {
  resp_push(&c->output.buf, c->proto, 2);
  resp_bulk_str(&c->output.buf, "id");
  resp_bulk(&c->output.buf, bytes, MESSAGE_ID_BYTES);
}

static void push_id(struct conn *c, const struct message_id *id) {
  uint8_t bytes[MESSAGE_ID_BYTES];
  message_id_encode(id, bytes);
  push_id_frame(c, bytes);
}

static bool report_gaps(void *conn, const struct gap_report *gaps) {
  struct conn *c = conn;
  if (c->quit || !c->pubsub.wants_gaps) return true;
  if (!delivery_begin_push(c, MESSAGE_FRAMING_BYTES)) return false;
  uint8_t bytes[MESSAGE_ID_BYTES];
  gap_report_encode(gaps, bytes);
  push_id_frame(c, bytes);
  delivery_end_push(c);
  return !resp_lost();
}

static bool takes_id(const struct conn *c, const struct message_id *id) {
  if (id->publisher == EVENT_PUBLISHER) return c->pubsub.resumes_ms;
  return id->publisher == SCRIPT_PUBLISHER ? c->pubsub.wants_gaps : id->publisher != 0;
}

static bool hear(void *conn, const struct topic_name *pattern, const struct pubsub_item *m,
                 const struct message_id *id) {
  struct conn *c = conn;
  /* The timer may not have dropped this standby event yet. */
  if (c->listens && id->publisher == EVENT_PUBLISHER && id->attempt && id->sequence <= purged_position(c->s))
    return report_gaps(c, &(struct gap_report){.lacks_events = id->sequence});
  const size_t bytes = MESSAGE_FRAMING_BYTES + (pattern ? pattern->n : 0) + m->channel_n + m->text_n;
  struct slice key;
  if (c->quit) return true; /* nothing may follow the connection's last reply */
  if (key_of_event(m, &key) && !auth_may_read_key(c, key.data, key.n)) return true;
  if (!keeps_up(c, bytes) || !delivery_begin_push(c, bytes)) return false;
  if (c->listens && takes_id(c, id)) push_id(c, id);
  resp_push(&c->output.buf, c->proto, pattern ? 4 : 3);
  resp_bulk_str(&c->output.buf, pattern ? "pmessage" : pubsub_is_sharded(m) ? "smessage" : "message");
  if (pattern) resp_bulk(&c->output.buf, pattern->bytes, pattern->n);
  resp_bulk(&c->output.buf, m->channel, m->channel_n);
  resp_bulk(&c->output.buf, m->text, m->text_n);
  delivery_end_push(c);
  return !resp_lost();
}

void delivery_disconnect(struct conn *c) {
  conn_report_kill(c);
  conn_drop(c);
}

void delivery_disconnect_slow(struct conn *c) {
  atomic_fetch_add(&c->s->delivery.slow_disconnect, 1);
  server_log(c->s, DW_LOG_WARN,
             "RESP: disconnected subscriber %s because no more messages can be buffered for it (%zu bytes are unread). "
             "The client reads too slowly, or --client-memory is used up",
             c->peer, c->output.buf.len + c->output.sending);
  conn_drop(c);
}

static void check_permissions(struct conn *c) {
  if (!c->pubsub.subscriber || auth_permits_subscriptions(c)) return;
  auth_audit_refusal(c, "subscribe",
                     "disconnected a Pub/Sub subscriber because its user lost access to a subscribed channel");
  conn_drop(c);
}

bool delivery_collect(struct conn *c) {
  check_permissions(c);
  struct subscriber *who = c->pubsub.subscriber;
  if (who && c->pubsub.resumes_ms && server_role(c->s) == DW_PRIMARY) subscriber_release_standby(who);
  if (who && !subscriber_collect(who, hear, report_gaps)) delivery_disconnect_slow(c);
  return !c->closing;
}

/* The position tells the router which standby events are older than a subscription. */
void delivery_answer_mark(struct conn *c) {
  struct engine_positions now = {0};
  const bool resumes = c->pubsub.resumes_ms;
  if (resumes) engine_positions(c->s->e, &now);
  const bool is_primary = resumes && now.role == DW_PRIMARY && !now.fenced;
  if (!c->marked) tracking_listener_ready(c);
  if (!c->marked && resumes && c->pubsub.subscriber) catch_up(c, is_primary);
  c->marked = true;
  if (!delivery_collect(c)) return;
  const uint64_t position = is_primary ? event_position(now.applied.lsn, EVENT_INDEX_MAX) : 0;
  const size_t at = c->output.buf.len;
  if (resp_int(&c->output.buf, (long long)position) == DW_OK) c->output.buf.data[at] = '@';
}

/* Serves each subscriber that is waiting now, once. One that gets more messages in the meantime wakes the loop
 * again. */
void delivery_run(struct resp_loop *l) {
  struct channels *all = l->s->delivery.channels;
  if (!all) return; /* the server could not start */
  if (l->index == 0 && atomic_exchange(&l->s->delivery.heard, false)) from_the_primary(l->s);
  channels_expire_backlog(all);
  channels_begin_sending(all, l->index);
  for (size_t n = channels_woken(all, l->index); n; n--) {
    struct conn *c = channels_next_woken(all, l->index);
    if (!c || !delivery_collect(c) || c->output.buf.len < IN_CHUNK) continue;
    flush_out(c); /* so that a large message is not held once for each subscriber */
    if (!c->closing) memory_update(c);
  }
}

/* ---- a node that cannot follow ---------------------------------------------------------------------- */

/* True if the primary's messages will not reach this node until an operator acts. */
static bool cut_off(const struct resp_server *s, const dw_status *v) {
  struct failover_report report;
  if (v->role == DW_PRIMARY) return v->fenced;
  if (v->primary_state == DW_PEER_REFUSED) return true;
  const uint32_t lasting = DW_PROBLEM_LOG_STOPPED | DW_PROBLEM_LOG_NEWER | DW_PROBLEM_DISK_FULL | DW_PROBLEM_REMOVED;
  if (dw_problems(s->e, NULL, 0) & lasting) return true;
  if (v->primary[0]) return false;
  if (!s->opt.failover) return true;
  s->opt.failover(s->opt.failover_arg, &report); /* the coordinator names the next primary */
  return report.stranger;
}

/* Sentinel clients also subscribe to patterns such as "[-+]sdown", "+s*" and "switch-master". Some use "*". */
static bool is_sentinel_pattern(const struct conn *c, const struct topic_name *p) {
  static const uint8_t event[] = "+switch-master";
  uint8_t channel[40] = "+";
  size_t sign = 0;
  while (sign < p->n && p->bytes[sign] && strchr("[+-]", p->bytes[sign])) sign++;
  if ((sign || c->asked_sentinel) && resp_glob(p->bytes, p->n, event, sizeof event - 1)) return true;
  if (p->n - sign >= sizeof channel) return false;
  memcpy(channel + 1, p->bytes + sign, p->n - sign);
  return is_sentinel_channel(channel, 1 + p->n - sign) || is_sentinel_channel(p->bytes, p->n);
}

static bool hears_only_sentinel(const struct conn *c) {
  for (const struct topic_name *t = NULL; (t = subscriber_next(c->pubsub.subscriber, TOPIC_CHANNEL, t));)
    if (!is_sentinel_channel(t->bytes, t->n)) return false;
  for (const struct topic_name *t = NULL; (t = subscriber_next(c->pubsub.subscriber, TOPIC_PATTERN, t));)
    if (!is_sentinel_pattern(c, t)) return false;
  return !subscriber_count(c->pubsub.subscriber, TOPIC_SHARDED);
}

/* A subscriber cannot tell a quiet channel from a node that gets no messages. Disconnected, it looks for the primary.
 */
static void drop_cut_off_subscribers(struct resp_loop *l, const dw_status *v) {
  unsigned dropped = 0;
  l->cut_off_ticks = cut_off(l->s, v) ? l->cut_off_ticks + 1 : 0;
  if (l->cut_off_ticks < CUT_OFF_TICKS) return;
  l->cut_off_ticks = 0;
  for (struct conn *c = l->conns; c; c = c->next) {
    if (!c->pubsub.subscriber || c->closing || c->listens || hears_only_sentinel(c)) continue;
    conn_drop(c);
    dropped++;
  }
  if (dropped)
    server_log(l->s, DW_LOG_WARN,
               "RESP: disconnected %u subscribers because this node cannot follow a primary, so they would miss "
               "Pub/Sub messages published on the primary. 'dabbawal status' shows the cause",
               dropped);
}

static void drop_subscribers_of_lost_events(struct resp_loop *l) {
  const uint64_t gaps = notifications_gaps(l->s);
  for (struct conn *c = l->conns; gaps != l->gaps_watched && c; c = c->next) {
    if (!c->pubsub.subscriber || !subscribes_to_key_events(c->pubsub.subscriber)) continue;
    server_log(l->s, DW_LOG_WARN,
               "RESP: disconnected subscriber %s because it has missed keyspace notifications: this node has replaced "
               "its data with a copy of the primary's, or ran out of memory",
               c->peer);
    delivery_disconnect(c);
  }
  l->gaps_watched = gaps;
}

/* ---- +switch-master -------------------------------------------------------------------------------- */

/* Sends "<name> <old ip> <old port> <new ip> <new port>", with addresses that this client can reach. False: the
 * subscriber must be disconnected. */
static bool tell_switch(struct conn *c, const char *before, const char *now) {
  static const uint8_t channel[] = "+switch-master";
  static const struct message_id no_id;
  char old_at[DW_ADDRESS_BYTES], new_at[DW_ADDRESS_BYTES], old_host[DW_ADDRESS_BYTES], new_host[DW_ADDRESS_BYTES];
  char text[2 * DW_ADDRESS_BYTES + CLUSTER_NAME_BYTES + 32];
  int old_port, new_port;
  conn_reach(c, before, old_at);
  conn_reach(c, now, new_at);
  if (!address_split(old_at, old_host, &old_port) || !address_split(new_at, new_host, &new_port)) return true;
  snprintf(text, sizeof text, "%s %s %d %s %d", c->s->cluster_name, old_host, old_port, new_host, new_port);
  const struct pubsub_item m = {
      .channel = channel, .channel_n = sizeof channel - 1, .text = (uint8_t *)text, .text_n = strlen(text)};
  if (subscriber_has(c->pubsub.subscriber, &(struct topic_name){TOPIC_CHANNEL, m.channel, m.channel_n}) &&
      !hear(c, NULL, &m, &no_id))
    return false;
  for (const struct topic_name *p = NULL; (p = subscriber_next(c->pubsub.subscriber, TOPIC_PATTERN, p));)
    if (resp_glob(p->bytes, p->n, m.channel, m.channel_n) && !hear(c, p, &m, &no_id)) return false;
  return true;
}

static void on_watch(uv_timer_t *t) {
  struct resp_loop *l = t->data;
  const uint64_t users = l->s->opt.users ? atomic_load(users_version(l->s->opt.users)) : 0;
  for (struct conn *c = l->conns; users != l->users_watched && c; c = c->next) check_permissions(c);
  l->users_watched = users;
  const dw_status *v = loop_view(l, true);
  drop_cut_off_subscribers(l, v);
  drop_subscribers_of_lost_events(l);
  if (purged_position(l->s)) channels_drop_standby(l->s->delivery.channels, purged_position(l->s));
  /* A new primary has standby events to send, and it may apply its last ones some time after the promotion. An
   * announcement may have ended without a message. */
  for (struct conn *c = l->conns; v->role == DW_PRIMARY && c; c = c->next)
    if (c->pubsub.resumes_ms && c->pubsub.subscriber && delivery_collect(c) && !c->output.dirty)
      delivery_note_unsent(c);
  tracking_watch(l, cut_off(l->s, v) || (v->role != DW_PRIMARY && v->primary_state != DW_PEER_STREAMING));
  if (!v->primary_client[0] || strcmp(v->primary_client, l->watched) == 0) return;
  char before[DW_ADDRESS_BYTES];
  memcpy(before, l->watched, sizeof before);
  memcpy(l->watched, v->primary_client, sizeof l->watched);
  if (!before[0]) return;
  for (struct conn *c = l->conns; c; c = c->next)
    if (c->pubsub.subscriber && !c->listens && !tell_switch(c, before, l->watched)) delivery_disconnect_slow(c);
}

void delivery_watch(struct resp_loop *l) {
  if (l->subscribers++) return;
  l->cut_off_ticks = 0;
  l->gaps_watched = notifications_gaps(l->s);
  memcpy(l->watched, loop_view(l, true)->primary_client, sizeof l->watched);
  uv_timer_start(&l->watch, on_watch, l->s->opt.watch_ms, l->s->opt.watch_ms);
}

void delivery_unwatch(struct resp_loop *l) {
  if (!--l->subscribers) uv_timer_stop(&l->watch);
}

int delivery_join(struct conn *c) {
  if (c->pubsub.subscriber) return DW_OK;
  c->pubsub.subscriber = subscriber_create(c->s->delivery.channels, c->l->index, c);
  if (!c->pubsub.subscriber) return dw_fail_nomem(0);
  const bool resumes = c->pubsub.resumes_ms;
  if (c->listens) subscriber_set_routed(c->pubsub.subscriber, resumes, resumes && !c->marked);
  uv_os_fd_t socket;
  if (c->pubsub.wants_gaps && !uv_fileno((const uv_handle_t *)&c->tcp, &socket)) {
    set_reset(socket, false); /* an earlier subscriber of this connection may have left it on */
    subscriber_report_gaps(c->pubsub.subscriber, set_reset, socket);
  }
  delivery_watch(c->l);
  return DW_OK;
}

void delivery_leave(struct conn *c) {
  if (!c->pubsub.subscriber) return;
  /* A node that goes on has messages that the listener no longer gets. */
  if (c->closing)
    subscriber_set_unsent(c->pubsub.subscriber, !c->l->stopping || c->output.sending || c->output.buf.len);
  subscriber_free(c->pubsub.subscriber);
  c->pubsub.subscriber = NULL;
  delivery_unwatch(c->l);
}
