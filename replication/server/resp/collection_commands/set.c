/* Commands that only sets have. The others are in map_commands.c. */
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/collections/map.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "wal/base/status.h"

ADDING_COMMAND(sadd, VALUE_SET) {
  uint64_t added = 0;
  bool stored = false;
  int rc = DW_OK;
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i++) rc = map_add_member(c, cmd_arg(cmd, i), &added, &stored);
  if (rc == DW_OK && stored) rc = key_save(e, c, DID_SADD);
  return rc ? rc : resp_int(e->reply, (long long)added);
}

COLLECTION_COMMAND(smove, VALUE_SET) {
  struct collection to;
  uint64_t removed = 0, added = 0;
  bool stored = false;
  if (!c->exists) return resp_int(e->reply, 0);
  int rc = key_open(e, cmd_arg(cmd, 2), VALUE_SET, &to);
  if (rc == DW_OK) rc = map_remove(c, cmd_arg(cmd, 3), &removed);
  if (rc == DW_OK && removed && !slice_equal(cmd_arg(cmd, 1), cmd_arg(cmd, 2))) {
    rc = map_add_member(&to, cmd_arg(cmd, 3), &added, &stored);
    if (rc == DW_OK) rc = key_save(e, c, DID_SREM);
    if (rc == DW_OK && stored) rc = key_save(e, &to, DID_SADD);
  }
  collection_close(&to);
  return rc ? rc : resp_int(e->reply, (long long)removed);
}

struct sample {
  uint64_t wanted, left;
  struct buf members; /* each after its length */
  size_t *offsets;
};

/* Selection sampling, which makes every subset equally likely. */
static int pop_by_chance(void *sample, struct slice member, struct slice no_value, bool *chosen) {
  struct sample *s = sample;
  (void)no_value;
  *chosen = s->left && random_below(s->left--) < s->wanted;
  if (!*chosen) return DW_OK;
  s->offsets[--s->wanted] = s->members.len;
  return append_with_length(&s->members, member);
}

/* The scan finds the members in key order, so the reply is shuffled. */
static int pop_by_scan(struct key_command *e, struct collection *c, uint64_t n) {
  struct sample s = {.wanted = n, .left = c->count, .offsets = calloc(n, sizeof *s.offsets)};
  if (!s.offsets) return dw_fail_nomem(n * sizeof *s.offsets);
  int rc = map_erase_chosen(c, n, pop_by_chance, &s);
  for (size_t left = n; rc == DW_OK && left; left--) {
    const size_t i = random_below(left);
    struct slice rest = {s.members.data + s.offsets[i], s.members.len - s.offsets[i]}, member;
    if (take_bytes(&rest, &member)) rc = key_reply_element(e, member);
    s.offsets[i] = s.offsets[left - 1];
  }
  buf_free(&s.members);
  free(s.offsets);
  return rc;
}

/* Replies with n members, which must not be more than the set has, and removes them. */
static int pop_members(struct key_command *e, struct collection *c, uint64_t n) {
  const bool clears = n > 1 && n == c->count, scans = n && !clears && map_erases_by_scan(c, n);
  int rc = clears ? DW_OK : collection_expect_changes(c, n, 0);
  if (rc == DW_OK && scans) rc = pop_by_scan(e, c, n);
  for (uint64_t i = 0; rc == DW_OK && !scans && i < n; i++) {
    struct map_entry entry;
    rc = map_at(c, clears ? i : random_below(c->count), &entry);
    if (rc == DW_OK) rc = key_reply_element(e, entry.field);
    if (rc == DW_OK && !clears) rc = map_erase(c, &entry);
  }
  if (clears) collection_clear(c);
  return rc || !n ? rc : key_save(e, c, DID_SPOP);
}

static int pop_from(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  long long count = 1;
  const bool counted = cmd->argc == 3 && cmd_int(cmd, 2, &count);
  const uint64_t n = (uint64_t)count < c->count ? (uint64_t)count : c->count;
  const int rc = counted ? resp_set(e->reply, e->proto, n) : n ? DW_OK : resp_nil(e->reply, e->proto);
  return rc ? rc : pop_members(e, c, n);
}

static int spop(struct key_command *e, const struct cmd *cmd) {
  return cmd->argc > 3 ? resp_error(e->reply, SYNTAX_ERROR) : key_pop_elements(e, cmd, VALUE_SET, pop_from);
}

/* ---- intersection, union and difference ------------------------------------------------------------ */

enum set_operator { INTERSECTION, UNION, DIFFERENCE };

struct combination {
  struct key_command *e;
  enum set_operator op;
  bool replies, stores;
  uint64_t limit;          /* stop after this many members; 0: no limit */
  struct collection *sets; /* the open sources */
  size_t set_count;
  struct collection result; /* filled if it is stored, and for a union, which must recognize repeats */
  uint64_t found;
};

static int by_bytes(const void *a, const void *b) {
  const struct slice *x = a, *y = b;
  return x->n != y->n ? (x->n > y->n) - (x->n < y->n) : x->n ? memcmp(x->data, y->data, x->n) : 0;
}

static int by_count(const void *a, const void *b) {
  const struct collection *x = a, *y = b;
  return (x->count > y->count) - (x->count < y->count);
}

/* A repeated key is opened only once, so that repeats cost neither time nor memory. The first key of a difference keeps
 * its place. An intersection starts with its smallest set. */
static int open_sources(struct key_command *e, const struct cmd *cmd, size_t first, size_t n, struct combination *k) {
  const size_t fixed = k->op == DIFFERENCE;
  struct slice *keys = malloc(n * sizeof *keys);
  if (!keys || !(k->sets = calloc(n, sizeof *k->sets))) {
    free(keys);
    return dw_fail_nomem(n * sizeof *k->sets);
  }
  for (size_t i = 0; i < n; i++) keys[i] = cmd_arg(cmd, first + i);
  qsort(keys + fixed, n - fixed, sizeof *keys, by_bytes);
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < n; i++)
    if (i <= fixed || !slice_equal(keys[i], keys[i - 1]))
      rc = key_open(e, keys[i], VALUE_SET, &k->sets[k->set_count++]);
  free(keys);
  if (k->op == INTERSECTION) qsort(k->sets, k->set_count, sizeof *k->sets, by_count);
  return rc;
}

/* Adds a member of a source to the result, unless another source rules it out. Returns DW_NOT_FOUND at the limit. */
static int consider(void *combination, struct slice member, struct slice no_value) {
  struct combination *k = combination;
  struct key_command *e = k->e;
  (void)no_value;
  if (k->limit && k->found == k->limit) return DW_NOT_FOUND;
  const uint64_t before = k->found;
  int rc = key_count_work(e);
  for (size_t i = 1; rc == DW_OK && k->op != UNION && i < k->set_count; i++) {
    struct map_entry entry;
    rc = map_find(&k->sets[i], member, &entry);
    if (rc == DW_OK && entry.found != (k->op == INTERSECTION)) return DW_OK;
  }
  if (rc) return rc;
  if (k->stores || k->op == UNION)
    rc = map_add_member(&k->result, member, &k->found, &(bool){false});
  else
    k->found++;
  return rc || !k->replies || k->found == before ? rc : key_reply_element(e, member);
}

static int find_members(struct key_command *e, struct combination *k) {
  int rc = DW_OK;
  k->e = e;
  for (size_t i = 0; rc == DW_OK && i < k->set_count && (i == 0 || k->op == UNION); i++)
    rc = map_each(&k->sets[i], consider, k);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* The sources are the n arguments from `first`. A result is stored at argument 1. */
static int combine(struct key_command *e, const struct cmd *cmd, size_t first, size_t n, struct combination *k) {
  static const enum collection_operation did[] = {DID_SINTERSTORE, DID_SUNIONSTORE, DID_SDIFFSTORE};
  const size_t at = e->reply->len;
  collection_init(&k->result, &(struct keyspace){0}, 0, (struct slice){0}, VALUE_SET);
  int rc = open_sources(e, cmd, first, n, k);
  if (rc == DW_OK && k->stores) rc = key_replace(e, cmd_arg(cmd, 1), VALUE_SET, &k->result);
  for (size_t i = 0; rc == DW_OK && k->op == UNION && i < k->set_count; i++)
    rc = collection_expect_changes(&k->result, k->sets[i].count, k->sets[i].bytes);
  if (rc == DW_OK) rc = find_members(e, k);
  if (rc == DW_OK && k->stores && (k->found || k->result.exists)) rc = key_save(e, &k->result, did[k->op]);
  if (rc == DW_OK) rc = k->replies ? key_reply_array_at(e, at, k->found) : resp_int(e->reply, (long long)k->found);
  if (rc == DW_OK && k->replies && e->proto == RESP3) e->reply->data[at] = '~'; /* a set instead of an array */
  for (size_t i = 0; i < k->set_count; i++) collection_close(&k->sets[i]);
  free(k->sets);
  collection_close(&k->result);
  return rc;
}

/* The second letter of the command's name is the operator. */
static enum set_operator operator_of(const struct cmd *cmd) {
  const int letter = cmd->argv[0][1] | 32;
  return letter == 'i' ? INTERSECTION : letter == 'u' ? UNION : DIFFERENCE;
}

static int combine_and_reply(struct key_command *e, const struct cmd *cmd) {
  return combine(e, cmd, 1, cmd->argc - 1, &(struct combination){.op = operator_of(cmd), .replies = true});
}

static int combine_and_store(struct key_command *e, const struct cmd *cmd) {
  return combine(e, cmd, 2, cmd->argc - 2, &(struct combination){.op = operator_of(cmd), .stores = true});
}

static int sintercard(struct key_command *e, const struct cmd *cmd) {
  long long keys, limit = 0;
  if (!cmd_int(cmd, 1, &keys) || keys < 1) return resp_error(e->reply, "ERR numkeys should be greater than 0");
  if ((size_t)keys > cmd->argc - 2)
    return resp_error(e->reply, "ERR Number of keys can't be greater than number of args");
  for (size_t i = 2 + (size_t)keys; i < cmd->argc; i += 2) {
    if (!cmd_is(cmd, i, "LIMIT") || i + 1 == cmd->argc) return resp_error(e->reply, SYNTAX_ERROR);
    if (!cmd_int(cmd, i + 1, &limit) || limit < 0) return resp_error(e->reply, "ERR LIMIT can't be negative");
  }
  return combine(e, cmd, 2, (size_t)keys, &(struct combination){.op = INTERSECTION, .limit = (uint64_t)limit});
}

#define STORE_ARGS "destination key [key ...]"

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("sadd", -3, CMD_CHANGES, PERM_WRITE, run_mergeable_write, sadd, ONE_KEY, "set", "key member [member ...]", "Adds members to a set, and returns how many of them are new.", SAME),
    COMMAND("smove", 4, CMD_CHANGES, READ_AND_WRITE | TARGET_WRITTEN, run_write_command, smove, TWO_KEYS, "set", "source destination member", "Moves a member from one set to another.", SAME),
    COMMAND("spop", -2, CMD_CHANGES, READ_AND_WRITE, run_mergeable_pop, spop, ONE_KEY, "set", "key [count]", "Removes and returns random members of a set.", SAME),
    COMMAND("sinter", -2, CMD_READ, PERM_READ, run_read_command, combine_and_reply, ALL_KEYS, "set", "key [key ...]", "Returns the members that are in all of the sets.", SAME),
    COMMAND("sintercard", -3, CMD_READ, PERM_READ, run_read_command, sintercard, KEYS_FOUND_BY(keys_counted_at_1), "set", "numkeys key [key ...] [LIMIT limit]", "Counts the members that are in all of the sets, up to the limit.", SAME),
    COMMAND("sunion", -2, CMD_READ, PERM_READ, run_read_command, combine_and_reply, ALL_KEYS, "set", "key [key ...]", "Returns the members that are in any of the sets.", "It builds its result in memory, and fails if that needs more than 256 MiB."),
    COMMAND("sdiff", -2, CMD_READ, PERM_READ, run_read_command, combine_and_reply, ALL_KEYS, "set", "key [key ...]", "Returns the members of the first set that are in none of the others.", "Looks up each member of the first set in each of the other sets."),
    COMMAND("sinterstore", -3, CMD_CHANGES, READ_AND_WRITE | STORES_RESULT, run_write_command, combine_and_store, ALL_KEYS, "set", STORE_ARGS, "Stores the result of SINTER in the destination, and returns its size.", SAME),
    COMMAND("sunionstore", -3, CMD_CHANGES, READ_AND_WRITE | STORES_RESULT, run_write_command, combine_and_store, ALL_KEYS, "set", STORE_ARGS, "Stores the result of SUNION in the destination, and returns its size.", SAME),
    COMMAND("sdiffstore", -3, CMD_CHANGES, READ_AND_WRITE | STORES_RESULT, run_write_command, combine_and_store, ALL_KEYS, "set", STORE_ARGS, "Stores the result of SDIFF in the destination, and returns its size.", "Costs as much as SDIFF."),
};
/* clang-format on */
COMMAND_LIST(set_commands, specs);
