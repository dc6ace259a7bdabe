/* Sorted set commands that read, count, store or remove a range of ranks, scores or members. */
#include "engine/collections/records.h"
#include "replication/server/resp/collection_commands/zset_walk.h"

/* ---- ZRANGE and its variants ----------------------------------------------------------------------- */

struct range_query {
  struct zset_range range;
  bool fixed; /* the command's name sets the kind and the direction */
  bool stores;
  bool scores;
};

/* Returns NULL, or the error to send. */
static const char *parse_query(const struct cmd *cmd, struct range_query *q) {
  struct zset_range *r = &q->range;
  const size_t bounds = q->stores ? 3 : 2;
  r->limit = -1;
  for (size_t i = bounds + 2; i < cmd->argc; i++) {
    if (!q->stores && cmd_is(cmd, i, "withscores")) {
      q->scores = true;
    } else if (cmd_is(cmd, i, "limit") && i + 2 < cmd->argc) {
      if (!cmd_int(cmd, i + 1, &r->offset) || !cmd_int(cmd, i + 2, &r->limit)) return NOT_AN_INTEGER;
      i += 2;
    } else if (!q->fixed && !r->reverse && cmd_is(cmd, i, "rev")) {
      r->reverse = true;
    } else if (!q->fixed && r->kind == BY_RANK && (cmd_is(cmd, i, "byscore") || cmd_is(cmd, i, "bylex"))) {
      r->kind = cmd_is(cmd, i, "bylex") ? BY_LEX : BY_SCORE;
    } else {
      return SYNTAX_ERROR;
    }
  }
  if (r->kind == BY_RANK && r->limit != -1)
    return SYNTAX_ERROR ", LIMIT is only supported in combination with either BYSCORE or BYLEX";
  if (r->kind == BY_LEX && q->scores) return SYNTAX_ERROR ", WITHSCORES not supported in combination with BYLEX";
  return zset_parse_range(cmd, bounds, r);
}

static int reply_range(struct key_command *e, struct collection *c, const struct range_query *q) {
  struct member_reply reply = {e, q->scores ? with_scores(e) : NO_SCORES};
  const size_t at = e->reply->len;
  uint64_t count = 0;
  bool fits = true;
  int rc = q->range.kind == BY_RANK ? zset_count(c, &q->range, &count) : DW_OK;
  if (rc == DW_OK && count)
    rc = key_reply_expect(
        e, count, (count == c->count ? bytes_without_scores(c) : 0) + (q->scores ? count * SCORE_TEXT_BYTES : 0),
        &fits);
  if (rc || !fits) return rc;
  rc = zset_walk(c, &q->range, zset_reply_member, &reply, &count);
  return rc ? rc : key_reply_array_at(e, at, reply_length(reply.layout, count));
}

static int put_member(void *target, struct slice member, double score) {
  return zset_put(target, member, score);
}

static int store_range(struct key_command *e, struct collection *c, const struct zset_range *range, struct slice key) {
  struct collection target;
  uint64_t count = 0;
  int rc = key_replace(e, key, VALUE_ZSET, &target);
  if (rc == DW_OK && c->count > STAGE_RECORDS && (range->kind == BY_RANK || (!range->offset && range->limit < 0)))
    rc = zset_count(c, range, &count);
  if (rc == DW_OK) rc = collection_expect_changes(&target, count, 0);
  if (rc == DW_OK) rc = zset_walk(c, range, put_member, &target, &count);
  if (rc == DW_OK) rc = key_save(e, &target, DID_ZRANGESTORE);
  collection_close(&target);
  return rc ? rc : resp_int(e->reply, (long long)count);
}

static int run_query(struct key_command *e, const struct cmd *cmd, struct range_query *q) {
  struct collection c;
  const char *error = parse_query(cmd, q);
  if (error) return resp_error(e->reply, "%s", error);
  int rc = key_open(e, cmd_arg(cmd, q->stores ? 2 : 1), VALUE_ZSET, &c);
  if (rc == DW_OK) rc = q->stores ? store_range(e, &c, &q->range, cmd_arg(cmd, 1)) : reply_range(e, &c, q);
  collection_close(&c);
  return rc;
}

static int run_fixed(struct key_command *e, const struct cmd *cmd, enum range_kind kind, bool reverse) {
  return run_query(e, cmd, &(struct range_query){.range = {.kind = kind, .reverse = reverse}, .fixed = true});
}

static int zrange(struct key_command *e, const struct cmd *cmd) {
  return run_query(e, cmd, &(struct range_query){.stores = false});
}
static int zrangestore(struct key_command *e, const struct cmd *cmd) {
  return run_query(e, cmd, &(struct range_query){.stores = true});
}
static int zrevrange(struct key_command *e, const struct cmd *cmd) {
  return run_fixed(e, cmd, BY_RANK, true);
}
static int zrangebyscore(struct key_command *e, const struct cmd *cmd) {
  return run_fixed(e, cmd, BY_SCORE, false);
}
static int zrevrangebyscore(struct key_command *e, const struct cmd *cmd) {
  return run_fixed(e, cmd, BY_SCORE, true);
}
static int zrangebylex(struct key_command *e, const struct cmd *cmd) {
  return run_fixed(e, cmd, BY_LEX, false);
}
static int zrevrangebylex(struct key_command *e, const struct cmd *cmd) {
  return run_fixed(e, cmd, BY_LEX, true);
}

/* ---- counting and removing ------------------------------------------------------------------------- */

static int count_or_remove(struct key_command *e, const struct cmd *cmd, enum range_kind kind, bool removes) {
  static const enum collection_operation removal[] = {
      [BY_RANK] = DID_ZREMRANGEBYRANK, [BY_SCORE] = DID_ZREMRANGEBYSCORE, [BY_LEX] = DID_ZREMRANGEBYLEX};
  struct zset_range range = {.kind = kind, .limit = -1};
  struct collection c;
  uint64_t count = 0;
  const char *error = zset_parse_range(cmd, 2, &range);
  if (error) return resp_error(e->reply, "%s", error);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_ZSET, &c);
  if (rc == DW_OK) rc = removes ? zset_remove_range(&c, &range, NULL, NULL, &count) : zset_count(&c, &range, &count);
  if (rc == DW_OK && removes && count) rc = key_save(e, &c, removal[kind]);
  collection_close(&c);
  return rc ? rc : resp_int(e->reply, (long long)count);
}

static int zcount(struct key_command *e, const struct cmd *cmd) {
  return count_or_remove(e, cmd, BY_SCORE, false);
}
static int zlexcount(struct key_command *e, const struct cmd *cmd) {
  return count_or_remove(e, cmd, BY_LEX, false);
}
static int zremrangebyrank(struct key_command *e, const struct cmd *cmd) {
  return count_or_remove(e, cmd, BY_RANK, true);
}
static int zremrangebyscore(struct key_command *e, const struct cmd *cmd) {
  return count_or_remove(e, cmd, BY_SCORE, true);
}
static int zremrangebylex(struct key_command *e, const struct cmd *cmd) {
  return count_or_remove(e, cmd, BY_LEX, true);
}

#define GROUP "sorted-set"
#define RANGE_OPTIONS "[BYSCORE | BYLEX] [REV] [LIMIT offset count]"
/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("zrange", -4, CMD_READ, PERM_READ, run_read_command, zrange, ONE_KEY, GROUP, "key start stop " RANGE_OPTIONS " [WITHSCORES]",
            "Returns the members of a sorted set in a range of ranks, of scores (BYSCORE), or of members that all have the same score (BYLEX). REV begins with the highest.", SAME),
    COMMAND("zrangestore", -5, CMD_CHANGES, READ_AND_WRITE | STORES_RESULT, run_write_command, zrangestore, TWO_KEYS, GROUP, "destination source start stop " RANGE_OPTIONS,
            "Stores the result of ZRANGE as a sorted set, and returns its size.", SAME),
    COMMAND("zrevrange", -4, CMD_READ, PERM_READ, run_read_command, zrevrange, ONE_KEY, GROUP, "key start stop [WITHSCORES]", "The same as ZRANGE with REV.", SAME),
    COMMAND("zrangebyscore", -4, CMD_READ, PERM_READ, run_read_command, zrangebyscore, ONE_KEY, GROUP, "key min max [WITHSCORES] [LIMIT offset count]", "The same as ZRANGE with BYSCORE.", SAME),
    COMMAND("zrevrangebyscore", -4, CMD_READ, PERM_READ, run_read_command, zrevrangebyscore, ONE_KEY, GROUP, "key max min [WITHSCORES] [LIMIT offset count]", "The same as ZRANGE with BYSCORE and REV.", SAME),
    COMMAND("zrangebylex", -4, CMD_READ, PERM_READ, run_read_command, zrangebylex, ONE_KEY, GROUP, "key min max [LIMIT offset count]", "The same as ZRANGE with BYLEX.", SAME),
    COMMAND("zrevrangebylex", -4, CMD_READ, PERM_READ, run_read_command, zrevrangebylex, ONE_KEY, GROUP, "key max min [LIMIT offset count]", "The same as ZRANGE with BYLEX and REV.", SAME),
    COMMAND("zcount", 4, CMD_READ, PERM_READ, run_read_command, zcount, ONE_KEY, GROUP, "key min max", "Returns the number of members of a sorted set in a range of scores.",
            SAME),
    COMMAND("zlexcount", 4, CMD_READ, PERM_READ, run_read_command, zlexcount, ONE_KEY, GROUP, "key min max", "Returns the number of members in a range, for a sorted set whose scores are all the same.",
            SAME),
    COMMAND("zremrangebyrank", 4, CMD_CHANGES, PERM_WRITE, run_write_command, zremrangebyrank, ONE_KEY, GROUP, "key start stop", "Removes the members of a sorted set in a range of ranks, and returns their number.", SAME),
    COMMAND("zremrangebyscore", 4, CMD_CHANGES, PERM_WRITE, run_write_command, zremrangebyscore, ONE_KEY, GROUP, "key min max", "Removes the members of a sorted set in a range of scores, and returns their number.", SAME),
    COMMAND("zremrangebylex", 4, CMD_CHANGES, PERM_WRITE, run_write_command, zremrangebylex, ONE_KEY, GROUP, "key min max", "Removes the members in a range from a sorted set whose scores are all the same, and returns their number.", SAME),
};
/* clang-format on */
COMMAND_LIST(zset_range_commands, specs);
