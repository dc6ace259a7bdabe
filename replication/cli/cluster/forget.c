/* dabbawal forget: a node that is gone for good is expected nowhere any more. Whoever is promoted next would expect it
 * again, so all nodes that the first one knows are told. */
#include <cjson/cJSON.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/connect_options.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 5000u

static int forget_at(const char *address, const char *node) {
  char words[64], kind = 0;
  struct buf text = {0};
  snprintf(words, sizeof words, "DW.FORGET %.24s", node);
  int rc = resp_call(address, TIMEOUT_MS, words, &kind, &text);
  buf_free(&text);
  return rc;
}

static const char *text_of(const cJSON *o, const char *name) {
  const char *s = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(o, name));
  return s ? s : "";
}

/* The others need not know it; those of older versions remember nobody. */
static int forget_elsewhere(const cJSON *status, const char *node) {
  const cJSON *one;
  int code = EXIT_OK;
  cJSON_ArrayForEach(one, cJSON_GetObjectItemCaseSensitive(status, "members")) {
    const char *at = text_of(one, "client_address");
    if (!*at || strcmp(text_of(one, "node_id"), text_of(status, "node_id")) == 0) continue;
    int rc = forget_at(at, node);
    if (rc && !strstr(dw_last_error(), "is known here") && !resp_is_unknown_command(dw_last_error()))
      code = cli_fail("forget", EXIT_RUNTIME, "%s still expects it: %s", at, dw_last_error());
  }
  return code;
}

static int forget(const char *address, const char *node) {
  struct buf json = {0};
  char kind = 0;
  if (resp_call(address, TIMEOUT_MS, "DW.STATUS", &kind, &json) != DW_OK)
    return cli_fail("forget", EXIT_RUNTIME, "%s; nothing was done", dw_last_error());
  cJSON *status = cJSON_ParseWithLength((const char *)json.data, json.len);
  int code = forget_at(address, node) == DW_OK ? EXIT_OK : cli_fail("forget", EXIT_RUNTIME, "%s", dw_last_error());
  if (code == EXIT_OK) code = forget_elsewhere(status, node);
  if (code == EXIT_OK) printf("OK\n");
  cJSON_Delete(status);
  buf_free(&json);
  return code;
}

int cli_forget(int argc, char **argv) {
  const char *rest[2];
  size_t n;
  if (!cli_arguments("forget", argc, argv, NULL, 0, rest, 2, 2, &n)) return EXIT_CONFIG;
  if (strlen(rest[1]) > 20 || strspn(rest[1], "0123456789") != strlen(rest[1])) {
    cli_wrong("forget", "'%.50s' is not a node id: see dabbawal status", rest[1]);
    return EXIT_CONFIG;
  }
  char *address = cli_node(rest[0]);
  if (!address) return cli_fail("forget", EXIT_CONFIG, "%s", dw_last_error());
  int code = forget(address, rest[1]);
  free(address);
  return code;
}
