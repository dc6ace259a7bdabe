/* `dabbawal link` manages the links to other clusters, through DW.LINK. */
#include <stdlib.h>
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/cli/links/records.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

struct add_words {
  size_t count;
  const char *at[4 + 2 * (DW_MAX_LINK_PREFIXES + 4) + 1];
};

static void add_option(struct add_words *w, const char *name, const char *value) {
  if (!value) return;
  w->at[w->count++] = name;
  w->at[w->count++] = value;
}

/* Moves each --prefix from argv to the words, because cli_arguments keeps only an option's last value. Returns false if
 * there are too many. */
static bool take_prefixes(int *argc, char **argv, struct add_words *w) {
  static const char joined[] = "--prefix=";
  size_t prefixes = 0;
  int kept = 1;
  for (int i = 1; i < *argc; i++) {
    const bool separate = strcmp(argv[i], "--prefix") == 0 && i + 1 < *argc && strncmp(argv[i + 1], "--", 2) != 0;
    const char *prefix = separate                                           ? argv[++i]
                         : strncmp(argv[i], joined, sizeof joined - 1) == 0 ? argv[i] + sizeof joined - 1
                                                                            : NULL;
    if (!prefix)
      argv[kept++] = argv[i];
    else if (++prefixes <= DW_MAX_LINK_PREFIXES)
      add_option(w, "PREFIX", prefix);
  }
  *argc = kept;
  return prefixes <= DW_MAX_LINK_PREFIXES;
}

static int add(const char *command, int argc, char **argv) {
  const char *rest[3], *prefix = NULL, *user = NULL, *credentials = NULL, *rate = NULL, *priority = NULL;
  const struct cli_option options[] = {{"--prefix", &prefix, NULL},
                                       {"--remote-user", &user, NULL},
                                       {"--credentials", &credentials, NULL},
                                       {"--rate", &rate, NULL},
                                       {"--priority", &priority, NULL}};
  struct add_words w = {4, {"DW.LINK", "ADD"}};
  size_t count;
  uint64_t bytes_per_s = 0;
  char number[24];
  if (!take_prefixes(&argc, argv, &w))
    return cli_fail(command, EXIT_CONFIG, "a link can have at most %u prefixes", DW_MAX_LINK_PREFIXES);
  if (!cli_arguments(command, argc, argv, options, sizeof options / sizeof *options, rest, 3, 3, &count))
    return EXIT_CONFIG;
  if (rate && !parse_size(rate, &bytes_per_s))
    return cli_fail(command, EXIT_CONFIG, "--rate: '%.50s' is not a size such as 10MiB", rate);
  char *remotes = parse_addresses(rest[2]);
  if (!remotes) return cli_fail(command, EXIT_CONFIG, "%s", dw_last_error());
  snprintf(number, sizeof number, "%llu", (unsigned long long)bytes_per_s);
  w.at[2] = rest[1];
  w.at[3] = remotes;
  add_option(&w, "USER", user);
  add_option(&w, "CREDENTIALS", credentials);
  add_option(&w, "RATE", number);
  add_option(&w, "PRIORITY", priority);
  const int code = records_change(command, rest[0], w.at);
  free(remotes);
  return code;
}

static void print_prefixes(const struct record *r) {
  bool all_keys = true;
  for (size_t i = 0; i < r->count; i++) {
    const dw_bytes name = r->at[i].name, prefix = r->at[i].value;
    if (!prefix.size || !bytes_are(name, "prefixes")) continue;
    fputs(all_keys ? "; prefixes " : " ", stdout);
    cli_print_bytes(prefix.data, prefix.size, true);
    all_keys = false;
  }
  if (all_keys) fputs("; all keys", stdout);
}

static void print_link(const struct record *r) {
  record_print_text(r, "", "name");
  record_print_text(r, ": ", "state");
  if (bytes_are(record_bytes(r, "state"), "standby"))
    fputs(" (the primary runs it and knows its lag)", stdout);
  else
    printf(", lag %s (%llu commits)", words_time((double)record_number(r, "lag_ms")).text,
           (unsigned long long)record_number(r, "lag_commits"));
  record_print_text(r, "\n  from ", "remotes");
  if (record_bytes(r, "remote_cluster").size) record_print_text(r, ", cluster ", "remote_cluster");
  print_prefixes(r);
  if (!bytes_are(record_bytes(r, "priority"), "normal")) record_print_text(r, "; priority ", "priority");
  if (record_number(r, "bytes_per_s"))
    printf("; at most %s/s", words_bytes((double)record_number(r, "bytes_per_s")).text);
  if (record_bytes(r, "user").size) record_print_text(r, "; user ", "user");
  if (record_bytes(r, "credentials").size) record_print_text(r, "; credentials ", "credentials");
  if (record_bytes(r, "error").size) record_print_text(r, "\n  error: ", "error");
  putchar('\n');
}

static int list(const char *command, int argc, char **argv) {
  struct record_output out = {.command = command, .none = "no links", .print = print_link};
  const char *node;
  size_t count;
  if (!cli_arguments(command, argc, argv, &(struct cli_option){"--json", NULL, &out.json}, 1, &node, 1, 1, &count))
    return EXIT_CONFIG;
  return records_show(out, node, (const char *[]){"DW.LINK", "LIST", NULL});
}

static int change(const char *command, int argc, char **argv) {
  const char *rest[2];
  size_t count;
  if (!cli_arguments(command, argc, argv, NULL, 0, rest, 2, 2, &count)) return EXIT_CONFIG;
  return records_change(command, rest[0], (const char *[]){"DW.LINK", argv[0], rest[1], NULL});
}

int cli_link(int argc, char **argv) {
  const char *verb = argc > 1 ? argv[1] : "";
  if (strcmp(verb, "add") == 0) return add("link add", argc - 1, argv + 1);
  if (strcmp(verb, "list") == 0) return list("link list", argc - 1, argv + 1);
  if (strcmp(verb, "pause") == 0) return change("link pause", argc - 1, argv + 1);
  if (strcmp(verb, "resume") == 0) return change("link resume", argc - 1, argv + 1);
  if (strcmp(verb, "remove") == 0) return change("link remove", argc - 1, argv + 1);
  return cli_fail("link", EXIT_CONFIG, "expected add, list, pause, resume or remove: see dabbawal link --help");
}
