/* `dabbawal policy` shows and changes the policies, through DW.POLICY. */
#include <stdlib.h>
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/policy_status.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define LIST_MS 5000u

static void print_text(const cJSON *policy, const char *field, const char *before, const char *after) {
  char text[4 * DW_MAX_POLICY_NAME + 1];
  const cJSON *item = cJSON_GetObjectItemCaseSensitive(policy, field);
  if (!cJSON_IsString(item)) return;
  text_clean(text, sizeof text, item->valuestring);
  printf("%s%s%s", before, text, after);
}

static void print_number(const cJSON *policy, const char *field, const char *before, const char *after) {
  if (field_number(policy, field) > 0) printf("%s%.0f%s", before, field_number(policy, field), after);
}

static void print_policy(const cJSON *p) {
  print_text(p, "kind", "", " ");
  print_text(p, "name", "'", "':");
  print_text(p, "mode", " mode=", "");
  print_number(p, "acks", " acks=", "");
  print_number(p, "ack_regions", " ack-regions=", "");
  print_text(p, "read", " read=", "");
  print_number(p, "max_staleness_ms", ":", "ms");
  print_number(p, "overload_staleness_ms", " overload-staleness=", "ms");
  print_text(p, "priority", " priority=", "");
  print_number(p, "write_rate", " write-rate=", "");
  puts(field_true(p, "unprotected") ? "; UNPROTECTED: the cluster's mode, acks or members no longer support it" : "");
}

static int print_list(const char *command, const cJSON *all, bool as_json) {
  const cJSON *one;
  char *json = as_json ? cJSON_PrintUnformatted(all) : NULL;
  if (as_json && !json) return cli_fail(command, EXIT_RUNTIME, "out of memory");
  if (json || !all->child)
    puts(json ? json : "no policies");
  else
    cJSON_ArrayForEach(one, all) print_policy(one);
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
  const int rc = resp_call(node, LIST_MS, "DW.POLICY LIST", &kind, &reply);
  cJSON *all = rc ? NULL : cJSON_ParseWithLength((const char *)reply.data, reply.len);
  const int code = all && cJSON_IsArray(all) ? print_list(command, all, as_json)
                                             : cli_fail(command, EXIT_RUNTIME, "%s",
                                                        rc ? dw_last_error() : "the reply is not a list of policies");
  cJSON_Delete(all);
  buf_free(&reply);
  free(node);
  return code;
}

static int change(const char *command, int argc, char **argv, bool sets) {
  const char *rest[2 + POLICY_SETTINGS], *words[4 + POLICY_SETTINGS + 1] = {"DW.POLICY", sets ? "SET" : "REMOVE"};
  bool for_user = false;
  size_t count;
  dw_policy policy = {0};
  struct feed_nodes nodes;
  if (!cli_arguments(command, argc, argv, &(struct cli_option){"--for-user", NULL, &for_user}, 1, rest, sets ? 3 : 2,
                     sets ? 2 + POLICY_SETTINGS : 2, &count))
    return EXIT_CONFIG;
  words[2] = for_user ? "USER" : "PREFIX";
  for (size_t i = 1; i < count; i++) {
    if (i > 1 && policy_parse_setting(&policy, rest[i])) return cli_fail(command, EXIT_CONFIG, "%s", dw_last_error());
    words[2 + i] = rest[i];
  }
  if (feed_nodes_init(&nodes, rest[0])) return cli_fail(command, EXIT_CONFIG, "%s", dw_last_error());
  const int code =
      feed_nodes_write(&nodes, 0, words) ? cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
  feed_nodes_free(&nodes);
  if (code == EXIT_OK) puts("OK");
  return code;
}

int cli_policy(int argc, char **argv) {
  const char *verb = argc > 1 ? argv[1] : "";
  if (strcmp(verb, "list") == 0) return list("policy list", argc - 1, argv + 1);
  if (strcmp(verb, "set") == 0) return change("policy set", argc - 1, argv + 1, true);
  if (strcmp(verb, "remove") == 0) return change("policy remove", argc - 1, argv + 1, false);
  return cli_fail("policy", EXIT_CONFIG, "expected list, set or remove: see dabbawal policy --help");
}
