/* Sorted set commands that name their members, and the pops. */
#include <math.h>

#include "engine/conditional/write_trigger.h"
#include "replication/server/resp/collection_commands/pop.h"
#include "replication/server/resp/collection_commands/zset_walk.h"

/* ---- ZADD ------------------------------------------------------------------------------------------ */

static double given_score(const struct cmd *cmd, size_t i) {
  double score = 0;
  (void)parse_score(cmd_arg(cmd, i), &score);
  return score;
}

static const struct zset_add no_options = {.first = 2, .score_words = 1, .score_at = given_score};

static bool take_option(const struct cmd *cmd, struct zset_add *o) {
  const size_t i = o->first;
  bool *option = cmd_is(cmd, i, "nx")     ? &o->nx
                 : cmd_is(cmd, i, "xx")   ? &o->xx
                 : cmd_is(cmd, i, "gt")   ? &o->gt
                 : cmd_is(cmd, i, "lt")   ? &o->lt
                 : cmd_is(cmd, i, "ch")   ? &o->ch
                 : cmd_is(cmd, i, "incr") ? &o->incr
                                          : NULL;
  if (option) *option = true;
  return option != NULL;
}

/* Returns NULL, or the error to send. */
static const char *parse_add(const struct cmd *cmd, struct zset_add *o) {
  double score;
  while (o->first < cmd->argc && take_option(cmd, o)) o->first++;
  const size_t rest = cmd->argc - o->first;
  if (!rest || rest % 2) return SYNTAX_ERROR;
  if (o->nx && o->xx) return "ERR XX and NX options at the same time are not compatible";
  if (o->nx + o->gt + o->lt > 1) return "ERR GT, LT, and/or NX options at the same time are not compatible";
  if (o->incr && rest > 2) return "ERR INCR option supports a single increment-element pair";
  for (size_t i = o->first; i < cmd->argc; i += 2)
    if (!parse_score(cmd_arg(cmd, i), &score)) return NOT_A_FLOAT;
  return NULL;
}

int zset_add_members(struct key_command *e, const struct cmd *cmd, const struct zset_add *o, struct collection *c) {
  long long added = 0, changed = 0;
  double score = 0;
  bool accepted = false, stored = false;
  for (size_t i = o->first; i < cmd->argc; i += o->score_words + 1) {
    struct map_entry entry;
    int rc = map_find(c, cmd_arg(cmd, i + o->score_words), &entry);
    if (rc) return rc;
    if (entry.found ? o->nx : o->xx) continue;
    const double old = zset_score_of(entry.value);
    score = o->score_at(cmd, i);
    if (entry.found && o->incr) score += old;
    if (isnan(score)) return resp_error(e->reply, "ERR resulting score is not a number (NaN)");
    if (entry.found && ((o->gt && score <= old) || (o->lt && score >= old))) continue;
    accepted = true;
    const bool is_same = entry.found && score == old;
    /* The addition must be logged to win over a concurrent removal in a linked cluster. */
    if (is_same && !(e->log && write_view_has_element_trigger(e->log, c->key.data, c->key.n))) continue;
    added += !entry.found;
    changed += !is_same;
    stored = true;
    if ((rc = zset_store(c, &entry, score))) return rc;
  }
  const int rc = stored ? key_save(e, c, o->incr ? DID_ZINCR : DID_ZADD) : DW_OK;
  if (rc) return rc;
  if (!o->incr) return resp_int(e->reply, o->ch ? changed : added);
  return accepted ? resp_double(e->reply, e->proto, score) : resp_nil(e->reply, e->proto);
}

static int add_without_options(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  return zset_add_members(e, cmd, &no_options, c);
}

static int add(struct key_command *e, const struct cmd *cmd, bool incr) {
  struct zset_add o = no_options;
  struct collection c;
  o.incr = incr;
  const char *error = parse_add(cmd, &o);
  if (error) return resp_error(e->reply, "%s", error);
  if (o.first == 2 && !incr) return key_add_elements(e, cmd, VALUE_ZSET, add_without_options);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_ZSET, &c);
  if (rc == DW_OK) rc = zset_add_members(e, cmd, &o, &c);
  collection_close(&c);
  return rc;
}

static int zadd(struct key_command *e, const struct cmd *cmd) {
  return add(e, cmd, false);
}
static int zincrby(struct key_command *e, const struct cmd *cmd) {
  return add(e, cmd, true);
}

/* ---- single members -------------------------------------------------------------------------------- */

COLLECTION_COMMAND(zrem, VALUE_ZSET) {
  const uint64_t before = c->count;
  int rc = DW_OK;
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i++) {
    struct map_entry entry;
    rc = map_find(c, cmd_arg(cmd, i), &entry);
    if (rc == DW_OK && entry.found) rc = zset_erase(c, &entry);
  }
  const uint64_t removed = before - c->count;
  if (rc == DW_OK && removed) rc = key_save(e, c, DID_ZREM);
  return rc ? rc : resp_int(e->reply, (long long)removed);
}

COLLECTION_COMMAND(zcard, VALUE_ZSET) {
  return resp_int(e->reply, (long long)c->count);
}

static int reply_score(struct key_command *e, struct collection *c, struct slice member) {
  struct map_entry entry;
  bool fits;
  int rc = map_find(c, member, &entry);
  if (rc == DW_OK) rc = key_reply_reserve(e, 0, &fits);
  if (rc || !fits) return rc;
  return entry.found ? resp_double(e->reply, e->proto, zset_score_of(entry.value)) : resp_nil(e->reply, e->proto);
}

COLLECTION_COMMAND(zscore, VALUE_ZSET) {
  return reply_score(e, c, cmd_arg(cmd, 2));
}

COLLECTION_COMMAND(zmscore, VALUE_ZSET) {
  int rc = resp_array(e->reply, cmd->argc - 2);
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i++) rc = reply_score(e, c, cmd_arg(cmd, i));
  return rc;
}

static int reply_rank(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  const bool with_score = cmd->argc == 4;
  struct map_entry entry;
  uint64_t rank;
  int rc = map_find(c, cmd_arg(cmd, 2), &entry);
  if (rc) return rc;
  if (!entry.found) return with_score ? resp_nil_array(e->reply, e->proto) : resp_nil(e->reply, e->proto);
  const double score = zset_score_of(entry.value);
  rc = zset_rank(c, score, cmd_arg(cmd, 2), false, &rank);
  if (rc == DW_OK && with_score) rc = resp_array(e->reply, 2);
  if (rc == DW_OK) rc = resp_int(e->reply, (long long)(cmd_is(cmd, 0, "zrank") ? rank : c->count - 1 - rank));
  return rc || !with_score ? rc : resp_double(e->reply, e->proto, score);
}

static int zrank(struct key_command *e, const struct cmd *cmd) {
  if (cmd->argc > 4)
    return resp_error(e->reply, "ERR wrong number of arguments for '%s' command",
                      resp_find(cmd->argv[0], cmd->argl[0])->name);
  if (cmd->argc == 4 && !cmd_is(cmd, 3, "withscore")) return resp_error(e->reply, SYNTAX_ERROR);
  return key_with_collection(e, cmd, VALUE_ZSET, reply_rank);
}

/* ---- pops ------------------------------------------------------------------------------------------ */

/* Appends the members to the reply, without a header. The count must be from 1 to the size of the set. */
static int pop(struct key_command *e, struct collection *c, bool highest, uint64_t count, enum score_layout layout) {
  const struct zset_range range = zset_ranks(0, (long long)count - 1, highest);
  const int rc = zset_remove_range(c, &range, zset_reply_member, &(struct member_reply){e, layout}, &count);
  return rc ? rc : key_save(e, c, highest ? DID_ZPOPMAX : DID_ZPOPMIN);
}

static int pop_array(struct key_command *e, struct collection *c, bool highest, uint64_t count,
                     enum score_layout layout) {
  if (count > c->count) count = c->count;
  const int rc = resp_array(e->reply, reply_length(layout, count));
  return rc || !count ? rc : pop(e, c, highest, count, layout);
}

int zset_pop_one(struct key_command *e, struct collection *c, bool highest) {
  int rc = resp_array(e->reply, 3);
  if (rc == DW_OK) rc = key_reply_element(e, c->key);
  return rc ? rc : pop(e, c, highest, 1, FLAT_SCORES);
}

int zset_pop_many(struct key_command *e, struct collection *c, bool highest, uint64_t count) {
  int rc = resp_array(e->reply, 2);
  if (rc == DW_OK) rc = key_reply_element(e, c->key);
  return rc ? rc : pop_array(e, c, highest, count, NESTED_SCORES);
}

static int pop_from(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  long long count = 1;
  const bool counted = cmd->argc == 3 && cmd_int(cmd, 2, &count);
  return pop_array(e, c, cmd_is(cmd, 0, "zpopmax"), (uint64_t)count, counted ? with_scores(e) : FLAT_SCORES);
}

static int zpop(struct key_command *e, const struct cmd *cmd) {
  return cmd->argc > 3 ? resp_error(e->reply, SYNTAX_ERROR) : key_pop_elements(e, cmd, VALUE_ZSET, pop_from);
}

#define GROUP "sorted-set"
/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("zadd", -4, CMD_CHANGES, PERM_WRITE, run_mergeable_write, zadd, ONE_KEY, GROUP, "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
            "Adds members to a sorted set or changes their scores, and returns how many are new. NX only adds, and XX only changes. GT and LT change a score only to a greater or a lesser one. CH also counts changed scores. INCR works like ZINCRBY.", "A score of -0 is always stored as 0."),
    COMMAND("zincrby", 4, CMD_CHANGES, READ_AND_WRITE, run_write_command, zincrby, ONE_KEY, GROUP, "key increment member", "Adds the increment to the score of a member of a sorted set, and returns the result.", SAME),
    COMMAND("zrem", -3, CMD_CHANGES, PERM_WRITE, run_write_command, zrem, ONE_KEY, GROUP, "key member [member ...]", "Removes members from a sorted set, and returns how many of them existed.", SAME),
    COMMAND("zcard", 2, CMD_READ, PERM_READ, run_read_command, zcard, ONE_KEY, GROUP, "key", "Returns the number of members of a sorted set.", SAME),
    COMMAND("zscore", 3, CMD_READ, PERM_READ, run_read_command, zscore, ONE_KEY, GROUP, "key member", "Returns the score of a member of a sorted set, or nil.", SAME),
    COMMAND("zmscore", -3, CMD_READ, PERM_READ, run_read_command, zmscore, ONE_KEY, GROUP, "key member [member ...]", "Returns the score of each of the members of a sorted set, or nil.", SAME),
    COMMAND("zrank", -3, CMD_READ, PERM_READ, run_read_command, zrank, ONE_KEY, GROUP, "key member [WITHSCORE]", "Returns the rank of a member of a sorted set, or nil. The lowest score has rank 0.", SAME),
    COMMAND("zrevrank", -3, CMD_READ, PERM_READ, run_read_command, zrank, ONE_KEY, GROUP, "key member [WITHSCORE]", "Returns the rank of a member of a sorted set, or nil. The highest score has rank 0.", SAME),
    COMMAND("zpopmin", -2, CMD_CHANGES, READ_AND_WRITE, run_mergeable_pop, zpop, ONE_KEY, GROUP, "key [count]", "Removes the members with the lowest scores from a sorted set, and returns them with their scores.", SAME),
    COMMAND("zpopmax", -2, CMD_CHANGES, READ_AND_WRITE, run_mergeable_pop, zpop, ONE_KEY, GROUP, "key [count]", "Removes the members with the highest scores from a sorted set, and returns them with their scores.", SAME),
};
/* clang-format on */
COMMAND_LIST(zset_commands, specs);
