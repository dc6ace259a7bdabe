/* XGROUP and XINFO. Their subcommands have the key as argument 2, and most have a group as argument 3. */
#include "replication/server/resp/collection_commands/stream_context.h"

static int reply_bad_arguments(struct key_command *e, const struct cmd *cmd) {
  return resp_error(e->reply, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
                    (int)cmd->argl[1], (const char *)cmd->argv[1], cmd_is(cmd, 0, "xinfo") ? "XINFO" : "XGROUP");
}

static int reply_no_group(struct key_command *e, const struct cmd *cmd) {
  return resp_error(e->reply, "NOGROUP No such consumer group '%.*s' for key name '%.*s'", (int)cmd->argl[3],
                    (const char *)cmd->argv[3], (int)cmd->argl[2], (const char *)cmd->argv[2]);
}

/* ---- XGROUP ---------------------------------------------------------------------------------------- */

struct group_options {
  bool creates, creates_stream;
  long long entries_read;
};

/* CREATE and SETID. */
static int put_group(struct key_command *e, const struct cmd *cmd, struct collection *c, const struct group_options *o,
                     bool exists) {
  struct stream_id id = stream_get_state(c).last_id;
  if (o->creates ? cmd->argc > 8 : cmd->argc > 7) return reply_bad_arguments(e, cmd);
  if (!cmd_is(cmd, 4, "$") &&
      !(o->creates ? parse_stream_id(cmd_arg(cmd, 4), &id, NULL) : parse_stream_id_or_edge(cmd_arg(cmd, 4), &id)))
    return resp_error(e->reply, INVALID_STREAM_ID);
  if (o->creates && exists) return resp_error(e->reply, "BUSYGROUP Consumer Group name already exists");
  int rc = stream_put_group(c, cmd_arg(cmd, 3), id, o->entries_read);
  if (rc == DW_OK) rc = key_save(e, c, o->creates ? DID_XGROUP_CREATE : DID_XGROUP_SETID);
  return rc ? rc : resp_simple(e->reply, "OK");
}

static int destroy_group(struct key_command *e, struct collection *c, struct slice group) {
  int rc = stream_remove_group(c, group);
  if (rc == DW_OK) rc = key_save(e, c, DID_XGROUP_DESTROY);
  return rc && rc != DW_NOT_FOUND ? rc : resp_int(e->reply, rc == DW_OK);
}

static int create_consumer(struct key_command *e, struct collection *c, struct slice group, struct slice name) {
  struct stream_consumer consumer;
  int rc = stream_find_consumer(c, group, name, &consumer);
  if (rc != DW_NOT_FOUND) return rc ? rc : resp_int(e->reply, 0);
  rc = stream_put_idle_consumer(c, group, name, key_command_now_ms(e));
  if (rc == DW_OK) rc = key_save(e, c, DID_XGROUP_CREATECONSUMER);
  return rc ? rc : resp_int(e->reply, 1);
}

static int delete_consumer(struct key_command *e, struct collection *c, struct slice group, struct slice name) {
  struct stream_consumer consumer;
  int rc = stream_find_consumer(c, group, name, &consumer);
  if (rc) return rc == DW_NOT_FOUND ? resp_int(e->reply, 0) : rc;
  rc = stream_remove_consumer(c, group, name);
  if (rc == DW_OK) rc = key_save(e, c, DID_XGROUP_DELCONSUMER);
  return rc ? rc : resp_int(e->reply, (long long)consumer.pending);
}

static int change_group(struct key_command *e, const struct cmd *cmd, struct collection *c,
                        const struct group_options *o) {
  struct stream_group group;
  if (!c->exists && !o->creates_stream)
    return resp_error(e->reply, "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may "
                                "want to use the MKSTREAM option to create an empty stream automatically.");
  if (cmd_is(cmd, 1, "destroy")) return destroy_group(e, c, cmd_arg(cmd, 3));
  const int rc = stream_find_group(c, cmd_arg(cmd, 3), &group);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (rc && !o->creates) return reply_no_group(e, cmd);
  if (cmd_is(cmd, 1, "createconsumer")) return create_consumer(e, c, group.name, cmd_arg(cmd, 4));
  if (cmd_is(cmd, 1, "delconsumer")) return delete_consumer(e, c, group.name, cmd_arg(cmd, 4));
  return put_group(e, cmd, c, o, rc == DW_OK);
}

static int xgroup(struct key_command *e, const struct cmd *cmd) {
  struct group_options o = {.creates = cmd_is(cmd, 1, "create"), .entries_read = STREAM_UNKNOWN};
  struct collection c;
  for (size_t i = 5; i < cmd->argc; i++) {
    if (o.creates && cmd_is(cmd, i, "MKSTREAM"))
      o.creates_stream = true;
    else if (i + 1 == cmd->argc || !cmd_is(cmd, i, "ENTRIESREAD"))
      return reply_bad_arguments(e, cmd);
    else if (!cmd_int(cmd, ++i, &o.entries_read))
      return resp_error(e->reply, NOT_AN_INTEGER);
    else if (o.entries_read < STREAM_UNKNOWN)
      return resp_error(e->reply, "ERR value for ENTRIESREAD must be positive or -1");
  }
  int rc = key_open(e, cmd_arg(cmd, 2), VALUE_STREAM, &c);
  if (rc == DW_OK) rc = change_group(e, cmd, &c, &o);
  collection_close(&c);
  return rc;
}

/* ---- XINFO ----------------------------------------------------------------------------------------- */

#define DEFAULT_FULL_COUNT 10
#define REDIS_NODE_ENTRIES 100u

/* These append a name and a value to a map, unless `rc` is an error already. */
static int add_name(int rc, struct key_command *e, const char *name) {
  return rc ? rc : key_reply_element(e, (struct slice){(const uint8_t *)name, strlen(name)});
}
static int add_number(int rc, struct key_command *e, const char *name, uint64_t value) {
  return (rc = add_name(rc, e, name)) ? rc : resp_int(e->reply, (long long)value);
}
static int add_number_if_known(int rc, struct key_command *e, const char *name, int64_t value, bool known) {
  return (rc = add_name(rc, e, name)) ? rc : known ? resp_int(e->reply, value) : resp_nil(e->reply, e->proto);
}
static int add_id(int rc, struct key_command *e, const char *name, struct stream_id id) {
  return (rc = add_name(rc, e, name)) ? rc : reply_stream_id(e, id);
}

static int begin_named_map(struct key_command *e, size_t pairs, struct slice name) {
  const int rc = add_name(resp_map(e->reply, e->proto, pairs), e, "name");
  return rc ? rc : key_reply_element(e, name);
}

/* Adds the pending entries of a consumer, or of the group if `consumer` is NULL. */
static int add_pending(int rc, struct key_command *e, struct collection *c, struct slice group,
                       const struct slice *consumer, uint64_t count) {
  struct stream_cursor cursor = {0};
  struct stream_pending p;
  if ((rc = add_name(rc, e, "pending"))) return rc;
  const size_t at = e->reply->len;
  size_t n = 0;
  rc = stream_seek_pending(&cursor, c, group, consumer, STREAM_MIN_ID, STREAM_MAX_ID, false);
  for (; rc == DW_OK && n < count && (rc = stream_next_pending(&cursor, &p)) == DW_OK; n++) {
    rc = resp_array(e->reply, consumer ? 3 : 4);
    if (rc == DW_OK) rc = reply_stream_id(e, p.id);
    if (rc == DW_OK && !consumer) rc = key_reply_element(e, p.consumer);
    if (rc == DW_OK) rc = resp_int(e->reply, (long long)p.delivered_ms);
    if (rc == DW_OK) rc = resp_int(e->reply, (long long)p.deliveries);
  }
  return end_stream_array(e, &cursor, rc, at, n);
}

/* In this and the next function, `full` is the COUNT of XINFO STREAM FULL, or 0 for the short form. */
static int reply_consumers(struct key_command *e, struct collection *c, struct slice group, uint64_t full) {
  struct stream_cursor cursor = {0};
  struct stream_consumer who;
  const size_t at = e->reply->len;
  size_t n = 0;
  int rc = stream_seek_consumers(&cursor, c, group);
  for (; rc == DW_OK && (rc = stream_next_consumer(&cursor, &who)) == DW_OK; n++) {
    rc = begin_named_map(e, full ? 5 : 4, who.name);
    const bool was_active = who.active_ms != STREAM_NEVER; /* otherwise the reply is -1 */
    if (full) {
      rc = add_number(rc, e, "seen-time", who.seen_ms);
      rc = add_number(rc, e, "active-time", who.active_ms);
      rc = add_number(rc, e, "pel-count", who.pending);
      rc = add_pending(rc, e, c, group, &who.name, full);
    } else {
      rc = add_number(rc, e, "pending", who.pending);
      rc = add_number(rc, e, "idle", elapsed_ms(who.seen_ms, key_command_now_ms(e)));
      rc = add_number(rc, e, "inactive", was_active ? elapsed_ms(who.active_ms, key_command_now_ms(e)) : STREAM_NEVER);
    }
  }
  return end_stream_array(e, &cursor, rc, at, n);
}

static int reply_group(struct key_command *e, struct collection *c, const struct stream_group *g, uint64_t full) {
  int64_t lag;
  bool lag_known;
  int rc = stream_group_lag(c, g, &lag, &lag_known);
  if (rc == DW_OK) rc = begin_named_map(e, full ? 7 : 6, g->name);
  if (!full) rc = add_number(rc, e, "consumers", g->consumers);
  if (!full) rc = add_number(rc, e, "pending", g->pending);
  rc = add_id(rc, e, "last-delivered-id", g->last_id);
  rc = add_number_if_known(rc, e, "entries-read", g->entries_read, g->entries_read != STREAM_UNKNOWN);
  rc = add_number_if_known(rc, e, "lag", lag, lag_known);
  if (!full) return rc;
  rc = add_number(rc, e, "pel-count", g->pending);
  rc = add_pending(rc, e, c, g->name, NULL, full);
  rc = add_name(rc, e, "consumers");
  return rc ? rc : reply_consumers(e, c, g->name, full);
}

static int reply_groups(struct key_command *e, struct collection *c, uint64_t full) {
  struct stream_cursor cursor = {0};
  struct stream_group group;
  const size_t at = e->reply->len;
  size_t n = 0;
  int rc = stream_seek_groups(&cursor, c);
  for (; rc == DW_OK && (rc = stream_next_group(&cursor, &group)) == DW_OK; n++) rc = reply_group(e, c, &group, full);
  return end_stream_array(e, &cursor, rc, at, n);
}

static int add_edge_entry(int rc, struct key_command *e, struct collection *c, const char *name, bool last) {
  struct stream_cursor cursor = {0};
  struct stream_entry entry;
  if ((rc = add_name(rc, e, name))) return rc;
  rc = stream_seek_entries(&cursor, c, STREAM_MIN_ID, STREAM_MAX_ID, last);
  if (rc == DW_OK) rc = stream_next_entry(&cursor, &entry);
  stream_cursor_free(&cursor);
  return rc == DW_NOT_FOUND ? resp_nil(e->reply, e->proto) : rc ? rc : reply_stream_entry(e, &entry);
}

static int reply_stream(struct key_command *e, struct collection *c, uint64_t full) {
  const struct stream_state state = stream_get_state(c);
  const uint64_t nodes = (c->count + REDIS_NODE_ENTRIES - 1) / REDIS_NODE_ENTRIES;
  struct stream_id first;
  int rc = stream_edge_id(c, false, &first);
  if (rc == DW_OK) rc = resp_map(e->reply, e->proto, full ? 9 : 10);
  rc = add_number(rc, e, "length", c->count);
  rc = add_number(rc, e, "radix-tree-keys", nodes);
  rc = add_number(rc, e, "radix-tree-nodes", nodes + 1);
  rc = add_id(rc, e, "last-generated-id", state.last_id);
  rc = add_id(rc, e, "max-deleted-entry-id", state.max_deleted_id);
  rc = add_number(rc, e, "entries-added", state.entries_added);
  rc = add_id(rc, e, "recorded-first-entry-id", first);
  if (!full) {
    rc = add_number(rc, e, "groups", stream_group_count(c));
    rc = add_edge_entry(rc, e, c, "first-entry", false);
    return add_edge_entry(rc, e, c, "last-entry", true);
  }
  rc = add_name(rc, e, "entries");
  if (rc == DW_OK) rc = reply_stream_range(e, c, STREAM_MIN_ID, STREAM_MAX_ID, false, full);
  rc = add_name(rc, e, "groups");
  return rc ? rc : reply_groups(e, c, full);
}

static int describe(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  struct stream_group group;
  long long count = DEFAULT_FULL_COUNT;
  if (!c->exists) return resp_error(e->reply, NO_SUCH_KEY);
  if (cmd_is(cmd, 1, "groups")) return reply_groups(e, c, 0);
  if (cmd_is(cmd, 1, "consumers")) {
    const int rc = stream_find_group(c, cmd_arg(cmd, 3), &group);
    return rc == DW_NOT_FOUND ? reply_no_group(e, cmd) : rc ? rc : reply_consumers(e, c, group.name, 0);
  }
  if (cmd->argc == 3) return reply_stream(e, c, 0);
  if (!cmd_is(cmd, 3, "FULL") || (cmd->argc != 4 && (cmd->argc != 6 || !cmd_is(cmd, 4, "COUNT"))))
    return reply_bad_arguments(e, cmd);
  if (cmd->argc == 6 && !cmd_int(cmd, 5, &count)) return resp_error(e->reply, NOT_AN_INTEGER);
  return reply_stream(e, c, count < 0 ? DEFAULT_FULL_COUNT : count ? (uint64_t)count : UINT64_MAX);
}

static int xinfo(struct key_command *e, const struct cmd *cmd) {
  struct collection c;
  int rc = key_open(e, cmd_arg(cmd, 2), VALUE_STREAM, &c);
  if (rc == DW_OK) rc = describe(e, cmd, &c);
  collection_close(&c);
  return rc;
}

/* clang-format off */
static const struct subcommand xgroup_subs[] = {
    {"create", -5, PERM_WRITE, run_write_command, "<key> <group> <id | $> [MKSTREAM] [ENTRIESREAD <count>]", "Creates a consumer group that delivers the entries after the ID.", 2},
    {"createconsumer", 5, PERM_WRITE, run_write_command, "<key> <group> <consumer>", "Creates a consumer, and returns 1 if it is new.", 2},
    {"delconsumer", 5, PERM_WRITE, run_write_command, "<key> <group> <consumer>", "Removes a consumer and its pending entries, and returns their number.", 2},
    {"destroy", 4, PERM_WRITE, run_write_command, "<key> <group>", "Removes a consumer group, and returns 1 if it existed.", 2},
    {"setid", -5, PERM_WRITE, run_write_command, "<key> <group> <id | $> [ENTRIESREAD <count>]", "Makes a consumer group deliver the entries after the ID.", 2},
};

static const struct subcommand xinfo_subs[] = {
    {"consumers", 4, PERM_READ, run_read_command, "<key> <group>", "Describes the consumers of a group.", 2},
    {"groups", 3, PERM_READ, run_read_command, "<key>", "Describes the consumer groups of a stream.", 2},
    {"stream", -3, PERM_READ, run_read_command, "<key> [FULL [COUNT <count>]]", "Describes a stream.", 2},
};

static struct cmd_spec specs[] = {
    CONTAINER("xgroup", CMD_CHANGES, xgroup, "stream", "Manages the consumer groups of a stream.", "The name of a group or consumer may have up to 500 bytes. DESTROY and DELCONSUMER log the removal of each pending entry in one commit.", xgroup_subs),
    CONTAINER("xinfo", CMD_READ, xinfo, "stream", "Describes a stream, its consumer groups or their consumers.", "`radix-tree-keys` and `radix-tree-nodes` are estimates from the length, because there is no radix tree.", xinfo_subs),
};
/* clang-format on */
COMMAND_LIST(stream_admin_commands, specs);
