/* `dabbawal hold` sets the stop point of a delayed follower, so that it does not apply a mistaken write. A running
 * node gets a command. For a stopped node, this file opens the data directory, so that the stop point is in effect
 * as soon as the node starts. */
#include <cjson/cJSON.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/apply/delay.h"
#include "engine/apply/delay_file.h"
#include "engine/apply/delay_run.h"
#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/request.h"
#include "replication/health/delay_status.h"
#include "replication/server/config/config.h"
#include "replication/server/process/dir_owner.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/rfc3339.h"
#include "wal/base/service/clock.h"

#define TIMEOUT_MS 30000u
#define LOOK_MS 50u

static int parse_point(const char *text, bool before, dw_hold *hold) {
  const bool lsn = *text && strspn(text, "0123456789") == strlen(text);
  hold->kind = lsn ? DW_HOLD_LSN : DW_HOLD_TIME;
  if (lsn && !parse_number(text, 0, UINT64_MAX, &hold->at))
    return dw_fail(DW_INVALID, "%.40s is not a valid LSN", text);
  if (!lsn && rfc3339_parse(text, &hold->at) != DW_OK) return DW_INVALID;
  if (before && !hold->at)
    return dw_fail(DW_INVALID, "cannot stop before %s, because no earlier LSN or time exists", text);
  hold->at -= before;
  return DW_OK;
}

/* ---- a running node ---- */

static int ask(const char *address, const dw_hold *hold) {
  char words[100];
  const char *now = hold->at_once ? " NOW" : "";
  if (hold->kind == DW_HOLD_TIME)
    snprintf(words, sizeof words, "DW.HOLD TIME %s%s", rfc3339_format(hold->at).text, now);
  else if (hold->kind == DW_HOLD_LSN)
    snprintf(words, sizeof words, "DW.HOLD LSN %llu%s", (unsigned long long)hold->at, now);
  else
    snprintf(words, sizeof words, "DW.HOLD %s", hold->kind ? "HERE" : "RELEASE");
  const int rc = cli_request(address, TIMEOUT_MS, words, NULL);
  return rc == DW_TIMEOUT
             ? dw_fail_prefix(rc, "the stop point may or may not have been changed (check with dabbawal status)")
             : rc;
}

#define SHORT_OF_HOLD "the stop point is set, but the follower has not reached it: "

static int fail_stopped(const char *error) {
  return dw_fail(DW_IO, SHORT_OF_HOLD "its engine has stopped (%.300s). Fix the cause, and restart the node", error);
}

static int fail_uncommitted(void) {
  return dw_fail(
      DW_IO, SHORT_OF_HOLD
      "the follower needs a primary to confirm that the last writes in its log are committed before it can apply them");
}

/* For --now. Returns DW_OK if the node has reached the stop point or the stop point is in the future, and DW_STALE
 * if the node is still applying commits. */
static int check_arrival(const cJSON *status) {
  const cJSON *delay = field_object(status, "delay");
  const double applied = field_number(status, "applied_lsn");
  if (field_true(delay, "hold_reached")) return DW_OK;
  if (field_true(status, "failed")) return fail_stopped(field_text(status, "error"));
  if (!field_true(delay, "hold_at_once"))
    return dw_fail(DW_CONFLICT, "another command replaced the stop point before the follower reached it");
  if (applied < field_number(status, "commit_lsn")) return DW_STALE;
  const bool cut_off = applied < field_number(status, "written_lsn") && !field_gets_log(status, "primary_state");
  return cut_off ? fail_uncommitted() : DW_OK;
}

/* Prints the node's position. If `waits` is set, first waits until the node has reached the stop point or cannot go
 * further. */
static int show(const char *address, bool waits) {
  for (;; sleep_ms(LOOK_MS)) {
    char line[DELAY_STATUS_BYTES];
    cJSON *status;
    int rc = cli_request_json(address, TIMEOUT_MS, "DW.STATUS", &status);
    if (rc) return dw_fail_prefix(rc, "the stop point was changed, but the follower's position could not be read");
    const char *text = field_text(field_object(status, "delay"), "text");
    text_clean(line, sizeof line, *text ? text : "OK");
    if (waits) rc = check_arrival(status);
    cJSON_Delete(status);
    if (rc == DW_STALE) continue;
    printf("%s\n", line);
    return rc;
  }
}

static int hold_node(struct cli_call *c, const dw_hold *hold) {
  if (!cli_address(c, c->word[0])) return EXIT_CONFIG;
  const int rc = ask(c->address, hold);
  return cli_result(c, rc ? rc : show(c->address, hold->at_once));
}

/* ---- a stopped node ---- */

static bool is_stopped_node(struct env *env, const char *where) {
  char *lock = path_join(where, "LOCK");
  bool there = false, locked = true;
  if (lock && env->ops->exists(env, lock, &there) == DW_OK && there) (void)env->ops->locked(env, lock, &locked);
  free(lock);
  return !locked;
}

static void log_errors(void *arg, dw_log_level level, const char *line) {
  (void)arg;
  if (level == DW_LOG_ERROR) cli_wrong("hold", "%s", line);
}

/* Without threads or a primary, the engine applies only the commits that it had already made visible or was about
 * to. --now is the exception. */
static int hold_directory(struct env *env, const char *dir, const dw_hold *hold) {
  struct delay_file note;
  dw_options options;
  dw_engine *e;
  int rc = delay_file_load(env, dir, &note);
  if (rc == DW_NOT_FOUND) return dw_fail(DW_INVALID, "%s is not the directory of a follower with --apply-delay", dir);
  if (rc || (rc = owner_check(dir, DELAY_FILE_NAME))) return rc;
  dw_options_init(&options);
  options.role = DW_FOLLOWER;
  options.apply_delay_ms = note.delay_ms;
  options.log = log_errors;
  if ((rc = engine_open(dir, &options, &(struct engine_config){.threads = false, .key_source = cli_key_source()}, &e)))
    return rc;
  dw_status *status = malloc(sizeof *status);
  char line[DELAY_STATUS_BYTES];
  rc = status ? dw_hold_at(e, hold) : dw_fail_nomem(sizeof *status);
  if (rc == DW_OK && hold->at_once) delay_apply_due(e);
  if (status && rc == DW_OK && (rc = dw_status_get(e, status)) == DW_OK) {
    delay_status_format(status, line);
    printf("%s\n", line);
    if (hold->at_once && !status->hold_reached && status->applied_lsn < status->written_lsn)
      rc = status->failed ? fail_stopped(status->error) : fail_uncommitted();
  }
  free(status);
  const struct dw_message why = dw_error_keep();
  const int closed = engine_close(e);
  return rc ? dw_fail_again(rc, &why) : closed;
}

static struct {
  const char *at, *before;
  bool now, release;
} flag;

static int run(struct cli_call *c) {
  const char *at = flag.at, *before = flag.before;
  if ((at != NULL) + (before != NULL) + flag.release > 1)
    return cli_fail("hold", EXIT_CONFIG, "only one of --at, --before and --release can be given");
  if (flag.now && !at && !before) return cli_fail("hold", EXIT_CONFIG, "--now needs --at or --before");
  dw_hold hold = {.kind = flag.release ? DW_HOLD_NONE : DW_HOLD_HERE, .at_once = flag.now};
  if ((at || before) && parse_point(at ? at : before, !at, &hold) != DW_OK)
    return cli_fail("hold", EXIT_CONFIG, "%s takes an LSN or a time: %s", at ? "--at" : "--before", dw_last_error());
  if (!is_stopped_node(env_posix(), c->word[0])) return hold_node(c, &hold);
  const int rc = hold_directory(env_posix(), c->word[0], &hold);
  return rc ? cli_fail("hold", rc == DW_LOCKED ? EXIT_LOCKED : EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
}

/* clang-format off */
cli_table cli_hold = {
  {"hold", NULL, "HOST:PORT|DIR", 1, 1, run, CLI_ACTS | CLI_DIALS,
   "pause a delayed follower before it applies a mistake",
   "Stops a follower that has --apply-delay from applying commits, either at its current position or at a given LSN or "
   "time. The stop point survives restarts. TIME must include a time zone: 2026-12-19T14:05:00+05:30. See "
   "docs/operations/backup/delayed-follower.md.",
   FLAGS(OPTION("--at", "LSN|TIME", flag.at, "stop applying just after this commit or time"),
         OPTION("--before", "LSN|TIME", flag.before, "stop applying just before this commit or time"),
         SWITCH("--now", flag.now, "apply up to the stop point immediately, ignoring --apply-delay"),
         SWITCH("--release", flag.release, "remove the stop point and resume applying"))},
  {0}};
