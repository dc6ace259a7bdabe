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

/* Returns the permissions that the user's granted commands would otherwise need. */
static unsigned granted_permissions(const struct user_record *u) {
  unsigned rights = 0;
  const char *name;
  for (size_t at = 0, whole; (whole = command_grant_next(u, &at, &name));) {
    const uint8_t *text = (const uint8_t *)name, *bar = memchr(text, '|', whole);
    const size_t n = bar ? (size_t)(bar - text) : whole;
    const struct cmd cmd = {bar ? 2 : 1, (const uint8_t *[]){text, text + n + 1}, (size_t[]){n, whole - n - 1}};
    const struct cmd_spec *spec = resp_find(text, n);
    const struct subcommand *sub = spec ? subcommand_of(&cmd, spec) : NULL;
    if (spec) rights |= (sub ? sub->rights : spec->rights) & PERMS_ALL;
  }
  return rights;
}

bool acl_has_or_is_granted(const struct user_record *u, enum permission right) {
  return user_has(u, right) || granted_permissions(u) & right;
}

bool acl_may_subscribe(const struct user_record *u, const char *command, const uint8_t *channel, size_t n) {
  const bool pattern = strcmp(command, "psubscribe") == 0;
  if (!pattern && is_sentinel_channel(channel, n)) return true;
  return (user_has(u, PERM_READ) || command_granted(u, command)) && user_may_channel(u, channel, n, pattern);
}

/* Here and below, `has` holds the user's read and write permissions for this command. A grant stands for both. */
static enum denial check_subscriptions(const struct user_record *u, const struct cmd *cmd, const char *command,
                                       unsigned has) {
  for (size_t i = 1; i < cmd->argc; i++)
    if (!acl_may_subscribe(u, command, cmd->argv[i], cmd->argl[i]))
      return has & PERM_READ ? ACL_DENIED_CHANNEL : ACL_DENIED_COMMAND;
  return ACL_ALLOWED;
}

static bool may_key(const struct user_record *u, unsigned has, unsigned needs, const struct cmd *cmd, size_t i) {
  return !(needs & ~has) && patterns_allow_key(u, needs, cmd->argv[i], cmd->argl[i]);
}

static bool reads_every_key(const struct user_record *u, unsigned has) {
  return has & PERM_READ && patterns_allow_every_key(u, PERM_READ);
}

static enum denial check_script_keys(const struct user_record *u, unsigned has, const struct cmd *cmd,
                                     struct key_range keys) {
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i))
    if (!may_key(u, has, PERM_READ, cmd, i) && !may_key(u, has, PERM_WRITE, cmd, i)) return ACL_DENIED_KEY;
  return ACL_ALLOWED;
}

static enum denial check_keys(const struct user_record *u, unsigned has, const struct cmd *cmd, unsigned asks,
                              struct key_range keys) {
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) {
    unsigned needs = asks & READ_AND_WRITE;
    if (asks & SOURCE_READ && i == 1) needs = PERM_READ;
    if (asks & TARGET_WRITTEN && i != keys.first) needs = PERM_WRITE;
    if (asks & STORES_RESULT) needs = i == keys.first ? PERM_WRITE : PERM_READ;
    if (asks & GET_READS && cmd->argc > 3 && value_options(cmd, true).reads_value) needs |= PERM_READ;
    if (!may_key(u, has, needs, cmd, i)) return ACL_DENIED_KEY;
  }
  return ACL_ALLOWED;
}

/* A user who has been granted a write command needs idempotency tokens, which a router also adds on its own. */
static bool is_granted(const struct user_record *u, const struct acl_command *c) {
  if (command_within_permissions(u, c)) return false;
  if (command_granted(u, c->name)) return true;
  return name_is_among(c->name, " dw.once dw.token dw.outcome dw.repeating ") && granted_permissions(u) & PERM_WRITE;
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
  const bool granted = u->command_rules_n && is_granted(u, catalog_entry(spec, sub));
  const unsigned has = granted ? READ_AND_WRITE : u->rights & READ_AND_WRITE;
  if (asks & READ_OR_WRITE) return has ? ACL_ALLOWED : ACL_DENIED_COMMAND;
  if (asks & (ON_CHANNELS | ON_PATTERNS)) return check_subscriptions(u, cmd, spec->name, has);
  if (!rights || !(granted || user_has(u, rights))) return ACL_DENIED_COMMAND;
  if (rights & PERM_ADMIN && cmd_is(cmd, 0, "monitor") &&
      !(reads_every_key(u, has) && user_may_channel(u, "*", 1, true)))
    return ACL_DENIED_COMMAND;
  const enum denial for_admin = rights & PERM_ADMIN ? admin_check_keys(u, cmd, spec) : ACL_ALLOWED;
  if (for_admin != ACL_ALLOWED) return for_admin;
  if (asks & EVERY_KEY) return patterns_allow_every_key(u, rights) ? ACL_ALLOWED : ACL_DENIED_COMMAND;
  if (asks & ON_CHANNEL)
    return user_may_channel(u, cmd->argv[1], cmd->argl[1], false) ? ACL_ALLOWED : ACL_DENIED_CHANNEL;
  if (asks & SORT_PATTERNS && sort_reads_any_key(cmd) && !reads_every_key(u, has)) return ACL_DENIED_KEY;
  const struct key_range keys = command_keys(cmd, spec, sub);
  return spec->flags & CMD_SCRIPT ? check_script_keys(u, has, cmd, keys) : check_keys(u, has, cmd, asks, keys);
}
