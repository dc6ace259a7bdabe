/* See commands.h. */
#include "replication/cli/commands.h"

#include <stdio.h>
#include <string.h>

/* Declares the tables, which the commands' own files define, and lists them. */
#define GROUP(list, ...)                                                                                               \
  extern cli_table __VA_ARGS__;                                                                                        \
  static const struct cli_command *const list[] = {__VA_ARGS__, NULL}

GROUP(watching, cli_status, cli_top, cli_doctor, cli_config, cli_checksum);
GROUP(roles, cli_roles, cli_rejoin, cli_drill, cli_member, cli_cluster, cli_plan, cli_forget, cli_new_identity,
      cli_declare_copy, cli_failover, cli_upgrade);
GROUP(data, cli_load, cli_cutover, cli_export, cli_diff, cli_feed, cli_policy, cli_consumer, cli_wal, cli_diverged);
GROUP(links, cli_shard, cli_link, cli_merge, cli_conflicts, cli_prepared);
GROUP(backups, cli_backup, cli_backups, cli_restore, cli_hold, cli_archive);
GROUP(security, cli_user, cli_erase, cli_erasure, cli_keys, cli_residency, cli_certs, cli_audit);

static const struct group {
  const char *title;
  const struct cli_command *const *tables;
} groups[] = {{"Monitoring and settings", watching},
              {"Roles and nodes", roles},
              {"Data and log", data},
              {"Several clusters", links},
              {"Backups", backups},
              {"Users and certificates", security},
              {0}};

/* clang-format off */
const struct cli_flag cli_exit_codes[] = {
  {"0", .text = "success"},
  {"1", .text = "the command failed, load skipped some records, or diff found differences"},
  {"2", .text = "invalid arguments, or diff failed"},
  {"3", .text = "another process has the data directory open, or an `archive` command could not delete an object "
                "because the bucket has locked it"},
  {"4", .text = "the log, audit log or archive is corrupt, or has a newer format than this release can read"},
  {"5", .text = "doctor found warnings"},
  {"6", .text = "doctor found a critical problem, or the restart, removal or drill is unsafe"},
  {"7", .text = "doctor cannot determine whether the restart or removal is safe"},
  {"130", .text = "load, export or drill was interrupted by Ctrl-C"},
  {0}};
/* clang-format on */

struct cli_title cli_command_title(const struct cli_command *c) {
  struct cli_title t;
  snprintf(t.text, sizeof t.text, "%s%s%s", c->name, c->sub ? " " : "", c->sub ? c->sub : "");
  return t;
}

const char *cli_command_summary(const struct cli_command *first) {
  return first->family && first->family->summary ? first->family->summary : first->summary;
}

const struct cli_command *cli_command_at(size_t i) {
  for (const struct group *g = groups; g->title; g++)
    for (size_t t = 0; g->tables[t]; t++)
      for (const struct cli_command *c = g->tables[t]; c->name; c++)
        if (i-- == 0) return c;
  return NULL;
}

const char *cli_group_title(const struct cli_command *c) {
  const struct group *g = groups;
  while (g->title && g->tables[0] != c) g++;
  return g->title;
}

const struct cli_command *cli_command_find(const char *name, const char *sub) {
  const struct cli_command *c;
  for (size_t i = 0; (c = cli_command_at(i)); i++)
    if (strcmp(c->name, name) == 0 && (!sub || (c->sub && strcmp(c->sub, sub) == 0))) break;
  return c;
}
