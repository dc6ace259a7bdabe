/* ZUNION, ZINTER and ZDIFF, and their STORE and CARD forms. The inputs are sorted sets, or sets with the score 1.
 *
 * An intersection reads its smallest input and a difference its first, and both look each member up in the other
 * inputs. A union reads all inputs, and sorts them by member to merge the duplicates. The result is complete before the
 * destination changes, so the destination may be an input. */
#include <math.h>
#include <stdlib.h>

#include "replication/server/resp/collection_commands/sort_buffer.h"
#include "replication/server/resp/collection_commands/zset_walk.h"
#include "wal/base/status.h"

#define INPUT_BYTES 4096u /* about the most memory that an open input needs, unless it has read a larger member */

enum operation { UNION, INTERSECTION, DIFFERENCE };
enum output { REPLY, STORE, COUNT };
enum aggregate { AGGREGATE_SUM, AGGREGATE_MIN, AGGREGATE_MAX };

struct input {
  struct collection c;
  double weight;
  size_t index; /* among the command's inputs */
};

struct combination {
  struct key_command *e;
  enum operation operation;
  enum output output;
  enum aggregate aggregate;
  bool scores;
  uint64_t limit, found; /* of COUNT; a limit of 0 means none */
  struct input *inputs;
  size_t count;
  const struct input *reading;
  struct sort_buffer result;
};

/* ---- arguments ------------------------------------------------------------------------------------- */

static int open_input(struct key_command *e, struct slice key, struct collection *c) {
  int rc = key_open(e, key, VALUE_BYTES, c);
  if (rc == DW_OK) rc = key_count_work(e);
  return rc == DW_OK && c->exists && c->type != VALUE_ZSET && c->type != VALUE_SET ? value_wrong_type(c->type) : rc;
}

/* Parses the arguments from index i on. Returns NULL, or the error to send. */
static const char *parse_options(struct combination *k, const struct cmd *cmd, size_t i) {
  const bool weighs = k->operation != DIFFERENCE && k->output != COUNT;
  for (; i < cmd->argc; i++) {
    const size_t rest = cmd->argc - i - 1;
    long long limit;
    if (weighs && rest >= k->count && cmd_is(cmd, i, "weights")) {
      for (size_t n = 0; n < k->count; n++)
        if (!parse_score(cmd_arg(cmd, ++i), &k->inputs[n].weight)) return "ERR weight value is not a float";
    } else if (weighs && rest && cmd_is(cmd, i, "aggregate")) {
      i++;
      k->aggregate = cmd_is(cmd, i, "min") ? AGGREGATE_MIN : cmd_is(cmd, i, "max") ? AGGREGATE_MAX : AGGREGATE_SUM;
      if (k->aggregate == AGGREGATE_SUM && !cmd_is(cmd, i, "sum")) return SYNTAX_ERROR;
    } else if (k->output == REPLY && cmd_is(cmd, i, "withscores")) {
      k->scores = true;
    } else if (k->output == COUNT && rest && cmd_is(cmd, i, "limit")) {
      if (!cmd_int(cmd, ++i, &limit) || limit < 0) return "ERR LIMIT can't be negative";
      k->limit = (uint64_t)limit;
    } else {
      return SYNTAX_ERROR;
    }
  }
  return NULL;
}

/* ---- combining ------------------------------------------------------------------------------------- */

/* Infinity times 0, and the sum of both infinities, count as 0. */
static double zero_if_nan(double score) {
  return isnan(score) ? 0 : score;
}

static double aggregate(enum aggregate how, double total, double score) {
  if (how == AGGREGATE_SUM) return zero_if_nan(total + score);
  return (how == AGGREGATE_MIN ? score < total : score > total) ? score : total;
}

static int look_up(struct key_command *e, struct collection *c, struct slice member, bool *found, double *score) {
  struct map_entry entry;
  int rc = map_find(c, member, &entry);
  if (rc == DW_OK && !c->large) rc = key_count_work(e);
  *found = entry.found;
  *score = c->type == VALUE_SET ? 1 : zset_score_of(entry.value);
  if (rc || !entry.found || member.n < INPUT_BYTES) return rc;
  collection_close(c); /* otherwise each input would keep a copy of a large member */
  return open_input(e, c->key, c);
}

static int take_member(void *arg, struct slice member, double score) {
  struct combination *k = arg;
  double total = zero_if_nan(score * k->reading->weight);
  for (size_t i = 1; k->operation != UNION && i < k->count; i++) {
    bool found;
    const int rc = look_up(k->e, &k->inputs[i].c, member, &found, &score);
    if (rc || found != (k->operation == INTERSECTION)) return rc;
    if (found) total = aggregate(k->aggregate, total, score * k->inputs[i].weight);
  }
  if (k->output == COUNT) return ++k->found == k->limit ? DW_NOT_FOUND : DW_OK;
  return sort_buffer_add(&k->result, member, total, (struct slice){0});
}

static int take_field(void *arg, struct slice member, struct slice value) {
  const struct combination *k = arg;
  return take_member(arg, member, k->reading->c.type == VALUE_SET ? 1 : zset_score_of(value));
}

static int read_input(struct combination *k, struct input *in) {
  const struct zset_range all = zset_ranks(0, -1, false);
  uint64_t count;
  k->reading = in;
  if (in->c.type == VALUE_ZSET && !map_is_scanned(&in->c)) return zset_walk(&in->c, &all, take_member, k, &count);
  const int rc = map_each(&in->c, take_field, k);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static void merge_duplicates(struct combination *k) {
  struct sort_buffer *b = &k->result;
  size_t kept = 0;
  sort_buffer_sort(b, ELEMENT_ONLY, false);
  for (size_t i = 0; i < sort_buffer_count(b); i++) {
    if (kept && slice_equal(sort_buffer_element(b, kept - 1), sort_buffer_element(b, i))) {
      struct sort_item *first = sort_buffer_item(b, kept - 1);
      first->score = aggregate(k->aggregate, first->score, sort_buffer_item(b, i)->score);
    } else {
      *sort_buffer_item(b, kept++) = *sort_buffer_item(b, i);
    }
  }
  b->items.len = kept * sizeof(struct sort_item);
}

static int unite(struct combination *k) {
  uint64_t count = 0, bytes = 0;
  for (size_t i = 0; i < k->count; i++) {
    count += k->inputs[i].c.count;
    bytes += bytes_without_scores(&k->inputs[i].c);
  }
  int rc = sort_buffer_check(count, bytes);
  for (size_t i = 0; rc == DW_OK && i < k->count; i++) rc = read_input(k, &k->inputs[i]);
  if (rc == DW_OK) merge_duplicates(k);
  return rc;
}

/* Redis adds scores in this order too, which matters for rounding. */
static int smaller_first(const void *left, const void *right) {
  const struct input *a = left, *b = right;
  if (a->c.count != b->c.count) return a->c.count < b->c.count ? -1 : 1;
  return (a->index > b->index) - (a->index < b->index);
}

/* ---- results --------------------------------------------------------------------------------------- */

static int reply_result(struct combination *k) {
  const struct sort_buffer *b = &k->result;
  struct member_reply reply = {k->e, k->scores ? with_scores(k->e) : NO_SCORES};
  int rc = resp_array(k->e->reply, reply_length(reply.layout, sort_buffer_count(b)));
  for (size_t i = 0; rc == DW_OK && i < sort_buffer_count(b); i++)
    rc = zset_reply_member(&reply, sort_buffer_element(b, i), sort_buffer_item(b, i)->score);
  return rc;
}

static int store_result(struct combination *k, struct slice key) {
  static const enum collection_operation stored[] = {
      [UNION] = DID_ZUNIONSTORE, [INTERSECTION] = DID_ZINTERSTORE, [DIFFERENCE] = DID_ZDIFFSTORE};
  const struct sort_buffer *b = &k->result;
  struct collection target;
  int rc = key_replace(k->e, key, VALUE_ZSET, &target);
  if (rc == DW_OK) rc = collection_expect_changes(&target, sort_buffer_count(b), 0);
  for (size_t i = 0; rc == DW_OK && i < sort_buffer_count(b); i++)
    rc = zset_put(&target, sort_buffer_element(b, i), sort_buffer_item(b, i)->score);
  if (rc == DW_OK) rc = key_save(k->e, &target, stored[k->operation]);
  collection_close(&target);
  return rc ? rc : resp_int(k->e->reply, (long long)sort_buffer_count(b));
}

/* `first` is the argument index of the first input. Redis checks the types before the options. */
static int run(struct combination *k, const struct cmd *cmd, size_t first) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < k->count; i++) {
    k->inputs[i].weight = 1;
    k->inputs[i].index = i;
    rc = open_input(k->e, cmd_arg(cmd, first + i), &k->inputs[i].c);
  }
  if (rc) return rc;
  const char *error = parse_options(k, cmd, first + k->count);
  if (error) return resp_error(k->e->reply, "%s", error);
  if (k->operation != DIFFERENCE) qsort(k->inputs, k->count, sizeof *k->inputs, smaller_first);
  rc = k->operation == UNION ? unite(k) : read_input(k, k->inputs);
  if (rc) return rc;
  if (k->output == COUNT) return resp_int(k->e->reply, (long long)k->found);
  sort_buffer_sort(&k->result, SCORE_THEN_ELEMENT, false);
  return k->output == STORE ? store_result(k, cmd_arg(cmd, 1)) : reply_result(k);
}

static int combine(struct key_command *e, const struct cmd *cmd, enum operation operation, enum output output) {
  static const char *const names[] = {[UNION] = "zunion", [INTERSECTION] = "zinter", [DIFFERENCE] = "zdiff"};
  static const char *const suffixes[] = {[REPLY] = "", [STORE] = "store", [COUNT] = "card"};
  const size_t first = output == STORE ? 3 : 2;
  long long count;
  if (!cmd_int(cmd, first - 1, &count)) return resp_error(e->reply, NOT_AN_INTEGER);
  if (count < 1)
    return resp_error(e->reply, "ERR at least 1 input key is needed for '%s%s' command", names[operation],
                      suffixes[output]);
  if ((size_t)count > cmd->argc - first) return resp_error(e->reply, SYNTAX_ERROR);
  struct combination k = {.e = e, .operation = operation, .output = output, .count = (size_t)count};
  int rc = sort_buffer_check(0, k.count * INPUT_BYTES);
  if (rc) return rc;
  if (!(k.inputs = calloc(k.count, sizeof *k.inputs))) return dw_fail_nomem(k.count * sizeof *k.inputs);
  rc = run(&k, cmd, first);
  for (size_t i = 0; i < k.count; i++) collection_close(&k.inputs[i].c);
  free(k.inputs);
  sort_buffer_free(&k.result);
  return rc;
}

static int zunion(struct key_command *e, const struct cmd *cmd) {
  return combine(e, cmd, UNION, REPLY);
}
static int zunionstore(struct key_command *e, const struct cmd *cmd) {
  return combine(e, cmd, UNION, STORE);
}
static int zinter(struct key_command *e, const struct cmd *cmd) {
  return combine(e, cmd, INTERSECTION, REPLY);
}
static int zinterstore(struct key_command *e, const struct cmd *cmd) {
  return combine(e, cmd, INTERSECTION, STORE);
}
static int zintercard(struct key_command *e, const struct cmd *cmd) {
  return combine(e, cmd, INTERSECTION, COUNT);
}
static int zdiff(struct key_command *e, const struct cmd *cmd) {
  return combine(e, cmd, DIFFERENCE, REPLY);
}
static int zdiffstore(struct key_command *e, const struct cmd *cmd) {
  return combine(e, cmd, DIFFERENCE, STORE);
}

#define GROUP "sorted-set"
#define INPUTS "numkeys key [key ...]"
#define WEIGHTS " [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX]"
#define LIMITED "The memory for sorting is [limited](../guides/data-types.md#sorted-sets-and-sort)."
/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("zunion", -3, CMD_READ, PERM_READ, run_read_command, zunion, KEYS_FOUND_BY(keys_counted_at_1), GROUP, INPUTS WEIGHTS " [WITHSCORES]",
            "Returns the members that are in any of the sets or sorted sets. Their scores are multiplied by the weights, and then aggregated.", LIMITED),
    COMMAND("zunionstore", -4, CMD_CHANGES, READ_AND_WRITE | STORES_RESULT, run_write_command, zunionstore, FIRST_KEY_AND(keys_stored_and_counted), GROUP, "destination " INPUTS WEIGHTS,
            "Stores the result of ZUNION as a sorted set, and returns its size.", LIMITED),
    COMMAND("zinter", -3, CMD_READ, PERM_READ, run_read_command, zinter, KEYS_FOUND_BY(keys_counted_at_1), GROUP, INPUTS WEIGHTS " [WITHSCORES]",
            "Returns the members that are in all of the sets or sorted sets. Their scores are multiplied by the weights, and then aggregated.", LIMITED),
    COMMAND("zinterstore", -4, CMD_CHANGES, READ_AND_WRITE | STORES_RESULT, run_write_command, zinterstore, FIRST_KEY_AND(keys_stored_and_counted), GROUP, "destination " INPUTS WEIGHTS,
            "Stores the result of ZINTER as a sorted set, and returns its size.", LIMITED),
    COMMAND("zintercard", -3, CMD_READ, PERM_READ, run_read_command, zintercard, KEYS_FOUND_BY(keys_counted_at_1), GROUP, INPUTS " [LIMIT limit]",
            "Returns the number of members that are in all of the sets or sorted sets. Stops counting at the limit, unless that is 0.", SAME),
    COMMAND("zdiff", -3, CMD_READ, PERM_READ, run_read_command, zdiff, KEYS_FOUND_BY(keys_counted_at_1), GROUP, INPUTS " [WITHSCORES]",
            "Returns the members of the first set or sorted set that are in none of the others.", LIMITED),
    COMMAND("zdiffstore", -4, CMD_CHANGES, READ_AND_WRITE | STORES_RESULT, run_write_command, zdiffstore, FIRST_KEY_AND(keys_stored_and_counted), GROUP, "destination " INPUTS,
            "Stores the result of ZDIFF as a sorted set, and returns its size.", LIMITED),
};
/* clang-format on */
COMMAND_LIST(zset_combine_commands, specs);
