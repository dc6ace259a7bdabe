/* SORT and SORT_RO. */
#include "replication/server/resp/collection_commands/sort.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/collections/list.h"
#include "engine/shard/slots.h"
#include "replication/server/resp/collection_commands/sort_buffer.h"
#include "replication/server/resp/collection_commands/zset_walk.h"
#include "wal/base/status.h"

/* ---- arguments ------------------------------------------------------------------------------------- */

struct sort_options {
  bool descending, alpha;
  bool unsorted; /* a BY pattern has no "*" */
  bool reads_any_key;
  size_t by, store; /* argument indexes; 0: none */
  size_t gets;
  long long offset, limit;
};

static bool has_star(const struct cmd *cmd, size_t i) {
  return cmd->argl[i] && memchr(cmd->argv[i], '*', cmd->argl[i]);
}

/* Returns NULL, or the error to send. If `gets` is not NULL, it receives the GET patterns. The permission check uses
 * this parser too, so that it cannot disagree with the command about which keys are accessed. */
static const char *parse_options(const struct cmd *cmd, struct sort_options *o, struct slice *gets) {
  *o = (struct sort_options){.limit = -1};
  for (size_t i = 2; i < cmd->argc; i++) {
    const size_t rest = cmd->argc - i - 1;
    if (cmd_is(cmd, i, "asc") || cmd_is(cmd, i, "desc")) {
      o->descending = cmd_is(cmd, i, "desc");
    } else if (cmd_is(cmd, i, "alpha")) {
      o->alpha = true;
    } else if (rest >= 2 && cmd_is(cmd, i, "limit")) {
      if (!cmd_int(cmd, i + 1, &o->offset) || !cmd_int(cmd, i + 2, &o->limit)) return NOT_AN_INTEGER;
      i += 2;
    } else if (rest && cmd_is(cmd, i, "store") && cmd_is(cmd, 0, "sort")) {
      o->store = ++i;
    } else if (rest && cmd_is(cmd, i, "by")) {
      o->by = ++i;
      o->unsorted |= !has_star(cmd, i);
      o->reads_any_key |= has_star(cmd, i);
    } else if (rest && cmd_is(cmd, i, "get")) {
      o->reads_any_key |= has_star(cmd, ++i);
      if (gets) gets[o->gets] = cmd_arg(cmd, i);
      o->gets++;
    } else {
      return SYNTAX_ERROR;
    }
  }
  return NULL;
}

bool sort_reads_any_key(const struct cmd *cmd) {
  struct sort_options o;
  (void)parse_options(cmd, &o, NULL);
  return o.reads_any_key;
}

/* The slot is certain only if a whole hash tag comes before the element. */
static bool pattern_may_leave_slot(struct slice pattern, uint16_t slot) {
  const uint8_t *star = pattern.n ? memchr(pattern.data, '*', pattern.n) : NULL;
  if (!star) return false;
  const uint8_t *open = memchr(pattern.data, '{', (size_t)(star - pattern.data));
  const uint8_t *close = open ? memchr(open, '}', (size_t)(star - open)) : NULL;
  return !close || close == open + 1 || key_slot(pattern.data, pattern.n) != slot;
}

bool sort_may_leave_slot(const struct cmd *cmd) {
  const uint16_t slot = key_slot(cmd->argv[1], cmd->argl[1]);
  struct slice *gets = calloc(cmd->argc / 2, sizeof *gets);
  struct sort_options o;
  if (!gets) return true;
  (void)parse_options(cmd, &o, gets);
  bool leaves = o.by && pattern_may_leave_slot(cmd_arg(cmd, o.by), slot);
  for (size_t i = 0; i < o.gets; i++) leaves |= pattern_may_leave_slot(gets[i], slot);
  free(gets);
  return leaves;
}

static struct key_range source_and_destination(const struct cmd *cmd) {
  struct sort_options o;
  (void)parse_options(cmd, &o, NULL);
  return o.store ? (struct key_range){1, o.store + 1, o.store - 1, 0} : (struct key_range){1, 2, 1, 0};
}

/* ---- patterns -------------------------------------------------------------------------------------- */

struct sort {
  struct key_command *e;
  struct sort_options o;
  struct slice by, *gets;
  uint64_t first, count; /* the part of the sorted elements that LIMIT selects */
  bool bad_weight;
  struct sort_buffer elements;
  struct buf key;         /* of the latest lookup */
  struct collection hash; /* of the same */
};

static int read_field(struct sort *s, struct slice field, struct slice *value) {
  struct map_entry entry;
  collection_close(&s->hash);
  int rc = key_open(s->e, buf_slice(&s->key), VALUE_HASH, &s->hash);
  if (rc == DW_OK) rc = map_find(&s->hash, field, &entry);
  if (rc) return rc;
  *value = entry.value;
  return entry.found ? DW_OK : DW_NOT_FOUND;
}

/* Reads what a pattern refers to: the element for "#", otherwise the string or, with "->field", the hash field whose
 * key has the element in place of the first "*". The value is valid until the next lookup. Returns DW_NOT_FOUND, with
 * an empty value, if there is none. */
static int look_up(struct sort *s, struct slice pattern, struct slice element, struct slice *value) {
  const bool itself = pattern.n == 1 && pattern.data[0] == '#';
  const uint8_t *end = pattern.data + pattern.n, *star = pattern.n ? memchr(pattern.data, '*', pattern.n) : NULL;
  *value = itself ? element : (struct slice){0};
  if (!star) return itself ? DW_OK : DW_NOT_FOUND;
  const uint8_t *arrow = memmem(star, (size_t)(end - star) - 1, "->", 2); /* the field must not be empty */
  const struct slice parts[] = {
      {pattern.data, (size_t)(star - pattern.data)}, element, {star + 1, (size_t)((arrow ? arrow : end) - star) - 1}};
  const size_t n = parts[0].n + element.n + parts[2].n;
  if (!n || n > DW_MAX_KEY_BYTES) return DW_NOT_FOUND;
  int rc = buf_splice(&s->key, 0, s->key.len, parts, 3);
  if (rc) return rc;
  rc = arrow ? read_field(s, (struct slice){arrow + 2, (size_t)(end - arrow) - 2}, value)
             : key_get(s->e, s->key.data, n, &value->data, &value->n);
  if (rc == DW_WRONG_TYPE || rc == DW_NOT_FOUND) *value = (struct slice){0};
  return rc == DW_WRONG_TYPE ? DW_NOT_FOUND : rc;
}

/* ---- reading and sorting --------------------------------------------------------------------------- */

/* Returns DW_NOT_FOUND, which ends the reading, if the weight is not a number. */
static int add_element(struct sort *s, struct slice element) {
  struct slice weight = element, text = {0};
  double score = 0;
  bool out_of_range;
  if (s->o.unsorted) return sort_buffer_add(&s->elements, element, 0, text);
  const int rc = s->o.by ? look_up(s, s->by, element, &weight) : DW_OK;
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (s->o.alpha && s->o.by) {
    score = rc == DW_OK; /* a missing weight comes before an empty one */
    text = weight;
  }
  s->bad_weight = !s->o.alpha && (!parse_loose_score(weight, &score, &out_of_range) || out_of_range);
  return s->bad_weight ? DW_NOT_FOUND : sort_buffer_add(&s->elements, element, score, text);
}

static int add_member(void *sort, struct slice member, double score) {
  (void)score;
  return add_element(sort, member);
}

/* Reads `count` elements from index `first` on, in the collection's own order or the reverse. */
static int read_elements(struct sort *s, struct collection *c, uint64_t first, uint64_t count, bool reverse) {
  const struct zset_range ranks = zset_ranks((long long)first, (long long)(first + count) - 1, reverse);
  int rc = DW_OK;
  if (c->type == VALUE_ZSET && count) return zset_walk(c, &ranks, add_member, s, &count);
  for (uint64_t i = first; rc == DW_OK && i < first + count; i++) {
    struct map_entry entry;
    rc = c->type == VALUE_LIST ? list_get(c, reverse ? c->count - 1 - i : i, &entry.field) : map_at(c, i, &entry);
    if (rc == DW_OK) rc = add_element(s, entry.field);
  }
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int select_elements(struct sort *s, struct collection *c) {
  struct sort_options *o = &s->o;
  const uint64_t first = o->offset < 0 ? 0 : (uint64_t)o->offset, rest = first < c->count ? c->count - first : 0;
  s->count = (uint64_t)o->limit < rest ? (uint64_t)o->limit : rest;        /* a negative limit means all */
  if (o->unsorted && c->type == VALUE_SET && (o->store || s->e->script)) { /* Redis gives these a defined order */
    o->unsorted = false;
    o->alpha = true;
    o->by = 0;
  }
  int rc = sort_buffer_check(s->count * (o->gets ? o->gets : 1), 0);
  if (rc) return rc;
  if (o->unsorted) return read_elements(s, c, first, s->count, o->descending);
  s->first = first;
  rc = sort_buffer_check(c->count, bytes_without_scores(c));
  if (rc == DW_OK) rc = read_elements(s, c, 0, c->count, false);
  if (rc == DW_OK && !s->bad_weight)
    sort_buffer_sort(&s->elements, o->alpha && o->by ? SCORE_THEN_TEXT : SCORE_THEN_ELEMENT, o->descending);
  return rc;
}

/* ---- results --------------------------------------------------------------------------------------- */

static int reply_value(struct key_command *e, bool found, struct slice value) {
  bool fits;
  if (found) return key_reply_element(e, value);
  const int rc = key_reply_reserve(e, 0, &fits);
  return rc || !fits ? rc : resp_nil(e->reply, e->proto);
}

/* Appends the results to the list or, if that is NULL, to the reply. */
static int put_results(struct sort *s, struct collection *list) {
  const size_t each = s->o.gets ? s->o.gets : 1;
  int rc = list ? DW_OK : resp_array(s->e->reply, s->count * each);
  for (size_t i = 0; rc == DW_OK && i < s->count * each; i++) {
    struct slice value = sort_buffer_element(&s->elements, s->first + i / each);
    if (s->o.gets && (rc = key_count_work(s->e)) == DW_OK) rc = look_up(s, s->gets[i % each], value, &value);
    if (rc == DW_OK || rc == DW_NOT_FOUND)
      rc = list ? list_push(list, LIST_RIGHT, value) : reply_value(s->e, rc == DW_OK, value);
  }
  return rc;
}

static int store_results(struct sort *s, struct slice key) {
  struct collection list;
  int rc = key_replace(s->e, key, VALUE_LIST, &list);
  if (rc == DW_OK) rc = collection_expect_changes(&list, s->count, 0);
  if (rc == DW_OK) rc = put_results(s, &list);
  if (rc == DW_OK) rc = resp_int(s->e->reply, (long long)list.count);
  if (rc == DW_OK) rc = key_save(s->e, &list, DID_SORTSTORE);
  collection_close(&list);
  return rc;
}

static int run(struct sort *s, const struct cmd *cmd) {
  struct collection c;
  const char *error = parse_options(cmd, &s->o, s->gets);
  if (error) return resp_error(s->e->reply, "%s", error);
  s->by = cmd_arg(cmd, s->o.by);
  int rc = key_open(s->e, cmd_arg(cmd, 1), VALUE_BYTES, &c);
  if (rc == DW_OK && (c.type == VALUE_HASH || c.type == VALUE_STREAM)) rc = value_wrong_type(c.type);
  if (rc == DW_OK) rc = select_elements(s, &c);
  collection_close(&c);
  if (rc) return rc;
  if (s->bad_weight) return resp_error(s->e->reply, "ERR One or more scores can't be converted into double");
  return s->o.store ? store_results(s, cmd_arg(cmd, s->o.store)) : put_results(s, NULL);
}

static int sort(struct key_command *e, const struct cmd *cmd) {
  struct sort s = {.e = e, .gets = calloc(cmd->argc / 2, sizeof *s.gets)};
  const int rc = s.gets ? run(&s, cmd) : dw_fail_nomem(cmd->argc / 2 * sizeof *s.gets);
  free(s.gets);
  sort_buffer_free(&s.elements);
  buf_free(&s.key);
  collection_close(&s.hash);
  return rc;
}

#define OPTIONS "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]"
#define DIFFERS                                                                                                        \
  "ALPHA compares bytes, whatever the locale. A user who may not read every key gets NOPERM for a pattern that "       \
  "contains `*`. The memory for sorting is [limited](../guides/data-types.md#sorted-sets-and-sort)."
/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("sort", -2, CMD_CHANGES, READ_AND_WRITE | SOURCE_READ | TARGET_WRITTEN | SORT_PATTERNS, run_write_command, sort, FIRST_KEY_AND(source_and_destination), "generic", OPTIONS " [STORE destination]",
            "Sorts the elements of a list, set or sorted set as numbers or, with ALPHA, as text. BY sorts by other keys, and GET returns other keys; the element replaces the `*` in their patterns. STORE writes the result to a list and returns its length.", DIFFERS),
    COMMAND("sort_ro", -2, CMD_READ, PERM_READ | SORT_PATTERNS, run_read_command, sort, ONE_KEY, "generic", OPTIONS, "The same as SORT without STORE. It also runs on followers, and does not delay writes.", DIFFERS),
};
/* clang-format on */
COMMAND_LIST(sort_commands, specs);
