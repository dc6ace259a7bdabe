/* See redis_output.h. */
#include "replication/cli/redis/redis_output.h"

#include <unistd.h>

#include "replication/cli/export/record_text.h"
#include "replication/cli/migrate/migration_state.h"
#include "replication/cli/request.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"

#define NODE_MS 10000u
#define SNAPSHOT "snapshot-"
#define START_AGAIN "run FLUSHALL on Redis, and start again with --snapshot"

static int classify(int rc) {
  return rc == DW_CLOSED || rc == DW_TIMEOUT || (rc && dw_error_reason() == REASON_TEMPORARY) ? DW_IO : rc;
}

static int read_stored(struct redis_output *o, char stored[DW_POSITION_BYTES]) {
  const struct resp_reader *reply;
  size_t n, damaged;
  int rc = resp_client_send(o->client, WORDS("HMGET", REDIS_FEED_KEY, "position", "damaged"));
  if (rc || (rc = resp_client_read(o->client, &reply))) return rc;
  if (resp_reader_elements(reply) != 2) return dw_fail(DW_CORRUPT, "the reply of Redis to HMGET is malformed");
  const uint8_t *position = resp_reader_element(reply, 0, &n);
  snprintf(stored, DW_POSITION_BYTES, "%.*s", (int)n, (const char *)position);
  resp_reader_element(reply, 1, &damaged);
  return damaged ? dw_fail(DW_INVALID, "Redis could not apply an earlier change; " START_AGAIN) : DW_OK;
}

static void take_position(struct redis_output *o) {
  o->has_position = dw_position_parse(o->stored, strlen(o->stored), &o->position) == DW_OK;
}

/* A server that has restarted since the cutover may have gone back to an older dump. */
static int start_at_cutover(struct redis_output *o, const struct redis_info *info, const char *node) {
  struct migration_state state = {0};
  struct buf text = {0};
  char kind;
  int rc = resp_call(node, NODE_MS, "DW.MIGRATION STATE", &kind, &text);
  if (rc == DW_OK) rc = migration_state_parse((dw_bytes){text.data, text.len}, &state);
  buf_free(&text);
  if (rc) return classify(rc);
  o->has_position = *state.feed && strcmp(state.run_id, info->run_id) == 0 && info->databases && !o->has_applied &&
                    dw_position_parse(state.feed, strlen(state.feed), &o->position) == DW_OK;
  return o->has_position
             ? DW_OK
             : dw_fail(DW_INVALID,
                       "Redis has no position in the feed, and is not as a cutover has left it; " START_AGAIN);
}

/* Keys that this command has not written are never flushed. */
static int find_start(struct redis_output *o, const struct redis_info *info, const char *node, bool snapshot) {
  if (o->has_position || (snapshot && (o->stored[0] || !info->databases))) return DW_OK;
  if (snapshot)
    return dw_fail(DW_INVALID,
                   "a snapshot needs an empty Redis server; if you do not need its keys, run FLUSHALL there");
  return o->stored[0] ? dw_fail(DW_INVALID, "Redis has an incomplete snapshot; use --snapshot")
                      : start_at_cutover(o, info, node);
}

int redis_output_connect(struct redis_output *o, const char *node, bool snapshot) {
  struct redis_info info;
  resp_client_close(o->client);
  o->client = NULL;
  redis_changes_reset(&o->changes);
  o->ready_bytes = o->ready_commands = o->database = o->ready_database = 0;
  int rc = redis_connect(&o->server, &o->client);
  if (rc == DW_OK) rc = redis_read_primary_info(o->client, &info);
  if (rc == DW_OK) rc = read_stored(o, o->stored);
  if (rc) return classify(rc);
  take_position(o);
  memcpy(o->next, o->stored, sizeof o->next);
  return find_start(o, &info, node, snapshot);
}

int redis_output_add(struct redis_output *o, const dw_change *c) {
  bool may_end;
  if (c->kind == DW_CHANGE_SKIPPED) return dw_fail(DW_INVALID, "Redis may lack changes; " START_AGAIN);
  const int rc = redis_changes_add(&o->changes, c, &may_end);
  if (rc || !may_end) return rc;
  if (c->position)
    dw_position_format(c->position, o->next);
  else if (strcmp(o->next, o->stored) == 0)
    snprintf(o->next, sizeof o->next, SNAPSHOT "%ld-%llu", (long)getpid(), (unsigned long long)monotonic_ns());
  o->ready_bytes = o->changes.out.len;
  o->ready_commands = o->changes.commands;
  o->ready_database = o->changes.database;
  return DW_OK;
}

/* Another run of this command, or the last transaction of a killed one, may have moved the position. */
static int watch_position(struct redis_output *o) {
  char stored[DW_POSITION_BYTES];
  int rc = resp_client_ask(o->client, WORDS("WATCH", REDIS_FEED_KEY), NULL);
  if (rc == DW_OK) rc = read_stored(o, stored);
  return rc || strcmp(stored, o->stored) == 0 ? rc : dw_fail(DW_IO, "the position in Redis has changed");
}

static int queue_transaction(struct redis_output *o) {
  int rc = resp_client_send(o->client, WORDS("MULTI"));
  if (rc == DW_OK) rc = resp_client_send(o->client, WORDS("SELECT", record_unsigned(o->database).text));
  if (rc == DW_OK && o->ready_bytes) rc = resp_client_queue(o->client, o->changes.out.data, o->ready_bytes);
  if (rc == DW_OK) rc = resp_client_send(o->client, WORDS("SELECT", "0"));
  if (rc == DW_OK) rc = resp_client_send(o->client, WORDS("HSET", REDIS_FEED_KEY, "position", o->next));
  return rc ? rc : resp_client_send(o->client, WORDS("EXEC"));
}

/* Redis does not roll back a transaction in which a command has failed. */
static int mark_damaged(struct redis_output *o, const struct resp_reader *reply) {
  char error[120] = "";
  for (size_t i = 0, n; i < resp_reader_elements(reply) && !*error; i++) {
    const uint8_t *text = resp_reader_element(reply, i, &n);
    if (memchr(text, ' ', n)) snprintf(error, sizeof error, "%.*s", (int)n, (const char *)text);
  }
  text_printable(error);
  (void)resp_client_ask(o->client, WORDS("HSET", REDIS_FEED_KEY, "damaged", "1"), NULL);
  return dw_fail(DW_INVALID, "Redis could not apply a change (%s); " START_AGAIN, error);
}

int redis_output_flush(struct redis_output *o) {
  const struct resp_reader *reply = NULL;
  if (strcmp(o->next, o->stored) == 0) return DW_OK;
  int rc = watch_position(o);
  if (rc == DW_OK) rc = queue_transaction(o);
  for (size_t i = 0; rc == DW_OK && i < o->ready_commands + 4; i++) rc = resp_client_read(o->client, &reply);
  if (rc == DW_OK) rc = resp_client_read(o->client, &reply); /* EXEC's */
  if (rc == DW_OK && reply->kind != '*') rc = dw_fail(DW_IO, "the position in Redis has changed");
  if (rc) return classify(rc);
  if (reply->has_error) return mark_damaged(o, reply);
  if (o->ready_bytes) buf_consume(&o->changes.out, o->ready_bytes);
  o->changes.commands -= o->ready_commands;
  o->ready_bytes = o->ready_commands = 0;
  o->database = o->ready_database;
  o->has_applied = true;
  memcpy(o->stored, o->next, sizeof o->stored);
  take_position(o);
  return DW_OK;
}

void redis_output_free(struct redis_output *o) {
  resp_client_close(o->client);
  redis_changes_reset(&o->changes);
  redis_server_free(&o->server);
}
