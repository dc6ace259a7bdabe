/* `dabbawal feed` prints the change feed as JSON Lines, or applies it to Redis. If a node fails, it continues on the
 * next one from the last position that it has printed or applied. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "replication/cli/cli.h"
#include "replication/cli/export/change_json.h"
#include "replication/cli/feed/cut_line.h"
#include "replication/cli/feed/earlier_output.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/redis/redis_output.h"
#include "replication/cli/request.h"
#include "replication/server/config/config.h"
#include "replication/util/values.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define WAIT_MS 1000u  /* for a commit; an interrupt is noticed after at most this time */
#define ACK_MS 1000u   /* the least time between acknowledgements */
#define CHECK_MS 5000u /* between checks of the cluster while there are no changes */
#define RETRY_MS 100u  /* before the second attempt to reconnect; it grows to ten times this */
#define HUNG_MS 5000u  /* of silence, after which another node is tried */
#define LAST_ACK_TRIES 5u

struct session {
  struct feed_nodes nodes;
  size_t node;             /* the index of the node in use */
  dw_feed_options options; /* where to begin, until there is a position */
  const char *consumer;    /* to acknowledge, or NULL */
  bool no_follow;
  struct redis_output *redis; /* it gets the changes instead of standard output; may be NULL */

  struct buf lines; /* not written yet */
  bool has_position;
  dw_position position; /* the last one in the output, including `lines` */
  bool unacknowledged, ack_failing;
  bool has_earlier_run; /* it began at the consumer's position, so an earlier run may have printed later commits */
  dw_position earlier;  /* the last one that such a run has left in the output file, or zero */
  uint64_t next_ack_ms, checked_ms;
  unsigned read_ms; /* how long a node may be silent during a read */

  bool opened;   /* a node has opened the feed */
  bool advanced; /* the node in use has served the feed */
  bool fatal;    /* the error has nothing to do with the node in use */
};

/* ---- output and acknowledgements ------------------------------------------------------------------- */

static int fatal(struct session *s, int rc) {
  s->fatal |= rc != DW_OK;
  return rc;
}

/* The position is always the one that Redis has, so the feed is opened there after a failure of either side. */
static int after_redis(struct session *s, int rc) {
  if (rc) return rc == DW_IO ? rc : fatal(s, rc);
  s->unacknowledged |= s->redis->has_position && s->redis->position.lsn != s->position.lsn;
  s->has_position = s->redis->has_position;
  s->position = s->redis->position;
  return DW_OK;
}

/* A signal does not end the write, so that the last line is complete. */
static int write_lines(struct session *s) {
  if (s->redis) return after_redis(s, redis_output_flush(s->redis));
  for (size_t done = 0; done < s->lines.len;) {
    const ssize_t n = write(STDOUT_FILENO, s->lines.data + done, s->lines.len - done);
    if (n < 0 && errno != EINTR) return fatal(s, dw_fail_errno(errno, "cannot write to standard output"));
    if (n > 0) done += (size_t)n;
  }
  s->lines.len = 0;
  return DW_OK;
}

/* Call after write_lines. */
static int acknowledge(struct session *s) {
  char text[DW_POSITION_BYTES];
  if (!s->consumer || !s->unacknowledged) return DW_OK;
  if (fdatasync(STDOUT_FILENO) != 0 && errno != EINVAL && errno != EROFS) /* a pipe or a terminal cannot be synced */
    return fatal(s, dw_fail_errno(errno, "cannot sync standard output"));
  const char *words[] = {"DW.FEED", "ACK", s->consumer, dw_position_format(&s->position, text), NULL};
  const uint64_t began_ms = monotonic_ms();
  const int rc = feed_nodes_write(&s->nodes, s->node, words);
  const uint64_t now_ms = monotonic_ms();
  /* While the primary hangs, at least half of the time is left for reading. */
  s->next_ack_ms = now_ms + greatest(ACK_MS, rc ? now_ms - began_ms : 0);
  s->unacknowledged = rc != DW_OK;
  if (rc) dw_fail_prefix(rc, "cannot acknowledge");
  return rc == DW_NOT_FOUND || (rc && dw_error_reason() == REASON_PERMISSION_DENIED) ? fatal(s, rc) : rc;
}

/* Reading continues while the cluster has no primary to acknowledge to. */
static int between_replies(struct session *s) {
  int rc = write_lines(s);
  if (rc) return rc;
  if (monotonic_ms() >= s->next_ack_ms) {
    rc = acknowledge(s);
    if (rc && !s->fatal && !s->ack_failing) cli_fail("feed", 0, "%s; will try again", dw_last_error());
    s->ack_failing = rc != DW_OK;
  }
  return s->fatal ? rc : DW_OK;
}

/* A follower that has lost its primary reports no error; it only has no more changes. */
static int check_node(struct session *s, struct feed_client *client) {
  if (monotonic_ms() - s->checked_ms < CHECK_MS) return DW_OK;
  const int rc = feed_nodes_discover(&s->nodes, s->node);
  s->checked_ms = monotonic_ms();
  if (rc || s->nodes.primary_index == s->node) return DW_OK;
  return feed_node_is_cut_off(client) ? dw_fail(DW_IO, "%s is cut off from the primary", s->nodes.at[s->node]) : DW_OK;
}

static int acknowledge_at_end(struct session *s) {
  int rc = acknowledge(s);
  for (unsigned tries = 1; rc && !s->fatal && tries < LAST_ACK_TRIES; tries++) {
    sleep_ms(RETRY_MS * tries);
    rc = acknowledge(s);
  }
  return rc;
}

static int report_dropped(struct session *s, const struct feed_client *client) {
  const struct dw_message why = dw_error_keep();
  char line[200 + DW_POSITION_BYTES], resume[DW_POSITION_BYTES];
  dw_dropped d;
  if (s->redis)
    return fatal(
        s,
        dw_fail(
            DW_DIVERGED,
            "a failover has dropped commits that Redis has; run FLUSHALL on Redis, and start again with --snapshot"));
  if (feed_client_dropped(client, &d)) return fatal(s, DW_DIVERGED);
  dw_position_format(&d.resume, resume);
  const int n = snprintf(line, sizeof line,
                         "{\"action\":\"dropped\",\"first\":%llu,\"last\":%llu,\"exact\":%s,\"resume\":\"%s\"}\n",
                         (unsigned long long)d.first, (unsigned long long)d.last, d.exact ? "true" : "false", resume);
  int rc = buf_append(&s->lines, line, (size_t)n);
  if (rc == DW_OK) rc = write_lines(s);
  if (rc) return fatal(s, rc);
  return fatal(s, dw_fail(DW_DIVERGED, "%s (with --from or --snapshot)", why.text));
}

/* ---- reading --------------------------------------------------------------------------------------- */

/* The operator must see these, even if the program that reads the lines ignores them. */
static void warn_of_notice(const struct session *s, const dw_change *change) {
  const unsigned long long lsn = change->lsn;
  if (change->kind == DW_CHANGE_FAILOVER && !lsn)
    cli_wrong("feed", "warning: if this consumer is new, nothing is lost. Otherwise a failover may have dropped "
                      "any commit that an earlier run printed, so start again with --snapshot");
  else if (change->kind == DW_CHANGE_FAILOVER)
    cli_wrong("feed",
              "warning: a restart or a failover of the primary kept the commits up to LSN %llu. Unless an earlier run "
              "printed later ones, nothing is lost; otherwise undo those, or start again with --snapshot",
              lsn);
  else if (change->kind == DW_CHANGE_SKIPPED && !lsn)
    cli_wrong("feed", "warning: changes may be missing, because the consumer was created again or the user's key "
                      "patterns were changed; to get all data, start again with --snapshot");
  else if (change->kind == DW_CHANGE_SKIPPED)
    cli_wrong("feed",
              "warning: the consumer %s was removed at LSN %llu and created again, so it has skipped the commits "
              "between; to get their data, start again with --snapshot",
              s->consumer, lsn);
}

/* Giving up early helps only if there is another node. */
static unsigned patience_ms(const struct session *s, unsigned ms) {
  return s->nodes.count > 1 ? ms : FEED_PATIENCE_MS;
}

static int refuse_shard(struct session *s) {
  return fatal(s, dw_fail(DW_UNSUPPORTED,
                          "%s is a shard, and its feed lacks the keys of other shards, so it cannot keep Redis "
                          "up to date; copy the data with dabbawal export --format resp",
                          s->nodes.at[s->node]));
}

static int check_shard(struct session *s, struct feed_client *client) {
  const int rc = feed_client_call(client, WORDS("DW.SHARD", "MAP"), patience_ms(s, HUNG_MS), NULL);
  if (rc || feed_client_reply(client)->kind != '$') return rc == DW_UNSUPPORTED ? DW_OK : rc;
  if (s->redis) return refuse_shard(s);
  cli_wrong("feed", "warning: %s is a shard, and the feed has only its changes; read a feed of each shard",
            s->nodes.at[s->node]);
  return DW_OK;
}

static int take_change(struct session *s, const dw_change *change) {
  warn_of_notice(s, change);
  if (s->redis && change->operation && strcmp(change->operation, "slot_out") == 0) return refuse_shard(s);
  if (s->redis) return fatal(s, redis_output_add(s->redis, change));
  if (change->kind == DW_CHANGE_SNAPSHOT_BEGIN) s->has_earlier_run = false;
  const int rc = fatal(s, change_json(&s->lines, change));
  if (rc || !change->position) return rc;
  s->position = *change->position;
  s->has_position = s->unacknowledged = s->advanced = true;
  return DW_OK;
}

/* Returns DW_OK if the command is done. Everything that was read has been written when this returns. */
static int read_changes(struct session *s, struct feed_client *client) {
  for (;;) {
    const dw_change *change;
    feed_client_set_patience(client, patience_ms(s, s->read_ms));
    int rc = feed_client_next(client, s->no_follow ? 0 : WAIT_MS, &change);
    const bool snapshot_ends = rc == DW_OK && change->kind == DW_CHANGE_SNAPSHOT_END;
    const bool done = s->no_follow && (rc == DW_TIMEOUT || (snapshot_ends && !s->consumer));
    if (rc == DW_DIVERGED) return report_dropped(s, client);
    if (rc == DW_OK && (rc = take_change(s, change)) == DW_OK && !done && feed_client_has_more(client)) continue;
    if (rc && rc != DW_TIMEOUT) return !s->redis && write_lines(s) ? DW_IO : rc;
    const bool idle = rc == DW_TIMEOUT;
    s->advanced |= idle;
    if (idle) s->read_ms = HUNG_MS;
    if ((rc = between_replies(s)) != DW_OK || done || interrupt_signal()) return rc;
    if (idle && (rc = check_node(s, client)) != DW_OK) return rc;
  }
}

static int open_feed(struct session *s, struct feed_client *client) {
  dw_feed_options o = s->options;
  if (s->has_position) o = (dw_feed_options){.from = &s->position, .databases = o.databases, .prefix = o.prefix};
  if (s->has_position && s->has_earlier_run) {
    o.flags = DW_FEED_FAILOVERS;
    const int rc = feed_client_open_feed(client, &o, patience_ms(s, HUNG_MS));
    if (rc != DW_INVALID) return rc;
    o.flags = 0; /* an older release does not know the option */
  }
  return feed_client_open_feed(client, &o, patience_ms(s, HUNG_MS));
}

/* Prints a notice of its own if the node lacks commits that are in the file. A snapshot needs none. */
static int check_earlier_run(struct session *s, const struct feed_client *client) {
  dw_position start;
  dw_lsn kept;
  if (s->has_position || !s->earlier.epoch || feed_client_position(client, &start)) return DW_OK;
  const int rc = earlier_output_check(s->nodes.at[s->node], &s->earlier, patience_ms(s, s->read_ms), &kept);
  if (rc || kept == UINT64_MAX) return rc;
  return take_change(s, &(dw_change){.kind = DW_CHANGE_FAILOVER, .lsn = kept < start.lsn ? 0 : kept});
}

static int read_node(struct session *s) {
  struct feed_client *client = NULL;
  s->advanced = false;
  int rc = feed_client_open(s->nodes.at[s->node], NULL, &client);
  if (rc == DW_OK && (!s->opened || s->redis)) rc = check_shard(s, client);
  if (rc == DW_OK && s->redis)
    rc = after_redis(s, redis_output_connect(s->redis, s->nodes.at[s->node], s->options.flags & DW_FEED_SNAPSHOT));
  if (rc == DW_OK) rc = open_feed(s, client);
  if (rc == DW_OK) {
    s->opened = true;
    /* Until it has printed a position, a consumer reconnects by name, or it would miss its notices. */
    if (!s->options.consumer) s->has_position = feed_client_position(client, &s->position) == DW_OK;
    (void)feed_nodes_discover(&s->nodes, s->node);
    s->checked_ms = monotonic_ms();
    rc = check_earlier_run(s, client);
    if (rc == DW_OK) rc = read_changes(s, client);
    /* A node that opens the feed and then delivers nothing may be reading a slow archive. */
    if (rc == DW_IO && !s->advanced) s->read_ms = (unsigned)least(2 * (uint64_t)s->read_ms, FEED_PATIENCE_MS);
  }
  feed_client_close(client);
  if (rc && s->nodes.primary_index == s->node) feed_nodes_free(&s->nodes); /* do not wait for the same node again */
  return rc;
}

/* Tries the nodes in turn. It gives up when all have failed and one of them for a reason that waiting does not cure,
 * or if the feed has never been open. */
static int read_cluster(struct session *s) {
  struct dw_message lasting_why;
  int lasting = DW_OK;
  for (size_t failures = 1;; failures++) {
    const int rc = read_node(s);
    if (rc == DW_OK || s->fatal) return rc;
    if (s->advanced) failures = 1, lasting = DW_OK;
    if (rc != DW_IO && (rc == DW_STALE || s->node < s->nodes.named)) lasting = rc, lasting_why = dw_error_keep();
    if (failures >= s->nodes.count && (lasting || !s->opened))
      return lasting ? dw_fail_again(lasting, &lasting_why) : rc;
    if (failures == 1) cli_fail("feed", 0, "%s; reconnecting", dw_last_error());
    sleep_ms(RETRY_MS * (failures <= 10 ? (unsigned)failures - 1 : 10));
    if (interrupt_signal()) return DW_OK;
    s->node = (s->node + 1) % s->nodes.count;
  }
}

/* ---- arguments ------------------------------------------------------------------------------------- */

static struct {
  const char *from, *consumer, *prefix, *db, *to;
  bool snapshot, no_follow;
} flag;

static bool parse_arguments(const char *node, struct session *s) {
  uint64_t db;
  if (flag.from && flag.snapshot) return cli_wrong("feed", "give only one of --from and --snapshot");
  if (flag.from && flag.to)
    return cli_wrong("feed", "--from cannot be used with --to, because Redis stores the position");
  if (flag.from && dw_position_parse(flag.from, strlen(flag.from), &s->position))
    return cli_wrong("feed", "--from: %s", dw_last_error());
  if (flag.db && !parse_number(flag.db, 0, 15, &db))
    return cli_wrong("feed", "--db: '%.50s' is not a number from 0 to 15", flag.db);
  s->has_position = flag.from != NULL;
  if (flag.db) s->options.databases = 1u << db;
  if (flag.prefix) s->options.prefix = (dw_bytes){flag.prefix, strlen(flag.prefix)};
  /* The reader may continue later, so even with --no-follow it needs the expired keys that SNAPSHOT-ONLY omits. */
  if (flag.snapshot) s->options.flags = DW_FEED_SNAPSHOT;
  if (!flag.snapshot && !flag.to) s->options.consumer = s->consumer;
  s->has_earlier_run = s->options.consumer && !flag.from;
  if (flag.to && redis_server_init(&s->redis->server, flag.to)) return cli_wrong("feed", "--to: %s", dw_last_error());
  return feed_nodes_init(&s->nodes, node) == DW_OK || cli_wrong("feed", "%s", dw_last_error());
}

static int run(struct cli_call *c) {
  struct redis_output redis = {0};
  struct session s = {
      .consumer = flag.consumer, .no_follow = flag.no_follow, .redis = flag.to ? &redis : NULL, .read_ms = HUNG_MS};
  if (!parse_arguments(c->word[0], &s)) return redis_output_free(&redis), EXIT_CONFIG;
  (void)interrupt_install();
  s.nodes.write_ms = HUNG_MS; /* an acknowledgement can be repeated */
  int rc = s.redis || cut_line_remove(STDOUT_FILENO) ? DW_OK : buf_append(&s.lines, "\n", 1);
  if (s.has_earlier_run) s.earlier = earlier_output_position(STDOUT_FILENO);
  if (rc == DW_OK) rc = read_cluster(&s);
  if (rc == DW_OK) rc = acknowledge_at_end(&s);
  if (rc == DW_OK && s.no_follow && interrupt_signal())
    rc = dw_fail(DW_CLOSED, "interrupted; the output is incomplete");
  const int code = rc ? cli_fail("feed", EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
  feed_nodes_free(&s.nodes);
  buf_free(&s.lines);
  redis_output_free(&redis);
  return code;
}

/* clang-format off */
cli_table cli_feed = {
  {"feed", NULL, "NODE[,NODE...]", 1, 1, run, CLI_DIALS, "print committed changes as JSON Lines",
   "Prints the change feed, by default from now on, until it is interrupted. NODE is the --resp port or data directory "
   "of any node. If the node fails, the command continues on another one, which it may have learned from NODE; the "
   "changes after the last printed position are then printed again. If a failover has dropped commits that were "
   "printed, it prints which, and exits with 1. See docs/guides/change-feed.md.\n"
   "With --to, it applies each commit to a Redis server instead, exactly once. Redis stores the position. The first run "
   "begins at `dabbawal cutover`, or with --snapshot, and --consumer only acknowledges. See docs/guides/from-redis.md.",
   FLAGS(OPTION("--from", "POSITION", flag.from,
                "start after this position from an earlier line; 0 is the beginning of the log"),
         SWITCH("--snapshot", flag.snapshot, "start with all current data"),
         OPTION("--consumer", "NAME", flag.consumer, "acknowledge what was written to this named consumer, and start "
                "at its position unless --from or --snapshot is given"),
         OPTION("--prefix", "PREFIX", flag.prefix, "only print the keys that begin with this"),
         OPTION("--db", "N", flag.db, "only print this database"),
         SWITCH("--no-follow", flag.no_follow, "exit after the snapshot, or when there are no more changes"),
         OPTION("--to", "URL", flag.to, "keep the Redis server at redis://HOST:PORT up to date, instead of printing"),
         REDIS_FLAGS)},
  {0}};
