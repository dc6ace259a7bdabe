/* PFADD, PFCOUNT and PFMERGE. */
#include "engine/collections/encoding.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "replication/server/resp/data_commands/hyperloglog.h"
#include "replication/server/resp/exec/command_context.h"

/* A key's value. A missing key counts as an empty HyperLogLog. */
struct sketch {
  struct slice string; /* valid until the next read or write */
  size_t stored_bytes; /* 0: the key does not exist */
  const char *error;   /* the reply, if the string is not a valid HyperLogLog */
};

static int read_sketch(struct key_command *e, struct slice key, struct sketch *s) {
  static const char *const errors[] = {[HLL_OTHER_STRING] = "WRONGTYPE Key is not a valid HyperLogLog string value.",
                                       [HLL_CORRUPT] = "INVALIDOBJ Corrupted HLL object detected"};
  *s = (struct sketch){hll_empty(), 0, NULL};
  struct slice stored;
  const int rc = key_get(e, key.data, key.n, &stored.data, &stored.n);
  if (rc == DW_OK) *s = (struct sketch){stored, stored.n, errors[hll_check(stored)]};
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Replaces the sketch that was read last. key_put_part lets a transaction change one copy of the value many times. */
static int store(struct key_command *e, struct slice key, const struct sketch *old, const struct buf *string) {
  if (string->len < old->stored_bytes)
    return key_put_modified(e, key.data, key.n, string->data, string->len, e->deadline_ms);
  return key_put_part(e, key.data, key.n, old->stored_bytes, 0, string->data, string->len);
}

/* No merge rule unites two sketches, so linked clusters would lose each other's elements. */
static int check_unlinked(struct key_command *e, struct slice key) {
  return key_check_increment(e, key.data, key.n, true);
}

static int pfadd(struct key_command *e, const struct cmd *cmd) {
  const struct slice key = cmd_arg(cmd, 1);
  struct sketch old;
  struct buf string = {0};
  int rc = check_unlinked(e, key);
  if (rc || (rc = read_sketch(e, key, &old))) return rc;
  if (old.error) return resp_error(e->reply, "%s", old.error);
  bool changed = !old.stored_bytes;
  rc = buf_append(&string, old.string.data, old.string.n);
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i++)
    if ((rc = key_count_work(e)) == DW_OK) rc = hll_raise(&string, hll_register_of(cmd_arg(cmd, i)), &changed);
  if (rc == DW_OK && changed) {
    hll_forget_count(&string);
    rc = store(e, key, &old, &string);
  }
  buf_free(&string);
  return rc ? rc : resp_int(e->reply, changed);
}

/* The union of the command's keys. */
struct united {
  struct hll_registers registers;
  bool has_dense;
  const char *error;
};

static int unite_keys(struct key_command *e, const struct cmd *cmd, struct united *u) {
  for (size_t i = 1; i < cmd->argc; i++) {
    struct sketch s;
    int rc = key_count_work(e);
    if (rc || (rc = read_sketch(e, cmd_arg(cmd, i), &s)) || (u->error = s.error)) return rc;
    hll_unite(&u->registers, s.string);
    u->has_dense |= hll_is_dense(s.string);
  }
  return DW_OK;
}

static int pfmerge(struct key_command *e, const struct cmd *cmd) {
  const struct slice key = cmd_arg(cmd, 1);
  struct united u = {0};
  struct sketch old;
  struct buf string = {0};
  int rc = check_unlinked(e, key);
  if (rc || (rc = unite_keys(e, cmd, &u))) return rc;
  if (u.error) return resp_error(e->reply, "%s", u.error);
  rc = read_sketch(e, key, &old);
  if (rc == DW_OK) rc = buf_append(&string, old.string.data, old.string.n);
  if (rc == DW_OK && u.has_dense) rc = hll_make_dense(&string);
  for (unsigned i = 0; rc == DW_OK && i < HLL_REGISTERS; i++) {
    const struct hll_register r = {i, u.registers.values[i]};
    if (r.value && !u.has_dense) rc = key_count_work(e);
    if (r.value && rc == DW_OK) rc = hll_raise(&string, r, &(bool){false});
  }
  if (rc == DW_OK) {
    hll_forget_count(&string);
    rc = store(e, key, &old, &string);
  }
  buf_free(&string);
  return rc ? rc : resp_simple(e->reply, "OK");
}

/* PFCOUNT is a read, so that followers can serve it. It caches its result only in a transaction that writes anyway.
 * Replaying Redis's replication stream in such transactions therefore gives the bytes that Redis has. */
static int cache_count(struct key_command *e, struct slice key, const struct sketch *old, uint64_t count) {
  struct buf string = {0};
  int rc = e->log ? DW_OK : check_unlinked(e, key); /* moves the job to log order if any key may be linked */
  if (rc || (rc = buf_append(&string, old->string.data, old->string.n))) return rc;
  hll_cache_count(&string, count);
  rc = store(e, key, old, &string);
  buf_free(&string);
  return rc;
}

static int count_one_key(struct key_command *e, struct slice key) {
  struct sketch s;
  uint64_t count;
  int rc = read_sketch(e, key, &s);
  if (rc || s.error) return rc ? rc : resp_error(e->reply, "%s", s.error);
  if (!hll_cached_count(s.string, &count)) {
    struct hll_registers registers = {0};
    hll_unite(&registers, s.string);
    count = hll_estimate(&registers);
    if (key_read_may_write(e, key)) rc = cache_count(e, key, &s, count);
  }
  return rc ? rc : resp_int(e->reply, (long long)count);
}

static int pfcount(struct key_command *e, const struct cmd *cmd) {
  if (cmd->argc == 2) return count_one_key(e, cmd_arg(cmd, 1));
  struct united u = {0};
  const int rc = unite_keys(e, cmd, &u);
  if (rc || u.error) return rc ? rc : resp_error(e->reply, "%s", u.error);
  return resp_int(e->reply, (long long)hll_estimate(&u.registers));
}

#define GROUP "hyperloglog"
#define NEEDS_HOME "On a linked prefix, it needs the merge rule `home`."
/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("pfadd", -2, CMD_WRITES, PERM_WRITE, run_mergeable_write, pfadd, ONE_KEY, GROUP, "key [element ...]", "Adds elements to a HyperLogLog, and returns 1 if it has changed.", "Each change writes the whole value of up to 12 KiB to the WAL. " NEEDS_HOME),
    COMMAND("pfcount", -2, CMD_READ, PERM_READ, run_read_command, pfcount, ALL_KEYS, GROUP, "key [key ...]", "Estimates the number of distinct elements in one HyperLogLog, or in the union of several.", "Caches its result in the value only inside a transaction that also writes."),
    COMMAND("pfmerge", -2, CMD_WRITES, READ_AND_WRITE | STORES_RESULT, run_write_command, pfmerge, ALL_KEYS, GROUP, "destkey [sourcekey ...]", "Adds the elements of other HyperLogLogs to the first one.", NEEDS_HOME),
};
/* clang-format on */
COMMAND_LIST(hyperloglog_commands, specs);
