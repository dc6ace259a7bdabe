/* The commands that take elements from the ends of lists. LMPOP is in blocking/pop_commands.c. */
#include "replication/server/resp/collection_commands/pop.h"

bool list_end_argument(const struct cmd *cmd, size_t i, enum list_end *end) {
  *end = cmd_is(cmd, i, "left") ? LIST_LEFT : LIST_RIGHT;
  return *end == LIST_LEFT || cmd_is(cmd, i, "right");
}

static int pop_elements(struct key_command *e, struct collection *c, enum list_end end, uint64_t count) {
  struct slice element;
  int rc = collection_expect_changes(c, count, 0);
  for (uint64_t i = 0; rc == DW_OK && i < count; i++)
    if ((rc = list_pop(c, end, &element)) == DW_OK) rc = key_reply_element(e, element);
  return rc || !count ? rc : key_save(e, c, end == LIST_LEFT ? DID_LPOP : DID_RPOP);
}

static int pop_array(struct key_command *e, struct collection *c, enum list_end end, uint64_t count) {
  if (count > c->count) count = c->count;
  const int rc = resp_array(e->reply, count);
  return rc ? rc : pop_elements(e, c, end, count);
}

static int reply_key(struct key_command *e, const struct collection *c) {
  const int rc = resp_array(e->reply, 2);
  return rc ? rc : key_reply_element(e, c->key);
}

int list_pop_one(struct key_command *e, struct collection *c, enum list_end end) {
  const int rc = reply_key(e, c);
  return rc ? rc : pop_elements(e, c, end, 1);
}

int list_pop_many(struct key_command *e, struct collection *c, enum list_end end, uint64_t count) {
  const int rc = reply_key(e, c);
  return rc ? rc : pop_array(e, c, end, count);
}

static int pop_from(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  const enum list_end end = cmd_is(cmd, 0, "lpop") ? LIST_LEFT : LIST_RIGHT;
  long long count = 0;
  const bool counted = cmd->argc == 3 && cmd_int(cmd, 2, &count);
  if (!c->count) return counted ? resp_nil_array(e->reply, e->proto) : resp_nil(e->reply, e->proto);
  return counted ? pop_array(e, c, end, (uint64_t)count) : pop_elements(e, c, end, 1);
}

static int pop(struct key_command *e, const struct cmd *cmd) {
  if (cmd->argc <= 3) return key_pop_elements(e, cmd, VALUE_LIST, pop_from);
  return resp_error(e->reply, "ERR wrong number of arguments for '%s' command",
                    cmd_is(cmd, 0, "lpop") ? "lpop" : "rpop");
}

/* The push is saved first, so a list that is moved onto itself never becomes empty and keeps its TTL. */
int list_move(struct key_command *e, struct collection *source, enum list_end from, struct slice key,
              enum list_end to) {
  struct collection other = {0}, *target = slice_equal(key, source->key) ? source : &other;
  struct slice element;
  int rc = target == source ? DW_OK : key_open(e, key, VALUE_LIST, target);
  if (rc == DW_OK) rc = list_get(source, from == LIST_LEFT ? 0 : source->count - 1, &element);
  if (rc == DW_OK) rc = list_push(target, to, element);
  if (rc == DW_OK) rc = key_save(e, target, to == LIST_LEFT ? DID_LPUSH : DID_RPUSH);
  collection_close(&other);
  return rc ? rc : pop_elements(e, source, from, 1);
}

static int move(struct key_command *e, const struct cmd *cmd, enum list_end from, enum list_end to) {
  struct collection c;
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_LIST, &c);
  if (rc == DW_OK) rc = c.exists ? list_move(e, &c, from, cmd_arg(cmd, 2), to) : resp_nil(e->reply, e->proto);
  collection_close(&c);
  return rc;
}

static int lmove(struct key_command *e, const struct cmd *cmd) {
  enum list_end from, to;
  if (!list_end_argument(cmd, 3, &from) || !list_end_argument(cmd, 4, &to)) return resp_error(e->reply, SYNTAX_ERROR);
  return move(e, cmd, from, to);
}

static int rpoplpush(struct key_command *e, const struct cmd *cmd) {
  return move(e, cmd, LIST_RIGHT, LIST_LEFT);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("lpop", -2, CMD_CHANGES, READ_AND_WRITE, run_mergeable_pop, pop, ONE_KEY, "list", "key [count]", "Removes and returns the first elements of a list.", SAME),
    COMMAND("rpop", -2, CMD_CHANGES, READ_AND_WRITE, run_mergeable_pop, pop, ONE_KEY, "list", "key [count]", "Removes and returns the last elements of a list.", SAME),
    COMMAND("lmove", 5, CMD_CHANGES, READ_AND_WRITE | TARGET_WRITTEN, run_write_command, lmove, TWO_KEYS, "list", "source destination LEFT|RIGHT LEFT|RIGHT", "Moves an element from one end of a list to one end of another, and returns it.", SAME),
    COMMAND("rpoplpush", 3, CMD_CHANGES, READ_AND_WRITE | TARGET_WRITTEN, run_write_command, rpoplpush, TWO_KEYS, "list", "source destination", "Moves the last element of a list to the start of another, and returns it.", SAME),
};
/* clang-format on */
COMMAND_LIST(list_pop_commands, specs);
