/* `dabbawal merge` manages the cluster's name, merge rules and resolvers, and shows the shares of a stock. */
#include <errno.h>
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/cli/links/records.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"

#define SCRIPT_MAX_BYTES 65536u
#define REPLY_MS 5000u

typedef unsigned long long ull;

/* ---- changes --------------------------------------------------------------------------------------- */

static int set_rule(const char *command, int argc, char **argv) {
  const char *rest[3];
  bool force = false;
  size_t count;
  if (!cli_arguments(command, argc, argv, &(struct cli_option){"--force", NULL, &force}, 1, rest, 3, 3, &count))
    return EXIT_CONFIG;
  return records_change(command, rest[0],
                        (const char *[]){"DW.MERGE", "SET", rest[1], rest[2], force ? "FORCE" : NULL, NULL});
}

static int forget(const char *command, int argc, char **argv) {
  const char *rest[2];
  bool force = false;
  size_t count;
  if (!cli_arguments(command, argc, argv, &(struct cli_option){"--force", NULL, &force}, 1, rest, 2, 2, &count))
    return EXIT_CONFIG;
  return records_change(command, rest[0],
                        (const char *[]){"DW.MERGE", "FORGET", rest[1], force ? "FORCE" : NULL, NULL});
}

static int send_argument(const char *command, int argc, char **argv, const char *container, const char *subcommand) {
  const char *rest[2];
  size_t count;
  if (!cli_arguments(command, argc, argv, NULL, 0, rest, 2, 2, &count)) return EXIT_CONFIG;
  return records_change(command, rest[0], (const char *[]){container, subcommand, rest[1], NULL});
}

static int set_resolver(const char *command, int argc, char **argv) {
  static char script[SCRIPT_MAX_BYTES + 2];
  const char *rest[3];
  size_t count;
  if (!cli_arguments(command, argc, argv, NULL, 0, rest, 3, 3, &count)) return EXIT_CONFIG;
  FILE *f = strcmp(rest[2], "-") == 0 ? stdin : fopen(rest[2], "re");
  const size_t n = f ? fread(script, 1, sizeof script - 1, f) : 0;
  const int error = !f || ferror(f) ? errno : 0;
  if (f && f != stdin) fclose(f);
  if (error) return cli_fail(command, EXIT_CONFIG, "cannot read %s: %s", rest[2], strerror(error));
  if (!n || n > SCRIPT_MAX_BYTES || strlen(script) != n)
    return cli_fail(command, EXIT_CONFIG, "%s must hold a Lua script of 1 byte to 64 KiB", rest[2]);
  return records_change(command, rest[0], (const char *[]){"DW.RESOLVER", "SET", rest[1], script, NULL});
}

/* ---- reports --------------------------------------------------------------------------------------- */

static void print_rule(const struct record *r) {
  record_print_quoted(r, "", "prefix");
  record_print_text(r, " ", "rule");
  printf(" (version %llu)\n", (ull)record_number(r, "version"));
}

static void print_status(const struct record *r) {
  record_print_text(r, "cluster: ", "name");
  printf("\nother clusters: %llu\nrules: %llu\nlinked prefixes: %llu", (ull)record_number(r, "clusters"),
         (ull)record_number(r, "rules"), (ull)record_number(r, "linked_prefixes"));
  if (record_number(r, "pending_prefixes"))
    printf(" (%llu are still being prepared)", (ull)record_number(r, "pending_prefixes"));
  printf("\nconflicts: %llu in the log (%s), %llu in total\n", (ull)record_number(r, "conflicts"),
         words_bytes((double)record_number(r, "conflict_bytes")).text, (ull)record_number(r, "conflicts_total"));
}

static void print_resolver(const struct record *r) {
  record_print_quoted(r, "", "prefix");
  record_print_quoted(r, " ", "script");
  putchar('\n');
}

static void print_share(const struct record *r) {
  record_print_text(r, "", "cluster");
  record_print_text(r, ": ", "share");
  if (record_number(r, "requested")) record_print_text(r, ", has asked for another ", "requested");
  putchar('\n');
}

static int report(struct record_output out, int argc, char **argv, const char *container, const char *subcommand) {
  const char *node;
  size_t count;
  if (!cli_arguments(out.command, argc, argv, &(struct cli_option){"--json", NULL, &out.json}, 1, &node, 1, 1, &count))
    return EXIT_CONFIG;
  return records_show(out, node, (const char *[]){container, subcommand, NULL});
}

static int shares(const char *command, int argc, char **argv) {
  struct record_output out = {.command = command,
                              .none = "no shares",
                              .columns = (const char *[]){"cluster", "share", "requested", NULL},
                              .print = print_share};
  const char *rest[2], *db = "0";
  const struct cli_option options[] = {{"--json", NULL, &out.json}, {"--db", &db, NULL}};
  size_t count;
  if (!cli_arguments(command, argc, argv, options, 2, rest, 2, 2, &count)) return EXIT_CONFIG;
  int code = records_open(&out, rest[0]);
  if (code == EXIT_OK && feed_client_call(out.client, (const char *[]){"SELECT", db, NULL}, REPLY_MS, NULL))
    code = cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error());
  if (code == EXIT_OK) code = records_print(&out, (const char *[]){"DW.SHARES", rest[1], NULL});
  return records_close(&out, code);
}

int cli_merge(int argc, char **argv) {
  static const char *const resolver_columns[] = {"prefix", "script", NULL};
  static const struct record_output rules = {.command = "merge list",
                                             .none = "no rules; all linked keys use lww",
                                             .print = print_rule},
                                    status = {.command = "merge status", .print = print_status},
                                    resolvers = {.command = "merge resolvers",
                                                 .none = "no resolvers",
                                                 .columns = resolver_columns,
                                                 .print = print_resolver};
  const char *verb = argc > 1 ? argv[1] : "";
  argc--, argv++;
  if (strcmp(verb, "name") == 0) return send_argument("merge name", argc, argv, "DW.MERGE", "NAME");
  if (strcmp(verb, "set") == 0) return set_rule("merge set", argc, argv);
  if (strcmp(verb, "remove") == 0) return send_argument("merge remove", argc, argv, "DW.MERGE", "REMOVE");
  if (strcmp(verb, "forget") == 0) return forget("merge forget", argc, argv);
  if (strcmp(verb, "list") == 0) return report(rules, argc, argv, "DW.MERGE", "LIST");
  if (strcmp(verb, "status") == 0) return report(status, argc, argv, "DW.MERGE", "STATUS");
  if (strcmp(verb, "shares") == 0) return shares("merge shares", argc, argv);
  if (strcmp(verb, "resolvers") == 0) return report(resolvers, argc, argv, "DW.RESOLVER", "LIST");
  if (strcmp(verb, "set-resolver") == 0) return set_resolver("merge set-resolver", argc, argv);
  if (strcmp(verb, "remove-resolver") == 0)
    return send_argument("merge remove-resolver", argc, argv, "DW.RESOLVER", "REMOVE");
  return cli_fail("merge", EXIT_CONFIG,
                  "expected name, set, remove, forget, list, status, shares, resolvers, set-resolver or "
                  "remove-resolver: see dabbawal merge --help");
}
