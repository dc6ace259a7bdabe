/* XREAD and XREADGROUP. */
#include "replication/server/resp/blocking/key_block.h"
#include "replication/server/resp/collection_commands/stream_context.h"

/* ---- arguments ------------------------------------------------------------------------------------- */

/* Returns the index of the first key, or 0. Skips the options in the same way as parse_options. */
static size_t find_first_key(const struct cmd *cmd, bool *blocks) {
  for (size_t i = 1; i + 1 < cmd->argc; i++) {
    if (cmd_is(cmd, i, "STREAMS")) return i + 1;
    *blocks |= cmd_is(cmd, i, "BLOCK");
    i += cmd_is(cmd, i, "GROUP") ? 2 : !cmd_is(cmd, i, "NOACK");
  }
  return 0;
}

static struct key_range stream_keys(const struct cmd *cmd) {
  const size_t found = find_first_key(cmd, &(bool){false}), first = found ? found : cmd->argc;
  return (struct key_range){first, first + (cmd->argc - first) / 2, 1, 0};
}

static enum handled cmd_xreadgroup(struct conn *c, const struct cmd *cmd) {
  bool blocks = false;
  (void)find_first_key(cmd, &blocks);
  return blocks ? run_blocking_write(c, cmd) : run_write_command(c, cmd);
}

struct read_options {
  struct block_request wait; /* also holds the positions of the keys, and the group */
  bool blocks, has_group, no_ack;
  long long count; /* not positive: no limit */
  struct slice consumer;
};

#define UNBALANCED(command, id)                                                                                        \
  "ERR Unbalanced '" command "' list of streams: for each stream key an ID or '" id "' must be specified."
#define NOT_FOR_GROUPS(id)                                                                                             \
  "ERR The " id " ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by "   \
  "specifying a proper ID, or use the > ID to get new messages. The " id " ID would just return an empty result set."

static const char *parse_timeout(const struct cmd *cmd, size_t i, struct read_options *o) {
  long long ms;
  if (!cmd_int(cmd, i, &ms)) return "ERR timeout is not an integer or out of range";
  if (ms < 0) return "ERR timeout is negative";
  o->blocks = true;
  o->wait.timeout_ms = (uint64_t)ms;
  return NULL;
}

static const char *parse_options(const struct cmd *cmd, bool grouped, struct read_options *o) {
  const char *error = NULL;
  for (size_t i = 1; !error && i < cmd->argc; i++) {
    const size_t more = cmd->argc - i - 1;
    if (more && cmd_is(cmd, i, "BLOCK")) {
      error = parse_timeout(cmd, ++i, o);
    } else if (more && cmd_is(cmd, i, "COUNT")) {
      if (!cmd_int(cmd, ++i, &o->count)) return NOT_AN_INTEGER;
    } else if (more && cmd_is(cmd, i, "STREAMS")) {
      if (more % 2) return grouped ? UNBALANCED("xreadgroup", ">") : UNBALANCED("xread", "$");
      o->wait.first_key = i + 1;
      o->wait.keys = more / 2;
      return grouped && !o->has_group ? "ERR Missing GROUP option for XREADGROUP" : NULL;
    } else if (more >= 2 && cmd_is(cmd, i, "GROUP")) {
      if (!grouped) return "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.";
      o->has_group = true;
      o->wait.group = cmd_arg(cmd, ++i);
      o->consumer = cmd_arg(cmd, ++i);
    } else if (cmd_is(cmd, i, "NOACK")) {
      if (!grouped) return "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.";
      o->no_ack = true;
    } else {
      break;
    }
  }
  return error ? error : SYNTAX_ERROR;
}

/* ---- what both commands do ------------------------------------------------------------------------- */

struct stream_read {
  struct key_command *e;
  const struct cmd *cmd;
  struct read_options o;
  bool woken;
  bool refused;    /* the reply is an error */
  size_t reply_at; /* where the command's reply begins */
  size_t streams;  /* in the reply so far */
};

static int refuse(struct stream_read *r, const char *error) {
  r->refused = true;
  r->e->reply->len = r->reply_at;
  return resp_error(r->e->reply, "%s", error);
}

static int begin(struct stream_read *r, struct key_command *e, const struct cmd *cmd, bool grouped, bool woken) {
  *r = (struct stream_read){e, cmd, .o.wait.type = VALUE_STREAM, .woken = woken, .reply_at = e->reply->len};
  const char *error = parse_options(cmd, grouped, &r->o);
  if (r->o.count <= 0) r->o.count = INT64_MAX;
  return error ? refuse(r, error) : DW_OK;
}

static int reply_key(struct stream_read *r, struct slice key) {
  const int rc = r->e->proto == RESP2 ? resp_array(r->e->reply, 2) : DW_OK;
  r->streams++;
  return rc ? rc : key_reply_element(r->e, key);
}

typedef int (*visit_entry_fn)(struct stream_read *, struct collection *, struct stream_id, void *arg);

/* Replies with the key and its entries after the ID, unless there are none. Calls `visit`, if set, for each. */
static int reply_new_entries(struct stream_read *r, struct collection *c, struct stream_id after, visit_entry_fn visit,
                             void *arg) {
  struct stream_cursor cursor = {0};
  struct stream_entry entry;
  size_t at = 0, n = 0;
  if (stream_id_compare(after, stream_get_state(c).last_id) >= 0) return DW_OK;
  (void)stream_id_increment(&after);
  int rc = stream_seek_entries(&cursor, c, after, STREAM_MAX_ID, false);
  for (; rc == DW_OK && n < (size_t)r->o.count && (rc = stream_next_entry(&cursor, &entry)) == DW_OK; n++) {
    if (!n) rc = reply_key(r, c->key);
    if (!n) at = r->e->reply->len;
    if (rc == DW_OK) rc = reply_stream_entry(r->e, &entry);
    if (rc == DW_OK && visit) rc = visit(r, c, entry.id, arg);
  }
  if (n) return end_stream_array(r->e, &cursor, rc, at, n);
  stream_cursor_free(&cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int finish(struct stream_read *r) {
  struct key_command *e = r->e;
  if (r->refused) return DW_OK;
  if (!r->streams) return r->o.blocks ? key_block(e, &r->o.wait) : resp_nil_array(e->reply, e->proto);
  const int rc = key_reply_array_at(e, r->reply_at, r->streams);
  if (rc == DW_OK && e->proto == RESP3) e->reply->data[r->reply_at] = '%'; /* a map with that many pairs */
  return rc;
}

/* ---- XREAD ----------------------------------------------------------------------------------------- */

/* As in Valkey, there is no last entry if the one that was added last has been deleted. */
static int reply_last_entry(struct stream_read *r, struct collection *c) {
  struct stream_id before = stream_get_state(c).last_id;
  return stream_id_decrement(&before) ? reply_new_entries(r, c, before, NULL, NULL) : DW_OK;
}

/* Reads stream k after *after, which it sets first unless the command has waited. */
static int read_stream(struct stream_read *r, size_t k, struct collection *c, struct stream_id *after) {
  const size_t id = r->o.wait.first_key + r->o.wait.keys + k;
  if (cmd_is(r->cmd, id, "+")) return reply_last_entry(r, c);
  if (r->woken) return reply_new_entries(r, c, *after, NULL, NULL);
  if (cmd_is(r->cmd, id, ">"))
    return refuse(r, "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> "
                     "option.");
  if (cmd_is(r->cmd, id, "$"))
    *after = stream_get_state(c).last_id;
  else if (!parse_stream_id(cmd_arg(r->cmd, id), after, NULL))
    return refuse(r, INVALID_STREAM_ID);
  return reply_new_entries(r, c, *after, NULL, NULL);
}

/* The IDs are remembered only by a run that goes on to wait, because any other run may be repeated from the start. */
static int xread(struct key_command *e, const struct cmd *cmd) {
  struct buf *memo = key_block_memo(e), ids = {0};
  struct stream_read r;
  int rc = begin(&r, e, cmd, false, memo && memo->len);
  for (size_t k = 0; rc == DW_OK && !r.refused && k < r.o.wait.keys; k++) {
    struct stream_id after = {0};
    struct collection c;
    if (memo && r.woken) memcpy(&after, memo->data + k * sizeof after, sizeof after);
    rc = key_open(e, cmd_arg(cmd, r.o.wait.first_key + k), VALUE_STREAM, &c);
    if (rc == DW_OK) rc = read_stream(&r, k, &c, &after);
    if (rc == DW_WRONG_TYPE && r.woken) rc = DW_OK; /* the key may become a stream again */
    if (rc == DW_OK && memo && !r.woken) rc = buf_append(&ids, &after, sizeof after);
    collection_close(&c);
  }
  if (rc == DW_OK && memo && ids.len && !r.streams && !r.refused) rc = buf_append(memo, ids.data, ids.len);
  buf_free(&ids);
  return rc ? rc : finish(&r);
}

/* ---- XREADGROUP ------------------------------------------------------------------------------------ */

struct delivery {
  struct stream_group group;
  bool changed;
};

static int deliver(struct stream_read *r, struct collection *c, struct stream_id id, void *arg) {
  struct delivery *d = arg;
  const bool is_first = !d->changed;
  d->changed = true;
  int rc = (is_first ? stream_advance_group : stream_advance_group_again)(c, &d->group, id);
  if (rc == DW_OK && is_first && !r->o.no_ack)
    rc = stream_put_consumer(c, d->group.name, r->o.consumer, key_command_now_ms(r->e));
  if (rc || r->o.no_ack) return rc;
  return stream_put_pending(c, d->group.name, &(struct stream_pending){id, r->o.consumer, key_command_now_ms(r->e), 1});
}

static int deliver_again(struct stream_read *r, struct collection *c, struct delivery *d, struct stream_pending p) {
  struct stream_entry entry;
  int rc = stream_find(c, p.id, &entry);
  if (rc == DW_NOT_FOUND) {
    rc = resp_array(r->e->reply, 2);
    if (rc == DW_OK) rc = reply_stream_id(r->e, p.id);
    return rc ? rc : resp_nil_array(r->e->reply, r->e->proto);
  }
  if (rc == DW_OK) rc = reply_stream_entry(r->e, &entry);
  d->changed = true;
  p = (struct stream_pending){p.id, r->o.consumer, key_command_now_ms(r->e), p.deliveries + 1};
  return rc ? rc : stream_put_pending(c, d->group.name, &p);
}

/* Replies with the key and the consumer's pending entries after the ID, even if there are none. */
static int reply_history(struct stream_read *r, struct collection *c, struct delivery *d, struct stream_id after) {
  struct stream_cursor cursor = {0};
  struct stream_pending p;
  int rc = reply_key(r, c->key);
  const size_t at = r->e->reply->len;
  size_t n = 0;
  (void)stream_id_increment(&after);
  if (rc == DW_OK) rc = stream_seek_pending(&cursor, c, d->group.name, &r->o.consumer, after, STREAM_MAX_ID, false);
  for (; rc == DW_OK && n < (size_t)r->o.count && (rc = stream_next_pending(&cursor, &p)) == DW_OK; n++)
    rc = deliver_again(r, c, d, p);
  return end_stream_array(r->e, &cursor, rc, at, n);
}

/* As in Redis, the greatest ID means the same as ">". */
static int serve(struct stream_read *r, struct collection *c, struct delivery *d, struct stream_id after) {
  const bool history = stream_id_compare(after, STREAM_MAX_ID) != 0;
  int rc = history ? reply_history(r, c, d, after) : reply_new_entries(r, c, d->group.last_id, deliver, d);
  if (rc == DW_OK && d->changed && !history)
    rc = stream_put_group(c, d->group.name, d->group.last_id, d->group.entries_read);
  /* A command that was woken in vain has recorded its attempt before it began to wait. */
  if (rc == DW_OK && (d->changed || !r->woken))
    rc = note_consumer_attempt(r->e, c, d->group.name, r->o.consumer, &d->changed);
  return rc || !d->changed ? rc : key_save(r->e, c, DID_XREADGROUP);
}

/* Checks the key in argument i with its group and ID. With `serves`, goes on to read it. */
static int visit_group(struct stream_read *r, size_t i, struct collection *c, bool serves) {
  struct delivery d = {0};
  struct stream_id after = STREAM_MAX_ID;
  const size_t id = i + r->o.wait.keys;
  int rc = key_open(r->e, cmd_arg(r->cmd, i), VALUE_STREAM, c);
  if (rc == DW_OK) rc = stream_find_group(c, r->o.wait.group, &d.group);
  r->refused = rc == DW_NOT_FOUND;
  if (r->refused) return reply_no_key_or_group(r->e, c->key, r->o.wait.group, " in XREADGROUP with GROUP option");
  if (rc) return rc;
  if (cmd_is(r->cmd, id, "$")) return refuse(r, NOT_FOR_GROUPS("$"));
  if (cmd_is(r->cmd, id, "+")) return refuse(r, NOT_FOR_GROUPS("+"));
  if (!cmd_is(r->cmd, id, ">") && !parse_stream_id(cmd_arg(r->cmd, id), &after, NULL))
    return refuse(r, INVALID_STREAM_ID);
  return serves ? serve(r, c, &d, after) : DW_OK;
}

static int visit_groups(struct stream_read *r, size_t first, size_t count, bool serves) {
  int rc = DW_OK;
  for (size_t i = first; rc == DW_OK && !r->refused && i < first + count; i++) {
    struct collection c;
    rc = visit_group(r, i, &c, serves);
    collection_close(&c);
  }
  return rc;
}

/* All keys are checked before the first one is changed. */
static int xreadgroup(struct key_command *e, const struct cmd *cmd) {
  struct stream_read r;
  const size_t woken_by = key_woken_by(e);
  int rc = begin(&r, e, cmd, true, woken_by != 0);
  const size_t first = woken_by ? woken_by : r.o.wait.first_key, keys = woken_by ? 1 : r.o.wait.keys;
  if (rc == DW_OK && keys > 1) rc = visit_groups(&r, first, keys, false);
  if (rc == DW_OK) rc = visit_groups(&r, first, keys, true);
  return rc ? rc : finish(&r);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("xread", -4, CMD_READ | CMD_PIPELINE, PERM_READ, run_blocking_read, xread, KEYS_FOUND_BY(stream_keys), "stream", "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]", "Returns the entries of streams after the given IDs, or the last entry for the ID `+`. With BLOCK, waits until there are any.", SAME),
    COMMAND("xreadgroup", -7, CMD_CHANGES, READ_AND_WRITE, cmd_xreadgroup, xreadgroup, KEYS_FOUND_BY(stream_keys), "stream", "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]", "Delivers new entries to a consumer of a group if the ID is `>`, and otherwise its pending entries after that ID.", "Needs permission to read and to write the keys. A call that delivers nothing does not reset the consumer's idle time."),
};
/* clang-format on */
COMMAND_LIST(stream_read_commands, specs);
