/* See plan.h. */
#include "replication/router/shards/plan.h"

#include "engine/shard/slots.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/resp/shards/command_slots.h"

/* The first rule that fits applies. Without a rule, a command with keys goes to their slot, and any other command is
 * refused. A new command therefore never reaches only one shard by accident. */
static const struct rule {
  const char *names, *subs; /* each word is between spaces; NULL fits any subcommand */
  enum plan_kind kind;
  int how;
} rules[] = {
    {" ping echo time command info role hello auth select reset quit module latency pubsub publish ", NULL, PLAN_HOME,
     0},
    {" multi exec discard unwatch dw.mode dw.bulk dw.read dw.token ", NULL, PLAN_HOME, 0},
    {" eval evalsha eval_ro evalsha_ro fcall fcall_ro ", NULL, PLAN_HOME, 0},
    {" client ", " tracking caching ", PLAN_REFUSE, REFUSE_TRACKING},
    {" client ", " unblock ", PLAN_EVERY_SHARD, MERGE_SUM},
    {" client ", NULL, PLAN_HOME, 0},
    {" config ", " get ", PLAN_HOME, 0},
    {" acl ", " whoami users list getuser dryrun cat ", PLAN_HOME, 0},
    {" acl dw.policy dw.residency ", " setuser deluser set remove ", PLAN_REFUSE, REFUSE_SETTING},
    {" dw.policy dw.shard ", " list reads map ", PLAN_HOME, 0},
    {" script function ", " show list dump ", PLAN_HOME, 0},
    {" script function ", " load flush delete restore ", PLAN_EVERY_SHARD, MERGE_SAME},
    {" script function ", " kill ", PLAN_EVERY_SHARD, MERGE_SUCCESS},
    {" script ", " exists ", PLAN_EVERY_SHARD, MERGE_LEAST},
    {" wait waitaof ", NULL, PLAN_EVERY_SHARD, MERGE_LEAST},
    {" dw.confirm dw.cancel dw.outcome ", NULL, PLAN_HOME, 0}, /* the node asks for a key if it needs one */
    {" subscribe psubscribe ssubscribe ", NULL, PLAN_EVERY_SHARD, MERGE_SUBSCRIBED},
    {" unsubscribe punsubscribe sunsubscribe ", NULL, PLAN_EVERY_SHARD, MERGE_SAME},
    {" flushdb flushall ", NULL, PLAN_EVERY_SLOT, MERGE_SAME},
    {" dbsize ", NULL, PLAN_EVERY_SLOT, MERGE_SUM},
    {" keys ", NULL, PLAN_EVERY_SLOT, MERGE_LISTS},
    {" randomkey ", NULL, PLAN_EVERY_SLOT, MERGE_RANDOM},
    {" scan ", NULL, PLAN_SCAN, 0},
    {" cluster readonly readwrite asking ", NULL, PLAN_REFUSE, REFUSE_CLUSTER},
    {" dw.lsn dw.wait ", NULL, PLAN_REFUSE, REFUSE_LSN},
};

static struct shard_plan refuse(enum refusal why) {
  return (struct shard_plan){PLAN_REFUSE, (uint8_t)why, NO_SLOT};
}

static struct shard_plan plan_of(enum plan_kind kind, int how) {
  return (struct shard_plan){(uint8_t)kind, (uint8_t)how, NO_SLOT};
}

static struct shard_plan plan_several_slots(const struct cmd *cmd, const struct cmd_spec *spec) {
  if (name_is_among(spec->name, " del unlink exists touch ")) return plan_of(PLAN_SPLIT, MERGE_SUM);
  if (cmd_is(cmd, 0, "mget")) return plan_of(PLAN_SPLIT, MERGE_VALUES);
  if (cmd_is(cmd, 0, "mset")) return cmd->argc % 2 ? plan_of(PLAN_SPLIT, MERGE_SAME) : refuse(REFUSE_ARITY);
  return refuse(REFUSE_CROSS_SLOT);
}

static struct shard_plan plan_keys(const struct cmd *cmd, const struct cmd_spec *spec, struct key_range keys) {
  const uint16_t slot = key_slot(cmd->argv[keys.first], cmd->argl[keys.first]);
  for (size_t i = key_next(keys, keys.first); i < keys.end; i = key_next(keys, i))
    if (key_slot(cmd->argv[i], cmd->argl[i]) != slot) return plan_several_slots(cmd, spec);
  return (struct shard_plan){PLAN_SLOT, MERGE_SAME, (int16_t)slot};
}

static struct shard_plan plan_without_keys(const struct cmd *cmd, const struct cmd_spec *spec,
                                           const struct subcommand *sub) {
  if (cmd_is(cmd, 0, "dw.token") && cmd->argc > 1) return refuse(REFUSE_ONE_SHARD);
  if (cmd_is(cmd, 0, "dw.read") && cmd->argc % 2 && cmd->argc > 1 && cmd_is(cmd, 1, "session"))
    return refuse(REFUSE_LSN);
  if (cmd_is(cmd, 0, "client") && cmd->argc == 3 && cmd_is(cmd, 1, "tracking") && cmd_is(cmd, 2, "off"))
    return plan_of(PLAN_HOME, 0);
  if (cmd_is(cmd, 0, "config") && cmd->argc == 4 && cmd_is(cmd, 1, "set") && cmd_is(cmd, 2, "notify-keyspace-events"))
    return plan_of(PLAN_EVERY_SHARD, MERGE_SAME);
  for (const struct rule *r = rules; r < rules + sizeof rules / sizeof *rules; r++)
    if (name_is_among(spec->name, r->names) && (!r->subs || (sub && name_is_among(sub->name, r->subs))))
      return plan_of(r->kind, r->how);
  /* A command that should have keys has invalid arguments, which any node reports. */
  return spec->find_keys ? plan_of(PLAN_HOME, 0) : refuse(REFUSE_ONE_SHARD);
}

static struct shard_plan plan_known(const struct cmd *cmd, const struct cmd_spec *spec) {
  const struct subcommand *sub = NULL;
  if (!arity_fits(spec->arity, cmd->argc)) return refuse(REFUSE_ARITY);
  if (spec->subs && cmd->argc > 1) {
    for (size_t i = 0; !sub && i < spec->subs->count; i++)
      if (cmd_is(cmd, 1, spec->subs->at[i].name)) sub = &spec->subs->at[i];
    if (cmd_is(cmd, 0, "cluster")) return refuse(REFUSE_CLUSTER);
    if (!sub) return cmd_is(cmd, 1, "help") ? plan_of(PLAN_HOME, 0) : refuse(REFUSE_SUBCOMMAND);
    if (!arity_fits(sub->arity, cmd->argc)) return refuse(REFUSE_ARITY);
  }
  /* Each shard has its own erasures, which also apply to keys that it no longer serves. */
  if (spec->flags & CMD_WRAPS || cmd_is(cmd, 0, "dw.erased")) return refuse(REFUSE_ONE_SHARD);
  struct key_range keys = cmd_is(cmd, 0, "spublish") ? (struct key_range){1, 2, 1, 0} : command_keys(cmd, spec, sub);
  if (keys.end > cmd->argc) keys.end = cmd->argc;
  return keys.first && keys.first < keys.end ? plan_keys(cmd, spec, keys) : plan_without_keys(cmd, spec, sub);
}

static struct shard_plan plan_unwrapped(const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  return spec ? plan_known(cmd, spec) : refuse(REFUSE_UNKNOWN);
}

static bool has_own_token(const struct cmd *cmd) {
  return cmd->argc > 2 && cmd_is(cmd, 0, "dw.once");
}

struct shard_plan plan_command(const struct cmd *cmd) {
  if (!has_own_token(cmd)) return plan_unwrapped(cmd);
  /* A token belongs to one commit, so the command cannot be divided. */
  const struct shard_plan inner = plan_unwrapped(&(struct cmd){cmd->argc - 2, cmd->argv + 2, cmd->argl + 2});
  if (inner.kind == PLAN_SPLIT) return refuse(REFUSE_CROSS_SLOT);
  return inner.kind <= PLAN_SLOT || inner.kind == PLAN_REFUSE ? inner : refuse(REFUSE_ONE_SHARD);
}

struct shard_plan plan_queued_command(const struct cmd *cmd) {
  const struct shard_plan plan = plan_command(cmd);
  if (plan.kind == PLAN_SPLIT) return refuse(REFUSE_CROSS_SLOT);
  return plan.kind <= PLAN_SLOT || plan.kind == PLAN_REFUSE ? plan : refuse(REFUSE_IN_MULTI);
}

int plan_explain(enum refusal why, const struct cmd *cmd, struct buf *out) {
  if (why == REFUSE_CROSS_SLOT) return resp_error(out, CROSSSLOT);
  const size_t name = has_own_token(cmd) ? 2 : 0;
  switch (why) {
  case REFUSE_SETTING:
    return resp_error(out, "ERR users, policies and residency rules must be the same on all shards, so the router does "
                           "not change them. Use the command line with a node's address; see 'dabbawal shard --help'");
  case REFUSE_TRACKING: return resp_error(out, "ERR the router does not support client-side caching with shards");
  case REFUSE_CLUSTER: return resp_error(out, "ERR This instance has cluster support disabled");
  case REFUSE_LSN: return resp_error(out, "ERR each shard has its own LSNs, so the router accepts and reports none");
  case REFUSE_IN_MULTI:
    return resp_error(out, "ERR '%.*s' needs all shards, so it cannot be part of a transaction", QUOTED_ARG(cmd, name));
  case REFUSE_UNKNOWN: return resp_error(out, "ERR unknown command '%.*s'", QUOTED_ARG(cmd, name));
  case REFUSE_SUBCOMMAND: return resp_error(out, "ERR unknown subcommand '%.*s'", QUOTED_ARG(cmd, name + 1));
  case REFUSE_ARITY:
    return resp_error(out, "ERR wrong number of arguments for '%s' command",
                      resp_find(cmd->argv[name], cmd->argl[name])->name);
  default:
    return resp_error(out, "ERR this use of '%.*s' would apply to only one of the shards. Send it to a node instead",
                      QUOTED_ARG(cmd, name));
  }
}
