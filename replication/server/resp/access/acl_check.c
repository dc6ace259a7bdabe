/* See acl_check.h. */
#include "replication/server/resp/access/acl_check.h"

#include <stdio.h>

#include "replication/server/resp/collection_commands/sort.h"
#include "replication/server/resp/access/admin_keys.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/data_commands/expire.h"
#include "replication/server/resp/pubsub/delivery.h"

const struct subcommand *subcommand_of(const struct cmd *cmd, const struct cmd_spec *spec) {
  for (size_t i = 0; spec->subs && cmd->argc > 1 && i < spec->subs->count; i++)
    if (cmd_is(cmd, 1, spec->subs->at[i].name)) return &spec->subs->at[i];
  return NULL;
}

bool bad_key_subcommand(const struct cmd *cmd, const struct cmd_spec *spec) {
  if (!spec->subs || !spec->key_command) return false;
  const struct subcommand *sub = subcommand_of(cmd, spec);
  return sub ? !arity_fits(sub->arity, cmd->argc) : cmd->argc != 2 || !cmd_is(cmd, 1, "help");
}

void command_name(const struct cmd *cmd, const struct cmd_spec *spec, char out[COMMAND_NAME_BYTES]) {
  const struct subcommand *sub = subcommand_of(cmd, spec);
  snprintf(out, COMMAND_NAME_BYTES, "%s%s%s", spec->name, sub ? "|" : "", sub ? sub->name : "");
}

const char *denial_text(enum denial denial) {
  return denial == ACL_DENIED_KEY       ? "the user's key patterns do not allow one of the command's keys"
         : denial == ACL_DENIED_CHANNEL ? "the user's channel patterns do not allow one of the command's channels"
                                        : "the user does not have permission to run the command";
}

bool acl_may_subscribe(const struct user_record *u, const uint8_t *channel, size_t n, bool pattern) {
  if (!pattern && is_sentinel_channel(channel, n)) return true;
  return user_has(u, PERM_READ) && user_may_channel(u, channel, n, pattern);
}

static enum denial check_subscriptions(const struct user_record *u, const struct cmd *cmd, bool patterns) {
  for (size_t i = 1; i < cmd->argc; i++)
    if (!acl_may_subscribe(u, cmd->argv[i], cmd->argl[i], patterns))
      return user_has(u, PERM_READ) ? ACL_DENIED_CHANNEL : ACL_DENIED_COMMAND;
  return ACL_ALLOWED;
}

static enum denial check_script_keys(const struct user_record *u, const struct cmd *cmd, struct key_range keys) {
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i))
    if (!user_may_key(u, PERM_READ, cmd->argv[i], cmd->argl[i]) &&
        !user_may_key(u, PERM_WRITE, cmd->argv[i], cmd->argl[i]))
      return ACL_DENIED_KEY;
  return ACL_ALLOWED;
}

static enum denial check_keys(const struct user_record *u, const struct cmd *cmd, unsigned asks,
                              struct key_range keys) {
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) {
    unsigned needs = asks & READ_AND_WRITE;
    if (asks & SOURCE_READ && i == 1) needs = PERM_READ;
    if (asks & TARGET_WRITTEN && i != keys.first) needs = PERM_WRITE;
    if (asks & STORES_RESULT) needs = i == keys.first ? PERM_WRITE : PERM_READ;
    if (asks & GET_READS && cmd->argc > 3 && value_options(cmd, true).reads_value) needs |= PERM_READ;
    if (!user_may_key(u, needs, cmd->argv[i], cmd->argl[i])) return ACL_DENIED_KEY;
  }
  return ACL_ALLOWED;
}

/* True for the command that a stopping primary sends to its successor (server/handover.c). */
static bool hands_over(const struct user_record *u, const struct cmd *cmd) {
  return u->id == USER_ID_NODE && cmd->argc == 4 && cmd_is(cmd, 1, "HANDOVER") && cmd_is(cmd, 2, "TIMEOUT");
}

/* A tool that may not ask which keys are erased must still learn whether it can safely go on. */
static bool asks_for_any_erasure(const struct cmd *cmd, const struct cmd_spec *spec) {
  return cmd->argc == 1 && strcmp(spec->name, "dw.erased") == 0;
}

enum denial acl_check_command(const struct user_record *u, const struct cmd *cmd, const struct cmd_spec *spec) {
  const struct subcommand *sub = subcommand_of(cmd, spec);
  const unsigned asks = sub ? sub->rights : spec->rights, rights = asks & PERMS_ALL;
  if (asks_for_any_erasure(cmd, spec)) return ACL_ALLOWED;
  if (u->command_rules_n && !(asks & NEVER_DENIED) && command_denied(u, catalog_entry(spec, sub)))
    return ACL_DENIED_COMMAND;
  if (asks & (ANYBODY | ANY_USER) || (asks & NODES_HAND_OVER && hands_over(u, cmd))) return ACL_ALLOWED;
  if (asks & READ_OR_WRITE) return user_has(u, PERM_READ) || user_has(u, PERM_WRITE) ? ACL_ALLOWED : ACL_DENIED_COMMAND;
  if (asks & (ON_CHANNELS | ON_PATTERNS)) return check_subscriptions(u, cmd, asks & ON_PATTERNS);
  if (!rights || !user_has(u, rights)) return ACL_DENIED_COMMAND;
  const enum denial for_admin = rights & PERM_ADMIN ? admin_check_keys(u, cmd, spec) : ACL_ALLOWED;
  if (for_admin != ACL_ALLOWED) return for_admin;
  if (asks & EVERY_KEY) return user_may_every_key(u, rights) ? ACL_ALLOWED : ACL_DENIED_COMMAND;
  if (asks & ON_CHANNEL)
    return user_may_channel(u, cmd->argv[1], cmd->argl[1], false) ? ACL_ALLOWED : ACL_DENIED_CHANNEL;
  if (asks & SORT_PATTERNS && sort_reads_any_key(cmd) && !user_may_every_key(u, PERM_READ)) return ACL_DENIED_KEY;
  const struct key_range keys = command_keys(cmd, spec, sub);
  return spec->flags & CMD_SCRIPT ? check_script_keys(u, cmd, keys) : check_keys(u, cmd, asks, keys);
}
