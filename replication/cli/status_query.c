/* See status_query.h. */
#include "replication/cli/status_query.h"

#include <stdio.h>
#include <string.h>

#include "replication/cli/connect_options.h"
#include "replication/failover/etcd_json.h"
#include "replication/failover/connect/password_input.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define ANSWER_MAX (16u << 20)
#define ELEMENTS_MAX 1024u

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

/* Checks the HTTP status and strips the header from `answer`, leaving the body. */
static int take_answer(const struct dial *d, struct buf *answer) {
  char said[300];
  if (answer->len < 12 || memcmp(answer->data, "HTTP/1.", 7) != 0)
    return dw_fail(DW_CORRUPT,
                   "%s answered with neither RESP nor HTTP; check that this is the node's --resp or --http port",
                   d->io.name);
  const char *text = (const char *)answer->data, *split = memmem(text, answer->len, "\r\n\r\n", 4);
  const size_t head = split ? (size_t)(split + 4 - text) : answer->len;
  if (split && memcmp(text + 8, " 200", 4) == 0) {
    buf_consume(answer, head);
    return DW_OK;
  }
  snprintf(said, sizeof said, "%.3s %.*s", text + 9, (int)(answer->len - head), text + head);
  said[strcspn(said, "\r\n")] = 0;
  enum error_reason reason = REASON_NONE;
  if (memcmp(text + 8, " 401", 4) == 0) reason = REASON_LOGIN_REQUIRED;
  if (memcmp(text + 8, " 400", 4) == 0 && !d->io.tls)
    reason = REASON_TLS_REQUIRED; /* nothing else is wrong with our request */
  dw_fail(DW_CORRUPT, "%s: GET /status failed with '%.9s%s'%s", d->io.name, text, said, dial_advice(d, reason));
  return dw_fail_reason(DW_CORRUPT, reason);
}

static int fetch_by_http(const char *address, const struct dial_access *access, unsigned timeout_ms, struct buf *body) {
  struct dial d;
  struct buf request = {0};
  int rc = dial_open(&d, address, access, timeout_ms);
  if (rc == DW_OK) rc = make_request(&d.access, &request);
  body->len = 0;
  for (size_t n = request.len; rc == DW_OK; n = 0)
    rc = body->len > ANSWER_MAX ? dw_fail(DW_CORRUPT, "%s: the HTTP reply is too large to be a node status", address)
                                : dial_exchange(&d, request.data, n, body, timeout_ms);
  if (rc == DW_CLOSED) rc = take_answer(&d, body);
  dial_close(&d);
  buf_free(&request);
  return rc;
}

/* Turns the JSON into one printable line. Valid JSON has tabs and newlines only between tokens, so spaces can
 * replace them. */
static int make_line(struct buf *json) {
  for (size_t i = 0; i < json->len; i++)
    if (json->data[i] < ' ') json->data[i] = json->data[i] && strchr("\t\n\r", json->data[i]) ? ' ' : '?';
  while (json->len && json->data[json->len - 1] == ' ') json->len--;
  const int rc = buf_append(json, "", 1);
  if (rc) return rc;
  json->len--;
  text_printable((char *)json->data);
  return DW_OK;
}

/* Tries RESP first, and falls back to HTTP if the reply is not RESP or the connection is closed. */
int status_query_fetch(const char *address, const struct dial_access *access, unsigned timeout_ms, struct buf *json,
                       bool *by_http) {
  char kind = 0;
  json->len = 0;
  int rc = resp_call_as(address, access, timeout_ms, "DW.STATUS", &kind, json);
  *by_http = rc == DW_CORRUPT || rc == DW_CLOSED;
  if (*by_http) rc = fetch_by_http(address, access, timeout_ms, json);
  return rc ? rc : make_line(json);
}

/* Limits the size of arrays and objects, because callers compare lists in quadratic time. cJSON limits the depth. */
static bool is_within_limits(const cJSON *o) {
  size_t count = 0;
  for (const cJSON *one = o->child; one; one = one->next)
    if (++count > ELEMENTS_MAX || !is_within_limits(one)) return false;
  return true;
}

cJSON *status_query_parse_json(const char *json) {
  cJSON *o = cJSON_ParseWithOpts(json, NULL, true);
  if (o && is_within_limits(o)) return o;
  cJSON_Delete(o);
  return NULL;
}

cJSON *status_query_parse(const char *address, const char *json) {
  cJSON *o = status_query_parse_json(json);
  if (field_is_status(o)) return o;
  cJSON_Delete(o);
  dw_fail(DW_CORRUPT, "%s: the reply is not a dabbawal node status", address);
  return NULL;
}

void status_query_options(char out[COMMAND_BYTES]) {
  out[0] = '\0';
  for (const struct cli_flag *o = cli_access_flags; o->name; o++) {
    const size_t before = strlen(out);
    if (o->value ? !*o->value : !*o->given) continue;
    if (!shell_word(out, COMMAND_BYTES, o->name) || (o->value && !shell_word(out, COMMAND_BYTES, *o->value)))
      out[before] = '\0';
  }
}
