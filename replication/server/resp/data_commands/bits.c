/* Commands that treat a string as an array of bits: SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP and BITFIELD. Bit 0 is the
 * most significant bit of the first byte. Bits after the end of a string are 0. */
#include <stdlib.h>

#include "replication/server/resp/exec/command_context.h"
#include "wal/base/status.h"

#define OFFSET_LIMIT (1ll << 32) /* as in Redis; a write is also limited by DW_MAX_VALUE_BYTES */
#define BAD_OFFSET "ERR bit offset is not an integer or out of range"
#define TOO_LONG "ERR string exceeds maximum allowed size (proto-max-bulk-len)"

struct bytes {
  const uint8_t *data;
  size_t n;
};

/* Like key_get, but a missing key gives DW_OK and no bytes. */
static int read_bytes(struct key_command *e, const struct cmd *cmd, size_t key, struct bytes *value) {
  const int rc = key_get(e, cmd->argv[key], cmd->argl[key], &value->data, &value->n);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static unsigned mask_of(uint64_t offset) {
  return 0x80u >> offset % 8;
}

static bool bit_at(struct bytes value, uint64_t offset) {
  return offset / 8 < value.n && value.data[offset / 8] & mask_of(offset);
}

/* With a field width other than 0, "#n" means n times that width. */
static bool parse_offset(const struct cmd *cmd, size_t i, unsigned width, uint64_t *offset) {
  const bool in_fields = width && cmd->argl[i] && cmd->argv[i][0] == '#';
  long long n;
  if (!whole_number(cmd->argv[i] + in_fields, cmd->argl[i] - in_fields, &n) || n < 0 || n >= OFFSET_LIMIT) return false;
  *offset = (uint64_t)n * (in_fields ? width : 1);
  return *offset < OFFSET_LIMIT;
}

/* ---- single bits ----------------------------------------------------------------------------------- */

static int setbit(struct key_command *e, const struct cmd *cmd) {
  struct bytes old;
  uint64_t offset;
  long long on;
  if (!parse_offset(cmd, 2, 0, &offset)) return resp_error(e->reply, BAD_OFFSET);
  if (!cmd_int(cmd, 3, &on) || on < 0 || on > 1)
    return resp_error(e->reply, "ERR bit is not an integer or out of range");
  int rc = read_bytes(e, cmd, 1, &old);
  if (rc) return rc;
  const size_t at = offset / 8;
  if (at >= DW_MAX_VALUE_BYTES) return resp_error(e->reply, TOO_LONG);
  const bool was_on = bit_at(old, offset);
  const uint8_t byte = (uint8_t)((at < old.n ? old.data[at] : 0) ^ (was_on == on ? 0 : mask_of(offset)));
  if (at >= old.n || was_on != on) rc = key_put_part(e, cmd->argv[1], cmd->argl[1], old.n, at, &byte, 1);
  return rc ? rc : resp_int(e->reply, was_on);
}

static int getbit(struct key_command *e, const struct cmd *cmd) {
  struct bytes byte;
  uint64_t offset;
  if (!parse_offset(cmd, 2, 0, &offset)) return resp_error(e->reply, BAD_OFFSET);
  const long long at = (long long)(offset / 8);
  const int rc = key_get_range(e, cmd->argv[1], cmd->argl[1], at, at, &byte.data, &byte.n);
  return rc && rc != DW_NOT_FOUND ? rc : resp_int(e->reply, bit_at(byte, offset % 8));
}

/* ---- ranges ---------------------------------------------------------------------------------------- */

/* The bits from `from` up to, but not including, `to`. */
struct bit_range {
  uint64_t from, to;
};

/* Parses the optional BYTE or BIT at argument i. Returns the bits in that unit, or 0 if it is invalid. */
static unsigned parse_unit(const struct cmd *cmd, size_t i) {
  return i >= cmd->argc || cmd_is(cmd, i, "BYTE") ? 8 : cmd_is(cmd, i, "BIT");
}

static struct bit_range range_of(size_t bytes, long long start, long long end, unsigned unit) {
  const long long units = (long long)(8 * bytes / unit);
  if (start < 0) start = start + units < 0 ? 0 : start + units;
  if (end < 0) end = end + units < 0 ? 0 : end + units;
  if (end >= units) end = units - 1;
  return start > end ? (struct bit_range){0, 0}
                     : (struct bit_range){(uint64_t)start * unit, (uint64_t)(end + 1) * unit};
}

/* Returns true, and reads the word, if the range begins with 64 aligned bits. */
static bool first_word(struct bytes value, struct bit_range range, uint64_t *word) {
  if (range.from % 8 || range.to - range.from < 64) return false;
  memcpy(word, value.data + range.from / 8, sizeof *word);
  return true;
}

static int bitcount(struct key_command *e, const struct cmd *cmd) {
  struct bytes value;
  long long start = 0, end = -1, count = 0;
  if (cmd->argc > 5) return resp_error(e->reply, SYNTAX_ERROR);
  if (cmd->argc > 2 && !cmd_int(cmd, 2, &start)) return resp_error(e->reply, NOT_AN_INTEGER);
  const unsigned unit = parse_unit(cmd, 4);
  if (!unit) return resp_error(e->reply, SYNTAX_ERROR);
  if (cmd->argc > 3 && !cmd_int(cmd, 3, &end)) return resp_error(e->reply, NOT_AN_INTEGER);
  const int rc = read_bytes(e, cmd, 1, &value);
  if (rc || (start < 0 && end < start)) return rc ? rc : resp_int(e->reply, 0);
  for (struct bit_range range = range_of(value.n, start, end, unit); range.from < range.to;) {
    uint64_t word;
    const bool whole = first_word(value, range, &word);
    count += whole ? __builtin_popcountll(word) : bit_at(value, range.from);
    range.from += whole ? 64 : 1;
  }
  return resp_int(e->reply, count);
}

static int bitpos(struct key_command *e, const struct cmd *cmd) {
  struct bytes value;
  long long bit, start = 0, end = -1;
  if (!cmd_int(cmd, 2, &bit)) return resp_error(e->reply, NOT_AN_INTEGER);
  if (bit != 0 && bit != 1) return resp_error(e->reply, "ERR The bit argument must be 1 or 0.");
  if (cmd->argc > 6) return resp_error(e->reply, SYNTAX_ERROR);
  if (cmd->argc > 3 && !cmd_int(cmd, 3, &start)) return resp_error(e->reply, NOT_AN_INTEGER);
  const unsigned unit = parse_unit(cmd, 5);
  const bool has_end = cmd->argc > 4;
  if (!unit) return resp_error(e->reply, SYNTAX_ERROR);
  if (has_end && !cmd_int(cmd, 4, &end)) return resp_error(e->reply, NOT_AN_INTEGER);
  const int rc = key_get(e, cmd->argv[1], cmd->argl[1], &value.data, &value.n);
  if (rc) return rc == DW_NOT_FOUND ? resp_int(e->reply, -bit) : rc;
  struct bit_range range = range_of(value.n, start, end, unit);
  while (range.from < range.to && bit_at(value, range.from) != bit) {
    uint64_t word;
    range.from += first_word(value, range, &word) && word == (bit ? 0 : UINT64_MAX) ? 64 : 1;
  }
  const bool after_end = !bit && !has_end && range.to; /* the first bit after the string is 0 */
  return resp_int(e->reply, range.from < range.to || after_end ? (long long)range.from : -1);
}

/* ---- BITOP ----------------------------------------------------------------------------------------- */

enum bit_operation { BIT_AND, BIT_OR, BIT_XOR, BIT_NOT };

/* The shorter of the two counts as padded with zeros. */
static int combine(struct buf *result, struct bytes source, enum bit_operation operation) {
  if (source.n > result->len) {
    const int rc = buf_reserve(result, source.n - result->len);
    if (rc) return rc;
    memset(result->data + result->len, 0, source.n - result->len);
    result->len = source.n;
  }
  uint8_t *out = result->data;
  for (size_t i = 0; operation == BIT_AND && i < source.n; i++) out[i] &= source.data[i];
  for (size_t i = 0; operation == BIT_OR && i < source.n; i++) out[i] |= source.data[i];
  for (size_t i = 0; operation == BIT_XOR && i < source.n; i++) out[i] ^= source.data[i];
  for (size_t i = 0; operation == BIT_NOT && i < source.n; i++) out[i] = (uint8_t)~source.data[i];
  if (operation == BIT_AND && source.n < result->len) memset(out + source.n, 0, result->len - source.n);
  return DW_OK;
}

/* An empty result deletes the key. */
static int store_result(struct key_command *e, const uint8_t *key, size_t klen, const struct buf *result) {
  e->first_reserved = 0; /* the result is a new value, not a modified source */
  if (result->len) return key_put_modified(e, key, klen, result->data, result->len, 0);
  const int rc = key_exists(e, key, klen);
  return rc == DW_OK ? key_delete(e, key, klen) : rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int bitop(struct key_command *e, const struct cmd *cmd) {
  static const char *const names[] = {"AND", "OR", "XOR", "NOT"};
  enum bit_operation operation = BIT_AND;
  while (operation < BIT_NOT && !cmd_is(cmd, 1, names[operation])) operation++;
  if (!cmd_is(cmd, 1, names[operation])) return resp_error(e->reply, SYNTAX_ERROR);
  if (operation == BIT_NOT && cmd->argc != 4)
    return resp_error(e->reply, "ERR BITOP NOT must be called with a single source key.");
  struct buf result = {0};
  int rc = DW_OK;
  for (size_t i = 3; rc == DW_OK && i < cmd->argc; i++) {
    struct bytes source;
    rc = read_bytes(e, cmd, i, &source);
    if (rc == DW_OK) rc = combine(&result, source, i == 3 && operation == BIT_AND ? BIT_OR : operation);
  }
  if (rc == DW_OK) rc = store_result(e, cmd->argv[2], cmd->argl[2], &result);
  if (rc == DW_OK) rc = resp_int(e->reply, (long long)result.len);
  buf_free(&result);
  return rc;
}

/* ---- BITFIELD -------------------------------------------------------------------------------------- */

struct field_operation {
  enum { FIELD_GET, FIELD_SET, FIELD_INCRBY, FIELD_OVERFLOW } kind;
  enum { OVERFLOW_WRAP, OVERFLOW_SAT, OVERFLOW_FAIL } overflow; /* stays in effect for the following operations */
  bool is_signed;
  unsigned width;
  uint64_t offset;
  long long number;
};

static bool parse_field_type(const struct cmd *cmd, size_t i, struct field_operation *o) {
  long long width;
  if (!cmd->argl[i] || !whole_number(cmd->argv[i] + 1, cmd->argl[i] - 1, &width)) return false;
  o->is_signed = cmd->argv[i][0] == 'i';
  o->width = (unsigned)width;
  return (o->is_signed || cmd->argv[i][0] == 'u') && width >= 1 && width <= 63 + o->is_signed;
}

/* Parses the operation at argument *at and advances past it. Returns NULL, or the error to send. */
static const char *parse_operation(const struct cmd *cmd, size_t *at, struct field_operation *o) {
  const size_t i = *at;
  o->kind = cmd_is(cmd, i, "GET")      ? FIELD_GET
            : cmd_is(cmd, i, "SET")    ? FIELD_SET
            : cmd_is(cmd, i, "INCRBY") ? FIELD_INCRBY
                                       : FIELD_OVERFLOW;
  *at += o->kind == FIELD_OVERFLOW ? 2 : o->kind == FIELD_GET ? 3 : 4;
  if (*at > cmd->argc || (o->kind == FIELD_OVERFLOW && !cmd_is(cmd, i, "OVERFLOW"))) return SYNTAX_ERROR;
  if (o->kind == FIELD_OVERFLOW) {
    o->overflow = cmd_is(cmd, i + 1, "SAT") ? OVERFLOW_SAT : cmd_is(cmd, i + 1, "FAIL") ? OVERFLOW_FAIL : OVERFLOW_WRAP;
    return o->overflow || cmd_is(cmd, i + 1, "WRAP") ? NULL : "ERR Invalid OVERFLOW type specified";
  }
  if (!parse_field_type(cmd, i + 1, o))
    return "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
  if (!parse_offset(cmd, i + 2, o->width, &o->offset)) return BAD_OFFSET;
  return o->kind == FIELD_GET || cmd_int(cmd, i + 3, &o->number) ? NULL : NOT_AN_INTEGER;
}

static long long field_get(struct bytes value, const struct field_operation *o) {
  uint64_t bits = o->is_signed && bit_at(value, o->offset) ? UINT64_MAX : 0;
  for (unsigned i = 0; i < o->width; i++) bits = bits << 1 | bit_at(value, o->offset + i);
  return (long long)bits;
}

static void field_put(uint8_t *data, const struct field_operation *o, long long number) {
  for (uint64_t bits = (uint64_t)number, at = o->offset + o->width; at-- > o->offset; bits >>= 1)
    data[at / 8] = (uint8_t)((data[at / 8] & ~mask_of(at)) | (bits & 1 ? mask_of(at) : 0));
}

/* Computes the number to store. Returns false if it does not fit and the overflow mode is FAIL. */
static bool field_result(const struct field_operation *o, long long old, long long *result) {
  const long long max = (long long)(UINT64_MAX >> (64 - o->width) % 64 >> o->is_signed),
                  min = o->is_signed ? -max - 1 : 0;
  const bool wrapped = __builtin_add_overflow(o->kind == FIELD_SET ? 0 : old, o->number, result);
  if (!wrapped && *result >= min && *result <= max) return true;
  /* Redis reads the number of an unsigned SET as unsigned, so a negative one is too large. */
  const bool too_large = o->number > 0 || (o->kind == FIELD_SET && !o->is_signed);
  if (o->overflow == OVERFLOW_SAT) *result = too_large ? max : min;
  return o->overflow != OVERFLOW_FAIL;
}

/* Runs valid operations and appends their replies. `writable` is value.data, or NULL if all of them are GETs. */
static int run_operations(struct key_command *e, const struct cmd *cmd, struct bytes value, uint8_t *writable) {
  struct field_operation o = {0};
  int rc = DW_OK;
  for (size_t at = 2; rc == DW_OK && at < cmd->argc && !parse_operation(cmd, &at, &o);) {
    if (o.kind == FIELD_OVERFLOW) continue;
    const long long old = field_get(value, &o);
    long long result;
    if (o.kind == FIELD_GET || !writable) {
      rc = resp_int(e->reply, old);
    } else if (field_result(&o, old, &result)) {
      field_put(writable, &o, result);
      rc = resp_int(e->reply, o.kind == FIELD_SET ? old : field_get(value, &o));
    } else {
      rc = resp_nil(e->reply, e->proto);
    }
  }
  return rc;
}

/* Runs the operations on a copy of the value that has at least `n` bytes, and stores the copy if it differs. */
static int change_fields(struct key_command *e, const struct cmd *cmd, struct bytes old, size_t n) {
  if (n < old.n) n = old.n;
  uint8_t *copy = calloc(n, 1);
  if (!copy) return dw_fail_nomem(n);
  if (old.n) memcpy(copy, old.data, old.n);
  int rc = run_operations(e, cmd, (struct bytes){copy, n}, copy);
  if (rc == DW_OK && (n > old.n || memcmp(copy, old.data, n) != 0))
    rc = key_put_modified(e, cmd->argv[1], cmd->argl[1], copy, n, e->deadline_ms);
  free(copy);
  return rc;
}

static int bitfield(struct key_command *e, const struct cmd *cmd) {
  struct field_operation o = {0};
  struct bytes value;
  size_t replies = 0, written_end = 0;
  bool increments = false;
  for (size_t at = 2; at < cmd->argc; replies += o.kind != FIELD_OVERFLOW) {
    const char *error = parse_operation(cmd, &at, &o);
    if (error) return resp_error(e->reply, "%s", error);
    const size_t end = o.kind == FIELD_SET || o.kind == FIELD_INCRBY ? (o.offset + o.width + 7) / 8 : 0;
    if (end > written_end) written_end = end;
    increments |= o.kind == FIELD_INCRBY;
  }
  if (written_end && cmd_is(cmd, 0, "bitfield_ro"))
    return resp_error(e->reply, "ERR BITFIELD_RO only supports the GET subcommand");
  int rc = read_bytes(e, cmd, 1, &value);
  if (rc == DW_OK && written_end > DW_MAX_VALUE_BYTES) return resp_error(e->reply, TOO_LONG);
  if (rc == DW_OK && increments)
    rc = key_check_increment(e, cmd->argv[1], cmd->argl[1], true); /* no rule adds these up */
  if (rc == DW_OK) rc = resp_array(e->reply, replies);
  if (rc) return rc;
  return written_end ? change_fields(e, cmd, value, written_end) : run_operations(e, cmd, value, NULL);
}

#define READS_ALL "Reads the whole value from disk if it is not cached."

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("setbit", 4, CMD_WRITES, READ_AND_WRITE, run_mergeable_write, setbit, ONE_KEY, "bitmap", "key offset value", "Sets one bit of a string to 0 or 1, and returns the previous bit.", "The offset must be below 2^29. Writes the whole value to the WAL again, as SETRANGE does."),
    COMMAND("getbit", 3, CMD_READ, PERM_READ, run_read_command, getbit, ONE_KEY, "bitmap", "key offset", "Returns one bit of a string.", READS_ALL),
    COMMAND("bitcount", -2, CMD_READ, PERM_READ, run_read_command, bitcount, ONE_KEY, "bitmap", "key [start [end [BYTE | BIT]]]", "Returns how many bits of a string, or of a part of it, are 1.", READS_ALL),
    COMMAND("bitpos", -3, CMD_READ, PERM_READ, run_read_command, bitpos, ONE_KEY, "bitmap", "key bit [start [end [BYTE | BIT]]]", "Returns the offset of the first bit of a string that has the given value.", READS_ALL),
    COMMAND("bitop", -4, CMD_WRITES, READ_AND_WRITE | STORES_RESULT, run_write_command, bitop, KEYS_FROM_SECOND, "bitmap", "operation destkey key [key ...]", "Combines strings with AND, OR or XOR, or inverts one with NOT. Stores the result and returns its length.", SAME),
    COMMAND("bitfield", -2, CMD_WRITES, READ_AND_WRITE, run_write_command, bitfield, ONE_KEY, "bitmap", "key [GET encoding offset | SET encoding offset value | INCRBY encoding offset increment | OVERFLOW mode ...]", "Reads, sets and increments integers of any width inside a string. The overflow mode is WRAP, SAT or FAIL.", "Can write only below offset 2^29, and writes the whole value to the WAL again. Needs the write permission even if it only reads."),
    COMMAND("bitfield_ro", -2, CMD_READ, PERM_READ, run_read_command, bitfield, ONE_KEY, "bitmap", "key [GET encoding offset ...]", "Reads integers of any width inside a string.", READS_ALL),
};
/* clang-format on */
COMMAND_LIST(bit_commands, specs);
