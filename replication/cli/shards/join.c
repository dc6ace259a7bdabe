/* The subcommands of `dabbawal shard` that make a cluster a shard, and set how the shards log in to each other. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/cli/links/records.h"
#include "replication/cli/migrate/migration_state.h"
#include "replication/cli/shards/differences.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/client/node_info.h"
#include "replication/client/reply_scan.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/service/clock.h"
#include "wal/format.h"

#define ASK_MS 10000u
#define CONTACT_MS 15000u /* for the shards to reach each other */
#define PAUSE_MS 50u

/* A cluster that is about to become a shard. */
struct candidate {
  const struct cli_call *call;
  struct deployed_shard shard; /* its name, addresses and primary */
  bool is_first;
  unsigned obstacles;
};

/* ---- what prevents sharding -------------------------------------------------------------------------- */

static void report_obstacle(struct candidate *c, const char *text) {
  printf("%s  - %s\n", c->obstacles++ ? "" : "The cluster cannot become a shard:\n", text);
}

static int check_database(struct candidate *c, struct resp_client *client, unsigned db) {
  char number[24], text[200];
  dw_bytes keys;
  snprintf(number, sizeof number, "%u", db);
  int rc = resp_client_ask(client, WORDS("SELECT", number), NULL);
  if (rc == DW_OK) rc = resp_client_ask(client, WORDS("DBSIZE"), &keys);
  if (rc || bytes_are(keys, "0")) return rc;
  reply_copy_printable(number, sizeof number, keys);
  snprintf(text, sizeof text, "Database %u has keys (%s). %s", db, number,
           c->is_first ? "A shard has only database 0, so move or delete them." : "A new shard must be empty.");
  report_obstacle(c, text);
  return DW_OK;
}

/* The counts in INFO can be several seconds old. */
static int check_databases(struct candidate *c) {
  struct resp_client *client = NULL;
  int rc = resp_client_open_as(c->shard.primary, NULL, ASK_MS, &client);
  for (unsigned db = c->is_first; rc == DW_OK && db < DATABASES; db++) rc = check_database(c, client, db);
  resp_client_close(client);
  return rc;
}

static int check_list_is_empty(struct candidate *c, const char *request, const char *obstacle) {
  struct buf list = {0};
  const int rc = cli_request(c->shard.primary, ASK_MS, request, &list);
  if (rc == DW_OK && list.len) report_obstacle(c, obstacle);
  buf_free(&list);
  return rc;
}

static int check_links(struct candidate *c) {
  return check_list_is_empty(c, "DW.LINK LIST", "It has links to other clusters. See dabbawal link remove.");
}

static int check_merge_rules(struct candidate *c) {
  return check_list_is_empty(c, "DW.MERGE LIST", "It has merge rules. See dabbawal merge remove.");
}

/* The default name is the first half of the cluster's id. */
static int check_merge_status(void *candidate, const struct record *status) {
  char name[DW_CLUSTER_ID_BYTES];
  record_copy(status, "name", name, sizeof name);
  if (strlen(name) != DW_CLUSTER_ID_BYTES / 2 || name[strspn(name, "0123456789abcdef")])
    report_obstacle(candidate,
                    "It has a name for multi-primary replication. Export its keys, and load them into shards.");
  return DW_OK;
}

static int check_merge_name(struct candidate *c) {
  struct feed_client *client = NULL;
  int rc = feed_client_open(c->shard.primary, NULL, &client);
  if (rc == DW_OK) rc = feed_client_call(client, WORDS("DW.MERGE", "STATUS"), ASK_MS, NULL);
  if (rc == DW_OK) rc = records_each(client, check_merge_status, c);
  feed_client_close(client);
  return rc;
}

static int check_migration(struct candidate *c) {
  struct migration_state state;
  struct buf text = {0};
  int rc = cli_request(c->shard.primary, ASK_MS, "DW.MIGRATION STATE", &text);
  if (rc == DW_OK) rc = migration_state_parse((dw_bytes){text.data, text.len}, &state);
  if (rc == DW_OK && (state.phase == PHASE_SNAPSHOT || state.phase == PHASE_STREAM))
    report_obstacle(c, "A migration from Redis is in progress. Finish it with dabbawal cutover.");
  buf_free(&text);
  return rc;
}

/* The primary checks all of this again, so a user who lacks a permission loses only the early report. */
static int find_obstacles(struct candidate *c) {
  static int (*const checks[])(struct candidate *) = {check_databases, check_links, check_merge_rules, check_merge_name,
                                                      check_migration};
  for (size_t i = 0; i < sizeof checks / sizeof *checks; i++) {
    const int rc = checks[i](c);
    if (rc && dw_error_reason() != REASON_PERMISSION_DENIED) return cli_result(c->call, rc);
    if (rc) cli_wrong(c->call->name, "warning: a check was left out: %s", dw_last_error());
  }
  return EXIT_OK;
}

/* ---- what clients notice ----------------------------------------------------------------------------- */

/* The checks above send SELECT and DBSIZE, so the calls of those two say nothing about the clients. */
static const struct effect {
  const char *text;
  const char *const *commands;
} effects[] = {
    {"Clients must support Redis Cluster, or connect through dabbawal-router.", WORDS(NULL)},
    {"Only database 0 exists, so SELECT and MOVE cannot name another one.", WORDS("move", "swapdb")},
    {"All keys of a command, transaction or script need one slot; use hash tags, as in {user1}:cart. The router splits "
     "MGET, MSET and DEL, which are then not atomic.",
     WORDS("mget", "mset", "msetnx", "exec", "eval", "evalsha", "fcall", "rename", "renamenx", "copy", "lmove",
           "blmove", "rpoplpush", "brpoplpush", "smove", "sinter", "sunion", "sdiff", "sinterstore", "sunionstore",
           "sdiffstore", "zinterstore", "zunionstore", "zrangestore", "bitop", "pfmerge")},
    {"On a node, SCAN, KEYS, DBSIZE and the change feed cover only its shard.", WORDS("scan", "keys", "dw.feed")},
    {"Links, merge rules and a live migration from Redis are refused.", WORDS(NULL)}};

/* Returns the calls in a field of INFO, such as "cmdstat_mget:calls=5,...". */
static uint64_t calls_of(dw_bytes info, const char *field) {
  char text[80];
  node_info_text(info, field, text, sizeof text);
  const char *number = strchr(text, '=');
  return number ? strtoull(number + 1, NULL, 10) : 0;
}

static void report_effects(const struct candidate *c) {
  struct buf info = {0};
  char field[32];
  if (cli_request(c->shard.primary, ASK_MS, "INFO commandstats", &info)) info.len = 0;
  puts("With sharding:");
  for (const struct effect *e = effects; e < effects + sizeof effects / sizeof *effects; e++) {
    bool is_used = false;
    printf("  - %s\n", e->text);
    for (const char *const *name = e->commands; *name; name++) {
      snprintf(field, sizeof field, "cmdstat_%s", *name);
      const uint64_t calls = calls_of((dw_bytes){info.data, info.len}, field);
      if (calls)
        printf("%s%s %llu", is_used ? ", " : "    Calls on the primary so far: ", *name, (unsigned long long)calls);
      is_used |= calls != 0;
    }
    if (is_used) putchar('\n');
  }
  buf_free(&info);
}

/* ---- logins ------------------------------------------------------------------------------------------ */

struct login_words {
  const char *at[8];
};

/* Appends the login to up to three words. An option that is not given keeps the value of `otherwise`. */
static struct login_words with_login(const char *const *words, const struct shard_login *otherwise) {
  const char *user = shard_flag.remote_user ? shard_flag.remote_user : otherwise->user;
  const char *credentials = shard_flag.credentials ? shard_flag.credentials : otherwise->credentials;
  struct login_words out = {{NULL}};
  size_t n = 0;
  for (; words[n]; n++) out.at[n] = words[n];
  if (*user) out.at[n++] = "USER", out.at[n++] = user;
  if (*credentials) out.at[n++] = "CREDENTIALS", out.at[n++] = credentials;
  return out;
}

/* Only a node has its credentials, so its own polls are the test. Returns the number of failing pairs. */
static unsigned count_failed_contacts(const struct cli_call *c, const struct deployment *d, bool reports) {
  unsigned failed = 0;
  for (const struct deployed_shard *from = d->shards; from < d->shards + d->count; from++) {
    cJSON *status = shard_read_status(from);
    for (const struct deployed_shard *to = d->shards; status && to < d->shards + d->count; to++) {
      const cJSON *view = field_find(status, "shards", "name", to->entry.name);
      if (to == from || !to->map || (field_true(view, "reachable") && field_number(view, "epoch") > 0)) continue;
      failed++;
      if (reports)
        cli_wrong(c->name, "shard %s cannot reach shard %s: %s", from->entry.name, to->entry.name,
                  *field_text(view, "error") ? field_text(view, "error") : "it has had no answer yet");
    }
    cJSON_Delete(status);
  }
  return failed;
}

static int await_contacts(const struct cli_call *c, const struct deployment *d) {
  uint64_t limit_ms = CONTACT_MS;
  if (shard_parse_timeout(c, &limit_ms)) return EXIT_CONFIG;
  for (const uint64_t began_ms = monotonic_ms(); monotonic_ms() - began_ms < limit_ms; usleep(PAUSE_MS * 1000))
    if (!count_failed_contacts(c, d, false)) return EXIT_OK;
  if (!count_failed_contacts(c, d, true)) return EXIT_OK;
  return cli_fail(c->name, EXIT_RUNTIME,
                  "slots can move only when the shards can log in to each other; see dabbawal shard login --help");
}

int shard_login(struct cli_call *c, struct deployment **deployment) {
  struct deployment *d = *deployment;
  int code = EXIT_OK;
  for (size_t i = 0; i < d->count; i++) {
    const struct deployed_shard *s = &d->shards[i];
    if (shard_flag.only && i != d->named) continue;
    if (!s->map) {
      code = cli_fail(c->name, EXIT_RUNTIME, "%s", s->error.text);
      continue;
    }
    if (!shard_flag.dry_run && shard_send(s->primary, with_login(WORDS("LOGIN"), &(struct shard_login){0}).at, NULL, 0))
      code = cli_fail(c->name, EXIT_RUNTIME, "shard %s: %s", s->entry.name, dw_last_error());
    else
      printf("Shard %s logs in with the user '%s' and the credentials '%s'.\n", s->entry.name,
             shard_flag.remote_user ? shard_flag.remote_user : "",
             shard_flag.credentials ? shard_flag.credentials : "");
  }
  if (code) return code;
  return shard_flag.dry_run ? shard_end_dry_run() : await_contacts(c, d);
}

/* ---- init and add ------------------------------------------------------------------------------------ */

/* Sets *map to the cluster's map if it is a shard already. The caller frees it. */
static int find_candidate(struct candidate *c, const char *node, struct shard_map **map) {
  struct deployed_shard *s = &c->shard;
  const char *name = c->call->word[1];
  *map = NULL;
  if (!shard_name_is_valid(name))
    return cli_fail(c->call->name, EXIT_CONFIG, "'%.50s' is not a shard's name: use 1 to %u letters, digits, _ and -",
                    name, SHARD_NAME_BYTES - 1);
  snprintf(s->entry.name, sizeof s->entry.name, "%s", name);
  int rc = cluster_find_primary(node, NULL, s->primary);
  if (rc == DW_OK) rc = cluster_read_map(s->primary, map);
  if (rc == DW_OK) rc = shard_read_addresses(s->primary, s->entry.addresses);
  if (rc || !*map || strcmp((*map)->shards[(*map)->self].name, name) == 0) return cli_result(c->call, rc);
  return cli_fail(c->call->name, EXIT_RUNTIME, "%s is shard %s already", s->primary, (*map)->shards[(*map)->self].name);
}

static int refuse(const struct candidate *c) {
  return cli_fail(c->call->name, EXIT_RUNTIME, "%s cannot become a shard; nothing was changed", c->shard.primary);
}

int shard_init(struct cli_call *call) {
  struct candidate c = {.call = call, .is_first = true};
  const struct shard_entry *entry = &c.shard.entry;
  struct shard_map *map;
  int code = find_candidate(&c, call->word[0], &map);
  const bool is_shard = map != NULL;
  free(map);
  if (code == EXIT_OK && is_shard) printf("The cluster is shard %s already.\n", entry->name);
  if (code || is_shard) return code;
  report_effects(&c);
  if ((code = find_obstacles(&c))) return code;
  if (c.obstacles) return refuse(&c);
  printf("The cluster at %s becomes shard %s, with all %u slots.\n", entry->addresses, entry->name, SLOT_COUNT);
  if (shard_flag.dry_run) return shard_end_dry_run();
  const struct login_words words = with_login(WORDS("INIT", entry->name, entry->addresses), &(struct shard_login){0});
  return cli_result(call, shard_send(c.shard.primary, words.at, NULL, 0));
}

static int report_differences(const struct candidate *c, const struct deployment *d) {
  cJSON *differences = differences_find(d, &c->shard);
  const cJSON *one;
  if (!differences) return cli_fail(c->call->name, EXIT_RUNTIME, "out of memory");
  if (differences->child) puts("The shards differ. Make them equal before slots move:");
  cJSON_ArrayForEach(one, differences) printf("  - %s\n", field_text(one, "text"));
  cJSON_Delete(differences);
  return EXIT_OK;
}

static int join(struct candidate *c, struct deployment *d, const struct deployed_shard *member) {
  const struct shard_entry *entry = &c->shard.entry;
  const struct deployed_shard *namesake = deployment_find(d, entry->name);
  if (namesake && !namesake->entry.is_removed)
    return cli_fail(c->call->name, EXIT_RUNTIME, "there is a shard %s already, at %s", entry->name,
                    namesake->entry.addresses);
  if (deployment_check_reachable(d)) /* it might be the only one that knows of another shard with this name */
    return cli_fail(c->call->name, EXIT_RUNTIME, "%s; nothing was changed", dw_last_error());
  int code = find_obstacles(c);
  if (code == EXIT_OK && c->obstacles) code = refuse(c);
  if (code == EXIT_OK) code = report_differences(c, d);
  if (code) return code;
  printf("The cluster at %s becomes shard %s, without slots.\n", entry->addresses, entry->name);
  if (shard_flag.dry_run) return EXIT_OK;
  const struct login_words words = with_login(WORDS("JOIN", entry->name, entry->addresses), &member->map->login);
  return cli_result(c->call, shard_join(c->shard.primary, words.at, member->map));
}

/* Another cluster may have taken the name since this one has joined, and the others could then choose either. */
static int check_no_rival(const struct candidate *c, struct deployment **d) {
  struct shard_map *map = NULL;
  int rc = shard_look_again(c->call, d);
  if (rc == DW_OK) rc = cluster_read_map(c->shard.primary, &map);
  const struct deployed_shard *known = deployment_find(*d, c->shard.entry.name);
  const bool has_rival = map && known && !known->entry.is_removed &&
                         !shard_history_equal(known->entry.history, map->shards[map->self].history);
  free(map);
  if (!has_rival) return cli_result(c->call, rc);
  return cli_fail(c->call->name, EXIT_RUNTIME,
                  "there is a shard %s already, at %s. To use another name, first run dabbawal shard leave %s --force",
                  known->entry.name, known->entry.addresses, c->shard.primary);
}

/* The others do not know the new shard yet, so the look starts from both. */
static int introduce(const struct candidate *c, struct deployment **d) {
  const char *const nodes[] = {c->shard.primary, c->call->word[0]};
  const bool is_first_argument = strcmp((*d)->shards[(*d)->named].entry.name, c->shard.entry.name) == 0;
  struct deployment *both;
  if (deployment_look_from(nodes, is_first_argument ? 1 : 2, &both)) return cli_result(c->call, DW_INVALID);
  if (!both) return cli_fail(c->call->name, EXIT_RUNTIME, "%s is no longer a shard", nodes[0]);
  deployment_free(*d);
  *d = both;
  struct deployed_shard *added;
  int code = shard_find_working(c->call, both, c->shard.entry.name, &added);
  if (code == EXIT_OK) code = shard_tell_others(c->call, both, added);
  return code ? code : await_contacts(c->call, both);
}

int shard_add(struct cli_call *call, struct deployment **d) {
  struct candidate c = {.call = call};
  struct deployed_shard *member;
  struct shard_map *map = NULL;
  uint64_t limit_ms;
  int code = shard_parse_timeout(call, &limit_ms);
  if (code == EXIT_OK) code = shard_find_working(call, *d, (*d)->shards[(*d)->named].entry.name, &member);
  if (code == EXIT_OK) code = shard_check_one_serves(call, *d); /* the new shard would clear the waiting ones */
  if (code == EXIT_OK) code = find_candidate(&c, call->word[2], &map);
  if (code == EXIT_OK && map && map->shards[map->self].is_removed)
    code = cli_fail(call->name, EXIT_RUNTIME, "%s is a removed shard; first run dabbawal shard leave %s",
                    c.shard.primary, c.shard.primary);
  if (code == EXIT_OK && !map) code = join(&c, *d, member);
  free(map);
  if (code || shard_flag.dry_run) return code ? code : shard_end_dry_run();
  code = check_no_rival(&c, d);
  if (code == EXIT_OK) code = introduce(&c, d);
  if (code == EXIT_OK) code = check_no_rival(&c, d); /* a simultaneous command may have won */
  if (code == EXIT_OK)
    printf("Shard %s is ready. To give it slots, run: dabbawal shard rebalance %s\n", call->word[1], call->word[0]);
  return code;
}
