/* Commands that work on keys regardless of their values: DEL, UNLINK, EXISTS, TOUCH, TYPE, RENAME, RENAMENX, COPY
 * and MOVE. */
#include "replication/server/resp/collection_commands/collection_context.h"

/* A key that is given twice counts once for DEL, but twice for EXISTS. */
static int del(struct key_command *e, const struct cmd *cmd) {
  long long count = 0;
  int rc = DW_OK;
  for (size_t i = 1; rc == DW_OK && i < cmd->argc; i++) {
    rc = key_exists(e, cmd->argv[i], cmd->argl[i]);
    if (rc == DW_OK) rc = key_delete(e, cmd->argv[i], cmd->argl[i]), count++;
    if (rc == DW_NOT_FOUND) rc = key_delete_missing(e, cmd->argv[i], cmd->argl[i]);
  }
  return rc ? rc : resp_int(e->reply, count);
}

static int exists(struct key_command *e, const struct cmd *cmd) {
  long long count = 0;
  int rc = DW_OK;
  for (size_t i = 1; rc == DW_OK && i < cmd->argc; i++) {
    rc = key_exists(e, cmd->argv[i], cmd->argl[i]);
    count += rc == DW_OK;
    if (rc == DW_NOT_FOUND) rc = DW_OK;
  }
  return rc ? rc : resp_int(e->reply, count);
}

static int type(struct key_command *e, const struct cmd *cmd) {
  int rc = key_exists(e, cmd->argv[1], cmd->argl[1]);
  return rc && rc != DW_NOT_FOUND ? rc : resp_simple(e->reply, rc ? "none" : value_type_name(e->type));
}

/* The key that a value is copied or moved to. */
struct destination {
  unsigned db;
  size_t key; /* argument index of the key */
};

static int destination_exists(struct key_command *e, const struct cmd *cmd, struct destination at) {
  const unsigned own = e->db;
  e->db = at.db;
  int rc = key_exists(e, cmd->argv[at.key], cmd->argl[at.key]);
  e->db = own;
  return rc;
}

static int copy_collection(struct key_command *e, const struct cmd *cmd, struct destination to, bool move) {
  const unsigned own = e->db;
  struct collection from, copy = {0};
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_BYTES, &from);
  e->db = to.db;
  if (rc == DW_OK && move) {
    rc = key_rename_collection(e, &from, cmd_arg(cmd, to.key), to.db == own ? DID_RENAME : DID_MOVE);
  } else if (rc == DW_OK) {
    rc = key_replace(e, cmd_arg(cmd, to.key), from.type, &copy);
    copy.deadline_ms = from.deadline_ms;
    if (rc == DW_OK) rc = collection_copy(&copy, &from);
    if (rc == DW_OK) rc = key_save(e, &copy, DID_COPY);
  }
  e->db = own;
  collection_close(&from);
  collection_close(&copy);
  return rc;
}

/* Copies the value and expiry time of the command's first key to `to`. With `move`, also deletes the source. Returns
 * DW_NOT_FOUND if the source does not exist. */
static int copy_value(struct key_command *e, const struct cmd *cmd, struct destination to, bool move) {
  const unsigned own = e->db;
  const uint8_t *val;
  size_t n;
  int rc = key_get(e, cmd->argv[1], cmd->argl[1], &val, &n);
  if (rc == DW_WRONG_TYPE) return copy_collection(e, cmd, to, move);
  e->db = to.db;
  e->first_reserved = 0; /* reservations name their counter by its key, so the copy is a new counter */
  if (rc == DW_OK) rc = key_put_modified(e, cmd->argv[to.key], cmd->argl[to.key], val, n, e->deadline_ms);
  e->db = own;
  return rc || !move ? rc : key_delete(e, cmd->argv[1], cmd->argl[1]);
}

static bool same_key(const struct cmd *cmd) {
  return cmd->argl[1] == cmd->argl[2] && memcmp(cmd->argv[1], cmd->argv[2], cmd->argl[1]) == 0;
}

static int rename_key(struct key_command *e, const struct cmd *cmd) {
  int rc = same_key(cmd) ? key_exists(e, cmd->argv[1], cmd->argl[1])
                         : copy_value(e, cmd, (struct destination){e->db, 2}, true);
  if (rc == DW_NOT_FOUND) return resp_error(e->reply, "ERR no such key");
  return rc ? rc : resp_simple(e->reply, "OK");
}

static int renamenx(struct key_command *e, const struct cmd *cmd) {
  int rc = key_exists(e, cmd->argv[1], cmd->argl[1]);
  if (rc == DW_NOT_FOUND) return resp_error(e->reply, "ERR no such key");
  if (rc == DW_OK) rc = key_exists(e, cmd->argv[2], cmd->argl[2]);
  if (rc != DW_NOT_FOUND) return rc ? rc : resp_int(e->reply, 0);
  rc = copy_value(e, cmd, (struct destination){e->db, 2}, true);
  return rc ? rc : resp_int(e->reply, 1);
}

#define SAME_KEY_ERROR "ERR source and destination objects are the same"

static int copy(struct key_command *e, const struct cmd *cmd) {
  struct destination to = {e->db, 2};
  const char *error = NULL;
  bool replace = false;
  for (size_t i = 3; i < cmd->argc && !error; i++) {
    if (cmd_is(cmd, i, "REPLACE"))
      replace = true;
    else if (cmd_is(cmd, i, "DB") && i + 1 < cmd->argc)
      error = cmd_database(cmd, ++i, &to.db);
    else
      error = "ERR syntax error";
  }
  if (error || (to.db == e->db && same_key(cmd))) return resp_error(e->reply, "%s", error ? error : SAME_KEY_ERROR);
  int rc = replace ? DW_NOT_FOUND : destination_exists(e, cmd, to);
  if (rc != DW_NOT_FOUND) return rc ? rc : resp_int(e->reply, 0);
  rc = copy_value(e, cmd, to, false);
  return rc && rc != DW_NOT_FOUND ? rc : resp_int(e->reply, rc == DW_OK);
}

static int move_key(struct key_command *e, const struct cmd *cmd) {
  struct destination to = {.key = 1};
  const char *error = cmd_database(cmd, 2, &to.db);
  if (error || to.db == e->db) return resp_error(e->reply, "%s", error ? error : SAME_KEY_ERROR);
  int rc = destination_exists(e, cmd, to);
  if (rc != DW_NOT_FOUND) return rc ? rc : resp_int(e->reply, 0);
  rc = copy_value(e, cmd, to, true);
  return rc && rc != DW_NOT_FOUND ? rc : resp_int(e->reply, rc == DW_OK);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("del", -2, CMD_WRITES, PERM_WRITE, run_write_command, del, ALL_KEYS, "generic", "key [key ...]", "Deletes the given keys in one commit and returns how many of them existed.", SAME),
    COMMAND("unlink", -2, CMD_WRITES, PERM_WRITE, run_write_command, del, ALL_KEYS, "generic", "key [key ...]", "Deletes the given keys. An alias of DEL.", SAME),
    COMMAND("exists", -2, CMD_READ, PERM_READ, cmd_exists, exists, ALL_KEYS, "generic", "key [key ...]", "Returns how many of the given keys exist.", SAME),
    COMMAND("touch", -2, CMD_READ, PERM_READ, cmd_exists, exists, ALL_KEYS, "generic", "key [key ...]", "Returns how many of the given keys exist. An alias of EXISTS.", SAME),
    COMMAND("type", 2, CMD_READ, PERM_READ, run_read_command, type, ONE_KEY, "generic", "key", "Returns the type of a key: `string`, `hash`, `list`, `set`, `zset` or `stream`, or `none` if the key does not exist.", SAME),
    COMMAND("rename", 3, CMD_WRITES, READ_AND_WRITE | TARGET_WRITTEN, run_write_command, rename_key, TWO_KEYS, "generic", "key newkey", "Renames a key. An existing key with the new name is overwritten.", "Writes the whole value of a string to the WAL again. Renaming a collection takes constant time."),
    COMMAND("renamenx", 3, CMD_WRITES, READ_AND_WRITE | TARGET_WRITTEN, run_write_command, renamenx, TWO_KEYS, "generic", "key newkey", "Renames a key, unless a key with the new name exists.", SAME),
    COMMAND("copy", -3, CMD_WRITES, READ_AND_WRITE | SOURCE_READ | TARGET_WRITTEN, run_write_command, copy, TWO_KEYS, "generic", "source destination [DB destination-db] [REPLACE]",
            "Copies a key's value and expiry time to another key. An existing destination is overwritten only with REPLACE.", SAME),
    COMMAND("move", 3, CMD_WRITES | CMD_FORMAT_2, READ_AND_WRITE, run_write_command, move_key, ONE_KEY, "generic", "key db", "Moves a key to another database, unless the key already exists there.", SAME),
};
/* clang-format on */
COMMAND_LIST(key_commands, specs);
