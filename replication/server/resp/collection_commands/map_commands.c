/* Commands that work alike on hashes, sets and sorted sets, which all keep their elements in a map: counting, testing,
 * removing, listing, scanning and picking at random. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/collections/zset.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "replication/server/resp/data_commands/numbers.h"
#include "replication/server/resp/protocol/glob.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define SCORE_TEXT_BYTES 24u
#define RANDOM_TRIES 32u
#define SCAN_WHOLE_COUNT 128u  /* Redis returns a collection of this size in one call, and some clients rely on it */
#define SCAN_BYTES (16u << 20) /* a scan stops after it has read this much, whatever its COUNT */

/* The first letter of a command's name is its type. */
static uint8_t type_of(const struct cmd *cmd) {
  const int letter = cmd->argv[0][0] | 32;
  return letter == 'h' ? VALUE_HASH : letter == 's' ? VALUE_SET : VALUE_ZSET;
}

COLLECTION_COMMAND(count_fields, type_of(cmd)) {
  return resp_int(e->reply, (long long)c->count);
}

COLLECTION_COMMAND(has_fields, type_of(cmd)) {
  struct map_entry entry;
  int rc = cmd_is(cmd, 0, "smismember") ? resp_array(e->reply, cmd->argc - 2) : DW_OK;
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i++) {
    rc = map_find(c, cmd_arg(cmd, i), &entry);
    if (rc == DW_OK) rc = resp_int(e->reply, entry.found);
  }
  return rc;
}

COLLECTION_COMMAND(remove_fields, type_of(cmd)) {
  uint64_t removed = 0;
  int rc = DW_OK;
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i++) rc = map_remove(c, cmd_arg(cmd, i), &removed);
  if (rc == DW_OK && removed) rc = key_save(e, c, c->type == VALUE_HASH ? DID_HDEL : DID_SREM);
  return rc ? rc : resp_int(e->reply, (long long)removed);
}

/* ---- listing --------------------------------------------------------------------------------------- */

/* What a reply shows of each entry. */
enum {
  FIELD = 1,
  VALUE = 2,     /* or the score */
  RESP3_PAIR = 4 /* both are in an array of their own, and a score is a double */
};

static int reply_entry(struct key_command *e, const struct collection *c, const struct map_entry *entry,
                       unsigned parts) {
  bool fits;
  int rc = parts & RESP3_PAIR ? resp_array(e->reply, 2) : DW_OK;
  if (rc == DW_OK && parts & FIELD) rc = key_reply_element(e, entry->field);
  if (rc || !(parts & VALUE)) return rc;
  if (c->type != VALUE_ZSET) return key_reply_element(e, entry->value);
  rc = key_reply_reserve(e, SCORE_TEXT_BYTES, &fits);
  return rc || !fits ? rc : resp_double(e->reply, parts & RESP3_PAIR ? RESP3 : RESP2, zset_score_of(entry->value));
}

static int reply_slot(struct key_command *e, struct collection *c, uint64_t slot, unsigned parts) {
  struct map_entry entry;
  const int rc = map_at(c, slot, &entry);
  return rc ? rc : reply_entry(e, c, &entry, parts);
}

COLLECTION_COMMAND(list_all, type_of(cmd)) {
  const bool is_set = c->type == VALUE_SET, both = cmd_is(cmd, 0, "hgetall");
  const unsigned parts = both ? FIELD | VALUE : cmd_is(cmd, 0, "hvals") ? VALUE : FIELD;
  bool fits;
  int rc = key_reply_expect(e, both ? 2 * c->count : c->count, (both || is_set) && !c->expired ? c->bytes : 0, &fits);
  if (rc || !fits) return rc;
  rc = both     ? resp_map(e->reply, e->proto, c->count)
       : is_set ? resp_set(e->reply, e->proto, c->count)
                : resp_array(e->reply, c->count);
  for (uint64_t slot = 0; rc == DW_OK && slot < c->count; slot++) rc = reply_slot(e, c, slot, parts);
  return rc;
}

/* ---- scanning -------------------------------------------------------------------------------------- */

struct scan {
  uint64_t cursor; /* the number of slots that remain, or 0 at the start and the end */
  long long count;
  size_t pattern; /* its argument index; 0: none */
  bool only_names;
};

static const char *parse_scan_options(const struct cmd *cmd, struct scan *s) {
  for (size_t i = 3; i < cmd->argc; i++) {
    const bool has_value = i + 1 < cmd->argc;
    if (cmd_is(cmd, i, "NOVALUES")) {
      if (type_of(cmd) != VALUE_HASH) return "ERR NOVALUES option can only be used in HSCAN";
      s->only_names = true;
    } else if (cmd_is(cmd, i, "NOSCORES")) {
      if (type_of(cmd) != VALUE_ZSET) return "ERR NOSCORES option can only be used in ZSCAN";
      s->only_names = true;
    } else if (has_value && cmd_is(cmd, i, "MATCH")) {
      s->pattern = ++i;
    } else if (has_value && cmd_is(cmd, i, "COUNT")) {
      if (!cmd_int(cmd, ++i, &s->count)) return NOT_AN_INTEGER;
      if (s->count < 1) return SYNTAX_ERROR;
    } else {
      return SYNTAX_ERROR;
    }
  }
  return NULL;
}

static int insert_scan_header(struct key_command *e, size_t at, uint64_t cursor, size_t elements) {
  char digits[24], header[80];
  const int digits_n = snprintf(digits, sizeof digits, "%llu", (unsigned long long)cursor);
  const int n = snprintf(header, sizeof header, "*2\r\n$%d\r\n%s\r\n*%zu\r\n", digits_n, digits, elements);
  return buf_splice(e->reply, at, 0, &(struct slice){(const uint8_t *)header, (size_t)n}, 1);
}

/* A large map is scanned downwards (see map.h). A small one is returned whole, in the order of insertion. */
static int scan_slots(struct key_command *e, const struct cmd *cmd, struct collection *c, const struct scan *s) {
  const size_t at = e->reply->len;
  const uint64_t slots = collection_stored_count(c), limit = slots <= SCAN_WHOLE_COUNT ? slots : (uint64_t)s->count;
  uint64_t left = c->large && s->cursor && s->cursor < slots ? s->cursor : slots;
  size_t bytes = 0, elements = 0;
  for (uint64_t i = 0; left && i < limit && bytes < SCAN_BYTES; i++, left--) {
    struct map_entry entry;
    int rc = map_at_slot(c, c->large ? left - 1 : i, &entry);
    if (rc) return rc;
    bytes += entry.field.n + entry.value.n + VALUE_FRAMING_BYTES;
    if (!entry.found ||
        (s->pattern && !resp_glob(cmd->argv[s->pattern], cmd->argl[s->pattern], entry.field.data, entry.field.n)))
      continue;
    if ((rc = reply_entry(e, c, &entry, s->only_names ? FIELD : FIELD | VALUE))) return rc;
    elements += s->only_names ? 1 : 2;
  }
  return insert_scan_header(e, at, left, elements);
}

static int scan(struct key_command *e, const struct cmd *cmd) {
  struct scan s = {.count = 10, .only_names = type_of(cmd) == VALUE_SET};
  struct collection c;
  if (!cmd_cursor(cmd, 2, &s.cursor)) return resp_error(e->reply, INVALID_CURSOR);
  int rc = key_open(e, cmd_arg(cmd, 1), type_of(cmd), &c);
  const char *error = c.exists ? parse_scan_options(cmd, &s) : NULL;
  if (rc == DW_OK) rc = error ? resp_error(e->reply, "%s", error) : scan_slots(e, cmd, &c, &s);
  collection_close(&c);
  return rc;
}

/* ---- random picks ---------------------------------------------------------------------------------- */

/* Trying a few slots first usually avoids map_at, which reads all expired fields of a hash. */
static int reply_random(struct key_command *e, struct collection *c, unsigned parts) {
  struct map_entry entry;
  for (unsigned tries = 0; c->expired && tries < RANDOM_TRIES; tries++) {
    const int rc = map_at_slot(c, random_below(collection_stored_count(c)), &entry);
    if (rc || entry.found) return rc ? rc : reply_entry(e, c, &entry, parts);
  }
  return reply_slot(e, c, random_below(c->count), parts);
}

/* Adds a slot to a hash table that stores slot + 1. Returns false if the table already has it. */
static bool take_slot(uint64_t *table, size_t size, uint64_t slot) {
  size_t i = hash64(&slot, sizeof slot) % size;
  while (table[i] && table[i] != slot + 1) i = (i + 1) % size;
  const bool is_new = !table[i];
  table[i] = slot + 1;
  return is_new;
}

/* Floyd's sampling algorithm: every subset of n slots is equally likely, and the cost depends only on n. */
static int reply_distinct(struct key_command *e, struct collection *c, size_t n, unsigned parts) {
  const size_t size = 2 * n;
  uint64_t *taken = calloc(size, sizeof *taken);
  int rc = taken ? DW_OK : dw_fail_nomem(size * sizeof *taken);
  for (uint64_t highest = c->count - n; taken && rc == DW_OK && highest < c->count; highest++) {
    uint64_t slot = random_below(highest + 1);
    if (!take_slot(taken, size, slot)) take_slot(taken, size, slot = highest);
    rc = reply_slot(e, c, slot, parts);
  }
  free(taken);
  return rc;
}

/* A negative count allows repeats. */
static int reply_sample(struct key_command *e, struct collection *c, long long count, unsigned parts) {
  uint64_t n = (uint64_t)llabs(count);
  if (!c->count || (count > 0 && n > c->count)) n = c->count;
  const uint64_t elements = parts & VALUE ? 2 * n : n;
  bool fits;
  int rc = key_reply_expect(e, elements, 0, &fits);
  if (rc || !fits) return rc;
  rc = resp_array(e->reply, parts & RESP3_PAIR ? n : elements);
  if (rc || !n) return rc;
  if (count > 1) return reply_distinct(e, c, n, parts);
  while (rc == DW_OK && n--) {
    rc = key_count_work(e);
    if (rc == DW_OK) rc = reply_random(e, c, parts);
  }
  return rc;
}

static const char *parse_sample_options(const struct cmd *cmd, long long *count) {
  const uint8_t type = type_of(cmd);
  if (type == VALUE_SET && cmd->argc > 3) return SYNTAX_ERROR;
  if (!cmd_int(cmd, 2, count)) return NOT_AN_INTEGER;
  if (*count == LLONG_MIN)
    return "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807";
  if (cmd->argc == 3) return NULL;
  if (cmd->argc > 4 || !cmd_is(cmd, 3, type == VALUE_HASH ? "WITHVALUES" : "WITHSCORES")) return SYNTAX_ERROR;
  return llabs(*count) > LLONG_MAX / 2 ? "ERR value is out of range" : NULL;
}

static int random_fields(struct key_command *e, const struct cmd *cmd) {
  struct collection c;
  long long count = 0;
  const char *error = cmd->argc > 2 ? parse_sample_options(cmd, &count) : NULL;
  if (error) return resp_error(e->reply, "%s", error);
  const unsigned parts = cmd->argc < 4 ? FIELD : FIELD | VALUE | (e->proto == RESP3 ? RESP3_PAIR : 0);
  int rc = key_open(e, cmd_arg(cmd, 1), type_of(cmd), &c);
  if (rc == DW_OK)
    rc = cmd->argc > 2 ? reply_sample(e, &c, count, parts)
         : c.count     ? reply_random(e, &c, FIELD)
                       : resp_nil(e->reply, e->proto);
  collection_close(&c);
  return rc;
}

#define SCAN_ARGS "key cursor [MATCH pattern] [COUNT count]"

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("hdel", -3, CMD_CHANGES, PERM_WRITE, run_write_command, remove_fields, ONE_KEY, "hash", "key field [field ...]", "Deletes fields of a hash, and returns how many of them existed.", SAME),
    COMMAND("hlen", 2, CMD_READ, PERM_READ, run_read_command, count_fields, ONE_KEY, "hash", "key", "Returns the number of fields in a hash.", SAME),
    COMMAND("hexists", 3, CMD_READ, PERM_READ, run_read_command, has_fields, ONE_KEY, "hash", "key field", "Returns 1 if a hash has the field, and 0 otherwise.", "Reads the field's value."),
    COMMAND("hgetall", 2, CMD_READ, PERM_READ, run_read_command, list_all, ONE_KEY, "hash", "key", "Returns all fields of a hash with their values.", SAME),
    COMMAND("hkeys", 2, CMD_READ, PERM_READ, run_read_command, list_all, ONE_KEY, "hash", "key", "Returns all fields of a hash.", "Also reads the values."),
    COMMAND("hvals", 2, CMD_READ, PERM_READ, run_read_command, list_all, ONE_KEY, "hash", "key", "Returns all values of a hash.", SAME),
    COMMAND("hscan", -3, CMD_READ, PERM_READ, run_read_command, scan, ONE_KEY, "hash", SCAN_ARGS " [NOVALUES]", "Returns some fields of a hash with their values, and the cursor for the next call.", SAME),
    COMMAND("hrandfield", -2, CMD_READ, PERM_READ, run_read_command, random_fields, ONE_KEY, "hash", "key [count [WITHVALUES]]", "Returns random fields of a hash. A negative count allows repeats.", SAME),
    COMMAND("srem", -3, CMD_CHANGES, PERM_WRITE, run_write_command, remove_fields, ONE_KEY, "set", "key member [member ...]", "Removes members from a set, and returns how many of them existed.", SAME),
    COMMAND("scard", 2, CMD_READ, PERM_READ, run_read_command, count_fields, ONE_KEY, "set", "key", "Returns the number of members in a set.", SAME),
    COMMAND("sismember", 3, CMD_READ, PERM_READ, run_read_command, has_fields, ONE_KEY, "set", "key member", "Returns 1 if a set has the member, and 0 otherwise.", SAME),
    COMMAND("smismember", -3, CMD_READ, PERM_READ, run_read_command, has_fields, ONE_KEY, "set", "key member [member ...]", "Returns 1 or 0 for each member, depending on whether a set has it.", SAME),
    COMMAND("smembers", 2, CMD_READ, PERM_READ, run_read_command, list_all, ONE_KEY, "set", "key", "Returns all members of a set.", SAME),
    COMMAND("sscan", -3, CMD_READ, PERM_READ, run_read_command, scan, ONE_KEY, "set", SCAN_ARGS, "Returns some members of a set, and the cursor for the next call.", SAME),
    COMMAND("srandmember", -2, CMD_READ, PERM_READ, run_read_command, random_fields, ONE_KEY, "set", "key [count]", "Returns random members of a set. A negative count allows repeats.", SAME),
    COMMAND("zscan", -3, CMD_READ, PERM_READ, run_read_command, scan, ONE_KEY, "sorted-set", SCAN_ARGS " [NOSCORES]", "Returns some members of a sorted set with their scores, and the cursor for the next call.", SAME),
    COMMAND("zrandmember", -2, CMD_READ, PERM_READ, run_read_command, random_fields, ONE_KEY, "sorted-set", "key [count [WITHSCORES]]", "Returns random members of a sorted set. A negative count allows repeats.", SAME),
};
/* clang-format on */
COMMAND_LIST(map_commands, specs);
