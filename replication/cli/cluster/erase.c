/* `dabbawal erase` and `dabbawal erasure`, through DW.ERASE. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "dabbawal_erasure.h"
#include "replication/archive/backup/retention_policy.h"
#include "replication/cli/cli.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/rfc3339.h"
#include "wal/base/status.h"

#define ERASE_MS 3600000u /* a prefix may have many keys */
#define ASK_MS 120000u    /* the node may have to list its archive */
#define POLL_NS 250000000

/* The caller deletes *out. If the reply is "INDOUBT lsn=N id=ID", the id goes to in_doubt, which may be NULL. */
static int ask(const char *node, unsigned timeout_ms, const char *const *words, cJSON **out,
               char in_doubt[DW_ERASURE_ID_BYTES]) {
  size_t lengths[5], count = 0;
  struct buf reply = {0};
  char kind;
  for (; words[count]; count++) lengths[count] = strlen(words[count]);
  int rc = resp_call_argv(node, timeout_ms, count, (const void *const *)words, lengths, &kind, &reply);
  if (rc == DW_INVALID && reply.len && in_doubt)
    (void)sscanf((const char *)reply.data, "INDOUBT lsn=%*[0-9] id=%32[0-9a-f]", in_doubt);
  *out = rc ? NULL : cJSON_ParseWithLength((const char *)reply.data, reply.len);
  if (rc == DW_OK && !*out) rc = dw_fail(DW_CORRUPT, "the reply of %s is not JSON", node);
  buf_free(&reply);
  return rc;
}

static void print_field(const cJSON *o, const char *field, const char *before, const char *after) {
  char text[600];
  text_clean(text, sizeof text, field_text(o, field));
  if (text[0]) printf("%s%s%s", before, text, after);
}

static void print_time(const cJSON *o, const char *field, const char *before) {
  const double ms = field_number(o, field);
  if (ms > 0 && ms < 1e13) printf("%s%s", before, rfc3339_format((uint64_t)ms * 1000000u).text);
}

static void print_erasure(const cJSON *r) {
  print_field(r, "id", "", "");
  print_field(r, "state", "  ", "");
  if (field_true(r, "remote"))
    printf("  from a linked cluster");
  else
    printf("  %.0f key%s", field_number(r, "keys"),
           field_number(r, "keys") > 1 || field_number(r, "keys") < 1 ? "s" : "");
  print_time(r, "requested_ms", "  requested ");
  print_time(r, "purged_ms", "  purged ");
  print_field(r, "waiting_for", "\n  waiting for ", "");
  putchar('\n');
}

static void print_backups(const cJSON *r) {
  const cJSON *copy, *backups = field_list(r, "backups");
  if (!*field_text(r, "archive")) {
    puts("This node has no archive. Backups and exports that were made elsewhere may still hold the keys.");
    return;
  }
  print_field(r, "archive_error", "The list of backups is incomplete: ", "\n");
  if (cJSON_GetArraySize(backups))
    print_field(r, "archive", "These copies in ", " may still hold the keys. A restore erases them again.\n");
  else if (!*field_text(r, "archive_error"))
    print_field(r, "archive", "No backup in ", " holds the keys.\n");
  cJSON_ArrayForEach(copy, backups) {
    print_field(copy, "name", "  ", ": ");
    if (field_true(copy, "needs_new_backup"))
      printf("until a backup is made after the purge, and the older ones are pruned");
    else if (field_number(copy, "until_ms") > 0)
      print_time(copy, "until_ms", "until the first pruning after ");
    else
      printf("until it is pruned; give --keep to see the date");
    putchar('\n');
  }
}

static int print_json(const char *command, const cJSON *o) {
  char *text = cJSON_PrintUnformatted(o);
  if (text) puts(text);
  free(text);
  return text ? EXIT_OK : cli_fail(command, EXIT_RUNTIME, "out of memory");
}

static bool check_policy(const char *command, const char *keep) {
  struct retention_policy policy;
  if (!keep || retention_parse(keep, &policy) == DW_OK) return true;
  (void)cli_fail(command, EXIT_CONFIG, "--keep: %s", dw_last_error());
  return false;
}

static int report(const char *command, const char *node, const char *id, const char *keep, bool as_json) {
  cJSON *r;
  if (ask(node, ASK_MS, (const char *[]){"DW.ERASE", "STATUS", id, keep ? "KEEP" : NULL, keep, NULL}, &r, NULL))
    return cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error());
  const int code = as_json ? print_json(command, r) : EXIT_OK;
  if (!as_json) {
    print_erasure(r);
    print_backups(r);
  }
  cJSON_Delete(r);
  return code;
}

/* Polls the list, because the status would read the archive each time. */
static int await_completion(const char *node, const char *id) {
  char shown[600] = "", reason[600];
  for (bool open = true; open;) {
    const cJSON *r;
    cJSON *all;
    const int rc = ask(node, ASK_MS, (const char *[]){"DW.ERASE", "LIST", NULL}, &all, NULL);
    if (rc) return rc;
    open = false;
    cJSON_ArrayForEach(r, all) {
      if (!field_is(r, "id", id) || field_is(r, "state", "complete")) continue;
      open = true;
      text_clean(reason, sizeof reason, field_text(r, "waiting_for"));
      if (strcmp(reason, shown) != 0) fprintf(stderr, "waiting for %s\n", reason);
      memcpy(shown, reason, sizeof shown);
    }
    cJSON_Delete(all);
    if (open) nanosleep(&(struct timespec){0, POLL_NS}, NULL);
  }
  return DW_OK;
}

static void warn_if_unexpected(const char *name, bool prefix, const cJSON *started) {
  if (strpbrk(name, "*?["))
    fprintf(stderr, "warning: the %s is not a pattern, so *, ? and [ match only themselves\n",
            prefix ? "prefix" : "key");
  if (started && !(field_number(started, "keys") > 0))
    fputs("warning: no existing key matched; only keys that were deleted earlier are purged\n", stderr);
}

int cli_erase(int argc, char **argv) {
  const char *rest[2], *prefix = NULL, *keep = NULL;
  bool as_json = false, waits = false;
  const struct cli_option options[] = {
      {"--prefix", &prefix, NULL}, {"--keep", &keep, NULL}, {"--wait", NULL, &waits}, {"--json", NULL, &as_json}};
  struct feed_nodes nodes;
  cJSON *started = NULL;
  size_t count;
  if (!cli_arguments("erase", argc, argv, options, 4, rest, 1, 2, &count) || !check_policy("erase", keep))
    return EXIT_CONFIG;
  if ((count == 2) == (prefix != NULL)) return cli_fail("erase", EXIT_CONFIG, "give either a key or --prefix");
  const char *name = prefix ? prefix : rest[1];
  if (!*name) return cli_fail("erase", EXIT_CONFIG, "nothing was erased: the key or prefix must not be empty");
  if (feed_nodes_init(&nodes, rest[0])) return cli_fail("erase", EXIT_CONFIG, "%s", dw_last_error());
  int rc = feed_nodes_discover(&nodes, 0);
  feed_nodes_free(&nodes);
  char id[DW_ERASURE_ID_BYTES] = "";
  const char *primary = rc ? "" : nodes.at[nodes.primary_index];
  if (rc == DW_OK)
    rc = ask(primary, ERASE_MS, (const char *[]){"DW.ERASE", prefix ? "PREFIX" : "KEY", name, NULL}, &started, id);
  const bool in_doubt = id[0] != 0;
  if (rc && !(in_doubt && waits))
    return cli_fail("erase", EXIT_RUNTIME, "%s%s", dw_last_error(),
                    in_doubt ? ". Check with 'dabbawal erasure status' that it completes, or run it again" : "");
  if (in_doubt)
    fprintf(stderr, "warning: %s\n", dw_last_error());
  else
    snprintf(id, sizeof id, "%.32s", field_text(started, "id"));
  warn_if_unexpected(name, prefix != NULL, started);
  const int code = waits && await_completion(primary, id)
                       ? cli_fail("erase", EXIT_RUNTIME, "the erasure %.32s continues, but cannot be watched: %s", id,
                                  dw_last_error())
                       : report("erase", primary, id, keep, as_json);
  cJSON_Delete(started);
  return code;
}

static int list(const char *command, const char *node, bool as_json) {
  const cJSON *r;
  cJSON *all;
  if (ask(node, ASK_MS, (const char *[]){"DW.ERASE", "LIST", NULL}, &all, NULL))
    return cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error());
  const int code = as_json ? print_json(command, all) : EXIT_OK;
  if (!as_json && !all->child) puts("no erasures");
  cJSON_ArrayForEach(r, all) {
    if (!as_json) print_erasure(r);
  }
  cJSON_Delete(all);
  return code;
}

int cli_erasure(int argc, char **argv) {
  const char *verb = argc > 1 ? argv[1] : "", *rest[2], *keep = NULL;
  const bool lists = strcmp(verb, "list") == 0;
  const char *command = lists ? "erasure list" : "erasure status";
  bool as_json = false;
  const struct cli_option options[] = {{"--json", NULL, &as_json}, {"--keep", &keep, NULL}};
  const size_t wanted = lists ? 1 : 2;
  size_t count;
  if (!lists && strcmp(verb, "status") != 0)
    return cli_fail("erasure", EXIT_CONFIG, "expected list or status: see dabbawal erasure --help");
  if (!cli_arguments(command, argc - 1, argv + 1, options, wanted, rest, wanted, wanted, &count) ||
      !check_policy(command, keep))
    return EXIT_CONFIG;
  char *node = cli_node(rest[0]);
  if (!node) return cli_fail(command, EXIT_CONFIG, "%s", dw_last_error());
  const int code = lists ? list(command, node, as_json) : report(command, node, rest[1], keep, as_json);
  free(node);
  return code;
}
