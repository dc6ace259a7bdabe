/* See request.h. */
#include "replication/cli/request.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/collections/encoding.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/status.h"

#define STATUS_MS 5000u

int cli_request(const char *address, unsigned timeout_ms, const char *request, struct buf *reply) {
  struct buf ignored = {0};
  char kind;
  const int rc = resp_call(address, timeout_ms, request, &kind, reply ? reply : &ignored);
  buf_free(&ignored);
  return rc;
}

int cli_request_json(const char *address, unsigned timeout_ms, const char *request, cJSON **value) {
  struct buf reply = {0};
  const int rc = cli_request(address, timeout_ms, request, &reply);
  *value = rc ? NULL : cJSON_ParseWithLength((const char *)reply.data, reply.len);
  buf_free(&reply);
  return rc;
}

bool cli_is_suspended(const char *address) {
  cJSON *status = NULL;
  (void)cli_request_json(address, STATUS_MS, "DW.STATUS", &status);
  const bool is = field_find(status, "problems", "problem", "keys-suspended") != NULL;
  cJSON_Delete(status);
  return is;
}

int cli_queue(struct resp_client *client, size_t argc, const void *const *argv, const size_t *argl) {
  struct buf command = {0};
  int rc = resp_command_append(&command, argc, argv, argl);
  if (rc == DW_OK) rc = resp_client_queue(client, command.data, command.len);
  buf_free(&command);
  return rc;
}

int cli_wrap_command(struct buf *out, size_t at, const char *name, const void *argument, size_t bytes) {
  char head[128], *end;
  const size_t argc = strtoul((const char *)out->data + at + 1, &end, 10);
  const int n = snprintf(head, sizeof head, "*%zu\r\n$%zu\r\n%s\r\n$%zu\r\n", 2 + argc, strlen(name), name, bytes);
  const struct slice parts[] = {{(const uint8_t *)head, (size_t)n}, {argument, bytes}};
  return buf_splice(out, at, (size_t)((uint8_t *)end - out->data) - at, parts, 2); /* keeps the CRLF after the count */
}

int cli_parsed_command(const struct resp_parser *p, const uint8_t *bytes, struct buf *memory, struct cmd *cmd) {
  const int rc = buf_reserve(memory, p->argc * (sizeof *cmd->argv + sizeof *cmd->argl));
  if (rc) return rc;
  const uint8_t **argv = (void *)memory->data;
  *cmd = (struct cmd){p->argc, argv, (void *)(argv + p->argc)};
  for (size_t i = 0; i < p->argc; i++) argv[i] = resp_arg_at(p, bytes, i, &cmd->argl[i]);
  return DW_OK;
}

const char *cli_address(struct cli_call *c, const char *node) {
  if (!(c->address = cli_node(node))) cli_wrong(c->name, "%s", dw_last_error());
  return c->address;
}

int cli_result(const struct cli_call *c, int rc) {
  if (rc == DW_UNSUPPORTED && c->family->feature)
    return cli_fail(c->name, EXIT_RUNTIME, "the node runs a release without %s; upgrade it", c->family->feature);
  return rc ? cli_fail(c->name, EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
}

int cli_ask(struct cli_call *c, const char *node, unsigned timeout_ms, const char *request, struct buf *reply) {
  return cli_address(c, node) ? cli_result(c, cli_request(c->address, timeout_ms, request, reply)) : EXIT_CONFIG;
}

int cli_show(struct cli_call *c, unsigned timeout_ms, const char *request,
             int (*print)(const struct cli_call *, const cJSON *)) {
  cJSON *value;
  if (!cli_address(c, c->word[0])) return EXIT_CONFIG;
  int code = cli_result(c, cli_request_json(c->address, timeout_ms, request, &value));
  if (code == EXIT_OK) code = cli_flush(c, print(c, value));
  cJSON_Delete(value);
  return code;
}

int cli_send(const struct cli_call *c, const char *const *words) {
  struct feed_nodes nodes;
  if (feed_nodes_init(&nodes, c->word[0])) return cli_fail(c->name, EXIT_CONFIG, "%s", dw_last_error());
  const int code = cli_result(c, feed_nodes_write(&nodes, 0, words));
  feed_nodes_free(&nodes);
  return code;
}

int cli_change(const struct cli_call *c, const char *const *words) {
  const int code = cli_send(c, words);
  if (code == EXIT_OK) puts("OK");
  return code;
}

int cli_forward(struct cli_call *c) {
  const char *const *request = c->command->data;
  return cli_change(c, WORDS(request[0], request[1], c->word[1], c->word[2], c->word[3]));
}

int cli_print_json(const struct cli_call *c, const cJSON *value) {
  char *text = cJSON_PrintUnformatted(value);
  if (!text) return cli_fail(c->name, EXIT_RUNTIME, "out of memory");
  puts(text);
  cJSON_free(text);
  return EXIT_OK;
}

int cli_flush(const struct cli_call *c, int code) {
  if (code != EXIT_OK || (fflush(stdout) == 0 && !ferror(stdout))) return code;
  return cli_fail(c->name, EXIT_RUNTIME, "cannot write to standard output");
}
