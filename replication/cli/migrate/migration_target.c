/* See migration_target.h. */
#include "replication/cli/migrate/migration_target.h"

#include <stdlib.h>

#include "replication/cli/request.h"
#include "replication/cli/shards/owners.h"

#define CLOCK_TOLERANCE_S 10
#define TIMEOUT_MS 10000u /* of silence, after which the primary is searched for again */

void target_disconnect(struct migration_target *t) {
  resp_client_close(t->primary);
  t->primary = NULL;
}

static int refuse_shard(const char *address) {
  struct shard_part part;
  const int rc = shard_part_of_node(address, &part);
  if (rc || !part.name[0]) return rc;
  return dw_fail(DW_UNSUPPORTED,
                 "%s is shard %s, and a shard cannot take part in a live migration; migrate into an ordinary cluster "
                 "first and then run dabbawal shard init, or load a dump",
                 address, part.name);
}

static int connect_to_primary(struct migration_target *t) {
  int rc = feed_nodes_discover(&t->nodes, t->nodes.primary_index + (t->nodes.count > t->nodes.named));
  feed_nodes_free(&t->nodes);
  if (rc == DW_OK) rc = refuse_shard(t->nodes.at[t->nodes.primary_index]);
  if (rc == DW_OK) rc = resp_client_open_as(t->nodes.at[t->nodes.primary_index], NULL, TIMEOUT_MS, &t->primary);
  return rc ? rc : resp_client_ask(t->primary, WORDS("DW.BULK"), NULL);
}

int target_read_state(struct migration_target *t, struct migration_state *state) {
  dw_bytes text;
  int rc = t->primary ? DW_OK : connect_to_primary(t);
  if (rc == DW_OK) rc = resp_client_ask(t->primary, WORDS("DW.MIGRATION", "STATE"), &text);
  if (rc && dw_error_reason() == REASON_UNKNOWN_COMMAND)
    return dw_fail(DW_UNSUPPORTED, "%s cannot take part in a migration; name a node of a current dabbawal release",
                   t->nodes.at[t->nodes.primary_index]);
  return rc ? rc : migration_state_parse(text, state);
}

static int change(struct migration_target *t, const char *how, const struct migration_state *from,
                  const struct migration_state *to) {
  const struct state_text expected = migration_state_format(from), next = migration_state_format(to);
  return resp_client_ask(t->primary, WORDS("DW.MIGRATION", how, expected.text, next.text), NULL);
}

int target_begin(struct migration_target *t, const struct migration_state *last, struct migration_state *begun) {
  *begun = (struct migration_state){.phase = PHASE_SNAPSHOT, .run_id = "-", .replication_id = "-"};
  dw_bytes libraries;
  const int rc = resp_client_ask(t->primary, WORDS("FUNCTION", "LIST"), &libraries);
  if (rc == DW_OK && libraries.size)
    return dw_fail(DW_INVALID, "a migration needs an empty cluster, but this one has functions; if you do not need "
                               "them, run FUNCTION FLUSH on it");
  return rc ? rc : change(t, "BEGIN", last, begun);
}

/* The feed's position is read first, because clients may write as soon as the migration has ended. No key changes in
 * between, or the state would differ. */
int target_end(struct migration_target *t, const struct migration_state *state, bool is_cutover) {
  struct migration_state ended = *state;
  dw_bytes position = {"", 0};
  int rc = is_cutover ? resp_client_ask(t->primary, WORDS("DW.FEED", "OPEN"), &position) : DW_OK;
  if (rc) return rc;
  snprintf(ended.feed, sizeof ended.feed, "%.*s", (int)position.size, (const char *)position.data);
  ended.phase = PHASE_ENDED;
  if (is_cutover) rc = resp_client_ask(t->primary, WORDS("DW.FEED", "CLOSE"), NULL);
  return rc ? rc : change(t, "END", state, &ended);
}

int target_compare_clocks(struct migration_target *t, const struct redis_info *redis, const char *program,
                          unsigned *warnings) {
  uint64_t now_ms;
  const int rc = redis_read_time(t->primary, &now_ms);
  const long long ahead_s = (long long)(now_ms - redis->now_ms) / 1000;
  if (rc || !redis->now_ms || llabs(ahead_s) <= CLOCK_TOLERANCE_S) return rc;
  ++*warnings;
  cli_wrong(program, "warning: the cluster's clock is %lld s %s that of Redis, so keys would expire too %s",
            llabs(ahead_s), ahead_s > 0 ? "ahead of" : "behind", ahead_s > 0 ? "early" : "late");
  return DW_OK;
}

bool target_may_recover(int rc) {
  return dw_error_reason() == REASON_TEMPORARY || rc == DW_IO || rc == DW_CLOSED || rc == DW_TIMEOUT ||
         rc == DW_READ_ONLY || rc == DW_FENCED || rc == DW_CONFLICT;
}
