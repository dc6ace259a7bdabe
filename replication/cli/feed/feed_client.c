/* See feed_client.h. One command is in progress at a time, so a reply stays in the connection's reader until its last
 * change has been taken. */
#include "replication/cli/feed/feed_client.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/request.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/resp/feed/change_wire.h"
#include "replication/util/error_reply.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

#define CONNECT_MS 5000u
#define WAIT_MAX_MS 86400000u
#define REPLY_MAX_BYTES ((size_t)1 << 30)
#define WORDS_MAX 48u

struct feed_client {
  struct resp_client *connection;
  const struct resp_reader *reply; /* NULL while it is awaited */
  size_t next;                     /* the element of the reply at which the next change begins */
  struct decoded_change decoded;
  unsigned patience_ms;
  bool snapshot_only, ended;
  bool has_position, has_dropped;
  dw_position position;
  dw_dropped dropped;
  char address[300];
};

struct words {
  size_t count;
  const void *at[WORDS_MAX];
  size_t size[WORDS_MAX];
};

static void add_bytes(struct words *w, const void *data, size_t size) {
  w->at[w->count] = data;
  w->size[w->count++] = size;
}

static void add_word(struct words *w, const char *word) {
  add_bytes(w, word, strlen(word));
}

/* ---- errors ---------------------------------------------------------------------------------------- */

static bool begins_with(const char *text, const char *start) {
  return strncmp(text, start, strlen(start)) == 0;
}

static int code_of(const char *error, enum error_reason reason) {
  if (begins_with(error, "DROPPED")) return DW_DIVERGED;
  if (begins_with(error, "BEHIND")) return DW_STALE;
  if (begins_with(error, "NOCONSUMER")) return DW_NOT_FOUND;
  if (begins_with(error, "CONFLICT")) return DW_CONFLICT;
  if (begins_with(error, "READONLY")) return DW_READ_ONLY;
  if (begins_with(error, "RESIDENCY")) return DW_RESIDENCY;
  if (reason == REASON_CLIENT_MEMORY) return DW_NO_MEMORY;
  return reason == REASON_TEMPORARY ? DW_IO : DW_INVALID;
}

/* Returns the message after the fields, or the whole error if it has no fields. */
static const char *parse_dropped(struct feed_client *c, const char *error) {
  char first[24], last[24], exact[2], resume[DW_POSITION_BYTES];
  dw_dropped *d = &c->dropped;
  int n = 0;
  c->has_dropped =
      sscanf(error, "DROPPED first=%23s last=%23s exact=%1s resume=%127s %n", first, last, exact, resume, &n) == 4 &&
      parse_number(first, 0, UINT64_MAX, &d->first) && parse_number(last, 0, UINT64_MAX, &d->last) &&
      dw_position_parse(resume, strlen(resume), &d->resume) == DW_OK;
  d->exact = c->has_dropped && exact[0] == '1';
  return error + n;
}

static int refused(struct feed_client *c) {
  char error[700];
  const struct buf *text = &c->reply->text;
  snprintf(error, sizeof error, "%.*s", (int)(text->len < sizeof error ? text->len : sizeof error),
           text->len ? (const char *)text->data : "");
  text_printable(error);
  const enum error_reason reason = error_reply_parse(text->data, text->len).reason;
  if (reason == REASON_UNKNOWN_COMMAND)
    return dw_fail(DW_UNSUPPORTED, "%s runs an older release that has no change feed; upgrade it", c->address);
  const int rc = code_of(error, reason);
  dw_fail(rc, "%s: %s", c->address, rc == DW_DIVERGED ? parse_dropped(c, error) : error);
  return error_reply_attach(rc, text->data, text->len);
}

/* A refusal of the connection or the login arrives as DW_INVALID. */
static int connection_failed(int rc) {
  const bool temporary = rc == DW_INVALID && dw_error_reason() == REASON_TEMPORARY;
  return temporary || rc == DW_TIMEOUT || rc == DW_CLOSED ? DW_IO : rc;
}

/* ---- commands -------------------------------------------------------------------------------------- */

static int on_reply(void *arg, const struct resp_reader *reply) {
  struct feed_client *c = arg;
  if (c->reply || reply->text_cut) return dw_fail(DW_CORRUPT, "%s sent an unexpected reply", c->address);
  c->reply = reply;
  return DW_OK;
}

static int call(struct feed_client *c, const struct words *w, unsigned timeout_ms) {
  int rc = cli_queue(c->connection, w->count, w->at, w->size);
  c->reply = NULL;
  c->next = 0;
  resp_client_patience(c->connection, timeout_ms);
  while (rc == DW_OK && !c->reply) rc = resp_client_pump(c->connection);
  if (rc) return connection_failed(rc);
  return c->reply->kind == '-' ? refused(c) : DW_OK;
}

int feed_client_call(struct feed_client *c, const char *const *words, unsigned timeout_ms, dw_bytes *text) {
  struct words w = {0};
  while (*words) add_word(&w, *words++);
  const int rc = call(c, &w, timeout_ms);
  if (rc == DW_OK && text) *text = (dw_bytes){c->reply->text.data, c->reply->text.len};
  return rc;
}

const struct resp_reader *feed_client_reply(const struct feed_client *c) {
  return c->reply;
}

int feed_client_open_feed(struct feed_client *c, const dw_feed_options *o, unsigned patience_ms) {
  char from[DW_POSITION_BYTES], databases[16][4];
  struct words w = {0};
  add_word(&w, "DW.FEED");
  add_word(&w, "OPEN");
  if (o->from) add_word(&w, "FROM"), add_word(&w, dw_position_format(o->from, from));
  if (o->consumer) add_word(&w, "CONSUMER"), add_word(&w, o->consumer);
  if (o->flags & (DW_FEED_SNAPSHOT | DW_FEED_SNAPSHOT_ONLY))
    add_word(&w, o->flags & DW_FEED_SNAPSHOT_ONLY ? "SNAPSHOT-ONLY" : "SNAPSHOT");
  if (o->flags & DW_FEED_RENAMES) add_word(&w, "RENAMES");
  if (o->flags & DW_FEED_FAILOVERS) add_word(&w, "FAILOVERS");
  if (o->prefix.size) add_word(&w, "PREFIX"), add_bytes(&w, o->prefix.data, o->prefix.size);
  for (unsigned db = 0; db < 16; db++) {
    snprintf(databases[db], sizeof databases[db], "%u", db);
    if (o->databases >> db & 1) add_word(&w, "DB"), add_word(&w, databases[db]);
  }
  int rc = DW_OK;
  if (o->read.consistency == DW_STRONG)
    rc = feed_client_call(c, (const char *[]){"DW.READ", "STRONG", NULL}, patience_ms, NULL);
  if (rc == DW_OK) rc = call(c, &w, patience_ms);
  if (rc) return rc;
  c->snapshot_only = o->flags & DW_FEED_SNAPSHOT_ONLY;
  c->has_position = c->reply->kind != '_';
  if (c->has_position && dw_position_parse((const char *)c->reply->text.data, c->reply->text.len, &c->position))
    return dw_fail(DW_CORRUPT, "%s: the reply to DW.FEED OPEN is not a position; check the address", c->address);
  return DW_OK;
}

int feed_client_open(const char *address, const dw_feed_options *options, struct feed_client **out) {
  struct feed_client *c = calloc(1, sizeof *c);
  if (!c) return dw_fail_nomem(sizeof *c);
  snprintf(c->address, sizeof c->address, "%s", address);
  c->patience_ms = FEED_PATIENCE_MS;
  int rc = connection_failed(resp_client_open(address, CONNECT_MS, REPLY_MAX_BYTES, on_reply, c, &c->connection));
  if (rc == DW_OK && options) rc = feed_client_open_feed(c, options, FEED_PATIENCE_MS);
  if (rc)
    feed_client_close(c);
  else
    *out = c;
  return rc;
}

void feed_client_set_patience(struct feed_client *c, unsigned patience_ms) {
  c->patience_ms = patience_ms;
}

void feed_client_close(struct feed_client *c) {
  if (!c) return;
  resp_client_close(c->connection);
  buf_free(&c->decoded.fields);
  free(c);
}

/* ---- changes --------------------------------------------------------------------------------------- */

bool feed_client_has_more(const struct feed_client *c) {
  return c->reply && c->next < resp_reader_elements(c->reply);
}

static int read_more(struct feed_client *c, uint32_t wait_ms) {
  char ms[16];
  if (wait_ms > WAIT_MAX_MS) wait_ms = WAIT_MAX_MS;
  snprintf(ms, sizeof ms, "%u", wait_ms);
  const int rc =
      feed_client_call(c, WORDS("DW.FEED", "READ", wait_ms ? "BLOCK" : NULL, ms), c->patience_ms + wait_ms, NULL);
  return rc || feed_client_has_more(c) ? rc : dw_fail(DW_TIMEOUT, "%s has no more changes", c->address);
}

int feed_client_next(struct feed_client *c, uint32_t wait_ms, const dw_change **out) {
  if (c->ended) return dw_fail(DW_NOT_FOUND, "the snapshot is complete");
  int rc;
  do {
    if (!feed_client_has_more(c) && (rc = read_more(c, wait_ms)) != DW_OK) return rc;
  } while ((rc = change_decode(c->reply, &c->next, &c->decoded)) == DW_NOT_FOUND);
  if (rc) return dw_fail_prefix(rc, "%s", c->address);
  *out = &c->decoded.change;
  c->ended = c->snapshot_only && (*out)->kind == DW_CHANGE_SNAPSHOT_END;
  if ((*out)->position) c->has_position = true, c->position = *(*out)->position;
  return DW_OK;
}

int feed_client_position(const struct feed_client *c, dw_position *out) {
  if (!c->has_position) return dw_fail(DW_NOT_FOUND, "the snapshot is not complete yet");
  *out = c->position;
  return DW_OK;
}

int feed_client_dropped(const struct feed_client *c, dw_dropped *out) {
  if (!c->has_dropped) return DW_NOT_FOUND;
  *out = c->dropped;
  return DW_OK;
}
