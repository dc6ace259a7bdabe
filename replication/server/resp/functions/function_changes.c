/* See function_changes.h. Each command builds the list of libraries that it wants, and then stores it as a whole. */
#include "replication/server/resp/functions/function_changes.h"

#include <stdio.h>

#include "engine/collections/encoding.h"
#include "engine/conditional/long_write.h"
#include "replication/server/rdb/payload.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/commands/script.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/functions/library_store.h"
#include "wal/base/minmax.h"

#define LIBRARIES_MAX 1000u
#define FUNCTIONS_MAX 10000u
#define RECORDS_MAX_BYTES (32u << 20)
#define SHORT_PAYLOAD_BYTES (256u << 10) /* the checksum of a longer one would delay the log leader */
#define QUOTED(s) (int)least((s).n, (size_t)128), (const char *)(s).data

/* The command has sent its error reply. No function that this file calls returns this code. */
#define REFUSED DW_NOT_FOUND

struct change {
  struct key_command *e;
  const struct library_set *before;
  struct library *libraries[LIBRARIES_MAX]; /* references; the new libraries come first */
  size_t count, functions, bytes;
  size_t added; /* the number of new libraries */
};

/* Turns DW_INVALID into an error reply. Otherwise it would fail the whole transaction. */
static int or_refuse(const struct change *c, int rc) {
  if (rc != DW_INVALID) return rc;
  rc = resp_error(c->e->reply, "ERR %s", dw_last_error());
  return rc ? rc : REFUSED;
}
#define REFUSE(c, ...) or_refuse(c, dw_fail(DW_INVALID, __VA_ARGS__))

static int refuse_usage(const struct change *c, const struct cmd *cmd) {
  return REFUSE(c, "unknown subcommand or wrong number of arguments for '%.*s'. Try FUNCTION HELP.",
                QUOTED_ARG(cmd, 1));
}

static struct slice argument(const struct cmd *cmd, size_t i) {
  return (struct slice){cmd->argv[i], cmd->argl[i]};
}

/* ---- building the list ----------------------------------------------------------------------------- */

static int include(struct change *c, struct library *l) {
  c->functions += l->function_count;
  c->bytes += l->record_n;
  if (c->count == LIBRARIES_MAX || c->functions > FUNCTIONS_MAX || c->bytes > RECORDS_MAX_BYTES)
    return REFUSE(c,
                  "a cluster can have at most %u libraries, with %u functions and %u MiB in total; delete some first",
                  LIBRARIES_MAX, FUNCTIONS_MAX, RECORDS_MAX_BYTES >> 20);
  c->libraries[c->count++] = library_hold(l);
  return DW_OK;
}

static int check_functions(const struct library *l) {
  int rc = l->function_count ? DW_OK : dw_fail(DW_INVALID, "No functions registered");
  struct function f;
  for (struct slice rest = l->functions; rc == DW_OK && function_next(&rest, &f);)
    rc = library_check_name("Function", f.name);
  return rc;
}

/* Runs the code to learn its functions. */
static int add_library(struct change *c, struct slice name, struct slice code) {
  if (code.n > SCRIPT_MAX_BYTES) return REFUSE(c, "the library is too long: the limit is %u bytes", SCRIPT_MAX_BYTES);
  struct buf record = {0};
  struct library *l = NULL;
  const struct slice body = library_body(code);
  struct script_run r = {.task = {.kind = VM_LOAD_LIBRARY, .body = body.data, .body_n = body.n, .record = &record}};
  vm_sha(code.data, code.n, r.task.sha);
  int rc = library_begin_record(&record, name, code);
  if (rc == DW_OK) rc = script_run_in_job(c->e, &r);
  if (rc == DW_OK) rc = r.task.compiled ? library_create(r.task.sha, buf_slice(&record), &l) : REFUSED;
  if (rc == DW_OK) rc = or_refuse(c, check_functions(l));
  if (rc == DW_OK) rc = include(c, l);
  c->added = c->count;
  library_release(l);
  buf_free(&record);
  return rc;
}

static bool is_added(const struct change *c, struct slice name) {
  for (size_t i = 0; i < c->added; i++)
    if (slice_equal(c->libraries[i]->name, name)) return true;
  return false;
}

/* Includes the existing libraries, except `deleted` and those that a new one replaces. */
static int keep_others(struct change *c, const struct library *deleted) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < c->before->count; i++) {
    struct library *l = c->before->libraries[i];
    if (l != deleted && !is_added(c, l->name)) rc = include(c, l);
  }
  return rc;
}

/* ---- the commands ---------------------------------------------------------------------------------- */

static int load(struct change *c, const struct cmd *cmd) {
  const struct slice code = argument(cmd, cmd->argc - 1);
  const bool replaces = cmd->argc > 3;
  struct slice name;
  for (size_t i = 2; i < cmd->argc - 1; i++)
    if (!cmd_is(cmd, i, "replace")) return REFUSE(c, "Unknown option given: %.*s", QUOTED_ARG(cmd, i));
  int rc = or_refuse(c, library_parse_header(code, &name));
  if (rc) return rc;
  if (!replaces && library_set_find(c->before, name)) return REFUSE(c, "Library '%.*s' already exists", QUOTED(name));
  rc = add_library(c, name, code);
  return rc ? rc : keep_others(c, NULL);
}

static int delete_library(struct change *c, const struct cmd *cmd) {
  const struct library *l = library_set_find(c->before, argument(cmd, 2));
  return l ? keep_others(c, l) : REFUSE(c, "Library not found");
}

static int flush(const struct change *c, const struct cmd *cmd) {
  if (cmd->argc > 3) return refuse_usage(c, cmd);
  if (cmd->argc == 2 || cmd_is(cmd, 2, "sync") || cmd_is(cmd, 2, "async")) return DW_OK;
  return REFUSE(c, "FUNCTION FLUSH only supports SYNC|ASYNC option");
}

static int add_payload(struct change *c, struct slice payload) {
  struct buf code = {0};
  struct slice name;
  int rc = payload.n > SHORT_PAYLOAD_BYTES ? write_view_expect_long(c->e->log) : DW_OK;
  if (rc) return rc;
  if (!rdb_payload_is_intact(payload)) return REFUSE(c, "DUMP payload version or checksum are wrong");
  for (payload.n -= RDB_FOOTER_BYTES; rc == DW_OK && payload.n;) {
    rc = or_refuse(c, library_payload_next(&payload, &code));
    if (rc == DW_OK) rc = or_refuse(c, library_parse_header(buf_slice(&code), &name));
    if (rc == DW_OK) rc = add_library(c, name, buf_slice(&code));
  }
  buf_free(&code);
  return rc;
}

static int restore(struct change *c, const struct cmd *cmd) {
  if (cmd->argc > 4) return refuse_usage(c, cmd);
  const bool appends = cmd->argc == 3 || cmd_is(cmd, 3, "append"), flushes = !appends && cmd_is(cmd, 3, "flush");
  if (!appends && !flushes && !cmd_is(cmd, 3, "replace"))
    return REFUSE(c, "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
  const int rc = add_payload(c, argument(cmd, 2));
  if (rc || flushes) return rc;
  for (size_t i = 0; appends && i < c->added; i++)
    if (library_set_find(c->before, c->libraries[i]->name))
      return REFUSE(c, "Library %.*s already exists", QUOTED(c->libraries[i]->name));
  return keep_others(c, NULL);
}

/* The code may hold secrets, so a library is recorded by its name and its SHA-1. */
static int note_for_audit(const struct change *c, const struct cmd *cmd, bool failed) {
  struct job_libraries *libraries = &c->e->job->libraries;
  char command[COMMAND_NAME_BYTES], what[sizeof command + 200];
  command_name(cmd, resp_find(cmd->argv[0], cmd->argl[0]), command);
  if (failed) return job_libraries_note(libraries, command, true);
  if (cmd_is(cmd, 1, "load"))
    snprintf(what, sizeof what, "%s %.*s %s", command, QUOTED(c->libraries[0]->name), c->libraries[0]->sha);
  else if (cmd->argc > 2u + cmd_is(cmd, 1, "restore")) /* the last argument is a library's name or an option */
    snprintf(what, sizeof what, "%s %.*s", command, QUOTED_ARG(cmd, cmd->argc - 1));
  else
    snprintf(what, sizeof what, "%s", command);
  int rc = job_libraries_note(libraries, what, false);
  for (size_t i = 0; rc == DW_OK && cmd_is(cmd, 1, "restore") && i < c->added; i++) {
    snprintf(what, sizeof what, "%s %.*s %s", command, QUOTED(c->libraries[i]->name), c->libraries[i]->sha);
    rc = job_libraries_note(libraries, what, false);
  }
  return rc;
}

int function_change(struct key_command *e, const struct cmd *cmd) {
  struct change c = {.e = e, .before = e->job->libraries.current};
  struct library_set *after;
  const bool loads = cmd_is(cmd, 1, "load");
  int rc = loads                      ? load(&c, cmd)
           : cmd_is(cmd, 1, "delete") ? delete_library(&c, cmd)
           : cmd_is(cmd, 1, "flush")  ? flush(&c, cmd)
                                      : restore(&c, cmd);
  if (rc == DW_OK) rc = or_refuse(&c, library_set_create(c.libraries, c.count, &after));
  if (rc == DW_OK) rc = job_libraries_replace(e, after);
  if (rc == DW_OK)
    rc = loads ? resp_bulk(e->reply, c.libraries[0]->name.data, c.libraries[0]->name.n) : resp_simple(e->reply, "OK");
  const int noted = note_for_audit(&c, cmd, rc != DW_OK);
  for (size_t i = 0; i < c.count; i++) library_release(c.libraries[i]);
  return rc == DW_OK || rc == REFUSED ? noted : rc;
}
