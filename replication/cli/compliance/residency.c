/* `dabbawal residency` shows and changes the residency rules, through DW.RESIDENCY. */
#include <stdlib.h>
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/cli/compliance/compliance.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "wal/base/status.h"

#define ANSWER_MS 10000u

static int print_list(const char *command, const cJSON *all, bool as_json) {
  char *json = as_json ? cJSON_PrintUnformatted(all) : NULL;
  if (as_json && !json) return cli_fail(command, EXIT_RUNTIME, "out of memory");
  if (json)
    puts(json);
  else
    compliance_print_residency(stdout, all);
  free(json);
  return fflush(stdout) || ferror(stdout) ? cli_fail(command, EXIT_RUNTIME, "cannot write to standard output")
                                          : EXIT_OK;
}

static int list(const char *command, int argc, char **argv) {
  const char *text;
  bool as_json = false;
  size_t count;
  if (!cli_arguments(command, argc, argv, &(struct cli_option){"--json", NULL, &as_json}, 1, &text, 1, 1, &count))
    return EXIT_CONFIG;
  char *node = cli_node(text), kind;
  if (!node) return cli_fail(command, EXIT_CONFIG, "%s", dw_last_error());
  struct buf reply = {0};
  const int rc = resp_call(node, ANSWER_MS, "DW.RESIDENCY LIST", &kind, &reply);
  cJSON *all = rc ? NULL : cJSON_ParseWithLength((const char *)reply.data, reply.len);
  const int code = field_list(all, "rules") ? print_list(command, all, as_json)
                                            : cli_fail(command, EXIT_RUNTIME, "%s",
                                                       rc ? dw_last_error() : "the reply is not a list of rules");
  cJSON_Delete(all);
  buf_free(&reply);
  free(node);
  return code;
}

/* The primary does not know the followers of its followers, or their archives, so each node is asked first. */
static int check_all_nodes(const char *command, const struct feed_nodes *nodes, const char *prefix,
                           const char *regions) {
  const char *const words[] = {"DW.RESIDENCY", "CHECK", "PREFIX", prefix, regions, NULL};
  int code = EXIT_OK;
  for (size_t i = 0; i < nodes->count; i++) {
    struct feed_client *node = NULL;
    int rc = feed_client_open(nodes->at[i], NULL, &node);
    if (rc == DW_OK) rc = feed_client_call(node, words, ANSWER_MS, NULL);
    if (rc == DW_RESIDENCY)
      code = cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error());
    else if (rc && i != nodes->primary_index)
      cli_wrong(command, "warning: the followers and the archive of %s were not checked: %s", nodes->at[i],
                dw_last_error());
    feed_client_close(node);
  }
  return code;
}

/* `words` ends with NULL. `regions` is NULL unless the command sets a rule. */
static int send_change(const char *command, const char *node, const char *const *words, const char *prefix,
                       const char *regions) {
  struct feed_nodes nodes;
  if (feed_nodes_init(&nodes, node)) return cli_fail(command, EXIT_CONFIG, "%s", dw_last_error());
  int code = feed_nodes_discover(&nodes, 0) ? cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
  if (code == EXIT_OK && regions) code = check_all_nodes(command, &nodes, prefix, regions);
  if (code == EXIT_OK && feed_nodes_write(&nodes, 0, words))
    code = cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error());
  feed_nodes_free(&nodes);
  if (code == EXIT_OK) puts("OK");
  return code;
}

/* With --cluster, the prefix is left out and is the empty one. */
static int change_rule(const char *command, int argc, char **argv, bool sets) {
  const char *rest[3];
  bool cluster = false, archive = false;
  const struct cli_option options[] = {{"--cluster", NULL, &cluster}, {"--archive", NULL, &archive}};
  const size_t most = sets ? 3 : 2;
  size_t count;
  if (!cli_arguments(command, argc, argv, options, sets ? 1 : 2, rest, most - 1, most, &count)) return EXIT_CONFIG;
  if (count != most - cluster || (cluster && archive))
    return cli_fail(command, EXIT_CONFIG, "give either a prefix or --cluster: see dabbawal residency --help");
  const char *name = cluster ? "" : rest[1], *regions = sets ? rest[count - 1] : NULL;
  const char *const words[] = {
      "DW.RESIDENCY", sets ? "SET" : "REMOVE", archive ? "ARCHIVE" : "PREFIX", name, regions, NULL};
  return send_change(command, rest[0], words, name, regions);
}

static int declare_archive(const char *command, int argc, char **argv) {
  const char *rest[3];
  size_t count;
  if (!cli_arguments(command, argc, argv, NULL, 0, rest, 3, 3, &count)) return EXIT_CONFIG;
  return send_change(command, rest[0], (const char *[]){"DW.RESIDENCY", "SET", "ARCHIVE", rest[1], rest[2], NULL}, NULL,
                     NULL);
}

static int forget(const char *command, int argc, char **argv) {
  const char *rest[2];
  size_t count;
  if (!cli_arguments(command, argc, argv, NULL, 0, rest, 2, 2, &count)) return EXIT_CONFIG;
  return send_change(command, rest[0], (const char *[]){"DW.RESIDENCY", "FORGET", rest[1], NULL}, NULL, NULL);
}

int cli_residency(int argc, char **argv) {
  const char *verb = argc > 1 ? argv[1] : "";
  if (strcmp(verb, "list") == 0) return list("residency list", argc - 1, argv + 1);
  if (strcmp(verb, "set") == 0) return change_rule("residency set", argc - 1, argv + 1, true);
  if (strcmp(verb, "remove") == 0) return change_rule("residency remove", argc - 1, argv + 1, false);
  if (strcmp(verb, "archive") == 0) return declare_archive("residency archive", argc - 1, argv + 1);
  if (strcmp(verb, "forget") == 0) return forget("residency forget", argc - 1, argv + 1);
  return cli_fail("residency", EXIT_CONFIG,
                  "expected list, set, remove, archive or forget: see dabbawal residency --help");
}
