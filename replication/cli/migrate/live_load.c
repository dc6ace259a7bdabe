/* See live_load.h. This thread sends the reader's spool to the primary. After any error it reads the cluster's state
 * again, and continues from there, so it never needs to know whether a write in doubt has committed. */
#include "replication/cli/migrate/live_load.h"

#include "replication/cli/interrupt.h"
#include "replication/cli/load/load_progress.h"
#include "replication/cli/migrate/migration_target.h"
#include "replication/cli/migrate/redis_reader.h"
#include "replication/server/config/config.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"

#define FLIGHT_BYTES (1u << 20) /* or one transaction */
#define IDLE_MS 500             /* after which the state is read, because a failover may have lost the last commits */
#define RETRY_MS 100u
#define GIVE_UP_MS 60000u /* without --follow */
#define SINGLE_TRIES 3u

struct live_load {
  struct redis_server redis;
  struct migration_target target;
  struct reader_options options;
  struct redis_reader *reader;
  int interrupt_fd;
  uint64_t sent, answered; /* offsets in the spool */
  struct migration_state committed;
  uint64_t writes;
  unsigned single_tries;
  bool is_migrating, has_ended, is_ending, is_fatal, has_caught_up, has_scanned;
  uint64_t failing_since_ms; /* 0: the last attempt succeeded */
  struct load_progress progress;
};

static int fatal(struct live_load *l, int rc) {
  l->is_fatal |= rc != DW_OK;
  return rc;
}

static bool same_state(const struct migration_state *a, const struct migration_state *b) {
  return a->phase == b->phase && a->loader == b->loader && a->step == b->step;
}

/* ---- finding the place to continue ----------------------------------------------------------------- */

static int restart_reader(struct live_load *l, const struct migration_state *state) {
  if (l->reader && l->committed.loader == l->reader->loader) l->options.reloads = false;
  redis_reader_stop(l->reader);
  l->reader = NULL;
  l->options.from = *state;
  l->sent = 0;
  const int rc = redis_reader_start(&l->options, &l->reader);
  return l->reader ? DW_OK : fatal(l, rc ? rc : DW_IO);
}

static int continue_at(struct live_load *l, const struct migration_state *state) {
  const struct redis_reader *r = l->reader;
  if (!r || r->options.single_until != l->options.single_until) return restart_reader(l, state);
  const bool is_ours = state->loader == r->loader;
  if (!is_ours && l->committed.loader == r->loader && state->loader != r->options.from.loader)
    return fatal(l, dw_fail(DW_CONFLICT, "another loader has taken over the migration"));
  const int rc = is_ours || same_state(state, &r->options.from)
                     ? spool_find(&r->spool, is_ours ? state->step + 1 : 1, &l->sent)
                     : DW_NOT_FOUND;
  return rc == DW_NOT_FOUND ? restart_reader(l, state) : fatal(l, rc);
}

static bool is_running(const struct migration_state *state) {
  return state->phase == PHASE_SNAPSHOT || state->phase == PHASE_STREAM;
}

/* A mistake in the URL or the login must not leave the cluster in a migration. */
static int check_redis(struct live_load *l, struct redis_info *info) {
  struct resp_client *redis = NULL;
  unsigned missing;
  int rc = redis_connect(&l->redis, &redis);
  if (rc == DW_OK) rc = redis_read_primary_info(redis, info);
  if (rc == DW_OK) rc = redis_report_missing_commands(redis, "load", &missing);
  resp_client_close(redis);
  return fatal(l, rc);
}

/* A service manager may start a loader again after the cutover, and a single copy would end a live migration. */
static int begin(struct live_load *l, struct migration_state *state) {
  const struct migration_state last = *state;
  struct redis_info info = {0};
  unsigned warnings = 0;
  if (last.phase == PHASE_ENDED && !l->options.reloads)
    return dw_fail(DW_INVALID, "the cluster's migration has already ended; --reload begins another one if it is empty");
  if (is_running(&last) && !l->options.follows && !l->options.reloads)
    return dw_fail(DW_INVALID,
                   "the cluster is in a migration; --follow continues it, and --reload replaces it with a single copy");
  int rc = check_redis(l, &info);
  if (rc == DW_OK) rc = target_compare_clocks(&l->target, &info, "load", &warnings);
  return rc || is_running(&last) ? rc : target_begin(&l->target, &last, state);
}

static int synchronize(struct live_load *l) {
  struct migration_state state;
  int rc = target_read_state(&l->target, &state);
  if (rc == DW_OK && !l->reader) rc = begin(l, &state);
  if (rc) return rc;
  l->is_migrating = is_running(&state);
  if (!l->is_migrating) {
    l->has_ended = state.phase == PHASE_ENDED && (*state.feed || l->is_ending);
    return l->has_ended ? DW_OK : fatal(l, dw_fail(DW_INVALID, "the migration has ended without a cutover"));
  }
  rc = continue_at(l, &state);
  l->answered = l->sent;
  if (rc == DW_OK && state.loader == l->reader->loader) l->committed = state;
  return rc;
}

/* ---- sending --------------------------------------------------------------------------------------- */

static void show_progress(struct live_load *l) {
  char what[100], bytes[32];
  const uint64_t received = atomic_load(&l->reader->received_offset), offset = l->committed.offset;
  const bool streams = l->committed.phase == PHASE_STREAM;
  text_bytes(bytes, sizeof bytes,
             (double)(!streams            ? atomic_load(&l->reader->spool.end) - l->answered
                      : received > offset ? received - offset
                                          : 0));
  snprintf(what, sizeof what,
           streams ? "commands loaded; following Redis with a lag of %s"
                   : "commands loaded; %s of the snapshot are waiting",
           bytes);
  load_progress_count(&l->progress, l->writes, what);
  if (!streams) l->has_caught_up = false;
  if (!streams || l->has_caught_up || !l->options.follows || l->answered < l->sent ||
      atomic_load(&l->reader->spool.end) - l->answered > FLIGHT_BYTES || atomic_load(&l->reader->done))
    return;
  l->has_caught_up = true;
  load_progress_clear(&l->progress);
  cli_wrong("load", "caught up with Redis and following new writes; `dabbawal cutover` ends the migration");
}

/* A transaction may be too large only because it joins many of Redis's commands, so these are tried one at a time. */
static int refused(struct live_load *l, const struct spool_entry *entry, int rc) {
  if (target_may_recover(rc) || dw_error_reason() == REASON_PERMISSION_DENIED) return rc;
  if (rc == DW_INVALID && dw_error_reason() == REASON_NONE && entry->state.phase == PHASE_STREAM && entry->writes > 1 &&
      entry->state.offset > l->options.single_until && l->single_tries++ < SINGLE_TRIES) {
    l->options.single_until = entry->state.offset;
    return DW_CONFLICT;
  }
  load_progress_clear(&l->progress);
  cli_wrong("load", "%s", dw_last_error());
  return fatal(l, dw_fail(rc, "dabbawal cannot repeat that write of Redis, so the migration cannot go on; remove the "
                              "cause, and run the command again with --reload"));
}

static int await_transaction(struct live_load *l) {
  const struct resp_reader *reply;
  struct spool_entry entry;
  int rc = fatal(l, spool_read(&l->reader->spool, &l->answered, &entry, NULL));
  if (rc) return rc;
  for (uint64_t i = 0; rc == DW_OK && i < entry.writes + SPOOL_OWN_COMMANDS; i++)
    rc = resp_client_read(l->target.primary, &reply);
  if (rc) return refused(l, &entry, rc);
  l->committed = entry.state;
  l->writes += entry.writes;
  l->failing_since_ms = 0;
  atomic_store(&l->reader->committed_offset, entry.state.offset);
  atomic_store(&l->reader->committed_step, entry.state.step);
  return fatal(l, spool_release(&l->reader->spool, l->answered));
}

/* Without --follow, or without PSYNC, no cutover follows. */
static int finish(struct live_load *l) {
  if (l->reader->rc) return fatal(l, dw_fail_again(l->reader->rc, &l->reader->why));
  l->has_scanned = l->reader->has_scanned;
  l->is_ending = true;
  const int rc = target_end(&l->target, &l->committed, false);
  l->has_ended = rc == DW_OK;
  return rc;
}

/* Returns DW_OK when it is idle or done. */
static int send_spool(struct live_load *l) {
  const struct spool *spool = &l->reader->spool;
  int rc = DW_OK;
  while (rc == DW_OK && !interrupt_signal()) {
    struct spool_entry entry;
    const bool is_complete = atomic_load(&l->reader->done);
    while (rc == DW_OK && l->sent < atomic_load(&spool->end) && l->sent - l->answered < FLIGHT_BYTES)
      rc = fatal(l, spool_read(spool, &l->sent, &entry, &resp_client_connection(l->target.primary)->out));
    if (rc) break;
    if (l->answered < l->sent)
      rc = await_transaction(l);
    else if (is_complete)
      return finish(l);
    else if (!spool_wait(spool, l->interrupt_fd, IDLE_MS))
      break;
    show_progress(l);
  }
  return rc;
}

static int migrate(struct live_load *l) {
  while (!l->has_ended && !interrupt_signal()) {
    int rc = synchronize(l);
    if (rc == DW_OK && !l->has_ended) rc = send_spool(l);
    if (rc == DW_OK) l->failing_since_ms = 0;
    if (rc == DW_OK) continue;
    const bool has_never_connected = !l->reader && !l->target.primary;
    const bool gives_up =
        !l->options.follows && l->failing_since_ms && monotonic_ms() > l->failing_since_ms + GIVE_UP_MS;
    if (l->is_fatal || has_never_connected || gives_up || !target_may_recover(rc)) return rc;
    target_disconnect(&l->target);
    load_progress_clear(&l->progress);
    if (!l->failing_since_ms && rc != DW_CONFLICT) cli_wrong("load", "%s; trying again", dw_last_error());
    if (!l->failing_since_ms && rc != DW_CONFLICT) l->failing_since_ms = monotonic_ms();
    sleep_ms(RETRY_MS);
  }
  return DW_OK;
}

/* ---- the command ----------------------------------------------------------------------------------- */

static int report(struct live_load *l, int rc) {
  load_progress_clear(&l->progress);
  if (rc) cli_wrong("load", "%s", dw_last_error());
  if (l->reader) printf("loaded %llu commands\n", (unsigned long long)l->writes);
  if (l->has_ended) {
    puts(l->options.follows && !l->has_scanned
             ? "the migration has ended"
             : "the copy is complete; it is not live, and lacks any later writes of Redis");
    return EXIT_OK;
  }
  if (l->is_migrating)
    cli_wrong("load", "the cluster refuses other writes until the migration ends; run load with --follow to continue, "
                      "or `dabbawal cutover --force` to give up");
  return rc ? EXIT_RUNTIME : 128 + interrupt_signal();
}

int live_load(const char *nodes, const char *url, bool follows, bool reloads) {
  struct live_load l = {.options = {.redis = &l.redis, .follows = follows, .reloads = reloads}};
  int code = EXIT_CONFIG;
  if (redis_server_init(&l.redis, url) || feed_nodes_init(&l.target.nodes, nodes)) {
    cli_wrong("load", "%s", dw_last_error());
  } else {
    load_progress_init(&l.progress);
    l.interrupt_fd = interrupt_install();
    code = report(&l, migrate(&l));
  }
  redis_reader_stop(l.reader);
  target_disconnect(&l.target);
  redis_server_free(&l.redis);
  return code;
}
