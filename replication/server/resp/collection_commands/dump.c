/* DUMP and RESTORE, and the command with which `dabbawal load` restores the consumers of a stream. */
#include "engine/collections/encoding.h"
#include "engine/collections/stream.h"
#include "replication/server/rdb/payload.h"
#include "replication/server/rdb/writer.h"
#include "replication/server/resp/collection_commands/collection_context.h"

#define PENDING_ARGUMENT_BYTES 32u

/* ---- DUMP ------------------------------------------------------------------------------------------ */

static int check_reply_size(void *arg, struct buf *out) {
  (void)arg;
  return collection_check_size("DUMP payload", out->len, OUT_HARD);
}

/* `c` is NULL for a string. An estimate of the size is reserved first, so that a huge value fails at once. */
static int reply_payload(struct key_command *e, struct collection *c, struct slice string) {
  const size_t least = c ? (size_t)(c->bytes + c->count) : string.n;
  struct rdb_writer w = {.drain = check_reply_size};
  bool fits;
  int rc = key_reply_reserve(e, least, &fits);
  if (rc || !fits) return rc;
  rdb_write_bytes(&w, &(uint8_t){(uint8_t)(c ? rdb_type_of(c) : RDB_TYPE_STRING)}, 1);
  rc = c ? rdb_write_collection(&w, c) : rdb_write_string(&w, string);
  if (rc == DW_OK && w.is_ambiguous) {
    buf_free(&w.out);
    return resp_error(e->reply, "ERR the stream has a field or value of 16378 or 2097146 bytes, whose DUMP payload "
                                "crashes some versions of Redis and Valkey; copy it with `dabbawal export`");
  }
  if (rc == DW_OK) rc = rdb_finish_payload(&w);
  if (rc == DW_OK) rc = key_reply_reserve(e, w.out.len > least ? w.out.len - least : 0, &fits);
  if (rc == DW_OK && fits) rc = resp_bulk(e->reply, w.out.data, w.out.len);
  buf_free(&w.out);
  return rc;
}

COLLECTION_COMMAND(dump_collection, VALUE_BYTES) {
  return reply_payload(e, c, (struct slice){0});
}

static int dump(struct key_command *e, const struct cmd *cmd) {
  struct slice string;
  const int rc = key_get(e, cmd->argv[1], cmd->argl[1], &string.data, &string.n);
  if (rc == DW_WRONG_TYPE) return dump_collection(e, cmd);
  return rc == DW_NOT_FOUND ? resp_nil(e->reply, e->proto) : rc ? rc : reply_payload(e, NULL, string);
}

/* ---- RESTORE --------------------------------------------------------------------------------------- */

struct restore_options {
  bool replace, absolute;
};

/* Returns NULL, or the error to send. */
static const char *parse_options(const struct cmd *cmd, struct restore_options *o) {
  long long idle = -1, frequency = -1;
  for (size_t i = 4; i < cmd->argc; i++) {
    if (cmd_is(cmd, i, "REPLACE")) {
      o->replace = true;
    } else if (cmd_is(cmd, i, "ABSTTL")) {
      o->absolute = true;
    } else if (cmd_is(cmd, i, "IDLETIME") && i + 1 < cmd->argc && frequency < 0) {
      if (!cmd_int(cmd, ++i, &idle)) return NOT_AN_INTEGER;
      if (idle < 0) return "ERR Invalid IDLETIME value, must be >= 0";
    } else if (cmd_is(cmd, i, "FREQ") && i + 1 < cmd->argc && idle < 0) {
      if (!cmd_int(cmd, ++i, &frequency)) return NOT_AN_INTEGER;
      if (frequency < 0 || frequency > 255) return "ERR Invalid FREQ value, must be >= 0 and <= 255";
    } else {
      return SYNTAX_ERROR;
    }
  }
  return NULL;
}

static int store(struct key_command *e, struct slice key, struct collection *c, const struct buf *string) {
  if (c->deadline_ms && c->deadline_ms <= key_command_expiry_ms(e))
    return c->exists ? key_expire_now(e, key.data, key.n, c->deadline_ms) : DW_OK;
  if (c->type != VALUE_BYTES) return key_save(e, c, DID_RESTORE);
  e->first_reserved = 0; /* the value replaces a counter, and is not a new version of it */
  return key_put_modified(e, key.data, key.n, string->data, string->len, c->deadline_ms);
}

static int restore_into(struct key_command *e, const struct cmd *cmd, struct restore_options o, struct collection *c) {
  long long ttl;
  if (c->exists && !o.replace) return resp_error(e->reply, "BUSYKEY Target key name already exists.");
  if (!cmd_int(cmd, 2, &ttl)) return resp_error(e->reply, NOT_AN_INTEGER);
  if (ttl < 0) return resp_error(e->reply, "ERR Invalid TTL value, must be >= 0");
  if (!rdb_payload_is_intact(cmd_arg(cmd, 3)))
    return resp_error(e->reply, "ERR DUMP payload version or checksum are wrong");
  const uint64_t deadline_ms = (uint64_t)ttl + (ttl && !o.absolute ? key_command_now_ms(e) : 0);
  c->deadline_ms = deadline_ms < DW_MAX_DEADLINE_MS ? deadline_ms : DW_MAX_DEADLINE_MS;
  struct buf string = {0};
  int rc = rdb_read_payload(cmd_arg(cmd, 3), c, &string);
  if (rc == DW_CORRUPT || rc == DW_UNSUPPORTED)
    rc = resp_error(e->reply, "ERR %s", rc == DW_CORRUPT ? "Bad data format" : dw_last_error());
  else if (rc == DW_OK && (rc = store(e, cmd_arg(cmd, 1), c, &string)) == DW_OK)
    rc = resp_simple(e->reply, "OK");
  buf_free(&string);
  return rc;
}

static int restore(struct key_command *e, const struct cmd *cmd) {
  struct restore_options o = {0};
  const char *error = parse_options(cmd, &o);
  if (error) return resp_error(e->reply, "%s", error);
  struct collection c;
  int rc = key_replace(e, cmd_arg(cmd, 1), VALUE_BYTES, &c);
  if (rc == DW_OK) rc = restore_into(e, cmd, o, &c);
  collection_close(&c);
  return rc;
}

/* ---- DW.XRESTORE ----------------------------------------------------------------------------------- */

/* XCLAIM cannot do this. It ignores the IDs of deleted entries, which may well be pending. */
COLLECTION_COMMAND(restore_consumer, VALUE_STREAM) {
  const struct slice group = cmd_arg(cmd, 2), consumer = cmd_arg(cmd, 3);
  long long seen_ms;
  if (!cmd_int(cmd, 4, &seen_ms)) return resp_error(e->reply, NOT_AN_INTEGER);
  for (size_t i = 5; i < cmd->argc; i++)
    if (cmd->argl[i] != PENDING_ARGUMENT_BYTES) return resp_error(e->reply, SYNTAX_ERROR);
  int rc = stream_find_group(c, group, &(struct stream_group){0});
  if (rc == DW_NOT_FOUND) return resp_error(e->reply, "NOGROUP No such key or consumer group");
  if (rc == DW_OK) rc = stream_put_consumer(c, group, consumer, (uint64_t)seen_ms);
  for (size_t i = 5; rc == DW_OK && i < cmd->argc; i++) {
    const uint8_t *p = cmd->argv[i];
    rc = stream_put_pending(
        c, group, &(struct stream_pending){{get_u64(p), get_u64(p + 8)}, consumer, get_u64(p + 16), get_u64(p + 24)});
  }
  if (rc == DW_OK) rc = key_save(e, c, DID_XCLAIM);
  return rc ? rc : resp_simple(e->reply, "OK");
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dump", 2, CMD_READ | CMD_DUMPS, PERM_READ, run_read_command, dump, ONE_KEY, "generic", "key",
            "Returns a key's value as a payload for RESTORE, or nil if the key does not exist.",
            "Redis 7.0 and later can restore the payload, but its bytes differ from theirs, and it is not compressed. It may have at most 256 MiB. A hash with field TTLs needs Valkey 9. A stream with a string of 16,378 or 2,097,146 bytes is refused."),
    COMMAND("restore", -4, CMD_CHANGES, PERM_WRITE, run_write_command, restore, ONE_KEY, "generic", "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
            "Creates a key from a payload of DUMP. The TTL is in milliseconds, and 0 means none.",
            "Also accepts the payloads of Redis up to 8.10 and of Valkey up to 9.2, except module values, arrays and path hashes. The payload may have at most 64 MiB, and the value must fit in one commit. IDLETIME and FREQ are checked and then ignored."),
    COMMAND("dw.xrestore", -5, CMD_CHANGES, PERM_WRITE, run_write_command, restore_consumer, ONE_KEY, "dabbawal", "key group consumer seen-time [pending-entry ...]",
            "Creates or updates a consumer of a stream and its pending entries, for `dabbawal load`. A pending entry is four little-endian 64-bit numbers: the two parts of the ID, the delivery time and the delivery count.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(dump_commands, specs);
