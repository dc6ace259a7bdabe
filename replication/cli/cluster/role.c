/* `dabbawal promote`, `switchover` and `follow`: they ask a node through its RESP port; the nodes do the rest.
 *
 * A switchover asks the node that is to take over: it makes the primary pause, catches up, collects promises, begins
 * its epoch and tells the others, the old primary among them, to follow. So this tool may die at any moment without
 * harm. If a handover fails it looks what has become of the primary, and leaves no cluster without one.
 *
 * TIME. --timeout is for all that a command asks of anybody. A node is asked for its status first: one that hangs would
 * carry out, when it wakes, what nobody waits for any more. What it is asked for then has a time of its own that ends
 * before ours, so that it can say why it failed, and time is left for a look at the others.
 */
#include <cjson/cJSON.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/connect_options.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/deployment.h"
#include "replication/server/config/config.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define ALL_MS 30000u  /* without --timeout; a node gives up a change of roles after 10 s at most */
#define LOOK_MS 5000u  /* for a status, at most */
#define LEAST_MS 200u  /* for a question whose time is over already */
#define SPARE_MS 1000u /* kept for a last look, at most */

/* When all of a command is over. */
struct deadline {
  uint64_t until_ms;
  unsigned all_ms;
};

static struct deadline deadline_in(unsigned given_ms) {
  unsigned all = given_ms ? given_ms : ALL_MS;
  return (struct deadline){monotonic_ms() + all, all};
}

static unsigned at_least(uint64_t ms) {
  return ms > LEAST_MS ? (unsigned)ms : LEAST_MS;
}

static unsigned left_ms(const struct deadline *d) {
  const uint64_t now = monotonic_ms();
  return at_least(d->until_ms > now ? d->until_ms - now : 0);
}

static unsigned look_ms(const struct deadline *d) {
  const unsigned part = d->all_ms / 3, left = left_ms(d), most = part < LOOK_MS ? part : LOOK_MS;
  return at_least(most < left ? most : left);
}

/* For the answer to a change of roles. */
static unsigned answer_ms(const struct deadline *d) {
  const unsigned spare = d->all_ms / 4 < SPARE_MS ? d->all_ms / 4 : SPARE_MS, left = left_ms(d);
  return at_least(left > spare ? left - spare : 0);
}

/* What a node says of itself. */
struct seen {
  char role[20];
  bool writable, fenced, coordinated;
};

static int look(const char *address, const struct deadline *d, struct seen *out) {
  cJSON *o;
  int rc = cli_request_json(address, look_ms(d), "DW.STATUS", &o);
  const char *role = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(o, "role"));
  if (rc == DW_OK && !role)
    rc = dw_fail(DW_CORRUPT, "%s: the response is not a dabbawal status; check the address", address);
  if (role) {
    snprintf(out->role, sizeof out->role, "%s", role);
    out->writable = cJSON_IsTrue(cJSON_GetObjectItemCaseSensitive(o, "writable"));
    out->fenced = cJSON_IsTrue(cJSON_GetObjectItemCaseSensitive(o, "fenced"));
    out->coordinated = cJSON_IsObject(cJSON_GetObjectItemCaseSensitive(o, "coordinator"));
  }
  cJSON_Delete(o);
  return rc;
}

/* Sends words, with the time that the node has if the user gave one; prints the answer to `out`, unless that is NULL.
 */
static int ask(const char *address, const char *words, bool timed, const struct deadline *d, FILE *out) {
  struct buf text = {0};
  char whole[240];
  const unsigned wait = answer_ms(d);
  if (timed)
    snprintf(whole, sizeof whole, "%s TIMEOUT %u", words, wait - wait / 8);
  else
    snprintf(whole, sizeof whole, "%s", words);
  int rc = cli_request(address, wait, whole, &text);
  if (rc == DW_OK && out) fprintf(out, "%.*s\n", (int)text.len, (const char *)text.data);
  buf_free(&text);
  return rc;
}

/* One node is all that matters. */
static int call(const char *command, const char *address, const char *words, unsigned given_ms) {
  const struct deadline d = deadline_in(given_ms);
  struct seen s;
  if (look(address, &d, &s) != DW_OK)
    return cli_fail(command, EXIT_RUNTIME, "%s; nothing was changed", dw_last_error());
  int rc = ask(address, words, given_ms != 0, &d, stdout);
  if (rc == DW_TIMEOUT)
    return cli_fail(command, EXIT_RUNTIME,
                    "%s; the node may still carry out the request: check with dabbawal status %s", dw_last_error(),
                    address);
  return rc ? cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
}

/* *ms stays 0 without the option. */
static bool take_ms(const char *command, const char *option, const char *text, unsigned *ms) {
  *ms = 0;
  if (!text) return true;
  uint64_t v;
  if (!parse_duration_ms(text, &v) || v == 0 || v > 86400000)
    return cli_wrong(command, "%s: '%.50s' is not a duration from 1 to 86400000 ms", option, text);
  if (strcmp(option, "--timeout") == 0) cli_doubt(command, option, text, ALL_MS);
  *ms = (unsigned)v;
  return true;
}

static struct {
  const char *max_lag, *timeout;
  bool force;
} flag;

/* The note goes to stderr, because scripts read the node's answer from stdout. */
static void advise_confirmation(const char *address) {
  struct shard_map *map;
  if (cluster_read_map(address, &map) || !map) return;
  if (!map->is_confirmed)
    cli_wrong("promote", "shard %s serves no slot until you run: dabbawal shard confirm %s",
              map->shards[map->self].name, address);
  free(map);
}

static int promote(struct cli_call *c) {
  char words[200] = "DW.PROMOTE";
  unsigned lag_ms, timeout_ms;
  if (flag.force) strcat(words, " FORCE");
  if (!take_ms("promote", "--max-lag", flag.max_lag, &lag_ms) ||
      !take_ms("promote", "--timeout", flag.timeout, &timeout_ms))
    return EXIT_CONFIG;
  if (lag_ms) snprintf(words + strlen(words), sizeof words - strlen(words), " MAXLAG %u", lag_ms);
  const int code = cli_address(c, c->word[0]) ? call("promote", c->address, words, timeout_ms) : EXIT_CONFIG;
  if (code == EXIT_OK) advise_confirmation(c->address);
  return code;
}

static int follow(struct cli_call *c) {
  char words[200];
  bool nobody = strcmp(c->word[1], "nobody") == 0;
  char *address = cli_node(c->word[0]), *primary = nobody ? NULL : parse_address(c->word[1]);
  int code = EXIT_CONFIG;
  if (!address || (!nobody && !primary)) {
    cli_fail("follow", EXIT_CONFIG, "%s", dw_last_error());
  } else {
    snprintf(words, sizeof words, "DW.FOLLOW %.150s", nobody ? "NOBODY" : primary);
    code = call("follow", address, words, 0);
  }
  free(address);
  free(primary);
  return code;
}

/* ---- switchover -------------------------------------------------------------------------------- */

static bool says_ok(const char *address, const char *words, const struct deadline *d) {
  return cli_request(address, left_ms(d), words, NULL) == DW_OK;
}

/* The handover failed. Mostly nothing has changed; but a primary that had promised is fenced, and if nobody has begun
 * an epoch the cluster has none: then it is this tool's business to get it one, without a write lost. */
static int settle(const char *from, const char *to, bool silent, const struct deadline *d, FILE *out) {
  struct seen s = {0};
  char why[400];
  dw_error_copy(why, sizeof why);
  if (look(from, d, &s) != DW_OK)
    return cli_fail("switchover", EXIT_RUNTIME,
                    "%s; the primary %s no longer responds. If it is down, run dabbawal promote %s", why, from, to);
  if (s.writable)
    return cli_fail("switchover", EXIT_RUNTIME, "%s; %s is still the primary%s%s", why, from,
                    silent ? ", but the target node may yet take over: check with dabbawal status " : "",
                    silent ? to : "");
  if (s.coordinated || !s.fenced)
    return cli_fail("switchover", EXIT_RUNTIME, "%s; %s is no longer the primary%s: check with dabbawal status %s", why,
                    from, s.coordinated ? ", and automatic failover will choose a new one" : "", to);
  cli_fail("switchover", EXIT_RUNTIME,
           "%s; the old primary %s has already given up its role, so trying to promote %s directly", why, from, to);
  if (ask(to, "DW.PROMOTE", false, d, out) == DW_OK) return EXIT_OK;
  cli_fail("switchover", EXIT_RUNTIME, "%s", dw_last_error());
  if (says_ok(from, "DW.FOLLOW NOBODY", d) && says_ok(from, "DW.PROMOTE", d))
    return cli_fail("switchover", EXIT_RUNTIME, "the switchover failed; %s is the primary again", from);
  return cli_fail(
      "switchover", EXIT_RUNTIME,
      "%s; THE CLUSTER HAS NO PRIMARY: promote a node with dabbawal promote (see docs/concepts/failover.md)",
      dw_last_error());
}

int cli_hand_over(const char *from, const char *to, unsigned given_ms, FILE *out) {
  const struct deadline d = deadline_in(given_ms);
  struct seen s = {0}, other;
  if (look(from, &d, &s) != DW_OK)
    return cli_fail("switchover", EXIT_RUNTIME,
                    "%s; nothing was changed. If the primary is down, run dabbawal promote %s", dw_last_error(), to);
  if (strcmp(s.role, "primary") != 0)
    return cli_fail("switchover", EXIT_RUNTIME,
                    "%s is a %s, not the primary; nothing was changed. Give the current primary as the first argument",
                    from, s.role);
  if (look(to, &d, &other) != DW_OK)
    return cli_fail("switchover", EXIT_RUNTIME, "%s; nothing was changed: %s %s", dw_last_error(), from,
                    s.writable ? "is still the primary" : "is still a primary that does not accept writes");
  int rc = ask(to, "DW.PROMOTE HANDOVER", given_ms != 0, &d, out);
  return rc ? settle(from, to, rc == DW_TIMEOUT, &d, out) : EXIT_OK;
}

static int switchover(struct cli_call *c) {
  unsigned timeout_ms;
  if (!take_ms("switchover", "--timeout", flag.timeout, &timeout_ms)) return EXIT_CONFIG;
  char *from = cli_node(c->word[0]), *to = cli_node(c->word[1]);
  int code = from && to ? cli_hand_over(from, to, timeout_ms, stdout)
                        : cli_fail("switchover", EXIT_CONFIG, "%s", dw_last_error());
  free(from);
  free(to);
  return code;
}

/* clang-format off */
cli_table cli_roles = {
  {"switchover", NULL, "FROM TO", 2, 2, switchover, CLI_ACTS | CLI_DIALS,
   "move the primary role to a follower without data loss",
   "Moves the primary role from FROM to the follower TO. FROM pauses writes, TO becomes the primary once it has caught "
   "up, and the other nodes then follow TO. Give both nodes as the HOST:PORT of their --resp ports.",
   FLAGS(OPTION("--timeout", "MS", flag.timeout, "time limit for the whole switchover; on timeout, the command reports "
                "which node is the primary [30000]"))},
  {"promote", NULL, "HOST:PORT", 1, 1, promote, CLI_ACTS | CLI_DIALS,
   "make a follower the primary after the primary is lost",
   "Makes a follower the primary. HOST:PORT is the follower's --resp port. Promotion succeeds only if enough nodes "
   "promise to reject the old primary and none of them has a more recent log than this follower. The follower first "
   "fetches the commits that it lacks from a node that cannot be promoted itself.",
   FLAGS(SWITCH("--force", flag.force, "promote even if too few nodes agree or another node has a more recent log; "
                "acknowledged writes may be lost"),
         OPTION("--max-lag", "MS", flag.max_lag, "refuse to promote unless the follower is known to have been caught "
                "up with the primary within the last MS milliseconds"),
         OPTION("--timeout", "MS", flag.timeout, "time limit for the whole promotion; on timeout, the command reports "
                "which node is the primary [30000]"))},
  {"follow", NULL, "HOST:PORT PRIMARY|nobody", 2, 2, follow, CLI_ACTS | CLI_DIALS,
   "change which node a node replicates from",
   "Makes the node at HOST:PORT (its --resp port) replicate from PRIMARY (that node's --listen port). With `nobody`, "
   "the node stops replicating. If the node is a primary, it becomes a follower.", NO_FLAGS},
  {0}};
