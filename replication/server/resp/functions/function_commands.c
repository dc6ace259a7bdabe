/* FCALL, FCALL_RO and FUNCTION (docs/guides/scripts.md). function_changes.c has the subcommands that write. */
#include <ctype.h>

#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/commands/script.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/large_command.h"
#include "replication/server/resp/functions/function_changes.h"
#include "replication/server/resp/functions/library_store.h"
#include "replication/server/resp/protocol/glob.h"
#include "replication/server/resp/protocol/map_entries.h"
#include "replication/server/resp/server_state.h"

#define PATTERN_MAX_BYTES 256u
#define LISTED_BYTES 256u /* the most that FUNCTION LIST adds to the text of a library or function */

/* ---- FCALL ----------------------------------------------------------------------------------------- */

static int call_function(struct key_command *e, const struct cmd *cmd, bool read_only) {
  const struct function *f =
      library_set_find_function(e->job->libraries.current, (struct slice){cmd->argv[1], cmd->argl[1]});
  long long keys;
  e->job->was_refused |= !f;
  if (!f) return resp_error(e->reply, "ERR Function not found");
  const struct slice body = library_body(f->library->code);
  struct script_run r = {.task = {.kind = VM_CALL_FUNCTION,
                                  .body = body.data,
                                  .body_n = body.n,
                                  .function = (const char *)f->name.data,
                                  .function_n = f->name.n},
                         .read_only = f->flags & SCRIPT_NO_WRITES,
                         .cmd = cmd};
  memcpy(r.task.sha, f->library->sha, SHA_DIGITS);
  const char *error =
      cmd_int(cmd, 2, &keys) ? script_set_arguments(&r.task, cmd, keys) : "ERR Bad number of keys provided";
  if (!error && read_only && !r.read_only) error = "ERR " WRITE_FLAG_IN_RO_COMMAND;
  return error ? resp_error(e->reply, "%s", error) : script_run_in_job(e, &r);
}

static int fcall(struct key_command *e, const struct cmd *cmd) {
  return call_function(e, cmd, false);
}

static int fcall_ro(struct key_command *e, const struct cmd *cmd) {
  return call_function(e, cmd, true);
}

/* ---- FUNCTION -------------------------------------------------------------------------------------- */

static void list_function(struct buf *out, enum resp_proto proto, const struct function *f) {
  size_t flags = 0;
  resp_map(out, proto, 3);
  map_add_bytes(out, "name", (dw_bytes){f->name.data, f->name.n});
  resp_bulk_str(out, "description");
  if (f->description.data)
    resp_bulk(out, f->description.data, f->description.n);
  else
    resp_nil(out, proto);
  resp_bulk_str(out, "flags");
  for (size_t i = 0; script_flag_names[i]; i++) flags += f->flags >> i & 1;
  resp_set(out, proto, flags);
  for (size_t i = 0; script_flag_names[i]; i++)
    if (f->flags >> i & 1) resp_simple(out, script_flag_names[i]);
}

static int list_library(struct key_command *e, const struct library *l, bool with_code) {
  struct buf *out = e->reply;
  bool fits;
  const size_t bytes = l->record_n - (with_code ? 0 : l->code.n) + (l->function_count + 1) * LISTED_BYTES;
  const int rc = key_reply_reserve(e, bytes, &fits);
  if (rc || !fits) return rc;
  resp_map(out, e->proto, 3u + with_code);
  map_add_bytes(out, "library_name", (dw_bytes){l->name.data, l->name.n});
  map_add_text(out, "engine", "LUA");
  resp_bulk_str(out, "functions");
  resp_array(out, l->function_count);
  struct function f;
  for (struct slice rest = l->functions; function_next(&rest, &f);) list_function(out, e->proto, &f);
  if (with_code) map_add_bytes(out, "library_code", (dw_bytes){l->code.data, l->code.n});
  return DW_OK;
}

/* The pattern ignores case. *folded is scratch memory. */
static int match_name(const struct library *l, struct slice pattern, struct buf *folded, bool *matches) {
  folded->len = 0;
  const int rc = buf_reserve(folded, pattern.n + l->name.n + 1);
  if (rc) return rc;
  for (size_t i = 0; i < pattern.n + l->name.n; i++)
    folded->data[i] = (uint8_t)tolower(i < pattern.n ? pattern.data[i] : l->name.data[i - pattern.n]);
  *matches = resp_glob(folded->data, pattern.n, folded->data + pattern.n, l->name.n);
  return DW_OK;
}

static int list_matching(struct key_command *e, struct slice pattern, bool with_code) {
  const struct library_set *set = e->job->libraries.current;
  struct buf folded = {0};
  size_t count = 0;
  bool matches = false;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < set->count; i++) {
    rc = match_name(set->libraries[i], pattern, &folded, &matches);
    count += matches;
  }
  if (rc == DW_OK) rc = resp_array(e->reply, count);
  for (size_t i = 0; rc == DW_OK && i < set->count; i++) {
    rc = match_name(set->libraries[i], pattern, &folded, &matches);
    if (rc == DW_OK && matches) rc = list_library(e, set->libraries[i], with_code);
  }
  buf_free(&folded);
  return rc;
}

static int list(struct key_command *e, const struct cmd *cmd) {
  size_t pattern = 0;
  bool with_code = false;
  for (size_t i = 2; i < cmd->argc; i++) {
    if (!with_code && cmd_is(cmd, i, "withcode"))
      with_code = true;
    else if (pattern || !cmd_is(cmd, i, "libraryname"))
      return resp_error(e->reply, "ERR Unknown argument %.*s", QUOTED_ARG(cmd, i));
    else if ((pattern = ++i) == cmd->argc)
      return resp_error(e->reply, "ERR library name argument was not given");
  }
  if (!pattern) return list_matching(e, (struct slice){(const uint8_t *)"*", 1}, with_code);
  if (cmd->argl[pattern] > PATTERN_MAX_BYTES)
    return resp_error(e->reply, "ERR the pattern is too long: the limit is %u bytes", PATTERN_MAX_BYTES);
  return list_matching(e, (struct slice){cmd->argv[pattern], cmd->argl[pattern]}, with_code);
}

static int dump(struct key_command *e) {
  struct buf payload;
  int rc = library_payload_write(e->job->libraries.current, &payload);
  rc = key_reply_value(e, rc, payload.data, payload.len);
  buf_free(&payload);
  return rc;
}

static int stats(struct key_command *e) {
  const struct library_set *set = e->job->libraries.current;
  const struct user_record *user = user_is(e->job->user);
  resp_map(e->reply, e->proto, 2);
  resp_bulk_str(e->reply, "running_script");
  scripts_describe_function(e->job->scripts, e->reply, e->proto, !user || user_may_every_key(user, PERM_READ));
  resp_bulk_str(e->reply, "engines");
  resp_map(e->reply, e->proto, 1);
  resp_bulk_str(e->reply, "LUA");
  resp_map(e->reply, e->proto, 2);
  map_add_number(e->reply, "libraries_count", set->count);
  map_add_number(e->reply, "functions_count", set->function_count);
  return DW_OK;
}

static int function(struct key_command *e, const struct cmd *cmd) {
  if (cmd_is(cmd, 1, "list")) return list(e, cmd);
  if (cmd_is(cmd, 1, "dump")) return dump(e);
  return cmd_is(cmd, 1, "stats") ? stats(e) : function_change(e, cmd);
}

static enum handled function_kill(struct conn *c, const struct cmd *cmd) {
  return scripts_kill(c->s->scripts, true) ? reply_ok(c, cmd) : conn_error(c, NOT_BUSY);
}

/* A function runs with the permissions of its caller. So only a user who already has all access may supply its code. */
#define CHANGES (USES_LIBRARIES | PERM_ADMIN | READ_AND_WRITE | EVERY_KEY | RECORDS_ITSELF)
#define WORDS "function numkeys [key [key ...]] [arg [arg ...]]"
/* clang-format off */
static const struct subcommand function_subs[] = {
    {"load", -3, CHANGES, run_write_command, "[REPLACE] <code>", "Stores a library of Lua functions on all nodes, and returns its name.", 0},
    {"delete", 3, CHANGES, run_write_command, "<library>", "Deletes a library and its functions.", 0},
    {"flush", -2, CHANGES, run_write_command, "[ASYNC | SYNC]", "Deletes all libraries.", 0},
    {"restore", -3, CHANGES, run_write_command, "<payload> [FLUSH | APPEND | REPLACE]", "Loads the libraries in a payload of FUNCTION DUMP. APPEND, the default, fails if one of them exists, REPLACE overwrites it, and FLUSH first deletes all libraries.", 0},
    {"list", -2, USES_LIBRARIES | PERM_READ, large_command_run, "[LIBRARYNAME <pattern>] [WITHCODE]", "Describes the libraries and their functions.", 0},
    {"dump", 2, USES_LIBRARIES | PERM_READ, large_command_run, "", "Returns all libraries as a payload for FUNCTION RESTORE.", 0},
    {"stats", 2, USES_LIBRARIES | PERM_MONITOR, large_command_run, "", "Returns the function that has been running longest on this node, and the number of libraries and functions.", 0},
    {"kill", 2, PERM_ADMIN, function_kill, "", "Stops the functions that are running on this node and discards their writes.", 0},
};

static struct cmd_spec specs[] = {
    COMMAND("fcall", -3, CMD_WRITES | CMD_SCRIPT | CMD_LIBRARIES, PERM_WRITE, run_write_command, fcall, NO_KEY, "scripting", WORDS,
            "Calls a stored Lua function atomically, in the same way as EVAL.", "Runs only on the primary, even if the function has the flag `no-writes`. The time and memory limits of EVAL apply."),
    COMMAND("fcall_ro", -3, CMD_READ | CMD_SCRIPT | CMD_LIBRARIES, PERM_READ, large_command_run, fcall_ro, NO_KEY, "scripting", WORDS,
            "Calls a stored Lua function that has the flag `no-writes`, on a primary or a follower.", "The time and memory limits of EVAL apply."),
    CONTAINER("function", 0, function, "scripting", "Manages the cluster's libraries of Lua functions and stops running functions.", "Only an administrator who may read and write every key can change libraries. KILL can also stop a function that has already written. See [functions](../guides/scripts.md#functions).", function_subs),
};
/* clang-format on */
COMMAND_LIST(function_commands, specs);
