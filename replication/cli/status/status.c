/* `dabbawal status HOST:PORT`: a node's verdict, what to do, and its table. And `dabbawal checksum`. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "replication/cli/connect_options.h"
#include "replication/cli/request.h"
#include "replication/cli/status/status_table.h"
#include "replication/cli/status/verdict.h"
#include "replication/cli/status_query.h"
#include "replication/server/config/config.h"
#include "replication/server/daemon.h"
#include "replication/server/digest/data_checksum.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 5000u

/* A node of an older release has no verdict: it gets one here. */
static int show_json(const char *json, const cJSON *status) {
  if (!status || field_object(status, "verdict")) {
    puts(json);
    return DW_OK;
  }
  char *all = strdup(json);
  if (all) all = findings_json_join(all, NULL);
  if (!all) return dw_fail_nomem(strlen(json));
  puts(all);
  free(all);
  return DW_OK;
}

static int show_words(const cJSON *status, const char *resp_address) {
  const struct style style = style_of(stdout);
  char options[COMMAND_BYTES];
  struct verdict verdict;
  status_query_options(options);
  struct findings *all = findings_new(options);
  if (!all) return dw_fail_nomem(sizeof *all);
  findings_of_node(all, status, &(struct findings_hints){.self = resp_address});
  findings_node_verdict(all, status, &verdict);
  print_verdict(stdout, &style, &verdict);
  print_findings(stdout, &style, all);
  if (all->count) putchar('\n');
  status_table(stdout, status); /* last: scripts read its rows up to the end */
  free(all);
  return DW_OK;
}

static int show(const char *address, bool raw, bool clear) {
  struct buf json = {0};
  bool by_http;
  int rc = status_query_fetch(address, NULL, TIMEOUT_MS, &json, &by_http);
  if (clear) fputs("\033[H\033[2J", stdout);
  if (rc == DW_OK) {
    cJSON *status = status_query_parse(address, (const char *)json.data);
    if (raw)
      rc = show_json((const char *)json.data, status);
    else
      rc = status ? show_words(status, by_http ? NULL : address) : DW_CORRUPT;
    cJSON_Delete(status);
  }
  fflush(stdout);
  buf_free(&json);
  return rc;
}

static int watch(const char *address, bool raw) {
  bool terminal = terminal_supports_escapes(stdout);
  for (;;) { /* until interrupted; a node that restarts is waited for */
    if (show(address, raw, terminal) != DW_OK) {
      char why[600];
      text_clean(why, sizeof why, dw_last_error());
      printf("%s: %s\n", address, why);
      fflush(stdout);
    } else if (!terminal && !raw) {
      printf("\n");
    }
    if (ferror(stdout)) return EXIT_RUNTIME;
    nanosleep(&(struct timespec){.tv_sec = 1}, NULL);
  }
}

static struct { bool watch, json; } flag;

static int run_status(struct cli_call *c) {
  if (!cli_address(c, c->word[0])) return EXIT_CONFIG;
  return flag.watch ? watch(c->address, flag.json) : cli_result(c, show(c->address, flag.json, false));
}

/* In use or not. */
static int checksum_dir(const char *dir) {
  dw_engine *e = NULL;
  dw_lsn lsn;
  struct hash128 hash;
  uint64_t records;
  char hex[33];
  int rc = cli_open_read_only(dir, &e);
  if (rc == DW_OK) rc = records_hash(e, NULL, NULL, &records, &lsn, &hash);
  if (rc == DW_OK) {
    hash128_hex(&hash, hex);
    printf("%llu %llu %s\n", (unsigned long long)records, (unsigned long long)lsn, hex);
  }
  const int code = rc ? cli_fail("checksum", daemon_exit_code(rc), "%s", dw_last_error()) : EXIT_OK;
  (void)dw_close(e);
  return code;
}

static int run_checksum(struct cli_call *c) {
  struct stat st;
  struct buf text = {0};
  if (stat(c->word[0], &st) == 0 && !S_ISSOCK(st.st_mode)) return checksum_dir(c->word[0]);
  const int code = cli_ask(c, c->word[0], 600000, "DW.CHECKSUM", &text);
  if (code == EXIT_OK) { /* records, applied LSN, hash: one a line */
    for (size_t i = 0; i + 1 < text.len; i++)
      if (text.data[i] == '\n') text.data[i] = ' ';
    printf("%.*s", (int)text.len, (const char *)text.data);
  }
  buf_free(&text);
  return code;
}

/* clang-format off */
cli_table cli_status = {
  {"status", NULL, "HOST:PORT", 1, 1, run_status, CLI_DIALS, "show the health of a node and its followers",
   "Shows the state of a node and its followers. HOST:PORT is the node's --resp or --http port. The first line gives "
   "the overall health: OK, WARNING or CRITICAL. Any problems follow, each with advice. The exit code is 0 whenever "
   "the node answers.",
   FLAGS(SWITCH("--watch", flag.watch, "refresh the status every second"),
         SWITCH("--json", flag.json, "print the status as JSON"))},
  {0}};

cli_table cli_checksum = {
  {"checksum", NULL, "HOST:PORT|DIR", 1, 1, run_checksum, CLI_DIALS, "count and hash all records, to compare nodes",
   "Prints the number of records, the applied LSN, and a hash of all records. Nodes with the same data have the same "
   "hash. DIR is a data directory or a copy of one. It may be in use and is not modified.", NO_FLAGS},
  {0}};
