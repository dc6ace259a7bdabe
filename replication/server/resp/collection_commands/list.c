/* List commands, except those that pop (list_pop.c). */
#include "engine/collections/list.h"

#include <limits.h>

#include "replication/server/resp/collection_commands/collection_context.h"

/* ---- pushing --------------------------------------------------------------------------------------- */

static int push(struct key_command *e, const struct cmd *cmd, struct collection *c, enum list_end end) {
  int rc = DW_OK;
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i++) rc = list_push(c, end, cmd_arg(cmd, i));
  if (rc == DW_OK) rc = key_save(e, c, end == LIST_LEFT ? DID_LPUSH : DID_RPUSH);
  return rc ? rc : resp_int(e->reply, (long long)c->count);
}

ADDING_COMMAND(lpush, VALUE_LIST) {
  return push(e, cmd, c, LIST_LEFT);
}

ADDING_COMMAND(rpush, VALUE_LIST) {
  return push(e, cmd, c, LIST_RIGHT);
}

COLLECTION_COMMAND(lpushx, VALUE_LIST) {
  return c->exists ? push(e, cmd, c, LIST_LEFT) : resp_int(e->reply, 0);
}

COLLECTION_COMMAND(rpushx, VALUE_LIST) {
  return c->exists ? push(e, cmd, c, LIST_RIGHT) : resp_int(e->reply, 0);
}

/* ---- by index -------------------------------------------------------------------------------------- */

COLLECTION_COMMAND(llen, VALUE_LIST) {
  return resp_int(e->reply, (long long)c->count);
}

/* A negative index counts from the end. The result is not below the count if the index is out of range. */
static uint64_t from_start(const struct collection *c, long long index) {
  return (uint64_t)index + (index < 0 ? c->count : 0);
}

COLLECTION_COMMAND(lindex, VALUE_LIST) {
  struct slice element;
  long long index = 0;
  if (c->exists && !cmd_int(cmd, 2, &index)) return resp_error(e->reply, NOT_AN_INTEGER);
  if (from_start(c, index) >= c->count) return resp_nil(e->reply, e->proto);
  const int rc = list_get(c, from_start(c, index), &element);
  return rc ? rc : key_reply_element(e, element);
}

COLLECTION_COMMAND(lset, VALUE_LIST) {
  long long index;
  if (!c->exists) return resp_error(e->reply, "ERR no such key");
  if (!cmd_int(cmd, 2, &index)) return resp_error(e->reply, NOT_AN_INTEGER);
  if (from_start(c, index) >= c->count) return resp_error(e->reply, "ERR index out of range");
  int rc = list_set(c, from_start(c, index), cmd_arg(cmd, 3));
  if (rc == DW_OK) rc = key_save(e, c, DID_LSET);
  return rc ? rc : resp_simple(e->reply, "OK");
}

typedef int (*range_fn)(struct key_command *, struct collection *, uint64_t first, uint64_t count);

/* Calls `run` for the part of the list that arguments 2 and 3 select. */
static int with_range(struct key_command *e, const struct cmd *cmd, range_fn run) {
  struct collection c;
  long long start, stop;
  if (!cmd_int(cmd, 2, &start) || !cmd_int(cmd, 3, &stop)) return resp_error(e->reply, NOT_AN_INTEGER);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_LIST, &c);
  const long long length = (long long)c.count;
  if (start < 0) start = start < -length ? 0 : start + length;
  stop = stop < 0 ? stop + length : stop < length ? stop : length - 1;
  if (rc == DW_OK) rc = start > stop ? run(e, &c, 0, 0) : run(e, &c, (uint64_t)start, (uint64_t)(stop - start) + 1);
  collection_close(&c);
  return rc;
}

static int reply_range(struct key_command *e, struct collection *c, uint64_t first, uint64_t count) {
  struct slice element;
  int rc = resp_array(e->reply, count);
  for (uint64_t i = 0; rc == DW_OK && i < count; i++)
    if ((rc = list_get(c, first + i, &element)) == DW_OK) rc = key_reply_element(e, element);
  return rc;
}

static int keep_range(struct key_command *e, struct collection *c, uint64_t first, uint64_t count) {
  int rc = DW_OK;
  if (count < c->count && (rc = list_trim(c, first, count)) == DW_OK) rc = key_save(e, c, DID_LTRIM);
  return rc ? rc : resp_simple(e->reply, "OK");
}

static int lrange(struct key_command *e, const struct cmd *cmd) {
  return with_range(e, cmd, reply_range);
}

static int ltrim(struct key_command *e, const struct cmd *cmd) {
  return with_range(e, cmd, keep_range);
}

/* ---- by value -------------------------------------------------------------------------------------- */

struct search {
  struct slice element;
  bool reverse;
  uint64_t limit;    /* the most elements to compare; 0: no limit */
  uint64_t compared; /* so far */
};

/* Finds the next match. Returns DW_NOT_FOUND if there is none. */
static int search_next(struct collection *c, struct search *s, uint64_t *index) {
  struct slice element;
  while (s->compared < c->count && (!s->limit || s->compared < s->limit)) {
    *index = s->reverse ? c->count - 1 - s->compared : s->compared;
    s->compared++;
    const int rc = list_get(c, *index, &element);
    if (rc || slice_equal(element, s->element)) return rc;
  }
  return DW_NOT_FOUND;
}

static uint64_t magnitude(long long n) {
  return n < 0 ? 0 - (uint64_t)n : (uint64_t)n;
}

static int insert_at_pivot(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  uint64_t index;
  int rc = search_next(c, &(struct search){.element = cmd_arg(cmd, 3)}, &index);
  if (rc == DW_NOT_FOUND) return resp_int(e->reply, c->exists ? -1 : 0);
  if (rc == DW_OK) rc = list_insert(c, index + cmd_is(cmd, 2, "after"), cmd_arg(cmd, 4));
  if (rc == DW_OK) rc = key_save(e, c, DID_LINSERT);
  return rc ? rc : resp_int(e->reply, (long long)c->count);
}

static int linsert(struct key_command *e, const struct cmd *cmd) {
  if (!cmd_is(cmd, 2, "before") && !cmd_is(cmd, 2, "after")) return resp_error(e->reply, SYNTAX_ERROR);
  return key_with_collection(e, cmd, VALUE_LIST, insert_at_pivot);
}

static void reverse_indexes(uint64_t *indexes, size_t n) {
  for (size_t i = 0; i < n / 2; i++) {
    const uint64_t index = indexes[i];
    indexes[i] = indexes[n - 1 - i];
    indexes[n - 1 - i] = index;
  }
}

/* Removes up to `most` matches, or all if that is 0. */
static int remove_matches(struct key_command *e, struct collection *c, struct search *s, uint64_t most) {
  struct buf found = {0};
  uint64_t index, n = 0;
  int rc = DW_OK;
  for (; rc == DW_OK && (!most || n < most) && (rc = search_next(c, s, &index)) == DW_OK; n++)
    rc = buf_append(&found, &index, sizeof index);
  if (rc == DW_NOT_FOUND) rc = DW_OK;
  if (rc == DW_OK && n) {
    uint64_t *indexes = (void *)found.data;
    if (s->reverse) reverse_indexes(indexes, n);
    if ((rc = list_remove(c, indexes, n)) == DW_OK) rc = key_save(e, c, DID_LREM);
  }
  buf_free(&found);
  return rc ? rc : resp_int(e->reply, (long long)n);
}

static int lrem(struct key_command *e, const struct cmd *cmd) {
  struct collection c;
  long long count;
  if (!cmd_int(cmd, 2, &count)) return resp_error(e->reply, NOT_AN_INTEGER);
  struct search s = {.element = cmd_arg(cmd, 3), .reverse = count < 0};
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_LIST, &c);
  if (rc == DW_OK) rc = remove_matches(e, &c, &s, magnitude(count));
  collection_close(&c);
  return rc;
}

struct lpos_options {
  long long rank, max_length;
  long long count; /* -1: not given */
};

/* Returns NULL, or the error to send. */
static const char *parse_lpos(const struct cmd *cmd, struct lpos_options *o) {
  *o = (struct lpos_options){.rank = 1, .count = -1};
  for (size_t i = 3; i < cmd->argc; i += 2) {
    if (i + 1 == cmd->argc) return SYNTAX_ERROR;
    if (cmd_is(cmd, i, "rank")) {
      if (!cmd_int(cmd, i + 1, &o->rank)) return NOT_AN_INTEGER;
      if (o->rank == LLONG_MIN)
        return "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807";
      if (!o->rank)
        return "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to "
               "start from the end of the list";
    } else if (cmd_is(cmd, i, "count")) {
      if (!cmd_int(cmd, i + 1, &o->count) || o->count < 0) return "ERR COUNT can't be negative";
    } else if (cmd_is(cmd, i, "maxlen")) {
      if (!cmd_int(cmd, i + 1, &o->max_length) || o->max_length < 0) return "ERR MAXLEN can't be negative";
    } else {
      return SYNTAX_ERROR;
    }
  }
  return NULL;
}

static int reply_positions(struct key_command *e, struct collection *c, struct slice element,
                           const struct lpos_options *o) {
  struct search s = {.element = element, .reverse = o->rank < 0, .limit = (uint64_t)o->max_length};
  const size_t start = e->reply->len;
  uint64_t index = 0;
  size_t n = 0;
  int rc = DW_OK;
  for (uint64_t i = 0; rc == DW_OK && i < magnitude(o->rank); i++) rc = search_next(c, &s, &index);
  if (o->count < 0 && rc == DW_NOT_FOUND) return resp_nil(e->reply, e->proto);
  if (o->count < 0) return rc ? rc : resp_int(e->reply, (long long)index);
  while (rc == DW_OK) {
    bool fits;
    if ((rc = key_reply_reserve(e, 0, &fits)) == DW_OK && fits) rc = resp_int(e->reply, (long long)index);
    n++;
    if (rc == DW_OK) rc = n == (size_t)o->count ? DW_NOT_FOUND : search_next(c, &s, &index);
  }
  return rc == DW_NOT_FOUND ? key_reply_array_at(e, start, n) : rc;
}

static int lpos(struct key_command *e, const struct cmd *cmd) {
  struct lpos_options o;
  struct collection c;
  const char *error = parse_lpos(cmd, &o);
  if (error) return resp_error(e->reply, "%s", error);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_LIST, &c);
  if (rc == DW_OK) rc = reply_positions(e, &c, cmd_arg(cmd, 2), &o);
  collection_close(&c);
  return rc;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("lpush", -3, CMD_CHANGES, PERM_WRITE, run_mergeable_write, lpush, ONE_KEY, "list", "key element [element ...]", "Adds elements to the start of a list, and returns its length.", SAME),
    COMMAND("rpush", -3, CMD_CHANGES, PERM_WRITE, run_mergeable_write, rpush, ONE_KEY, "list", "key element [element ...]", "Adds elements to the end of a list, and returns its length.", SAME),
    COMMAND("lpushx", -3, CMD_CHANGES, PERM_WRITE, run_write_command, lpushx, ONE_KEY, "list", "key element [element ...]", "Like LPUSH, but only if the list exists.", SAME),
    COMMAND("rpushx", -3, CMD_CHANGES, PERM_WRITE, run_write_command, rpushx, ONE_KEY, "list", "key element [element ...]", "Like RPUSH, but only if the list exists.", SAME),
    COMMAND("llen", 2, CMD_READ, PERM_READ, run_read_command, llen, ONE_KEY, "list", "key", "Returns the length of a list.", SAME),
    COMMAND("lindex", 3, CMD_READ, PERM_READ, run_read_command, lindex, ONE_KEY, "list", "key index", "Returns the element at an index of a list, or nil.", SAME),
    COMMAND("lset", 4, CMD_CHANGES, PERM_WRITE, run_write_command, lset, ONE_KEY, "list", "key index element", "Replaces the element at an index of a list.", SAME),
    COMMAND("lrange", 4, CMD_READ, PERM_READ, run_read_command, lrange, ONE_KEY, "list", "key start stop", "Returns a range of elements of a list.", SAME),
    COMMAND("ltrim", 4, CMD_CHANGES, PERM_WRITE, run_write_command, ltrim, ONE_KEY, "list", "key start stop", "Removes all elements of a list that are outside a range.", "If it removes nothing, it does not count as a change for WATCH."),
    COMMAND("linsert", 5, CMD_CHANGES, PERM_WRITE, run_write_command, linsert, ONE_KEY, "list", "key BEFORE|AFTER pivot element", "Inserts an element next to the first occurrence of another, and returns the length of the list.", "Rewrites the elements between that place and the nearer end of the list."),
    COMMAND("lrem", 4, CMD_CHANGES, PERM_WRITE, run_write_command, lrem, ONE_KEY, "list", "key count element", "Removes occurrences of an element from a list, and returns their number.", "Rewrites the remaining elements, except for the longest run in which nothing is removed."),
    COMMAND("lpos", -3, CMD_READ, PERM_READ, run_read_command, lpos, ONE_KEY, "list", "key element [RANK rank] [COUNT count] [MAXLEN length]", "Returns the indexes at which an element occurs in a list.", "A rank of -2^63 is an error, as in Redis 7.2."),
};
/* clang-format on */
COMMAND_LIST(list_commands, specs);
