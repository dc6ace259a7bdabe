/* `dabbawal cutover` pauses the writes of Redis, waits until the cluster has all of them, and ends the migration.
 *
 * Redis 7 does not report whether it is paused. So a second connection sends a write that changes nothing, which Redis
 * answers only when the pause ends. */
#include <string.h>

#include "replication/cli/interrupt.h"
#include "replication/cli/migrate/migration_target.h"
#include "replication/cli/request.h"
#include "replication/server/config/config.h"
#include "replication/util/values.h"
#include "wal/base/service/clock.h"

#define POLL_MS 5u
#define PAUSE_MARGIN_MS 5000u

static struct {
  const char *pause, *timeout;
  bool ignore_warnings, force;
} flag;

struct cutover {
  struct redis_server server;
  struct resp_client *redis, *probe;
  struct migration_target target;
  struct migration_state state;
  struct redis_info before; /* the pause */
  uint64_t pause_ms, timeout_ms, paused_until_ms;
  bool was_incomplete;
  bool may_have_ended; /* an attempt to end the migration was sent, and was not refused */
};

/* Calls `attempt` until it succeeds, fails for good, or the time is over. */
static int retry(struct cutover *c, int (*attempt)(struct cutover *)) {
  for (const uint64_t until_ms = monotonic_ms() + c->timeout_ms;; sleep_ms(POLL_MS)) {
    const int rc = attempt(c);
    if (rc == DW_OK || (rc != DW_WOULD_BLOCK && !target_may_recover(rc)) || monotonic_ms() > until_ms) return rc;
    if (interrupt_signal()) return dw_fail(DW_CLOSED, "the cutover was interrupted");
    if (rc != DW_WOULD_BLOCK) target_disconnect(&c->target);
  }
}

static int read_state(struct cutover *c) {
  const int rc = target_read_state(&c->target, &c->state);
  return rc || c->state.phase != PHASE_NONE
             ? rc
             : dw_fail(DW_NOT_FOUND, "the cluster has no migration; start one with dabbawal load --follow");
}

/* ---- Redis ----------------------------------------------------------------------------------------- */

/* An error of Redis is final, because a pause does not survive its restart. */
static int final(int rc) {
  return rc ? dw_fail(DW_INVALID, "%s", dw_error_keep().text) : DW_OK;
}

static int pause_writes(struct cutover *c, uint64_t ms) {
  char number[24];
  snprintf(number, sizeof number, "%llu", (unsigned long long)ms);
  const int rc = resp_client_ask(c->redis, WORDS("CLIENT", "PAUSE", number, "WRITE"), NULL);
  if (rc == DW_OK) c->paused_until_ms = monotonic_ms() + ms;
  return final(rc);
}

static int check_pause(struct cutover *c) {
  const struct resp_reader *reply;
  int rc = DW_OK;
  /* After two round trips, Redis has answered every client that an earlier end of the pause has released. */
  for (int i = 0; rc == DW_OK && i < 2; i++) rc = resp_client_ask(c->redis, WORDS("PING"), NULL);
  if (rc) return final(rc);
  resp_client_patience(c->probe, 1);
  rc = resp_client_read(c->probe, &reply);
  if (rc == DW_TIMEOUT) return DW_OK;
  if (rc == DW_OK) c->paused_until_ms = 0;
  return rc ? final(dw_fail_prefix(rc, "cannot tell whether Redis is still paused"))
            : dw_fail(DW_INVALID, "the pause of Redis has ended early");
}

/* Returns DW_WOULD_BLOCK while the cluster is behind. A cutover can be repeated as long as Redis has not gone on. */
static int check_position(const struct cutover *c, const struct redis_info *info) {
  const struct migration_state *s = &c->state;
  const bool has_all = strcmp(s->replication_id, info->replication_id) == 0 && s->offset >= info->offset;
  if (s->phase == PHASE_ENDED)
    return has_all && *s->feed ? DW_OK : dw_fail(DW_INVALID, "the migration has already ended");
  if (s->phase == PHASE_SNAPSHOT)
    return dw_fail(DW_INVALID, "the loader has not finished its snapshot; wait until it has caught up");
  if (strcmp(s->run_id, info->run_id) != 0)
    return dw_fail(DW_INVALID, "the loader has not followed %s since that server started", c->server.address);
  return has_all ? DW_OK
                 : dw_fail(DW_WOULD_BLOCK,
                           "the loader has not caught up in time; check that dabbawal load --follow is running");
}

/* ---- the steps ------------------------------------------------------------------------------------- */

static int await_earlier_writes(struct cutover *c) {
  const int rc = read_state(c);
  return rc ? rc : check_position(c, &c->before);
}

static int end_without_lag(struct cutover *c) {
  struct redis_info info;
  int rc = read_state(c);
  if (rc == DW_OK) rc = final(redis_read_primary_info(c->redis, &info));
  if (rc == DW_OK) rc = check_pause(c);
  if (rc == DW_OK) rc = check_position(c, &info);
  if (rc || c->state.phase == PHASE_ENDED) return rc;
  rc = target_end(&c->target, &c->state, true);
  c->may_have_ended |= rc == DW_IO || rc == DW_CLOSED || rc == DW_TIMEOUT || (rc && dw_error()->in_doubt);
  if (rc == DW_OK) c->state.phase = PHASE_ENDED;
  return rc;
}

static int check_warnings(struct cutover *c) {
  unsigned warnings = 0;
  int rc = redis_report_missing_commands(c->redis, "cutover", &warnings);
  if (rc == DW_OK) rc = target_compare_clocks(&c->target, &c->before, "cutover", &warnings);
  return rc || !warnings || flag.ignore_warnings
             ? rc
             : dw_fail(DW_UNSUPPORTED, "remove the cause, or use --ignore-warnings");
}

/* The long pause begins last, so that Redis soon goes on by itself after a failure. CLIENT UNPAUSE could end the pause
 * of another cutover that has succeeded. */
static int cut_over(struct cutover *c) {
  int rc = read_state(c);
  if (rc == DW_OK) rc = redis_connect(&c->server, &c->redis);
  if (rc == DW_OK) rc = redis_connect(&c->server, &c->probe);
  if (rc == DW_OK) rc = redis_read_primary_info(c->redis, &c->before);
  if (rc == DW_OK) rc = check_warnings(c);
  if (rc == DW_OK) rc = retry(c, await_earlier_writes);
  if (rc == DW_OK) rc = pause_writes(c, c->timeout_ms + PAUSE_MARGIN_MS);
  if (rc == DW_OK) rc = resp_client_send(c->probe, WORDS("DEL", "dabbawal:cutover-probe"));
  if (rc == DW_OK) rc = connection_send(resp_client_connection(c->probe));
  if (rc == DW_OK) rc = retry(c, end_without_lag);
  if (rc == DW_OK) rc = check_pause(c);
  if (rc == DW_OK) rc = pause_writes(c, c->pause_ms);
  return rc ? rc : check_pause(c);
}

static int report_failure(const struct cutover *c) {
  cli_wrong("cutover", "%s", dw_last_error());
  if (c->state.phase == PHASE_ENDED)
    cli_wrong("cutover",
              "do not switch now: the migration has ended, but Redis may have newer writes. If no writer has "
              "moved yet, empty the cluster, and load again with --follow --reload");
  else
    cli_wrong("cutover", c->may_have_ended
                             ? "do not switch yet; the migration may have ended, so run this command again"
                             : "do not switch; the migration goes on");
  const uint64_t now_ms = monotonic_ms();
  if (c->paused_until_ms > now_ms)
    cli_wrong("cutover", "Redis goes on after %llu s, or after CLIENT UNPAUSE",
              (unsigned long long)(c->paused_until_ms - now_ms) / 1000);
  return EXIT_RUNTIME;
}

static int report_success(void) {
  printf("safe to switch: dabbawal has all writes of Redis, and now accepts writes\n"
         "Redis holds back writes for %s; move every writer before that ends\n",
         flag.pause);
  return EXIT_OK;
}

static int end_by_force(struct cutover *c) {
  const int rc = read_state(c);
  if (rc || c->state.phase == PHASE_ENDED) return rc;
  c->was_incomplete = c->state.phase == PHASE_SNAPSHOT;
  return target_end(&c->target, &c->state, false);
}

static int force(struct cutover *c) {
  if (read_state(c) || retry(c, end_by_force)) return cli_fail("cutover", EXIT_RUNTIME, "%s", dw_last_error());
  puts(c->was_incomplete ? "the migration has ended during its snapshot, so the data is incomplete"
                         : "the migration has ended; the latest writes of Redis may be missing");
  return EXIT_OK;
}

static bool parse_time(const char *option, const char *text, uint64_t *ms) {
  if (text[strspn(text, "0123456789. ")] && parse_duration_ms(text, ms) && *ms && *ms <= 1ull << 40) return true;
  return cli_wrong("cutover", "%s: '%.100s' is not a duration with a unit, such as 30s or 12h", option, text);
}

static int run(struct cli_call *call) {
  struct cutover c = {0};
  int code = EXIT_CONFIG;
  if (!parse_time("--pause", flag.pause, &c.pause_ms) || !parse_time("--timeout", flag.timeout, &c.timeout_ms))
    return code;
  if (flag.force != (call->count == 1)) return cli_fail("cutover", code, "give either the URL of Redis or --force");
  (void)interrupt_install();
  if (feed_nodes_init(&c.target.nodes, call->word[0]) || (!flag.force && redis_server_init(&c.server, call->word[1])))
    cli_wrong("cutover", "%s", dw_last_error());
  else
    code = flag.force ? force(&c) : cut_over(&c) ? report_failure(&c) : report_success();
  resp_client_close(c.redis);
  resp_client_close(c.probe);
  target_disconnect(&c.target);
  redis_server_free(&c.server);
  return code;
}

/* clang-format off */
cli_table cli_cutover = {
  {"cutover", NULL, "NODE[,NODE...] redis://HOST:PORT\nNODE[,NODE...] --force", 1, 2, run, CLI_ACTS | CLI_DIALS,
   "end a live migration from Redis",
   "Pauses the writes of Redis, waits until `dabbawal load --follow` has loaded all of them, and lets the cluster accept "
   "writes. Move the application only after the exit code 0, and before the pause ends: Redis then runs the writes "
   "that have waited, and dabbawal does not get them. After a failure, Redis goes on within --timeout and "
   "five seconds. See docs/guides/from-redis.md.",
   FLAGS(OPTION_OR("--pause", "TIME", flag.pause, "24h", "how long Redis holds back writes afterwards [24h]"),
         OPTION_OR("--timeout", "TIME", flag.timeout, "15s", "give up if the lag is not zero after this time [15s]"),
         SWITCH("--ignore-warnings", flag.ignore_warnings,
                "go on although clients of Redis have used commands that dabbawal does not have, or the clocks differ"),
         SWITCH("--force", flag.force, "end the migration without Redis, and keep the data as far as it was loaded"),
         REDIS_FLAGS)},
  {0}};
