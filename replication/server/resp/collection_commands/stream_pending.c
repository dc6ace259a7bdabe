/* The commands for entries that a consumer group has delivered and that are not yet acknowledged. */
#include <stdio.h>

#include "engine/collections/encoding.h"
#include "replication/server/resp/collection_commands/stream_context.h"

static int reply_no_group(struct key_command *e, const struct cmd *cmd) {
  return reply_no_key_or_group(e, cmd_arg(cmd, 1), cmd_arg(cmd, 2), "");
}

/* A limit of 0 accepts every entry, even if the clock has gone back. */
static bool idle_enough(const struct stream_pending *p, long long min_idle_ms, uint64_t now_ms) {
  return min_idle_ms <= 0 || elapsed_ms(p->delivered_ms, now_ms) >= (uint64_t)min_idle_ms;
}

COLLECTION_COMMAND(xack, VALUE_STREAM) {
  struct stream_group group;
  struct stream_id id;
  long long removed = 0;
  int rc = stream_find_group(c, cmd_arg(cmd, 2), &group);
  if (rc) return rc == DW_NOT_FOUND ? resp_int(e->reply, 0) : rc;
  if (!are_stream_ids(cmd, 3)) return resp_error(e->reply, INVALID_STREAM_ID);
  for (size_t i = 3; i < cmd->argc && parse_stream_id(cmd_arg(cmd, i), &id, NULL); i++) {
    rc = stream_remove_pending(c, group.name, id);
    if (rc && rc != DW_NOT_FOUND) return rc;
    removed += rc == DW_OK;
  }
  rc = removed ? key_save(e, c, DID_XACK) : DW_OK;
  return rc ? rc : resp_int(e->reply, removed);
}

/* ---- XPENDING -------------------------------------------------------------------------------------- */

static int reply_pending_edge(struct key_command *e, struct collection *c, struct slice group, bool last) {
  struct stream_cursor cursor = {0};
  struct stream_id id = {0};
  int rc = stream_seek_pending(&cursor, c, group, NULL, STREAM_MIN_ID, STREAM_MAX_ID, last);
  if (rc == DW_OK) rc = stream_next_id(&cursor, &id);
  stream_cursor_free(&cursor);
  return rc == DW_NOT_FOUND ? resp_nil(e->reply, e->proto) : rc ? rc : reply_stream_id(e, id);
}

static int reply_pending_by_consumer(struct key_command *e, struct collection *c, struct slice group) {
  struct stream_cursor cursor = {0};
  struct stream_consumer consumer;
  const size_t at = e->reply->len;
  size_t n = 0;
  int rc = stream_seek_consumers(&cursor, c, group);
  while (rc == DW_OK && (rc = stream_next_consumer(&cursor, &consumer)) == DW_OK) {
    char count[24];
    if (!consumer.pending) continue;
    n++;
    snprintf(count, sizeof count, "%llu", (unsigned long long)consumer.pending);
    rc = resp_array(e->reply, 2);
    if (rc == DW_OK) rc = key_reply_element(e, consumer.name);
    if (rc == DW_OK) rc = resp_bulk_str(e->reply, count);
  }
  return end_stream_array(e, &cursor, rc, at, n);
}

static int reply_pending_summary(struct key_command *e, struct collection *c, const struct stream_group *group) {
  int rc = resp_array(e->reply, 4);
  if (rc == DW_OK) rc = resp_int(e->reply, (long long)group->pending);
  if (rc == DW_OK) rc = reply_pending_edge(e, c, group->name, false);
  if (rc == DW_OK) rc = reply_pending_edge(e, c, group->name, true);
  return rc ? rc : group->pending ? reply_pending_by_consumer(e, c, group->name) : resp_nil_array(e->reply, e->proto);
}

struct pending_range {
  struct stream_id min, max;
  long long count, min_idle_ms;
  bool has_consumer;
  struct slice consumer;
};

static const char *parse_pending_range(const struct cmd *cmd, struct pending_range *o) {
  if (cmd->argc < 6 || cmd->argc > 9) return SYNTAX_ERROR;
  const size_t i = cmd_is(cmd, 3, "IDLE") ? 5 : 3;
  if (i == 5 && !cmd_int(cmd, 4, &o->min_idle_ms)) return NOT_AN_INTEGER;
  if (i + 3 > cmd->argc) return SYNTAX_ERROR;
  if (!cmd_int(cmd, i + 2, &o->count)) return NOT_AN_INTEGER;
  if ((o->has_consumer = i + 3 < cmd->argc)) o->consumer = cmd_arg(cmd, i + 3);
  const char *error = parse_stream_bound(cmd_arg(cmd, i), false, &o->min);
  return error ? error : parse_stream_bound(cmd_arg(cmd, i + 1), true, &o->max);
}

static int reply_pending_range(struct key_command *e, struct collection *c, struct slice group,
                               const struct pending_range *o) {
  struct stream_cursor cursor = {0};
  struct stream_pending p;
  const uint64_t now_ms = key_command_now_ms(e);
  const size_t at = e->reply->len;
  size_t n = 0;
  int rc = stream_seek_pending(&cursor, c, group, o->has_consumer ? &o->consumer : NULL, o->min, o->max, false);
  while (rc == DW_OK && (long long)n < o->count && (rc = stream_next_pending(&cursor, &p)) == DW_OK) {
    if (!idle_enough(&p, o->min_idle_ms, now_ms)) continue;
    n++;
    rc = resp_array(e->reply, 4);
    if (rc == DW_OK) rc = reply_stream_id(e, p.id);
    if (rc == DW_OK) rc = key_reply_element(e, p.consumer);
    if (rc == DW_OK) rc = resp_int(e->reply, (long long)elapsed_ms(p.delivered_ms, now_ms));
    if (rc == DW_OK) rc = resp_int(e->reply, (long long)p.deliveries);
  }
  return end_stream_array(e, &cursor, rc, at, n);
}

static int xpending(struct key_command *e, const struct cmd *cmd) {
  struct pending_range o = {0};
  struct stream_group group;
  struct collection c;
  const char *error = cmd->argc == 3 ? NULL : parse_pending_range(cmd, &o);
  if (error) return resp_error(e->reply, "%s", error);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_STREAM, &c);
  if (rc == DW_OK) rc = stream_find_group(&c, cmd_arg(cmd, 2), &group);
  if (rc == DW_OK)
    rc = cmd->argc == 3 ? reply_pending_summary(e, &c, &group) : reply_pending_range(e, &c, group.name, &o);
  collection_close(&c);
  return rc == DW_NOT_FOUND ? reply_no_group(e, cmd) : rc;
}

/* ---- XCLAIM and XAUTOCLAIM ------------------------------------------------------------------------- */

struct claim {
  struct slice group, consumer;
  long long min_idle_ms;
  long long deliveries; /* negative: not given */
  uint64_t delivered_ms;
  bool force, just_id;
  size_t claimed, dropped; /* the results so far */
};

static struct claim new_claim(const struct key_command *e, const struct cmd *cmd) {
  return (struct claim){cmd_arg(cmd, 2), cmd_arg(cmd, 3), .deliveries = -1, .delivered_ms = key_command_now_ms(e)};
}

/* Gives one entry to the consumer if it qualifies, and replies with it. If the entry has been deleted, it is removed
 * from the pending entries instead. */
static int claim_entry(struct key_command *e, struct collection *c, struct claim *o, struct stream_id id) {
  const uint64_t now_ms = key_command_now_ms(e);
  struct stream_pending p;
  struct stream_entry entry;
  int rc = stream_find_pending(c, o->group, id, &p);
  const bool pending = rc == DW_OK;
  if (rc && (rc != DW_NOT_FOUND || !o->force)) return rc == DW_NOT_FOUND ? DW_OK : rc;
  rc = stream_find(c, id, &entry);
  if (rc == DW_NOT_FOUND) {
    o->dropped += pending;
    return pending ? stream_remove_pending(c, o->group, id) : DW_OK;
  }
  if (rc || (pending && !idle_enough(&p, o->min_idle_ms, now_ms))) return rc;
  const uint64_t deliveries = o->deliveries >= 0 ? (uint64_t)o->deliveries : (pending ? p.deliveries : 1) + !o->just_id;
  rc = o->just_id ? reply_stream_id(e, id) : reply_stream_entry(e, &entry);
  if (rc == DW_OK && !o->claimed++) rc = stream_put_consumer(c, o->group, o->consumer, now_ms);
  return rc ? rc
            : stream_put_pending(c, o->group, &(struct stream_pending){id, o->consumer, o->delivered_ms, deliveries});
}

/* Parses the options from argument *i on. If it stops before the end without an error, that option is unknown. */
static const char *parse_claim_options(const struct cmd *cmd, size_t *i, struct claim *o, struct stream_id *last_id) {
  const uint64_t now_ms = o->delivered_ms;
  for (long long ms; *i < cmd->argc; ++*i) {
    const bool more = *i + 1 < cmd->argc;
    if (cmd_is(cmd, *i, "FORCE")) {
      o->force = true;
    } else if (cmd_is(cmd, *i, "JUSTID")) {
      o->just_id = true;
    } else if (more && cmd_is(cmd, *i, "IDLE")) {
      if (!cmd_int(cmd, ++*i, &ms)) return "ERR Invalid IDLE option argument for XCLAIM";
      o->delivered_ms = (uint64_t)ms > now_ms ? now_ms : now_ms - (uint64_t)ms;
    } else if (more && cmd_is(cmd, *i, "TIME")) {
      if (!cmd_int(cmd, ++*i, &ms)) return "ERR Invalid TIME option argument for XCLAIM";
      o->delivered_ms = (uint64_t)ms > now_ms ? now_ms : (uint64_t)ms;
    } else if (more && cmd_is(cmd, *i, "RETRYCOUNT")) {
      if (!cmd_int(cmd, ++*i, &o->deliveries)) return "ERR Invalid RETRYCOUNT option argument for XCLAIM";
    } else if (more && cmd_is(cmd, *i, "LASTID")) {
      if (!parse_stream_id(cmd_arg(cmd, ++*i), last_id, NULL)) return INVALID_STREAM_ID;
    } else {
      break;
    }
  }
  return NULL;
}

/* Redis replicates each entry of an XREADGROUP as "XCLAIM key group consumer 0 id TIME ms RETRYCOUNT 1 FORCE JUSTID
 * LASTID id". Redis 7.0 sends nothing else, so the group's lag stays right only if this counts as a read. */
static bool replicates_delivery(const struct cmd *cmd, const struct claim *o, struct stream_id last_id) {
  struct stream_id id;
  return cmd->argc == 14 && cmd_is(cmd, 6, "TIME") && o->deliveries == 1 && o->force && o->just_id &&
         parse_stream_id(cmd_arg(cmd, 5), &id, NULL) && stream_id_compare(id, last_id) == 0;
}

COLLECTION_COMMAND(xclaim, VALUE_STREAM) {
  struct claim o = new_claim(e, cmd);
  struct stream_group group;
  struct stream_id id, last_id = {0};
  int rc = stream_find_group(c, o.group, &group);
  if (rc) return rc == DW_NOT_FOUND ? reply_no_group(e, cmd) : rc;
  if (!cmd_int(cmd, 4, &o.min_idle_ms)) return resp_error(e->reply, "ERR Invalid min-idle-time argument for XCLAIM");
  size_t i = 5;
  while (i < cmd->argc && parse_stream_id(cmd_arg(cmd, i), &id, NULL)) i++;
  const char *error = parse_claim_options(cmd, &i, &o, &last_id);
  if (error) return resp_error(e->reply, "%s", error);
  if (i < cmd->argc)
    return resp_error(e->reply, "ERR Unrecognized XCLAIM option '%.*s'", (int)cmd->argl[i], (const char *)cmd->argv[i]);
  bool changed = stream_id_compare(last_id, group.last_id) > 0;
  const size_t at = e->reply->len;
  if (changed && replicates_delivery(cmd, &o, last_id)) rc = stream_advance_group(c, &group, last_id);
  if (changed && rc == DW_OK) rc = stream_put_group(c, o.group, last_id, group.entries_read);
  for (i = 5; rc == DW_OK && i < cmd->argc && parse_stream_id(cmd_arg(cmd, i), &id, NULL); i++)
    rc = claim_entry(e, c, &o, id);
  if (rc == DW_OK && !o.claimed) rc = note_consumer_attempt(e, c, o.group, o.consumer, &changed);
  if (rc == DW_OK && (changed || o.claimed || o.dropped)) rc = key_save(e, c, DID_XCLAIM);
  return rc ? rc : key_reply_array_at(e, at, o.claimed);
}

#define DEFAULT_CLAIM_COUNT 100
#define TRIES_PER_CLAIM 10 /* XAUTOCLAIM examines at most this many times COUNT entries */

static const char *parse_autoclaim(const struct cmd *cmd, struct claim *o, struct stream_id *start, long long *count) {
  if (!cmd_int(cmd, 4, &o->min_idle_ms)) return "ERR Invalid min-idle-time argument for XAUTOCLAIM";
  const char *error = parse_stream_bound(cmd_arg(cmd, 5), false, start);
  for (size_t i = 6; !error && i < cmd->argc; i++) {
    if (cmd_is(cmd, i, "JUSTID"))
      o->just_id = true;
    else if (i + 1 == cmd->argc || !cmd_is(cmd, i, "COUNT"))
      error = SYNTAX_ERROR;
    else if (!cmd_int(cmd, ++i, count) || *count < 1 || *count > INT64_MAX / 16)
      error = "ERR COUNT must be > 0";
  }
  return error;
}

/* Replies with the claimed entries, and appends the IDs of deleted ones to `dropped`. Moves *next to the first pending
 * entry that it has not examined, or to 0-0. */
static int claim_from(struct key_command *e, struct collection *c, struct claim *o, size_t count,
                      struct stream_id *next, struct buf *dropped) {
  struct stream_cursor cursor = {0};
  const size_t at = e->reply->len;
  int rc = stream_seek_pending(&cursor, c, o->group, NULL, *next, STREAM_MAX_ID, false);
  for (size_t tries = count * TRIES_PER_CLAIM; rc == DW_OK && (rc = stream_next_id(&cursor, next)) == DW_OK; tries--) {
    const size_t before = o->dropped;
    if (!tries || o->claimed + o->dropped == count) break;
    rc = claim_entry(e, c, o, *next);
    if (rc == DW_OK && o->dropped > before) rc = buf_append(dropped, next, sizeof *next);
  }
  if (rc == DW_NOT_FOUND) *next = STREAM_MIN_ID;
  return end_stream_array(e, &cursor, rc, at, o->claimed);
}

/* The reply begins with the ID to continue from, which is known last. */
static int insert_next_id(struct key_command *e, size_t at, struct stream_id id) {
  char text[48], head[72];
  const int n = snprintf(text, sizeof text, "%llu-%llu", (unsigned long long)id.ms, (unsigned long long)id.seq);
  const size_t head_n = (size_t)snprintf(head, sizeof head, "*3\r\n$%d\r\n%s\r\n", n, text);
  return buf_splice(e->reply, at, 0, &(struct slice){(const uint8_t *)head, head_n}, 1);
}

static int xautoclaim(struct key_command *e, const struct cmd *cmd) {
  struct claim o = new_claim(e, cmd);
  struct stream_group group;
  struct stream_id id = {0};
  struct buf dropped = {0};
  struct collection c;
  long long count = DEFAULT_CLAIM_COUNT;
  const size_t at = e->reply->len;
  const char *error = parse_autoclaim(cmd, &o, &id, &count);
  if (error) return resp_error(e->reply, "%s", error);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_STREAM, &c);
  if (rc == DW_OK) rc = stream_find_group(&c, o.group, &group);
  if (rc == DW_OK) rc = claim_from(e, &c, &o, (size_t)count, &id, &dropped);
  bool changed = o.claimed || o.dropped;
  if (rc == DW_OK && !o.claimed) rc = note_consumer_attempt(e, &c, o.group, o.consumer, &changed);
  if (rc == DW_OK && changed) rc = key_save(e, &c, DID_XCLAIM);
  if (rc == DW_OK) rc = insert_next_id(e, at, id);
  if (rc == DW_OK) rc = resp_array(e->reply, o.dropped);
  for (size_t i = 0; rc == DW_OK && i < dropped.len; i += sizeof id) {
    memcpy(&id, dropped.data + i, sizeof id);
    rc = reply_stream_id(e, id);
  }
  buf_free(&dropped);
  collection_close(&c);
  return rc == DW_NOT_FOUND ? reply_no_group(e, cmd) : rc;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("xack", -4, CMD_CHANGES, PERM_WRITE, run_write_command, xack, ONE_KEY, "stream", "key group id [id ...]", "Acknowledges entries for a consumer group, and returns how many of them were pending.", SAME),
    COMMAND("xpending", -3, CMD_READ, PERM_READ, run_read_command, xpending, ONE_KEY, "stream", "key group [[IDLE min-idle-time] start end count [consumer]]", "Summarizes or lists the entries that a consumer group has delivered and that are not acknowledged.", SAME),
    COMMAND("xclaim", -6, CMD_CHANGES, READ_AND_WRITE, run_write_command, xclaim, ONE_KEY, "stream", "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-ms] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]", "Transfers the given pending entries to a consumer if they have been idle long enough, and returns them.", "Needs permission to read and to write the key."),
    COMMAND("xautoclaim", -6, CMD_CHANGES, READ_AND_WRITE, run_write_command, xautoclaim, ONE_KEY, "stream", "key group consumer min-idle-time start [COUNT count] [JUSTID]", "Finds pending entries that have been idle long enough, transfers them to a consumer, and returns them.", "Needs permission to read and to write the key."),
};
/* clang-format on */
COMMAND_LIST(stream_pending_commands, specs);
