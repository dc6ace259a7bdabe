/* See error_reply.h. */
#include "replication/util/error_reply.h"

#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))

/* Older releases send no reason, so only their wording tells. */
static const struct {
  enum error_reason reason;
  const char *suffix, *code, *older_wording;
} named[] = {
    {REASON_TLS_REQUIRED, " (reason=tls-required)", "ERR ", "this port wants TLS"},
    {REASON_UNKNOWN_NODE, " (reason=unknown-node)", "ERR ", "is known here"},
    {REASON_NEEDS_SWITCHOVER, " (reason=needs-switchover)", "ERR ", "the primary cannot remove itself"},
    {REASON_NEEDS_ALL_NODES, " (reason=needs-all-nodes)", "ERR DW_UNSUPPORTED", "only when all nodes support it"},
    {REASON_CLIENT_MEMORY, " (reason=client-memory)", "OOM ", "this client would need"},
    {REASON_NEEDS_DESTINATION, " (reason=needs-destination)", "RESIDENCY ", "must name the URL of the archive"},
    {REASON_ID_TIME, " (reason=id-time)", "STALE ", "idempotency token"},
    {REASON_ID_TIME, " (reason=id-time)", "STALE ", "reservation id"},
    {REASON_ID_TIME, " (reason=id-time)", "STALE ", "the transaction"},
};

/* The first row that matches applies. "ERR unknown" and "ERR max" are Redis's own errors, which client libraries know
 * by these words. */
static const struct error_code {
  const char *start;
  int rc;
  enum error_reason reason;
  bool needs_operator;
} coded[] = {
    {"CONFLICT", DW_CONFLICT, REASON_NONE, false},
    {"DENIED", DW_INVALID, REASON_NONE, true},
    {"ERR DW_DIVERGED", DW_DIVERGED, REASON_NONE, false},
    {"ERR DW_NOT_FOUND", DW_NOT_FOUND, REASON_NONE, false},
    {"ERR DW_UNSUPPORTED", DW_UNSUPPORTED, REASON_NONE, false},
    {"ERR max number of clients", DW_INVALID, REASON_TEMPORARY, false},
    {"ERR unknown command 'DW.", DW_UNSUPPORTED, REASON_UNKNOWN_COMMAND, true},
    {"ERR unknown command", DW_INVALID, REASON_UNKNOWN_COMMAND, true},
    {"ERR unknown", DW_INVALID, REASON_NONE, true},
    {"FENCED", DW_FENCED, REASON_NONE, false},
    {"INDOUBT", DW_TIMEOUT, REASON_TEMPORARY, false},
    {"IOERR", DW_IO, REASON_TEMPORARY, false},
    {"LOADING", DW_IO, REASON_TEMPORARY, false},
    {"NOAUTH", DW_INVALID, REASON_LOGIN_REQUIRED, true},
    {"NOFEED", DW_INVALID, REASON_TEMPORARY, false},
    {"NOPERM", DW_INVALID, REASON_PERMISSION_DENIED, true},
    {"NOREPLICAS", DW_NOT_ENOUGH_FOLLOWERS, REASON_TEMPORARY, false},
    {"NOSPACE", DW_NO_SPACE, REASON_TEMPORARY, false},
    {"NOTHOME", DW_NOT_HOME, REASON_NONE, false},
    {"MOVED", DW_WRONG_SHARD, REASON_NONE, false},
    {"CLUSTERDOWN", DW_WRONG_SHARD, REASON_TEMPORARY, false},
    {"OOM", DW_NO_MEMORY, REASON_TEMPORARY, false},
    {"OVERLOADED", DW_OVERLOADED, REASON_TEMPORARY, false},
    {"READONLY", DW_READ_ONLY, REASON_NONE, false},
    {"STALE", DW_STALE, REASON_TEMPORARY, false},
    {"TIMEOUT", DW_TIMEOUT, REASON_TEMPORARY, false},
    {"TRYAGAIN", DW_IO, REASON_TEMPORARY, false},
    {"UNAVAILABLE", DW_IO, REASON_NONE, false},
    {"UNBLOCKED", DW_INVALID, REASON_TEMPORARY, false},
    {"WRONGPASS", DW_INVALID, REASON_NONE, true},
    {"WRONGTYPE", DW_WRONG_TYPE, REASON_NONE, false},
    {"", DW_INVALID, REASON_NONE, false}, /* matches any reply */
};

struct text {
  const char *at;
  size_t n;
};

static bool begins_with(struct text t, const char *start) {
  return t.n >= strlen(start) && memcmp(t.at, start, strlen(start)) == 0;
}

static bool ends_with(struct text t, const char *end) {
  return t.n >= strlen(end) && memcmp(t.at + t.n - strlen(end), end, strlen(end)) == 0;
}

static bool skip(struct text *t, const char *start) {
  if (!begins_with(*t, start)) return false;
  t->at += strlen(start);
  t->n -= strlen(start);
  return true;
}

/* Skips a field such as "epoch=5 ". */
static void skip_field(struct text *t, const char *name) {
  if (!skip(t, name)) return;
  while (t->n && !skip(t, " ")) t->at++, t->n--;
}

static enum error_reason reason_of(struct text t, enum error_reason otherwise) {
  for (size_t i = 0; i < COUNT(named); i++)
    if (begins_with(t, named[i].code) && ends_with(t, named[i].suffix)) return named[i].reason;
  for (size_t i = 0; i < COUNT(named); i++)
    if (begins_with(t, named[i].code) && memmem(t.at, t.n, named[i].older_wording, strlen(named[i].older_wording)))
      return named[i].reason;
  return otherwise;
}

struct error_reply error_reply_parse(const void *reply, size_t n) {
  struct text t = {reply, n};
  if (ends_with(t, "\r\n")) t.n -= 2;
  const struct error_code *code = coded;
  while (*code->start && !begins_with(t, code->start)) code++;
  struct error_reply e = {.reason = reason_of(t, code->reason), .rc = code->rc, .needs_operator = code->needs_operator};
  if (skip(&t, "FENCED ")) {
    skip_field(&t, "epoch=");
    skip_field(&t, "primary=");
  }
  e.in_doubt = skip(&t, "INDOUBT");
  if (e.in_doubt && skip(&t, " lsn="))
    for (; t.n && *t.at >= '0' && *t.at <= '9'; t.at++, t.n--) e.lsn = e.lsn * 10 + (dw_lsn)(*t.at - '0');
  return e;
}

int error_reply_attach(int rc, const void *reply, size_t n) {
  const struct error_reply e = error_reply_parse(reply, n);
  dw_fail_reason(rc, e.reason);
  return e.in_doubt ? dw_fail_in_doubt(rc, e.lsn) : rc;
}

const char *error_reply_suffix(enum error_reason reason) {
  for (size_t i = 0; i < COUNT(named); i++)
    if (named[i].reason == reason) return named[i].suffix;
  return "";
}
