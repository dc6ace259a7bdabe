/* The blocking pops of lists and sorted sets, and LMPOP and ZMPOP, which differ only in that they never wait. */
#include <limits.h>

#include "replication/server/resp/blocking/key_block.h"
#include "replication/server/resp/collection_commands/pop.h"
#include "replication/server/resp/data_commands/numbers.h"

struct pop {
  struct block_request from; /* its target is the list to which BLMOVE pushes */
  enum list_end end;         /* of a sorted set, LIST_RIGHT is the end with the highest scores */
  uint64_t count;            /* 0: one element, without an array around it */
  enum list_end target_end;
};

/* Returns NULL, or the error to send. */
static const char *parse_timeout(const struct cmd *cmd, size_t i, uint64_t *timeout_ms) {
  long double seconds;
  if (!parse_long_double(cmd->argv[i], cmd->argl[i], &seconds)) return "ERR timeout is not a float or out of range";
  const long double ms = seconds * 1000;
  if (ms <= -1) return "ERR timeout is negative";
  if (ms > (long double)LLONG_MAX) return "ERR timeout is out of range";
  *timeout_ms = ms > 0 ? (uint64_t)ms : 0;
  *timeout_ms += (long double)*timeout_ms < ms;
  return NULL;
}

static int pop_from(struct key_command *e, struct collection *c, const struct pop *p) {
  if (p->from.target.data) return list_move(e, c, p->end, p->from.target, p->target_end);
  if (c->type == VALUE_LIST) return p->count ? list_pop_many(e, c, p->end, p->count) : list_pop_one(e, c, p->end);
  return p->count ? zset_pop_many(e, c, p->end == LIST_RIGHT, p->count) : zset_pop_one(e, c, p->end == LIST_RIGHT);
}

/* Pops from the first key that exists. A command that has waited keeps waiting if its key gets another type. */
static int pop_first(struct key_command *e, const struct cmd *cmd, const struct pop *p) {
  const size_t woken_by = key_woken_by(e), first = woken_by ? woken_by : p->from.first_key;
  for (size_t i = first; i < first + (woken_by ? 1 : p->from.keys); i++) {
    struct collection c;
    int rc = key_open(e, cmd_arg(cmd, i), p->from.type, &c);
    const bool ends = rc ? !(woken_by && rc == DW_WRONG_TYPE) : c.exists;
    if (rc == DW_OK && ends) rc = pop_from(e, &c, p);
    collection_close(&c);
    if (ends) return rc;
  }
  return p->from.target.data && !key_may_block(e) ? resp_nil(e->reply, e->proto) : key_block(e, &p->from);
}

static int pop_or_wait(struct key_command *e, const struct cmd *cmd, struct pop *p, size_t timeout_at) {
  const char *error = parse_timeout(cmd, timeout_at, &p->from.timeout_ms);
  return error ? resp_error(e->reply, "%s", error) : pop_first(e, cmd, p);
}

/* ---- one element ----------------------------------------------------------------------------------- */

static int pop_one(struct key_command *e, const struct cmd *cmd, uint8_t type, enum list_end end) {
  struct pop p = {.from = {.first_key = 1, .keys = cmd->argc - 2, .type = type}, .end = end};
  return pop_or_wait(e, cmd, &p, cmd->argc - 1);
}

static int blpop(struct key_command *e, const struct cmd *cmd) {
  return pop_one(e, cmd, VALUE_LIST, LIST_LEFT);
}

static int brpop(struct key_command *e, const struct cmd *cmd) {
  return pop_one(e, cmd, VALUE_LIST, LIST_RIGHT);
}

static int bzpopmin(struct key_command *e, const struct cmd *cmd) {
  return pop_one(e, cmd, VALUE_ZSET, LIST_LEFT);
}

static int bzpopmax(struct key_command *e, const struct cmd *cmd) {
  return pop_one(e, cmd, VALUE_ZSET, LIST_RIGHT);
}

/* Also BRPOPLPUSH, which has no arguments for the ends. */
static int blmove(struct key_command *e, const struct cmd *cmd) {
  struct pop p = {.from = {.first_key = 1, .keys = 1, .type = VALUE_LIST, .target = cmd_arg(cmd, 2)},
                  .end = LIST_RIGHT,
                  .target_end = LIST_LEFT};
  if (cmd->argc == 6 && (!list_end_argument(cmd, 3, &p.end) || !list_end_argument(cmd, 4, &p.target_end)))
    return resp_error(e->reply, SYNTAX_ERROR);
  return pop_or_wait(e, cmd, &p, cmd->argc - 1);
}

/* ---- several elements ------------------------------------------------------------------------------ */

/* Parses the arguments from `numkeys` on, which is argument `at`. Returns NULL, or the error to send. */
static const char *parse_multi_pop(const struct cmd *cmd, size_t at, struct pop *p) {
  const bool list = p->from.type == VALUE_LIST;
  long long keys, count = 1;
  if (!cmd_int(cmd, at, &keys) || keys < 1) return "ERR numkeys should be greater than 0";
  if ((size_t)keys >= cmd->argc - at - 1) return SYNTAX_ERROR;
  p->from.first_key = at + 1;
  p->from.keys = (size_t)keys;
  size_t i = at + 1 + (size_t)keys;
  p->end = cmd_is(cmd, i, list ? "left" : "min") ? LIST_LEFT : LIST_RIGHT;
  if (p->end == LIST_RIGHT && !cmd_is(cmd, i, list ? "right" : "max")) return SYNTAX_ERROR;
  if (i + 2 < cmd->argc && cmd_is(cmd, i + 1, "count")) {
    i += 2;
    if (!cmd_int(cmd, i, &count) || count < 1) return "ERR count should be greater than 0";
  }
  p->count = (uint64_t)count;
  return i + 1 == cmd->argc ? NULL : SYNTAX_ERROR;
}

static int pop_many(struct key_command *e, const struct cmd *cmd, uint8_t type, bool has_timeout) {
  struct pop p = {.from.type = type};
  const char *error = parse_multi_pop(cmd, has_timeout ? 2 : 1, &p);
  if (error) return resp_error(e->reply, "%s", error);
  return has_timeout ? pop_or_wait(e, cmd, &p, 1) : pop_first(e, cmd, &p);
}

static int lmpop(struct key_command *e, const struct cmd *cmd) {
  return pop_many(e, cmd, VALUE_LIST, false);
}

static int blmpop(struct key_command *e, const struct cmd *cmd) {
  return pop_many(e, cmd, VALUE_LIST, true);
}

static int zmpop(struct key_command *e, const struct cmd *cmd) {
  return pop_many(e, cmd, VALUE_ZSET, false);
}

static int bzmpop(struct key_command *e, const struct cmd *cmd) {
  return pop_many(e, cmd, VALUE_ZSET, true);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("lmpop", -4, CMD_CHANGES, READ_AND_WRITE, run_write_command, lmpop, KEYS_FOUND_BY(keys_counted_at_1), "list", "numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Removes and returns elements from one end of the first list that exists.", SAME),
    COMMAND("blpop", -3, CMD_CHANGES, READ_AND_WRITE, run_blocking_write, blpop, ALL_KEYS_BUT_LAST, "list", "key [key ...] timeout", "Removes and returns the first element of the first list that exists. Waits if there is none.", SAME),
    COMMAND("brpop", -3, CMD_CHANGES, READ_AND_WRITE, run_blocking_write, brpop, ALL_KEYS_BUT_LAST, "list", "key [key ...] timeout", "Removes and returns the last element of the first list that exists. Waits if there is none.", SAME),
    COMMAND("blmove", 6, CMD_CHANGES, READ_AND_WRITE | TARGET_WRITTEN, run_blocking_write, blmove, TWO_KEYS, "list", "source destination LEFT|RIGHT LEFT|RIGHT timeout", "Like LMOVE, but waits if the source does not exist.", SAME),
    COMMAND("brpoplpush", 4, CMD_CHANGES, READ_AND_WRITE | TARGET_WRITTEN, run_blocking_write, blmove, TWO_KEYS, "list", "source destination timeout", "Like RPOPLPUSH, but waits if the source does not exist.", SAME),
    COMMAND("blmpop", -5, CMD_CHANGES, READ_AND_WRITE, run_blocking_write, blmpop, KEYS_FOUND_BY(keys_counted_at_2), "list", "timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Like LMPOP, but waits if none of the lists exists.", SAME),
    COMMAND("zmpop", -4, CMD_CHANGES, READ_AND_WRITE, run_write_command, zmpop, KEYS_FOUND_BY(keys_counted_at_1), "sorted-set", "numkeys key [key ...] MIN|MAX [COUNT count]", "Removes and returns the members with the lowest or highest scores from the first sorted set that exists.", SAME),
    COMMAND("bzpopmin", -3, CMD_CHANGES, READ_AND_WRITE, run_blocking_write, bzpopmin, ALL_KEYS_BUT_LAST, "sorted-set", "key [key ...] timeout", "Removes and returns the member with the lowest score from the first sorted set that exists. Waits if there is none.", SAME),
    COMMAND("bzpopmax", -3, CMD_CHANGES, READ_AND_WRITE, run_blocking_write, bzpopmax, ALL_KEYS_BUT_LAST, "sorted-set", "key [key ...] timeout", "Removes and returns the member with the highest score from the first sorted set that exists. Waits if there is none.", SAME),
    COMMAND("bzmpop", -5, CMD_CHANGES, READ_AND_WRITE, run_blocking_write, bzmpop, KEYS_FOUND_BY(keys_counted_at_2), "sorted-set", "timeout numkeys key [key ...] MIN|MAX [COUNT count]", "Like ZMPOP, but waits if none of the sorted sets exists.", SAME),
};
/* clang-format on */
COMMAND_LIST(blocking_pop_commands, specs);
