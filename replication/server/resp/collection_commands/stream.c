/* The commands that add, list and remove the entries of a stream. */
#include "replication/server/resp/collection_commands/stream_context.h"

/* `MAXLEN ~` removes entries in multiples of this number, as Redis does by default. Most XADDs then remove nothing. */
#define TRIM_STEP 100u
#define DEFAULT_TRIM_LIMIT 10000

/* ---- XADD and XTRIM -------------------------------------------------------------------------------- */

struct add_options {
  bool by_length, by_id, approximate, exact, has_limit, existing_only;
  long long max_length, limit;
  struct stream_id min_id, id;
  bool any_id, any_seq; /* "*" and "ms-*" */
  size_t first_field;
};

/* Parses MAXLEN or MINID at argument *i, and moves *i to its last argument. */
static const char *parse_threshold(const struct cmd *cmd, size_t *i, struct add_options *o) {
  if (o->by_length || o->by_id) return "ERR syntax error, MAXLEN and MINID options at the same time are not compatible";
  o->by_length = cmd_is(cmd, (*i)++, "MAXLEN");
  o->by_id = !o->by_length;
  if (*i + 1 < cmd->argc && ((o->approximate = cmd_is(cmd, *i, "~")) || (o->exact = cmd_is(cmd, *i, "=")))) ++*i;
  if (o->by_id) return parse_stream_id(cmd_arg(cmd, *i), &o->min_id, NULL) ? NULL : INVALID_STREAM_ID;
  if (!cmd_int(cmd, *i, &o->max_length)) return NOT_AN_INTEGER;
  return o->max_length < 0 ? "ERR The MAXLEN argument must be >= 0." : NULL;
}

static const char *parse_add_options(const struct cmd *cmd, bool adds, struct add_options *o) {
  const char *error = NULL;
  size_t i = 2;
  for (; !error && i < cmd->argc; i++) {
    const bool more = i + 1 < cmd->argc;
    if (more && (cmd_is(cmd, i, "MAXLEN") || cmd_is(cmd, i, "MINID"))) {
      error = parse_threshold(cmd, &i, o);
    } else if (more && cmd_is(cmd, i, "LIMIT")) {
      if (!cmd_int(cmd, ++i, &o->limit)) return NOT_AN_INTEGER;
      if (o->limit < 0) return "ERR The LIMIT argument must be >= 0.";
      o->has_limit = true;
    } else if (!adds) {
      return SYNTAX_ERROR;
    } else if (cmd_is(cmd, i, "NOMKSTREAM")) {
      o->existing_only = true;
    } else {
      o->any_id = cmd_is(cmd, i, "*");
      if (!o->any_id && !parse_stream_id(cmd_arg(cmd, i), &o->id, &o->any_seq)) return INVALID_STREAM_ID;
      break;
    }
  }
  o->first_field = i + 1;
  const bool trims = o->by_length || o->by_id;
  if (error) return error;
  if (o->limit && !trims) return "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy";
  if (!adds && !trims) return "ERR syntax error, XTRIM must be called with a trimming strategy";
  /* Redis replicates `~` as `=` with the threshold that it has reached, and keeps a LIMIT that must not apply. */
  if (o->exact) o->limit = 0;
  if (o->has_limit && !o->approximate && !o->exact)
    return "ERR syntax error, LIMIT cannot be used without the special ~ option";
  if (o->approximate && !o->has_limit) o->limit = DEFAULT_TRIM_LIMIT;
  return NULL;
}

static int trim(struct key_command *e, struct collection *c, const struct add_options *o, uint64_t *removed) {
  uint64_t max_length = o->by_length ? (uint64_t)o->max_length : UINT64_MAX;
  if (o->approximate && max_length && c->count > max_length) max_length += (c->count - max_length) % TRIM_STEP;
  const int rc = stream_trim(c, max_length, o->min_id, o->limit ? (uint64_t)o->limit : UINT64_MAX, removed);
  return rc || !*removed ? rc : key_save(e, c, DID_XTRIM);
}

static const char *choose_id(const struct add_options *o, struct stream_id last, uint64_t now_ms,
                             struct stream_id *id) {
  struct stream_id next = last;
  if (!stream_id_increment(&next)) return "ERR The stream has exhausted the last possible ID, unable to add more items";
  *id = o->id;
  if (o->any_id) *id = now_ms > last.ms ? (struct stream_id){now_ms, 0} : next;
  if (o->any_seq && id->ms == last.ms) id->seq = next.seq;
  if (stream_id_compare(*id, last) > 0) return NULL;
  return "ERR The ID specified in XADD is equal or smaller than the target stream top item";
}

static int add_entry(struct key_command *e, const struct cmd *cmd, struct collection *c, const struct add_options *o) {
  struct stream_id id;
  struct buf strings = {0};
  uint64_t removed;
  if (o->existing_only && !c->exists) return resp_nil(e->reply, e->proto);
  const char *error = choose_id(o, stream_get_state(c).last_id, key_command_now_ms(e), &id);
  if (error) return resp_error(e->reply, "%s", error);
  int rc = DW_OK;
  for (size_t i = o->first_field; rc == DW_OK && i < cmd->argc; i++)
    rc = stream_append_string(&strings, cmd_arg(cmd, i));
  if (rc == DW_OK) rc = stream_add(c, id, (struct slice){strings.data, strings.len});
  buf_free(&strings);
  if (rc == DW_OK) rc = key_save(e, c, DID_XADD);
  if (rc == DW_OK) rc = trim(e, c, o, &removed);
  return rc ? rc : reply_stream_id(e, id);
}

static int add_without_options(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  return add_entry(e, cmd, c, &(struct add_options){.any_id = true, .first_field = 3});
}

static int xadd(struct key_command *e, const struct cmd *cmd) {
  struct add_options o = {0};
  struct collection c;
  const char *error = parse_add_options(cmd, true, &o);
  if (!error && (o.first_field >= cmd->argc || (cmd->argc - o.first_field) % 2))
    error = "ERR wrong number of arguments for 'xadd' command";
  if (!error && !o.any_id && !o.any_seq && !o.id.ms && !o.id.seq)
    error = "ERR The ID specified in XADD must be greater than 0-0";
  if (error) return resp_error(e->reply, "%s", error);
  if (o.any_id && o.first_field == 3) return key_add_elements(e, cmd, VALUE_STREAM, add_without_options);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_STREAM, &c);
  if (rc == DW_OK) rc = add_entry(e, cmd, &c, &o);
  collection_close(&c);
  return rc;
}

static int xtrim(struct key_command *e, const struct cmd *cmd) {
  struct add_options o = {0};
  struct collection c;
  uint64_t removed = 0;
  const char *error = parse_add_options(cmd, false, &o);
  if (error) return resp_error(e->reply, "%s", error);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_STREAM, &c);
  if (rc == DW_OK) rc = trim(e, &c, &o, &removed);
  collection_close(&c);
  return rc ? rc : resp_int(e->reply, (long long)removed);
}

/* ---- XDEL and XSETID ------------------------------------------------------------------------------- */

COLLECTION_COMMAND(xdel, VALUE_STREAM) {
  const uint64_t count = c->count;
  struct stream_id id;
  if (!c->exists) return resp_int(e->reply, 0);
  if (!are_stream_ids(cmd, 2)) return resp_error(e->reply, INVALID_STREAM_ID);
  for (size_t i = 2; i < cmd->argc && parse_stream_id(cmd_arg(cmd, i), &id, NULL); i++) {
    const int rc = stream_delete(c, id);
    if (rc && rc != DW_NOT_FOUND) return rc;
  }
  const int rc = c->count < count ? key_save(e, c, DID_XDEL) : DW_OK;
  return rc ? rc : resp_int(e->reply, (long long)(count - c->count));
}

struct setid_options {
  struct stream_id last_id, max_deleted_id; /* a max_deleted_id of 0-0 changes nothing */
  long long entries_added;                  /* -1: not given */
};

static const char *parse_setid_options(const struct cmd *cmd, struct setid_options *o) {
  if (!parse_stream_id(cmd_arg(cmd, 2), &o->last_id, NULL)) return INVALID_STREAM_ID;
  for (size_t i = 3; i < cmd->argc; i += 2) {
    if (i + 1 < cmd->argc && cmd_is(cmd, i, "ENTRIESADDED")) {
      if (!cmd_int(cmd, i + 1, &o->entries_added)) return NOT_AN_INTEGER;
      if (o->entries_added < 0) return "ERR entries_added must be positive";
    } else if (i + 1 < cmd->argc && cmd_is(cmd, i, "MAXDELETEDID")) {
      if (!parse_stream_id(cmd_arg(cmd, i + 1), &o->max_deleted_id, NULL)) return INVALID_STREAM_ID;
      if (stream_id_compare(o->last_id, o->max_deleted_id) < 0)
        return "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id";
    } else {
      return SYNTAX_ERROR;
    }
  }
  return NULL;
}

static int set_last_id(struct key_command *e, struct collection *c, const struct setid_options *o) {
  struct stream_state state = stream_get_state(c);
  struct stream_id top;
  if (!c->exists) return resp_error(e->reply, NO_SUCH_KEY);
  int rc = stream_edge_id(c, true, &top);
  if (rc) return rc;
  if (stream_id_compare(o->last_id, state.max_deleted_id) < 0)
    return resp_error(e->reply, "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id");
  if (stream_id_compare(o->last_id, top) < 0)
    return resp_error(e->reply, "ERR The ID specified in XSETID is smaller than the target stream top item");
  if (o->entries_added >= 0 && (uint64_t)o->entries_added < c->count)
    return resp_error(e->reply, "ERR The entries_added specified in XSETID is smaller than the target stream length");
  state.last_id = o->last_id;
  if (o->entries_added >= 0) state.entries_added = (uint64_t)o->entries_added;
  if (o->max_deleted_id.ms || o->max_deleted_id.seq) state.max_deleted_id = o->max_deleted_id;
  stream_set_state(c, state);
  rc = key_save(e, c, DID_XSETID);
  return rc ? rc : resp_simple(e->reply, "OK");
}

static int xsetid(struct key_command *e, const struct cmd *cmd) {
  struct setid_options o = {.entries_added = -1};
  struct collection c;
  const char *error = parse_setid_options(cmd, &o);
  if (error) return resp_error(e->reply, "%s", error);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_STREAM, &c);
  if (rc == DW_OK) rc = set_last_id(e, &c, &o);
  collection_close(&c);
  return rc;
}

/* ---- XLEN, XRANGE and XREVRANGE -------------------------------------------------------------------- */

COLLECTION_COMMAND(xlen, VALUE_STREAM) {
  return resp_int(e->reply, (long long)c->count);
}

static int xrange(struct key_command *e, const struct cmd *cmd) {
  const bool reverse = cmd_is(cmd, 0, "xrevrange");
  struct stream_id min = {0}, max = {0};
  struct collection c;
  long long count = INT64_MAX;
  const char *error = parse_stream_bound(cmd_arg(cmd, reverse ? 3 : 2), false, &min);
  if (!error) error = parse_stream_bound(cmd_arg(cmd, reverse ? 2 : 3), true, &max);
  for (size_t i = 4; !error && i < cmd->argc; i += 2) {
    if (i + 1 == cmd->argc || !cmd_is(cmd, i, "COUNT"))
      error = SYNTAX_ERROR;
    else if (!cmd_int(cmd, i + 1, &count))
      error = NOT_AN_INTEGER;
  }
  if (error) return resp_error(e->reply, "%s", error);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_STREAM, &c);
  if (rc == DW_OK)
    rc = c.exists && count <= 0 ? resp_nil_array(e->reply, e->proto)
                                : reply_stream_range(e, &c, min, max, reverse, (uint64_t)count);
  collection_close(&c);
  return rc;
}

#define TRIM_ARGS "<MAXLEN | MINID> [= | ~] threshold [LIMIT count]"
#define TRIM_DIFFERS                                                                                                   \
  "`MAXLEN ~` removes entries in multiples of 100, whatever their size. `MINID ~` trims exactly. Both stop at LIMIT, " \
  "which may be less than 100. LIMIT is ignored after `=`."

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("xadd", -5, CMD_CHANGES, PERM_WRITE, run_mergeable_write, xadd, ONE_KEY, "stream", "key [NOMKSTREAM] [" TRIM_ARGS "] id field value [field value ...]", "Appends an entry to a stream, and returns its ID. The ID `*` is generated from the time.", TRIM_DIFFERS),
    COMMAND("xtrim", -4, CMD_CHANGES, PERM_WRITE, run_write_command, xtrim, ONE_KEY, "stream", "key " TRIM_ARGS, "Removes the oldest entries of a stream, and returns their number.", TRIM_DIFFERS),
    COMMAND("xdel", -3, CMD_CHANGES, PERM_WRITE, run_write_command, xdel, ONE_KEY, "stream", "key id [id ...]", "Removes entries from a stream, and returns how many of them existed.", SAME),
    COMMAND("xsetid", -3, CMD_CHANGES, PERM_WRITE, run_write_command, xsetid, ONE_KEY, "stream", "key last-id [ENTRIESADDED count] [MAXDELETEDID id]", "Sets the ID that new entries of a stream must exceed.", SAME),
    COMMAND("xlen", 2, CMD_READ, PERM_READ, run_read_command, xlen, ONE_KEY, "stream", "key", "Returns the number of entries in a stream.", SAME),
    COMMAND("xrange", -4, CMD_READ, PERM_READ, run_read_command, xrange, ONE_KEY, "stream", "key start end [COUNT count]", "Returns the entries of a stream in a range of IDs.", SAME),
    COMMAND("xrevrange", -4, CMD_READ, PERM_READ, run_read_command, xrange, ONE_KEY, "stream", "key end start [COUNT count]", "Returns the entries of a stream in a range of IDs, newest first.", SAME),
};
/* clang-format on */
COMMAND_LIST(stream_commands, specs);
