/* `dabbawal shard`: its table, and the subcommands leave and function. See docs/guides/sharding.md. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/cli/shards/all_shards.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/server/resp/client/call.h"
#include "wal/base/env.h"

#define LOAD_MS 30000u
#define LIBRARY_FILE_BYTES (16u << 20)
#define PAUSE_MS 100u

struct shard_flags shard_flag;

/* A row's data. `run` gets the deployment of the first argument; a subcommand that cannot use that has `run_alone`. */
struct verb {
  int (*run)(struct cli_call *, struct deployment **);
  int (*run_alone)(struct cli_call *);
};

static int leave(struct cli_call *, struct deployment **);

static int run(struct cli_call *c) {
  const struct verb *verb = c->command->data;
  struct deployment *d;
  setvbuf(stdout, NULL, _IOLBF, 0); /* progress must reach a pipe at once, and in order with the errors */
  if (verb->run_alone) return verb->run_alone(c);
  if (deployment_look(c->word[0], &d)) return cli_fail(c->name, EXIT_RUNTIME, "%s", dw_last_error());
  if (!d) return cli_fail(c->name, EXIT_RUNTIME, "%s is not a shard; see dabbawal shard init --help", c->word[0]);
  const bool accepts_copy = verb->run == shard_status || verb->run == leave || shard_flag.only ||
                            (verb->run == shard_remove && shard_flag.force);
  int code = accepts_copy ? EXIT_OK : cli_result(c, deployment_check_named(d));
  if (code == EXIT_OK) code = verb->run(c, &d);
  deployment_free(d);
  return code;
}

/* ---- leave ------------------------------------------------------------------------------------------- */

static int await_ordinary_cluster(const struct cli_call *c, const char *primary) {
  for (;; usleep(PAUSE_MS * 1000)) {
    struct shard_map *map;
    if (cluster_read_map(primary, &map))
      return cli_fail(c->name, EXIT_RUNTIME, "%s; the cluster goes on leaving by itself", dw_last_error());
    if (!map) return EXIT_OK;
    free(map);
  }
}

static int leave(struct cli_call *c, struct deployment **deployment) {
  const struct deployment *d = *deployment;
  const struct deployed_shard *s = &d->shards[d->named];
  struct slot_set slots;
  if (!s->map) return cli_fail(c->name, EXIT_RUNTIME, "%s", s->error.text);
  const bool is_free = s->map->shards[s->map->self].is_removed || s->map->is_leaving;
  if (!shard_flag.force && !is_free && s->entry.is_removed)
    return cli_fail(c->name, EXIT_RUNTIME,
                    "shard %s has been removed, but this cluster has not stored that, and may have old keys. To read "
                    "them, run dabbawal shard leave %s --force",
                    s->entry.name, s->primary);
  if (!shard_flag.force && !is_free && (d->count > 1 || !s->is_confirmed))
    return cli_fail(c->name, EXIT_RUNTIME,
                    "shard %s is neither removed nor the only confirmed shard. Run dabbawal shard remove first, or use "
                    "--force for a copy",
                    s->entry.name);
  shard_map_slots(s->map, SLOT_OWNED, &slots);
  printf("Shard %s becomes an ordinary cluster. It keeps the keys of %s, and deletes any others.\n", s->entry.name,
         slots_describe(&slots).text);
  if (shard_flag.dry_run) return shard_end_dry_run();
  const int code = cli_result(c, shard_send(s->primary, WORDS("LEAVE", shard_flag.force ? "FORCE" : NULL), NULL, 0));
  return code ? code : await_ordinary_cluster(c, s->primary);
}

/* ---- function ---------------------------------------------------------------------------------------- */

static struct {
  uint8_t *code;
  size_t size;
} library;

static int load_library(struct cli_call *c) {
  const void *const words[] = {"FUNCTION", "LOAD", "REPLACE", library.code};
  const size_t sizes[] = {8, 4, 7, library.size};
  char primary[ADDRESS_BYTES], kind;
  struct buf name = {0};
  int rc = cluster_find_primary(c->word[0], NULL, primary);
  if (rc == DW_OK && !shard_flag.dry_run) rc = resp_call_argv(primary, LOAD_MS, 4, words, sizes, &kind, &name);
  if (rc == DW_OK) puts(shard_flag.dry_run ? "would load the library" : "OK");
  buf_free(&name);
  return cli_result(c, rc);
}

static int function(struct cli_call *c) {
  if (env_read_file(env_posix(), c->word[1], LIBRARY_FILE_BYTES, &library.code, &library.size))
    return cli_fail(c->name, EXIT_CONFIG, "%s", dw_last_error());
  const int code = all_shards_run(c, load_library);
  free(library.code);
  return code;
}

/* clang-format off */
#define VERB(function) .data = &(const struct verb){.run = (function)}
#define ALONE(function) .data = &(const struct verb){.run_alone = (function)}
#define ACTS (CLI_ACTS | CLI_DIALS)
#define ANY_SHARD " NODE is any node of any shard."
#define DRY_RUN SWITCH("--dry-run", shard_flag.dry_run, "only check, and print what would change")
#define LOGIN_FLAGS(otherwise) \
  OPTION("--remote-user", "NAME", shard_flag.remote_user, "the user as which a shard logs in to the others" otherwise), \
  OPTION("--credentials", "NAME", shard_flag.credentials, "the directory in link-credentials/ of each node's data " \
         "directory that has the password or TLS files for that login" otherwise)
#define CONTACT_TIMEOUT \
  OPTION("--timeout", "TIME", shard_flag.timeout, "how long to wait until the shards have reached each other [15s]")
#define MOVE_FLAGS \
  OPTION("--rate", "SIZE", shard_flag.rate, \
         "the most bytes per second that each target copies, or 0 for no limit [that of a running move, or 0]"), \
  SWITCH("--no-wait", shard_flag.no_wait, "return once the moves are planned"), \
  OPTION("--timeout", "TIME", shard_flag.timeout, "stop waiting after this time; the moves go on [no limit]"), \
  DRY_RUN
#define MOVES_GO_ON " The shards carry out the moves themselves. You can interrupt the command, and run it again to wait."

static const struct cli_family family = {.summary = "split the keys over several clusters"};
cli_table cli_shard = {
  {"shard", "init", "NODE NAME", 2, 2, run, ACTS, "make a cluster the first shard",
   "Reports what would stop working, and makes NODE's cluster the shard NAME, which owns all 16,384 slots. It refuses a "
   "cluster with keys in the databases 1 to 15, links, merge rules or a running migration. See docs/guides/sharding.md.",
   FLAGS(LOGIN_FLAGS(""), DRY_RUN), ALONE(shard_init), .family = &family},
  {"shard", "add", "NODE NAME NEW", 3, 3, run, ACTS, "add an empty cluster as a shard",
   "Makes the empty cluster of the node NEW the shard NAME, without slots. It reports differences in users, policies, "
   "functions, residency rules and encryption, and checks that the shards can log in to each other." ANY_SHARD,
   FLAGS(LOGIN_FLAGS(" [that of NODE's shard]"), CONTACT_TIMEOUT, DRY_RUN), VERB(shard_add)},
  {"shard", "status", "NODE", 1, 1, run, ACTS, "show all shards, their slots and their moves",
   "Shows each shard with its slots and the progress of its moves, the slots that have no owner, and the differences "
   "between the shards' users, policies, functions, residency rules and encryption." ANY_SHARD,
   FLAGS(SWITCH("--json", shard_flag.json, "print the status as JSON")), VERB(shard_status)},
  {"shard", "rebalance", "NODE", 1, 1, run, ACTS, "give all shards the same number of slots",
   "Gives all shards the same number of slots, with the fewest moves." ANY_SHARD MOVES_GO_ON,
   FLAGS(MOVE_FLAGS), VERB(shard_rebalance)},
  {"shard", "move", "NODE NAME SLOTS", 3, 3, run, ACTS, "move slots to a shard",
   "Moves SLOTS, a list such as 0-99,512, to the shard NAME." ANY_SHARD MOVES_GO_ON, FLAGS(MOVE_FLAGS), VERB(shard_move)},
  {"shard", "cancel", "NODE [SLOTS]", 1, 2, run, ACTS, "cancel planned and running moves",
   "Cancels the moves of SLOTS, or all moves. A slot that has been handed over stays with its new owner." ANY_SHARD,
   FLAGS(DRY_RUN), VERB(shard_cancel)},
  {"shard", "remove", "NODE NAME", 2, 2, run, ACTS, "move a shard's slots away, and remove it",
   "Moves the slots of the shard NAME to the others, removes it, and waits until it has purged its files of "
   "the keys." ANY_SHARD
   MOVES_GO_ON,
   FLAGS(MOVE_FLAGS,
         SWITCH("--force", shard_flag.force, "remove a shard that is gone for good, and give up its keys. All its "
                "nodes must be stopped. Its slots have no owner until you claim them")), VERB(shard_remove)},
  {"shard", "confirm", "NODE...", 1, MAX_SHARDS, run, ACTS, "let a restored shard serve again",
   "After a restore, a start from a copy or a forced promotion, a shard serves no slot until you confirm it. The command "
   "gives the shard's name to NODE's cluster, tells the other shards, and keeps the slots that have not moved since. It "
   "refuses while an old node runs under that name. Name a node of each restored shard; its addresses may be "
   "new. You can also name running shards that the restored ones do not know, or whose addresses have all changed. "
   "See docs/guides/shard-recovery.md.",
   FLAGS(SWITCH("--alone", shard_flag.alone, "state that the deployment has no other shard"),
         SWITCH("--replace-running", shard_flag.replace_running,
                "make a cluster that still runs under that name stop serving; its later writes are lost"),
         SWITCH("--ignore-erasures", shard_flag.ignore_erasures,
                "also confirm a cluster that has missed erasures, which you must then repeat"),
         SWITCH("--force", shard_flag.force, "state that the old nodes which cannot be reached are stopped"),
         DRY_RUN), ALONE(shard_confirm)},
  {"shard", "serve", "NODE", 1, 1, run, ACTS, "let a restarted shard serve without the others",
   "Ends the wait of NODE's shard for the other shards. Those that reach it then serve too.",
   FLAGS(SWITCH("--force", shard_flag.force, "required, to state that nobody has replaced or removed the shard"),
         DRY_RUN), VERB(shard_serve)},
  {"shard", "claim", "NODE NAME [SLOTS]", 2, 3, run, ACTS, "give slots without an owner to a shard",
   "Gives SLOTS, or all slots that have no owner, to the shard NAME. They have no keys, unless that shard has kept "
   "those from before a move. The command leaves out slots whose keys another shard has kept." ANY_SHARD,
   FLAGS(SWITCH("--force", shard_flag.force, "claim SLOTS even if another shard has kept their keys, which it then "
                "deletes"), DRY_RUN), VERB(shard_claim)},
  {"shard", "leave", "NODE", 1, 1, run, ACTS, "make a shard an ordinary cluster",
   "Makes NODE's cluster an ordinary one. It must be a removed shard, or the only one.",
   FLAGS(SWITCH("--force", shard_flag.force, "also for any other shard, such as a restored copy that you want to read. "
                "It keeps the keys of its slots, and does not tell the other shards"), DRY_RUN), VERB(leave)},
  {"shard", "login", "NODE", 1, 1, run, ACTS, "set how the shards log in to each other",
   "Replaces the login of every shard, and checks that the shards can reach each other. Without options, they do not "
   "log in." ANY_SHARD,
   FLAGS(LOGIN_FLAGS(""), SWITCH("--only", shard_flag.only, "change only NODE's shard"), CONTACT_TIMEOUT, DRY_RUN),
   VERB(shard_login)},
  {"shard", "function", "NODE FILE", 2, 2, run, ACTS, "load a library of functions on all shards",
   "Loads the library in FILE on every shard, replaces one of the same name, and reports each result. The commands "
   "user and policy have the option --all-shards instead." ANY_SHARD, FLAGS(DRY_RUN), ALONE(function)},
  {0}};
