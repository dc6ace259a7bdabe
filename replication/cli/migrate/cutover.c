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
  bool ignore_commands, force;
} flag;

struct cutover {
  struct redis_server server;
  struct resp_client *redis, *probe;
  struct migration_target target;
  struct migration_state state;
  struct redis_info before; /* the pause */
  uint64_t pause_ms, timeout_ms;
  bool is_paused, has_ended, was_complete;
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

static int read_running_state(struct cutover *c) {
  const int rc = target_read_state(&c->target, &c->state);
  if (rc || c->state.phase == PHASE_SNAPSHOT || c->state.phase == PHASE_STREAM) return rc;
  return dw_fail(DW_NOT_FOUND, c->state.phase ? "the migration has already ended"
                                              : "the cluster has no migration; start one with dabbawal load --follow");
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
  c->is_paused |= rc == DW_OK;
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
  return rc ? final(dw_fail_prefix(rc, "cannot tell whether Redis is still paused"))
            : dw_fail(DW_INVALID, "the pause of Redis has ended early");
}

/* Returns DW_WOULD_BLOCK while the cluster is behind the offset. */
static int check_position(struct cutover *c, const struct redis_info *info, uint64_t offset) {
  if (c->state.phase == PHASE_SNAPSHOT)
    return dw_fail(DW_INVALID, "the loader has not finished its snapshot; wait until it has caught up");
  if (strcmp(c->state.run_id, info->run_id) != 0)
    return dw_fail(DW_INVALID, "the loader has not followed %s since that server started", c->server.address);
  if (strcmp(c->state.replication_id, info->replication_id) == 0 && c->state.offset >= offset) return DW_OK;
  return dw_fail(DW_WOULD_BLOCK, "the loader has not caught up in time; check that dabbawal load --follow is running");
}

/* ---- the steps ------------------------------------------------------------------------------------- */

static int await_earlier_writes(struct cutover *c) {
  const int rc = read_running_state(c);
  return rc ? rc : check_position(c, &c->before, c->before.offset);
}

/* The long pause begins as late as possible, so that Redis soon goes on if this command is killed. */
static int end_without_lag(struct cutover *c) {
  struct redis_info info;
  int rc = read_running_state(c);
  if (rc == DW_NOT_FOUND && c->may_have_ended && c->state.phase == PHASE_ENDED) return DW_OK;
  if (rc == DW_OK) rc = final(redis_read_primary_info(c->redis, &info));
  if (rc == DW_OK) rc = check_pause(c);
  if (rc == DW_OK) rc = check_position(c, &info, info.offset);
  if (rc == DW_OK) rc = pause_writes(c, c->pause_ms);
  if (rc) return rc;
  rc = target_end(&c->target, &c->state);
  c->may_have_ended |= rc == DW_OK || rc == DW_IO || rc == DW_CLOSED || rc == DW_TIMEOUT || dw_error()->in_doubt;
  return rc;
}

static int check_commands(struct cutover *c) {
  unsigned missing = 0;
  const int rc = redis_report_missing_commands(c->redis, "cutover", &missing);
  return rc || !missing || flag.ignore_commands
             ? rc
             : dw_fail(DW_UNSUPPORTED, "if the application does not need these commands, use --ignore-commands");
}

static int cut_over(struct cutover *c) {
  int rc = read_running_state(c);
  if (rc == DW_OK) rc = redis_connect(&c->server, &c->redis);
  if (rc == DW_OK) rc = redis_connect(&c->server, &c->probe);
  if (rc == DW_OK) rc = redis_read_primary_info(c->redis, &c->before);
  if (rc == DW_OK) rc = check_commands(c);
  if (rc == DW_OK) rc = retry(c, await_earlier_writes);
  if (rc == DW_OK) rc = pause_writes(c, c->timeout_ms + PAUSE_MARGIN_MS);
  if (rc == DW_OK) rc = resp_client_send(c->probe, WORDS("DEL", "dabbawal:cutover-probe"));
  if (rc == DW_OK) rc = connection_send(resp_client_connection(c->probe));
  if (rc == DW_OK) rc = retry(c, end_without_lag);
  c->has_ended = rc == DW_OK;
  return rc ? rc : check_pause(c);
}

static int report_failure(struct cutover *c) {
  cli_wrong("cutover", "%s", dw_last_error());
  if (c->has_ended)
    cli_wrong("cutover",
              "do not switch: the migration has ended, but Redis may have newer writes. Run CLIENT UNPAUSE on "
              "Redis and FLUSHALL on dabbawal, and load again");
  else if (c->may_have_ended)
    cli_wrong("cutover",
              "the migration may have ended, so Redis stays paused. Run this command again, or CLIENT UNPAUSE "
              "on Redis");
  else if (c->is_paused && resp_client_ask(c->redis, WORDS("CLIENT", "UNPAUSE"), NULL) != DW_OK)
    cli_wrong("cutover", "do not switch. Redis may still be paused: %s", dw_last_error());
  else
    cli_wrong("cutover", "do not switch; nothing has changed");
  return EXIT_RUNTIME;
}

static int report_success(struct cutover *c) {
  dw_bytes position;
  printf("safe to switch: dabbawal has all writes of Redis, and now accepts writes\n"
         "Redis holds back writes for %s; move every writer before that ends\n",
         flag.pause);
  if (resp_client_ask(c->target.primary, WORDS("DW.FEED", "OPEN"), &position) == DW_OK)
    printf("feed position: %.*s\n", (int)position.size, (const char *)position.data);
  return EXIT_OK;
}

static int end_by_force(struct cutover *c) {
  int rc = read_running_state(c);
  if (rc == DW_NOT_FOUND && c->may_have_ended) return DW_OK;
  if (rc) return rc;
  c->was_complete = c->state.phase == PHASE_STREAM;
  c->may_have_ended = true;
  return target_end(&c->target, &c->state);
}

static int force(struct cutover *c) {
  if (read_running_state(c) || retry(c, end_by_force)) return cli_fail("cutover", EXIT_RUNTIME, "%s", dw_last_error());
  puts(c->was_complete ? "the migration has ended; the latest writes of Redis may be missing"
                       : "the migration has ended during its snapshot, so the data is incomplete");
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
    code = flag.force ? force(&c) : cut_over(&c) ? report_failure(&c) : report_success(&c);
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
   "that have waited, and dabbawal does not get them. After a failure, Redis goes on unless the message says "
   "otherwise. See docs/guides/from-redis.md.",
   FLAGS(OPTION_OR("--pause", "TIME", flag.pause, "24h", "how long Redis holds back writes afterwards [24h]"),
         OPTION_OR("--timeout", "TIME", flag.timeout, "30s", "give up if the lag is not zero after this time [30s]"),
         SWITCH("--ignore-commands", flag.ignore_commands,
                "go on although clients of Redis have used commands that dabbawal does not have"),
         SWITCH("--force", flag.force, "end the migration without Redis, and keep the data as far as it was loaded"),
         REDIS_FLAGS)},
  {0}};
