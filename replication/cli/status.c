/* `dabbawal status HOST:PORT`: asks a node's RESP or HTTP port (whichever it is) for its status and shows a table. */
#include <cjson/cJSON.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "replication/cli/access.h"
#include "replication/failover/etcd_json.h"
#include "replication/failover/secret.h"
#include "replication/server/config.h"
#include "replication/server/daemon.h"
#include "replication/server/records_hash.h"
#include "replication/server/resp/call.h"
#include "replication/cli/status_table.h"
#include "replication/text.h"
#include "wal/base/status.h"

#define TIMEOUT_MS 5000u
#define ANSWER_MAX (16u << 20)

/* ---- asking ------------------------------------------------------------------------------------ */

/* HTTP/1.0, so that the answer simply ends with the connection. */
static int make_request(const struct dial_access *a, struct buf *out) {
  static const char head[] = "GET /status HTTP/1.0\r\nAccept: application/json\r\n", basic[] = "Authorization: Basic ";
  char pair[2 * SECRET_BYTES];
  int rc = buf_append(out, head, sizeof head - 1);
  if (rc == DW_OK && a->password) {
    snprintf(pair, sizeof pair, "%.1024s:%s", a->user ? a->user : "default", a->password);
    rc = buf_append(out, basic, sizeof basic - 1);
    if (rc == DW_OK) rc = base64_encode(out, pair, strlen(pair));
    if (rc == DW_OK) rc = buf_append(out, "\r\n", 2);
  }
  return rc ? rc : buf_append(out, "\r\n", 2);
}

/* Leaves the body of the answer. */
static int take_answer(const struct dial *d, struct buf *answer) {
  char said[300];
  if (answer->len < 12 || memcmp(answer->data, "HTTP/1.", 7) != 0)
    return dw_fail(DW_CORRUPT, "%s speaks neither RESP nor HTTP: is it the --resp or --http port?", d->address);
  const char *text = (const char *)answer->data, *split = memmem(text, answer->len, "\r\n\r\n", 4);
  const size_t head = split ? (size_t)(split + 4 - text) : answer->len;
  if (split && memcmp(text + 8, " 200", 4) == 0) {
    buf_consume(answer, head);
    return DW_OK;
  }
  snprintf(said, sizeof said, "%.3s %.*s", text + 9, (int)(answer->len - head), text + head);
  said[strcspn(said, "\r\n")] = 0;
  return dw_fail(DW_CORRUPT, "%s: GET /status is answered with '%.9s%s'%s", d->address, text, said,
                 dial_advice(d, said));
}

static int ask_http(const char *address, struct buf *body) {
  struct dial d;
  struct buf request = {0};
  int rc = dial_open(&d, address, NULL, TIMEOUT_MS);
  if (rc == DW_OK) rc = make_request(&d.access, &request);
  body->len = 0;
  for (size_t n = request.len; rc == DW_OK; n = 0)
    rc = body->len > ANSWER_MAX ? dw_fail(DW_CORRUPT, "%s: the answer does not end", address)
                                : dial_exchange(&d, request.data, n, body, TIMEOUT_MS);
  if (rc == DW_CLOSED) rc = take_answer(&d, body);
  dial_close(&d);
  buf_free(&request);
  return rc;
}

/* RESP first; what does not understand it, or closes on it, is asked by HTTP. */
static int ask(const char *address, struct buf *json) {
  char kind = 0;
  json->len = 0;
  int rc = resp_call(address, TIMEOUT_MS, "DW.STATUS", &kind, json);
  if (rc == DW_CORRUPT || rc == DW_CLOSED) rc = ask_http(address, json);
  return rc;
}

/* ---- showing ----------------------------------------------------------------------------------- */

static int show(const char *address, bool raw, bool clear) {
  struct buf json = {0};
  int rc = ask(address, &json);
  if (clear) fputs("\033[H\033[2J", stdout);
  if (rc == DW_OK && raw) {
    while (json.len && json.data[json.len - 1] == '\n') json.len--;
    printf("%.*s\n", (int)json.len, (const char *)json.data);
  } else if (rc == DW_OK) {
    cJSON *o = cJSON_ParseWithLength((const char *)json.data, json.len);
    if (cJSON_IsObject(o) && cJSON_IsString(cJSON_GetObjectItemCaseSensitive(o, "role")))
      status_table(stdout, o);
    else
      rc = dw_fail(DW_CORRUPT, "%s: the answer is no status of dabbawal", address);
    cJSON_Delete(o);
  }
  fflush(stdout);
  buf_free(&json);
  return rc;
}

static int watch(const char *address, bool raw) {
  bool terminal = isatty(STDOUT_FILENO) == 1;
  for (;;) { /* until interrupted; a node that restarts is waited for */
    if (show(address, raw, terminal) != DW_OK) {
      printf("%s: %s\n", address, dw_last_error());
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
  int rc = dw_open_read_only(dir, NULL, &e);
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
