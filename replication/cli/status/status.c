/* `dabbawal status HOST:PORT`: a node's verdict, what to do, and its table. And `dabbawal checksum`. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "replication/cli/connect_options.h"
#include "replication/cli/status/status_table.h"
#include "replication/cli/status/verdict.h"
#include "replication/cli/status_query.h"
#include "replication/server/config/config.h"
#include "replication/server/daemon.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/data_checksum.h"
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

int cli_status(int argc, char **argv) {
  const char *rest[1];
  bool again = false, raw = false;
  const struct cli_option options[] = {{"--watch", NULL, &again}, {"--json", NULL, &raw}};
  size_t n;
  if (!cli_arguments("status", argc, argv, options, 2, rest, 1, 1, &n)) return EXIT_CONFIG;
  char *address = cli_node(rest[0]);
  if (!address) return cli_fail("status", EXIT_CONFIG, "%s", dw_last_error());
  int code = EXIT_OK;
  if (again)
    code = watch(address, raw);
  else if (show(address, raw, false) != DW_OK)
    code = cli_fail("status", EXIT_RUNTIME, "%s", dw_last_error());
  free(address);
  return code;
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

int cli_checksum(int argc, char **argv) {
  const char *rest[1];
  size_t n;
  struct stat st;
  if (!cli_arguments("checksum", argc, argv, NULL, 0, rest, 1, 1, &n)) return EXIT_CONFIG;
  if (stat(rest[0], &st) == 0 && !S_ISSOCK(st.st_mode)) return checksum_dir(rest[0]);
  char *address = cli_node(rest[0]), kind = 0;
  struct buf text = {0};
  if (!address) return cli_fail("checksum", EXIT_CONFIG, "%s", dw_last_error());
  int code = EXIT_OK;
  if (resp_call(address, 600000, "DW.CHECKSUM", &kind, &text) != DW_OK) {
    code = cli_fail("checksum", EXIT_RUNTIME, "%s", dw_last_error());
  } else { /* records, applied LSN, hash: one a line */
    for (size_t i = 0; i + 1 < text.len; i++)
      if (text.data[i] == '\n') text.data[i] = ' ';
    printf("%.*s", (int)text.len, (const char *)text.data);
  }
  free(address);
  buf_free(&text);
  return code;
}
