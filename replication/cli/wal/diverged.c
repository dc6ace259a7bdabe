/* `dabbawal diverged list|show|replay` and `dabbawal rejoin`: what a node kept when histories parted
 * (engine/role/diverged.h), and how it comes back. */
#include <cjson/cJSON.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/role/diverged.h"
#include "replication/cli/commands.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/wal/diverged.h"
#include "replication/cli/request.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "replication/server/daemon.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define ANSWER_MS 60000u
#define REJOIN_MS 600000u
#define POLL_NS 100000000

typedef unsigned long long ull;

/* ---- list -------------------------------------------------------------------------------------- */

static void print_header(const char *name, const struct diverged_header *h) {
  printf("%s commits=%llu first_lsn=%llu last_lsn=%llu bytes=%llu complete=%d wall_ns=%llu peer=%llu\n", name,
         (ull)h->commits, (ull)h->from.lsn + 1, (ull)h->end.lsn, (ull)h->bytes, h->complete, (ull)h->wall_ns,
         (ull)h->peer_id);
}

static int list_one(void *arg, const char *name, int rc, const struct diverged_header *h) {
  int *worst = arg;
  if (rc)
    printf("%s damaged: %s\n", name, dw_last_error());
  else
    print_header(name, h);
  if (rc) *worst = rc;
  return 0;
}

static int list_node(const char *text) {
  char *address = cli_node(text);
  struct buf lines = {0};
  if (!address) return DW_INVALID;
  int rc = cli_request(address, ANSWER_MS, "DW.DIVERGED", &lines);
  if (rc == DW_OK) printf("%.*s", (int)lines.len, (const char *)lines.data);
  buf_free(&lines);
  free(address);
  return rc;
}

/* A directory if there is one of that name, else an address. */
static int list(const char *what) {
  bool there = false;
  int worst = DW_OK, rc = env_posix()->ops->exists(env_posix(), what, &there);
  if (rc) return rc;
  if (!there) return list_node(what);
  rc = diverged_list(env_posix(), what, list_one, &worst);
  return rc ? rc : worst ? dw_fail(worst, "%s: some files of diverged writes are damaged", what) : DW_OK;
}

/* ---- show -------------------------------------------------------------------------------------- */

static int find_erasures(const char *path, struct erasure_filter *erasures, bool *unchecked) {
  const char *slash = strrchr(path, '/');
  char dir[PATH_MAX];
  snprintf(dir, sizeof dir, "%.*s..", slash ? (int)(slash - path + 1) : 0, path);
  const int rc = cli_find_erasures("diverged show", dir, 0, erasures, unchecked);
  if (rc == DW_OK || rc == DW_NO_MEMORY) return rc;
  *unchecked = rc != DW_NOT_FOUND;
  cli_wrong("diverged show", "warning: cannot check for erasures, so erased data is shown too: %s",
            *unchecked ? dw_last_error() : "the file is not in a data directory");
  return DW_OK;
}

static int show(const char *path, bool values) {
  struct erasure_filter *erasures;
  struct diverged_file *f;
  struct diverged_header h;
  struct wal_block *b;
  struct buf scratch = {0};
  int rc = diverged_open(env_posix(), path, &h, &f);
  if (rc) return rc;
  print_header(path, &h);
  printf("diverged after LSN %llu of epoch %llu from the log of the new primary; %s\n", (ull)h.parted.lsn,
         (ull)h.parted.epoch,
         h.complete ? "complete"
                    : "NOT complete: some diverged writes are missing from this file, because that part of the log had "
                      "already been deleted");
  bool unchecked = false;
  rc = erasure_filter_create(NULL, &erasures);
  if (rc == DW_OK) rc = find_erasures(path, erasures, &unchecked);
  while (rc == DW_OK && (rc = diverged_next(f, &b)) == DW_OK) {
    if (b->h.first_lsn > h.from.lsn) rc = cli_dump_diverged(&h, b, values, erasures, &scratch, &h.value_tag);
    wal_block_unref(b);
  }
  buf_free(&scratch);
  diverged_close(f);
  const struct dw_message why = dw_error_keep();
  erasure_filter_destroy(erasures);
  rc = rc == DW_NOT_FOUND ? DW_OK : dw_fail_again(rc, &why);
  return unchecked ? cli_fail_unchecked(rc) : rc;
}

static struct {
  struct replay_options replay;
  const char *primary, *timeout;
  bool values;
} flag;

static int finish(const struct cli_call *c, int rc) {
  fflush(stdout);
  return rc ? cli_fail(cli_command_title(c->command).text, daemon_exit_code(rc), "%s", dw_last_error()) : EXIT_OK;
}

static int run_list(struct cli_call *c) {
  return finish(c, list(c->word[1]));
}

/* Replays the file if --to is given, and otherwise shows it. */
static int read_file(struct cli_call *c) {
  const char *path = c->word[1];
  struct key_ring *keys = NULL;
  int rc = cli_open_keys(path, &keys);
  if (rc == DW_OK) rc = flag.replay.to ? cli_replay(path, &flag.replay) : show(path, flag.values);
  key_ring_close(keys);
  return finish(c, rc);
}

static int run_replay(struct cli_call *c) {
  if (flag.replay.resume && flag.replay.dry_run)
    return cli_fail("diverged", EXIT_CONFIG, "replay: --resume cannot be used with --dry-run");
  return flag.replay.to ? read_file(c) : cli_fail("diverged", EXIT_CONFIG, "replay: --to HOST:PORT is needed");
}

/* ---- rejoin ------------------------------------------------------------------------------------ */

/* DW_OK: it follows. DW_STALE: not yet. */
static int look(const char *address, char state[200]) {
  cJSON *o;
  int rc = cli_request_json(address, ANSWER_MS, "DW.STATUS", &o);
  const char *link = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(o, "primary_state"));
  const char *error = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(o, "error"));
  if (rc == DW_OK && !o) rc = dw_fail(DW_CORRUPT, "%s: the reply is not a dabbawal node status", address);
  snprintf(state, 200, "%.50s%s%.140s", link ? link : "not a follower", error && *error ? ": " : "",
           error ? error : "");
  if (rc == DW_OK && !field_gets_log(o, "primary_state")) rc = DW_STALE;
  if (rc == DW_OK) {
    const cJSON *moved = cJSON_GetObjectItemCaseSensitive(o, "bootstrap_bytes");
    const cJSON *reused = cJSON_GetObjectItemCaseSensitive(o, "bootstrap_reused_bytes");
    const cJSON *commits = cJSON_GetObjectItemCaseSensitive(o, "diverged_commits");
    printf("OK %s; last checkpoint: %.0f bytes transferred, %.0f bytes reused; %.0f commits saved in DIR/diverged\n",
           state, cJSON_IsNumber(moved) ? moved->valuedouble : 0, cJSON_IsNumber(reused) ? reused->valuedouble : 0,
           cJSON_IsNumber(commits) ? commits->valuedouble : 0);
  }
  cJSON_Delete(o);
  return rc;
}

static int rejoin(const char *address, const char *primary, uint64_t ms) {
  char words[200], state[200] = "";
  snprintf(words, sizeof words, "DW.REJOIN%s%.150s", primary ? " " : "", primary ? primary : "");
  int rc = cli_request(address, ANSWER_MS, words, NULL);
  if (rc) return rc;
  uint64_t end = monotonic_ns() + ms * 1000000u;
  while ((rc = look(address, state)) == DW_STALE) {
    if (monotonic_ns() >= end)
      return dw_fail(DW_TIMEOUT, "timed out waiting for %s to start replicating; its state is: %s", address, state);
    sleep_ns(POLL_NS);
  }
  return rc;
}

static int run_rejoin(struct cli_call *c) {
  uint64_t ms = REJOIN_MS;
  if (flag.timeout && !parse_duration_ms(flag.timeout, &ms))
    return cli_fail("rejoin", EXIT_CONFIG, "--timeout: '%.100s' is not a duration, such as 30s or 10m", flag.timeout);
  cli_doubt("rejoin", "--timeout", flag.timeout, REJOIN_MS);
  char *address = cli_node(c->word[0]), *primary = flag.primary ? parse_address(flag.primary) : NULL;
  int code = EXIT_OK;
  if (!address || (flag.primary && !primary))
    code = cli_fail("rejoin", EXIT_CONFIG, "%s", dw_last_error());
  else if (rejoin(address, primary, ms) != DW_OK)
    code = cli_fail("rejoin", EXIT_RUNTIME, "%s", dw_last_error());
  free(address);
  free(primary);
  return code;
}

/* clang-format off */
static const struct cli_family family = {
  .summary = "recover the writes that a failover left behind",
  .shares_options = true};
cli_table cli_diverged = {
  {"diverged", "list", "DIR|HOST:PORT", 2, 2, run_list, CLI_DIALS, "list the files of writes saved when logs diverged",
   "Lists the files in DIR/diverged. When a node's log diverges from the primary's, the node saves the writes that the "
   "primary does not have in such a file.", NO_FLAGS, .family = &family},
  {"diverged", "show", "FILE", 2, 2, read_file, 0, "print the writes in a DIR/diverged file",
   "Prints the writes that are saved in a file in DIR/diverged.",
   FLAGS(SWITCH("--values", flag.values, "print keys and values in full, not just their first 64 bytes"))},
  {"diverged", "replay", "FILE --to HOST:PORT", 2, 2, run_replay, CLI_DIALS, "apply a DIR/diverged file to the primary",
   "Applies the writes that are saved in a file in DIR/diverged to a primary. Only the last operation on each key is "
   "applied. For each key, the command reports whether the primary lacked it, had the same value or had another. "
   "A second replay repeats increments and list elements, so continue an interrupted one with --resume.",
   FLAGS(OPTION("--to", "HOST:PORT", flag.replay.to, "the primary's --resp port"),
         SWITCH("--dry-run", flag.replay.dry_run, "report what would be written, but write nothing"),
         SWITCH("--only-missing", flag.replay.only_missing, "write only keys that do not exist on the primary"),
         SWITCH("--overwrite-counters", flag.replay.overwrite_counters,
                "also replace a number or HyperLogLog that both primaries may have incremented"),
         OPTION("--resume", "ID", flag.replay.resume, "continue the interrupted replay that printed this id"))},
  {0}};

cli_table cli_rejoin = {
  {"rejoin", NULL, "HOST:PORT", 1, 1, run_rejoin, CLI_ACTS | CLI_DIALS, "make a diverged node a follower again",
   "Makes a node follow the primary again after it has applied writes that the primary does not have. The node saves "
   "those writes in DIR/diverged if its log still has them, which `dabbawal doctor` checks. It then replaces its data "
   "with the primary's. The command waits until the node is replicating.",
   FLAGS(OPTION("--primary", "HOST:PORT", flag.primary,
                "the primary's --listen port; by default, the node's current upstream"),
         OPTION("--timeout", "TIME", flag.timeout, "how long to wait for the node to start replicating [10m]"))},
  {0}};
