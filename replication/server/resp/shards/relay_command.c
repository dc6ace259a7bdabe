/* DW.RELAY, which delivers the messages that broadcast.h sends. */
#include "engine/shard/shard.h"
#include "replication/node/pubsub_relay.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"

static bool are_valid(const struct buf *items) {
  struct pubsub_item m;
  size_t at = 0;
  while (pubsub_item_next(items, &at, &m) == DW_OK)
    if (m.hops || is_sentinel_channel(m.channel, m.channel_n)) return false;
  return at == items->len;
}

/* A router subscribes on every shard, so it gets a message only on the shard where that was published. */
static enum handled cmd_dw_relay(struct conn *c, const struct cmd *cmd) {
  struct resp_server *s = c->s;
  const struct buf items = {(uint8_t *)(uintptr_t)cmd->argv[1], cmd->argl[1], cmd->argl[1]};
  const bool from_follower = cmd->argc == 3 && cmd_is(cmd, 2, "FOLLOWER");
  if (cmd->argc > 2 && !from_follower) return conn_error(c, SYNTAX_ERROR);
  const struct user_record *user = user_is(c->access.login.user);
  if (user && !((user_has(user, PERM_ADMIN) || user_has(user, PERM_LINK)) && user_may_channel(user, "*", 1, true)))
    return conn_error(c, "NOPERM the user with which a shard logs in needs admin or link, and access to all channels");
  if (!shard_in_use(s->e)) return conn_error(c, "ERR this cluster is not a shard");
  if (!are_valid(&items)) return conn_error(c, "ERR the list of messages is invalid");
  if (server_role(s) != DW_PRIMARY || loop_view(c->l, false)->fenced) {
    reply_rc(c, DW_READ_ONLY, &(struct dw_message){0});
    return HANDLED;
  }
  struct pubsub_item m;
  for (size_t at = 0; pubsub_item_next(&items, &at, &m) == DW_OK;) {
    pubsub_relay_publish(s->delivery.node, &m);
    if (from_follower)
      (void)channels_publish(s->delivery.channels, &m, &(struct message_id){0});
    else
      (void)channels_publish_unrouted(s->delivery.channels, &m);
  }
  return reply_ok(c, cmd);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.relay", -2, CMD_BAD_MULTI | CMD_SECRET, PERM_WRITE, cmd_dw_relay, NULL, NO_KEY, "dabbawal", "messages [FOLLOWER]", "Used by shards to pass the messages of PUBLISH to each other. The user also needs admin or link, and all channels.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(relay_commands, specs);
