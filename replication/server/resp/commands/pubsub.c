/* The Pub/Sub commands. pubsub/delivery.h describes how messages reach subscribers.
 *
 * In RESP2, a connection with subscriptions can run only a few commands. In RESP3 it can run all of them, because
 * messages and confirmations are sent as pushes, which clients can distinguish from replies. */
#include <stdio.h>

#include "replication/protocol/pubsub_sharded.h"
#include "replication/server/resp/commands/session.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/protocol/glob.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/pubsub/recovery.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/redirect.h"
#include "wal/base/status.h"

#define SUBSCRIPTIONS_MAX 262144u /* per connection */

static struct topic_name name_at(const struct cmd *cmd, size_t i, enum topic_kind kind) {
  return (struct topic_name){kind, cmd->argv[i], cmd->argl[i]};
}

static int check_name(const struct topic_name *name) {
  if (name->n <= PUBSUB_CHANNEL_MAX) return DW_OK;
  return dw_fail(DW_INVALID, "a Pub/Sub channel name or pattern can have at most %u bytes", PUBSUB_CHANNEL_MAX);
}

/* ---- subscriptions --------------------------------------------------------------------------------- */

static size_t subscriptions_of(const struct conn *c, enum topic_kind kind) {
  return c->pubsub.subscriber ? subscriber_count(c->pubsub.subscriber, kind) : 0;
}

static size_t subscriptions(const struct conn *c) {
  return subscriptions_of(c, TOPIC_CHANNEL) + subscriptions_of(c, TOPIC_PATTERN) + subscriptions_of(c, TOPIC_SHARDED);
}

/* Confirms a subscribe or unsubscribe. name->bytes is NULL if there was no subscription to remove. */
static void confirm(struct conn *c, const char *what, const struct topic_name *name) {
  char word[16];
  const size_t sharded = subscriptions_of(c, TOPIC_SHARDED); /* Redis counts these separately */
  snprintf(word, sizeof word, "%s%s", name->kind == TOPIC_PATTERN ? "p" : name->kind == TOPIC_SHARDED ? "s" : "", what);
  if (c->output.mode) reply_mode_discard(c);
  resp_push(&c->output.buf, c->proto, 3);
  resp_bulk_str(&c->output.buf, word);
  if (name->bytes)
    resp_bulk(&c->output.buf, name->bytes, name->n);
  else
    resp_nil(&c->output.buf, c->proto);
  resp_int(&c->output.buf, (long long)(name->kind == TOPIC_SHARDED ? sharded : subscriptions(c) - sharded));
  delivery_end_push(c);
}

static int add(struct conn *c, const struct topic_name *name) {
  struct buf none = {0};
  int rc = check_name(name);
  if (rc == DW_OK) rc = delivery_join(c);
  if (rc || subscriber_has(c->pubsub.subscriber, name)) return rc;
  if (subscriptions(c) == SUBSCRIPTIONS_MAX)
    return dw_fail(DW_INVALID, "cannot subscribe: this connection has reached the limit of %u subscriptions",
                   SUBSCRIPTIONS_MAX);
  rc = memory_reserve(c, &none, name->n + 1); /* its existing subscriptions count too */
  if (rc == DW_OK) rc = subscriber_add(c->pubsub.subscriber, name);
  if (rc == DW_OK) delivery_subscribed(c, name);
  return rc;
}

static enum handled subscribe(struct conn *c, const struct cmd *cmd, enum topic_kind kind) {
  if (!reserve_echo_reply(c, cmd, 1)) return HANDLED;
  for (size_t i = 1; i < cmd->argc && !c->closing; i++) {
    const struct topic_name name = name_at(cmd, i, kind);
    int rc = add(c, &name);
    if (rc)
      reply_rc(c, rc, dw_error());
    else
      confirm(c, "subscribe", &name);
    conn_said(c);
  }
  if (!subscriptions(c)) delivery_leave(c);
  return HANDLED;
}

/* Messages that were already published for this subscription are sent before the confirmation, and none after it. */
static void drop(struct conn *c, const struct topic_name *name) {
  if (c->pubsub.subscriber) subscriber_remove(c->pubsub.subscriber, name);
  if (delivery_collect(c)) confirm(c, "unsubscribe", name);
}

static void drop_all(struct conn *c, enum topic_kind kind) {
  uint8_t copy[PUBSUB_CHANNEL_MAX];
  if (!subscriptions_of(c, kind)) confirm(c, "unsubscribe", &(struct topic_name){.kind = kind});
  while (subscriptions_of(c, kind)) {
    const struct topic_name *name = subscriber_next(c->pubsub.subscriber, kind, NULL);
    memcpy(copy, name->bytes, name->n);
    drop(c, &(struct topic_name){kind, copy, name->n});
  }
}

static void add_if_moved(struct conn *c, const struct topic_name *name, struct buf *moved) {
  if (shard_slot_service(c->s->e, key_slot(name->bytes, name->n)) == SLOT_SERVED) return;
  if (pubsub_item_put(moved, &(struct pubsub_item){.channel = name->bytes, .channel_n = name->n})) conn_drop(c);
}

/* The names are copied first, because dropping one may close the connection. */
void unsubscribe_moved_channels(struct conn *c) {
  struct buf moved = {0};
  struct pubsub_item m;
  for (const struct topic_name *t = NULL; !c->closing && (t = subscriber_next(c->pubsub.subscriber, TOPIC_SHARDED, t));)
    add_if_moved(c, t, &moved);
  for (size_t at = 0; !c->closing && pubsub_item_next(&moved, &at, &m) == DW_OK;)
    drop(c, &(struct topic_name){TOPIC_SHARDED, m.channel, m.channel_n});
  if (moved.len && !subscriptions(c)) delivery_leave(c);
  buf_free(&moved);
  conn_said(c);
}

static enum handled unsubscribe(struct conn *c, const struct cmd *cmd, enum topic_kind kind) {
  if (!reserve_echo_reply(c, cmd, 1)) return HANDLED;
  if (cmd->argc == 1) drop_all(c, kind);
  for (size_t i = 1; i < cmd->argc; i++) {
    const struct topic_name name = name_at(cmd, i, kind);
    drop(c, &name);
  }
  if (!subscriptions(c)) delivery_leave(c);
  return HANDLED;
}

static enum handled cmd_subscribe(struct conn *c, const struct cmd *cmd) {
  return subscribe(c, cmd, TOPIC_CHANNEL);
}
static enum handled cmd_psubscribe(struct conn *c, const struct cmd *cmd) {
  return subscribe(c, cmd, TOPIC_PATTERN);
}
static enum handled cmd_unsubscribe(struct conn *c, const struct cmd *cmd) {
  return unsubscribe(c, cmd, TOPIC_CHANNEL);
}
static enum handled cmd_punsubscribe(struct conn *c, const struct cmd *cmd) {
  return unsubscribe(c, cmd, TOPIC_PATTERN);
}
static enum handled cmd_ssubscribe(struct conn *c, const struct cmd *cmd) {
  return subscribe(c, cmd, TOPIC_SHARDED);
}
static enum handled cmd_sunsubscribe(struct conn *c, const struct cmd *cmd) {
  return unsubscribe(c, cmd, TOPIC_SHARDED);
}

/* ---- PUBLISH --------------------------------------------------------------------------------------- */

/* Clients trust messages on Sentinel's channels to tell them which node is the primary. Other names that start with
 * + or -, such as telephone numbers and negative IDs, are ordinary channels. */
bool is_sentinel_channel(const uint8_t *channel, size_t n) {
  static const char *const events[] = {"switch-master",
                                       "sdown",
                                       "odown",
                                       "slave",
                                       "slave-*",
                                       "sentinel",
                                       "sentinel-*",
                                       "dup-sentinel",
                                       "failover-*",
                                       "try-failover",
                                       "elected-leader",
                                       "vote-for-leader",
                                       "new-epoch",
                                       "selected-slave",
                                       "promoted-slave",
                                       "convert-to-slave",
                                       "fix-slave-config",
                                       "config-update-from",
                                       "redirect-to-master",
                                       "reset-master",
                                       "role-change",
                                       "reboot",
                                       "monitor",
                                       "set",
                                       "tilt",
                                       "script-*",
                                       "cmd-link*",
                                       "pubsub-link*"};
  static const char hello[] = "__sentinel__:hello";
  if (n == sizeof hello - 1 && memcmp(channel, hello, n) == 0) return true;
  if (!n || (channel[0] != '+' && channel[0] != '-')) return false;
  for (size_t i = 0; i < sizeof events / sizeof *events; i++)
    if (resp_glob(events[i], strlen(events[i]), channel + 1, n - 1)) return true;
  return false;
}

static int message_of(const struct cmd *cmd, struct pubsub_item *m) {
  *m = (struct pubsub_item){
      .channel = cmd->argv[1], .channel_n = cmd->argl[1], .text = cmd->argv[2], .text_n = cmd->argl[2]};
  if (cmd_is(cmd, 0, "spublish")) m->hops = PUBSUB_SHARDED;
  int rc = pubsub_item_check(m);
  if (rc || !is_sentinel_channel(m->channel, m->channel_n)) return rc;
  return dw_fail(DW_INVALID,
                 "cannot publish to this channel: it is reserved for Sentinel events, which only the server publishes");
}

static enum handled cmd_publish(struct conn *c, const struct cmd *cmd) {
  struct pubsub_item m;
  int rc = message_of(cmd, &m);
  if (rc && c->pubsub.id.attempt) resp_raw(&c->output.buf, "@0\r\n", 4); /* the earlier attempt has failed too */
  if (rc == DW_OK && c->queue.count)
    rc = queue_message(c, &m);
  else if (rc == DW_OK && delivery_refuses(c))
    rc = dw_fail(DW_READ_ONLY, "this node is not the primary");
  else if (rc == DW_OK)
    resp_int(&c->output.buf, (long long)delivery_publish(c, &m, &c->pubsub.id));
  if (rc) reply_rc(c, rc, dw_error());
  delivery_after_publish(c);
  return HANDLED;
}

static bool take_id(struct conn *c, const struct cmd *cmd) {
  const struct message_id id = message_id_decode(cmd->argv[1], cmd->argl[1]);
  const bool is_reserved =
      id.publisher == EVENT_PUBLISHER || id.publisher == GAP_REPORT || id.publisher == SCRIPT_PUBLISHER;
  if (!c->routed || !id.publisher || is_reserved) return false;
  c->pubsub.id = id;
  c->pubsub.id.user = auth_user_id(c);
  return true;
}

bool take_transaction_id(struct conn *c, const struct cmd *cmd) {
  return cmd->argc == 3 && cmd_is(cmd, 0, "dw.routed") && cmd_is(cmd, 2, "EXEC") && take_id(c, cmd);
}

int repeat_transaction_messages(struct job *j) {
  int rc = DW_OK;
  j->repeats_messages = true;
  for (uint32_t k = 0; rc == DW_OK && k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    struct pubsub_item m;
    if ((cmd_is(&cmd, 0, "publish") || cmd_is(&cmd, 0, "spublish")) && message_of(&cmd, &m) == DW_OK)
      rc = pubsub_item_put(&j->news, &m);
  }
  return rc;
}

enum handled publish_with_id(struct conn *c, const struct cmd *cmd) {
  const struct cmd inner = {cmd->argc - 2, cmd->argv + 2, cmd->argl + 2};
  if (!take_id(c, cmd)) return conn_error(c, SYNTAX_ERROR);
  c->current.spec = resp_find(inner.argv[0], inner.argl[0]); /* statistics and CLIENT LIST show the wrapped command */
  const enum handled h = resp_run_inner(c, &inner, c->current.spec);
  c->pubsub.id = (struct message_id){0};
  return h;
}

/* PUBLISH in a transaction or script. The job keeps the message until it commits. */
static int edit_publish(struct key_command *e, const struct cmd *cmd) {
  struct pubsub_item m;
  if (message_of(cmd, &m)) return resp_error(e->reply, "ERR %s", dw_last_error());
  if (e->job->news.len >= PUBSUB_WAITING_MAX)
    return dw_fail(DW_INVALID, "a transaction or script can publish at most %u bytes of Pub/Sub messages",
                   PUBSUB_WAITING_MAX);
  /* Dispatch does not redirect a job with a token, which runs in log order. */
  int rc = e->log && pubsub_is_sharded(&m) ? redirect_check_channel(e->job->server->e, m.channel, m.channel_n) : DW_OK;
  if (rc == DW_OK) rc = pubsub_item_put(&e->job->news, &m);
  /* The repeat of a numbered transaction publishes its messages again. Nothing does that for other jobs. */
  if (rc == DW_OK && !e->job->message_id.publisher) rc = channels_announce(e->job->channels, &m, &e->job->announcement);
  return rc ? rc : resp_int(e->reply, (long long)channels_audience(e->job->channels, &m));
}

/* ---- PUBSUB ---------------------------------------------------------------------------------------- */

static enum handled pubsub_channels(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc > 3)
    return conn_error(c, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try PUBSUB HELP.",
                      (int)cmd->argl[1], (const char *)cmd->argv[1]);
  const struct topic_name pattern = name_at(cmd, cmd->argc - 1, TOPIC_PATTERN);
  const enum topic_kind kind = cmd_is(cmd, 1, "channels") ? TOPIC_CHANNEL : TOPIC_SHARDED;
  struct buf names = {0};
  int rc = check_name(&pattern);
  const size_t n = rc ? 0 : channels_list(c->s->delivery.channels, kind, cmd->argc == 3 ? &pattern : NULL, &names);
  if (rc == DW_OK) rc = memory_reserve(c, &c->output.buf, names.len);
  if (rc)
    reply_rc(c, rc, dw_error());
  else if (resp_array(&c->output.buf, n) == DW_OK && names.len)
    resp_raw(&c->output.buf, names.data, names.len);
  buf_free(&names);
  return HANDLED;
}

static enum handled pubsub_numsub(struct conn *c, const struct cmd *cmd) {
  if (!reserve_echo_reply(c, cmd, 2)) return HANDLED;
  resp_array(&c->output.buf, 2 * (cmd->argc - 2));
  for (size_t i = 2; i < cmd->argc; i++) {
    const struct topic_name name = name_at(cmd, i, cmd_is(cmd, 1, "numsub") ? TOPIC_CHANNEL : TOPIC_SHARDED);
    resp_bulk(&c->output.buf, name.bytes, name.n);
    resp_int(&c->output.buf, (long long)channels_subscribers(c->s->delivery.channels, &name));
  }
  return HANDLED;
}

static enum handled pubsub_numpat(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_int(&c->output.buf, (long long)channels_topics(c->s->delivery.channels, TOPIC_PATTERN));
  return HANDLED;
}

static const struct subcommand pubsub_subs[] = {
    {"channels", -2, PERM_MONITOR, pubsub_channels, "[<pattern>]",
     "Lists the channels that have subscribers on this node.", 0},
    {"numsub", -2, PERM_MONITOR, pubsub_numsub, "[<channel> ...]",
     "Returns the number of subscribers of each channel on this node, not counting pattern subscriptions.", 0},
    {"numpat", 2, PERM_MONITOR, pubsub_numpat, "",
     "Returns the number of distinct patterns that have subscribers on this node.", 0},
    {"shardchannels", -2, PERM_MONITOR, pubsub_channels, "[<pattern>]",
     "Lists the sharded channels that have subscribers on this node.", 0},
    {"shardnumsub", -2, PERM_MONITOR, pubsub_numsub, "[<shardchannel> ...]",
     "Returns the number of subscribers of each sharded channel on this node.", 0},
};

#define SUBSCRIBE_FLAGS (CMD_BAD_MULTI | CMD_PUBSUB | CMD_SENTINEL)

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("subscribe", -2, SUBSCRIBE_FLAGS, PERM_READ | ON_CHANNELS, cmd_subscribe, NULL, NO_KEY, "pubsub", "channel [channel ...]", "Subscribes this connection to the given channels.", "Not allowed inside MULTI. A channel name can have at most 1024 bytes."),
    COMMAND("psubscribe", -2, SUBSCRIBE_FLAGS, PERM_READ | ON_PATTERNS, cmd_psubscribe, NULL, NO_KEY, "pubsub", "pattern [pattern ...]", "Subscribes this connection to all channels whose names match a pattern.", "Not allowed inside MULTI. A pattern can have at most 1024 bytes."),
    COMMAND("unsubscribe", -1, SUBSCRIBE_FLAGS, ANY_USER, cmd_unsubscribe, NULL, NO_KEY, "pubsub", "[channel [channel ...]]", "Ends this connection's subscriptions to the given channels, or to all channels.", "Not allowed inside MULTI."),
    COMMAND("punsubscribe", -1, SUBSCRIBE_FLAGS, ANY_USER, cmd_punsubscribe, NULL, NO_KEY, "pubsub", "[pattern [pattern ...]]", "Ends this connection's subscriptions to the given patterns, or to all patterns.", "Not allowed inside MULTI."),
    COMMAND("publish", 3, CMD_PIPELINE | CMD_SENTINEL, PERM_WRITE | ON_CHANNEL, cmd_publish, edit_publish, NO_KEY, "pubsub", "channel message",
            "Sends a message to the channel's subscribers on this node. A primary also sends it to the subscribers on its followers, and a shard to those of all shards.", "A message can have at most 16 MiB. Clients cannot publish to the channels that Sentinel uses for its events."),
    COMMAND("ssubscribe", -2, CMD_BAD_MULTI | CMD_PUBSUB, PERM_READ | ON_CHANNELS, cmd_ssubscribe, NULL, NO_KEY, "pubsub", "shardchannel [shardchannel ...]", "Subscribes this connection to the given sharded channels.", "Not allowed inside MULTI. A channel name can have at most 1024 bytes."),
    COMMAND("sunsubscribe", -1, CMD_BAD_MULTI | CMD_PUBSUB, ANY_USER, cmd_sunsubscribe, NULL, NO_KEY, "pubsub", "[shardchannel [shardchannel ...]]", "Ends this connection's subscriptions to the given sharded channels, or to all of them.", "Not allowed inside MULTI."),
    COMMAND("spublish", 3, CMD_PIPELINE, PERM_WRITE | ON_CHANNEL, cmd_publish, edit_publish, NO_KEY, "pubsub", "shardchannel message", "Sends a message to the subscribers of a sharded channel, in the same way as PUBLISH.", "The limits of PUBLISH apply."),
    CONTAINER("pubsub", 0, NULL, "pubsub", "Reports the channels and subscriptions on this node.", SAME, pubsub_subs),
};
/* clang-format on */
COMMAND_LIST(pubsub_commands, specs);
