/* `dabbawal upgrade`: shows which data formats the nodes of a cluster can read, and forces the format upgrade. */
#include <stdio.h>
#include <string.h>

#include "engine/format/format_upgrade_policy.h"
#include "replication/cli/request.h"
#include "replication/server/config/config.h"
#include "replication/util/json.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 5000u
#define STEP_MS 120000u /* the primary may have to wait for its followers twice */

static const char *text_of(const cJSON *o, const char *name) {
  return json_get_text(o, name, "");
}

static int number_of(const cJSON *o, const char *name) {
  const cJSON *v = cJSON_GetObjectItemCaseSensitive(o, name);
  return cJSON_IsNumber(v) ? v->valueint : 0;
}

static void show_node(const cJSON *n) {
  const int reads = number_of(n, "format_reads");
  const bool met = strcmp(text_of(n, "node_id"), "0") != 0;
  printf("  node %s at %s: ", met ? text_of(n, "node_id") : "unknown",
         *text_of(n, "address") ? text_of(n, "address") : "-");
  if (reads)
    printf("reads up to format %d", reads);
  else
    printf(met ? "has not reported which formats it can read" : "has never answered");
  if (*text_of(n, "features")) printf("; supports %s", text_of(n, "features"));
  if (cJSON_IsTrue(cJSON_GetObjectItemCaseSensitive(n, "holds_up")))
    printf(reads < UPGRADE_FORMAT ? "  BLOCKS THE UPGRADE"
                                  : ", but one of its followers does not read that format, which BLOCKS THE UPGRADE");
  printf("\n");
}

static int show(const char *address) {
  cJSON *o;
  if (cli_request_json(address, TIMEOUT_MS, "DW.STATUS", &o) != DW_OK)
    return cli_fail("upgrade", EXIT_RUNTIME, "%s", dw_last_error());
  const int format = number_of(o, "format"), reads = number_of(o, "format_reads");
  int code = EXIT_OK;
  if (!format) {
    code = cli_fail("upgrade", EXIT_RUNTIME, "%s runs an older release that supports only format 1", address);
  } else {
    const cJSON *one;
    const char *who = text_of(o, "upgrade_waits_for");
    printf("%s %s: the log and the store use format %d; this node reads up to format %d\n", text_of(o, "role"),
           text_of(o, *text_of(o, "name") ? "name" : "node_id"), format, reads);
    cJSON_ArrayForEach(one, cJSON_GetObjectItemCaseSensitive(o, "upgrade_nodes")) show_node(one);
    if (*text_of(o, "features"))
      printf("Format %d is in use. Every node must support these features: %s.\n", format, text_of(o, "features"));
    else if (format >= UPGRADE_FORMAT)
      printf("The upgrade to format %d is complete.\n", format);
    else if (*who)
      printf("The upgrade to format %d is waiting for %s.\n", UPGRADE_FORMAT, who);
    else
      printf("The upgrade to format %d will happen when a feature first needs it.\n", UPGRADE_FORMAT);
  }
  cJSON_Delete(o);
  return code;
}

static int finish(const char *address) {
  struct buf text = {0};
  int code = EXIT_OK;
  if (cli_request(address, STEP_MS, "DW.UPGRADE FINISH", &text) != DW_OK)
    code = cli_fail("upgrade finish", EXIT_RUNTIME, "%s", dw_last_error());
  else
    printf(
        "%.*s\nThis cannot be undone: nodes and programs of older releases can no longer read this cluster's data.\n",
        (int)text.len, (const char *)text.data);
  buf_free(&text);
  return code;
}

/* The first row has no subcommand, so it takes both forms. */
static int run(struct cli_call *c) {
  if (c->count == 2 && strcmp(c->word[0], "finish") != 0)
    return cli_fail("upgrade", EXIT_CONFIG,
                    "unknown command '%.50s': expected 'upgrade HOST:PORT' or 'upgrade finish HOST:PORT'", c->word[0]);
  if (!cli_address(c, c->word[c->count - 1])) return EXIT_CONFIG;
  return c->count == 2 ? finish(c->address) : show(c->address);
}

/* clang-format off */
cli_table cli_upgrade = {
  {"upgrade", NULL, "HOST:PORT", 1, 2, run, CLI_DIALS, "show the data format and what blocks an upgrade",
   "Shows the format version of the log and the store, the enabled features, what each node supports, and which nodes "
   "block the format upgrade. See docs/operations/deploy/upgrading.md.", NO_FLAGS},
  {"upgrade", "finish", "HOST:PORT", 1, 2, run, CLI_DIALS, "force the upgrade to data format 2",
   "Makes the primary upgrade to data format 2 now, without waiting for all nodes to support it. Nodes that cannot "
   "read the new format stop replicating until their software is upgraded. This cannot be undone.", NO_FLAGS},
  {0}};
