/* The command table. It joins the command lists of all files and looks up commands by name. */
#include <pthread.h>

#include "replication/server/resp/command.h"

extern const struct command_list read_commands, string_commands, key_commands, scan_commands, object_commands,
    txn_commands, session_commands, client_commands, help_commands, config_commands, info_and_role_commands,
    stats_commands, pubsub_commands, sentinel_commands, dw_commands, token_commands, idempotency_commands,
    admin_commands, script_commands;
extern const struct command_list audit_commands, expire_commands, database_commands, backup_commands, acl_commands;
extern const struct command_list encryption_commands;
extern const struct command_list hold_commands, member_commands, drill_commands, feed_commands;
extern const struct command_list hash_commands, set_commands, map_commands;
extern const struct command_list list_commands, list_pop_commands, blocking_pop_commands;
extern const struct command_list zset_commands, zset_range_commands, zset_combine_commands, sort_commands;
extern const struct command_list stream_commands, stream_read_commands, stream_pending_commands, stream_admin_commands;
extern const struct command_list bit_commands, lcs_commands;
extern const struct command_list digest_commands;
extern const struct command_list conflict_commands;
extern const struct command_list link_commands;
extern const struct command_list two_phase_commands;
extern const struct command_list dump_commands;
extern const struct command_list policy_commands;
extern const struct command_list erasure_commands;
extern const struct command_list residency_commands;
extern const struct command_list compliance_commands;
extern const struct command_list merge_rule_commands;
static const struct command_list *const lists[] = {
    &read_commands,         &string_commands,       &key_commands,
    &expire_commands,       &database_commands,     &scan_commands,
    &object_commands,       &txn_commands,          &script_commands,
    &session_commands,      &client_commands,       &help_commands,
    &config_commands,       &acl_commands,          &info_and_role_commands,
    &stats_commands,        &pubsub_commands,       &sentinel_commands,
    &dw_commands,           &token_commands,        &idempotency_commands,
    &two_phase_commands,    &admin_commands,        &audit_commands,
    &backup_commands,       &encryption_commands,   &hold_commands,
    &member_commands,       &policy_commands,       &erasure_commands,
    &residency_commands,    &compliance_commands,   &drill_commands,
    &bit_commands,          &lcs_commands,          &hash_commands,
    &set_commands,          &map_commands,          &list_commands,
    &list_pop_commands,     &blocking_pop_commands, &zset_commands,
    &zset_range_commands,   &zset_combine_commands, &sort_commands,
    &stream_commands,       &stream_read_commands,  &stream_pending_commands,
    &stream_admin_commands, &dump_commands,         &feed_commands,
    &digest_commands,       &merge_rule_commands,   &conflict_commands,
    &link_commands};

/* A hash table with open addressing. The hash covers the length and the first 16 letters of the name. */
#define SLOTS 1024u
static struct cmd_spec *all[COMMANDS_MAX], *slots[SLOTS];
static size_t count;
static pthread_once_t once = PTHREAD_ONCE_INIT;

static unsigned slot_of(const uint8_t *name, size_t n) {
  unsigned h = (unsigned)n;
  for (size_t i = 0; i < n && i < 16; i++) h = h * 31 + (name[i] | 32u);
  return h % SLOTS;
}

static void build_table(void) {
  for (size_t l = 0; l < sizeof lists / sizeof lists[0]; l++) {
    for (size_t i = 0; i < lists[l]->count && count < COMMANDS_MAX; i++) {
      struct cmd_spec *s = &lists[l]->at[i];
      s->name_n = strlen(s->name);
      s->index = (unsigned)count;
      all[count++] = s;
      unsigned at = slot_of((const uint8_t *)s->name, s->name_n);
      while (slots[at]) at = (at + 1) % SLOTS;
      slots[at] = s;
    }
  }
}

size_t resp_command_count(void) {
  pthread_once(&once, build_table);
  return count;
}

const struct cmd_spec *resp_command(size_t i) {
  return i < resp_command_count() ? all[i] : NULL;
}

const struct cmd_spec *resp_find(const uint8_t *name, size_t n) {
  pthread_once(&once, build_table);
  for (unsigned at = slot_of(name, n); slots[at]; at = (at + 1) % SLOTS)
    if (slots[at]->name_n == n && strncasecmp(slots[at]->name, (const char *)name, n) == 0) return slots[at];
  return NULL;
}
