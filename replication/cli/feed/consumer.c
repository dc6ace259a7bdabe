/* `dabbawal consumer` manages the named consumers of the change feed. */
#include "replication/cli/feed/consumer.h"

#include <stdlib.h>
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/cli/status_query.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

#define LIST_MS 5000u

void consumer_lines_print(FILE *f, const cJSON *status, const char *indent) {
  const cJSON *list = field_list(status, "consumers"), *one;
  cJSON_ArrayForEach(one, list) {
    char name[DW_CONSUMER_NAME_BYTES];
    text_clean(name, sizeof name, field_text(one, "name"));
    fprintf(f, "%s%s: %.0f commits behind, needs %s of log (limit %s)%s%s\n", indent, name,
            field_number(one, "lag_commits"), words_bytes(field_number(one, "lag_bytes")).text,
            words_bytes(field_number(one, "retain_bytes")).text,
            field_true(one, "snapshot") ? "; begins with a snapshot" : "",
            field_true(one, "trimmed") ? "; TRIMMED: this node's log no longer has its next commit" : "");
  }
}

static int print_list(const char *command, const cJSON *status, bool as_json) {
  const cJSON *list = field_list(status, "consumers");
  if (!list)
    return cli_fail(command, EXIT_RUNTIME, "the node cannot read its consumers now, or it runs an older release");
  char *json = as_json ? cJSON_PrintUnformatted(list) : NULL;
  if (as_json && !json) return cli_fail(command, EXIT_RUNTIME, "out of memory");
  if (json || !list->child)
    puts(json ? json : "no consumers");
  else
    consumer_lines_print(stdout, status, "");
  free(json);
  return fflush(stdout) || ferror(stdout) ? cli_fail(command, EXIT_RUNTIME, "cannot write to standard output")
                                          : EXIT_OK;
}

static int list(const char *command, int argc, char **argv) {
  const char *text;
  bool as_json = false, by_http;
  size_t count;
  if (!cli_arguments(command, argc, argv, &(struct cli_option){"--json", NULL, &as_json}, 1, &text, 1, 1, &count))
    return EXIT_CONFIG;
  char *node = cli_node(text);
  if (!node) return cli_fail(command, EXIT_CONFIG, "%s", dw_last_error());
  struct buf json = {0};
  const int rc = status_query_fetch(node, NULL, LIST_MS, &json, &by_http);
  cJSON *status = rc ? NULL : status_query_parse(node, (const char *)json.data);
  const int code =
      status ? print_list(command, status, as_json) : cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error());
  cJSON_Delete(status);
  buf_free(&json);
  free(node);
  return code;
}

static int send_to_primary(const char *command, const char *node, const char *const *words) {
  struct feed_nodes nodes;
  if (feed_nodes_init(&nodes, node)) return cli_fail(command, EXIT_CONFIG, "%s", dw_last_error());
  const int code =
      feed_nodes_write(&nodes, 0, words) ? cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
  feed_nodes_free(&nodes);
  if (code == EXIT_OK) puts("OK");
  return code;
}

static int create(const char *command, int argc, char **argv) {
  const char *rest[2], *from = NULL, *retain = NULL;
  bool snapshot = false;
  size_t count;
  uint64_t bytes = DW_CONSUMER_RETAIN_BYTES;
  char number[24];
  const struct cli_option options[] = {
      {"--from", &from, NULL}, {"--snapshot", NULL, &snapshot}, {"--retain", &retain, NULL}};
  if (!cli_arguments(command, argc, argv, options, 3, rest, 2, 2, &count)) return EXIT_CONFIG;
  if (from && snapshot) return cli_fail(command, EXIT_CONFIG, "give only one of --from and --snapshot");
  if (retain && (!parse_size(retain, &bytes) || !bytes))
    return cli_fail(command, EXIT_CONFIG, "--retain: '%.50s' is not a size such as 10GiB", retain);
  snprintf(number, sizeof number, "%llu", (unsigned long long)bytes);
  const char *start = from ? "FROM" : snapshot ? "SNAPSHOT" : NULL;
  return send_to_primary(command, rest[0],
                         (const char *[]){"DW.FEED", "CREATE", rest[1], "RETAIN", number, start, from, NULL});
}

/* For a subcommand without options. `count` includes the node. */
static int send_arguments(const char *command, int argc, char **argv, const char *subcommand, size_t count) {
  const char *rest[3] = {NULL};
  if (!cli_arguments(command, argc, argv, NULL, 0, rest, count, count, &count)) return EXIT_CONFIG;
  return send_to_primary(command, rest[0], (const char *[]){"DW.FEED", subcommand, rest[1], rest[2], NULL});
}

int cli_consumer(int argc, char **argv) {
  const char *verb = argc > 1 ? argv[1] : "";
  if (strcmp(verb, "list") == 0) return list("consumer list", argc - 1, argv + 1);
  if (strcmp(verb, "create") == 0) return create("consumer create", argc - 1, argv + 1);
  if (strcmp(verb, "ack") == 0) return send_arguments("consumer ack", argc - 1, argv + 1, "ACK", 3);
  if (strcmp(verb, "remove") == 0) return send_arguments("consumer remove", argc - 1, argv + 1, "REMOVE", 2);
  return cli_fail("consumer", EXIT_CONFIG, "expected list, create, ack or remove: see dabbawal consumer --help");
}
