/* See diff_source.h. */
#include "replication/cli/export/diff_source.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/store/store.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/load/load_command.h"
#include "replication/server/audit/audit_line.h"
#include "replication/server/resp/command.h"
#include "replication/util/error_reply.h"
#include "wal/base/status.h"

#define CONNECT_MS 10000u
#define REPLY_BYTES (1u << 20)

static int on_reply(void *arg, const struct resp_reader *reply) {
  struct diff_source *s = arg;
  char text[300];
  s->reply = reply;
  if (!reply->has_error) return DW_OK;
  snprintf(text, sizeof text, "%.*s", (int)reply->text.len, reply->text.len ? (const char *)reply->text.data : "");
  if (error_reply_parse(reply->text.data, reply->text.len).reason == REASON_UNKNOWN_COMMAND)
    return dw_fail(DW_UNSUPPORTED, "%s does not have the command DW.DIGEST; diff needs a current dabbawal node",
                   s->name);
  return dw_fail(DW_INVALID, "%s answers: %s", s->name, text);
}

static int call_node(void *arg, const uint8_t *command, size_t n) {
  struct diff_source *s = arg;
  int rc = resp_client_queue(s->client, command, n);
  for (s->reply = NULL; rc == DW_OK && !s->reply;) rc = resp_client_pump(s->client);
  return rc;
}

int diff_source_open(struct diff_source *s, const char *name, bool strong, unsigned timeout_ms) {
  static const uint8_t read_strong[] = "DW.READ STRONG WAIT 60000\r\n";
  struct stat st;
  s->name = name;
  s->own_reader.text_max = REPLY_BYTES;
  if (stat(name, &st) == 0 && !S_ISSOCK(st.st_mode)) return cli_open_read_only(name, &s->engine);
  char *address = cli_node(name);
  if (!address) return DW_INVALID;
  const int rc = resp_client_open(address, timeout_ms < CONNECT_MS ? timeout_ms : CONNECT_MS, REPLY_BYTES, on_reply, s,
                                  &s->client);
  free(address);
  if (rc) return rc;
  resp_client_patience(s->client, timeout_ms);
  return strong ? call_node(s, read_strong, sizeof read_strong - 1) : DW_OK;
}

void diff_source_close(struct diff_source *s) {
  resp_client_close(s->client);
  (void)dw_close(s->engine);
  resp_reader_free(&s->own_reader);
  buf_free(&s->bytes);
}

static int ask_node(struct diff_source *s, const struct digest_request *r) {
  struct load_command c = {.send = call_node, .arg = s, .bytes = s->bytes};
  load_command_word(&c, "DW.DIGEST");
  load_command_format(&c, "%u", r->db);
  load_command_add(&c, r->from);
  load_command_add(&c, r->to);
  load_command_format(&c, "%llu", (unsigned long long)r->max_keys);
  if (r->list) load_command_word(&c, "LIST");
  const int rc = load_command_send(&c);
  s->bytes = c.bytes;
  return rc;
}

static int read_directory(struct diff_source *s, const struct digest_request *r) {
  struct range_digest *d = range_digest_create(s->engine, &(dw_read_options){0}, r);
  int rc = d ? DW_OK : dw_fail_nomem(r->from.n + r->to.n);
  bool done = false;
  size_t used;
  while (rc == DW_OK && !done) rc = range_digest_step(d, &done);
  s->bytes.len = 0;
  if (rc == DW_OK) rc = range_digest_reply(d, &s->bytes);
  range_digest_destroy(d);
  s->reply = &s->own_reader;
  return rc ? dw_fail_prefix(rc, "%s", s->name)
            : resp_reader_feed(&s->own_reader, s->bytes.data, s->bytes.len, &used, &done);
}

static struct slice element(const struct diff_source *s, size_t i) {
  struct slice text;
  text.data = resp_reader_element(s->reply, i, &text.n);
  return text;
}

struct slice diff_source_field(const struct diff_source *s, uint64_t index, unsigned field) {
  return element(s, DIGEST_FIELDS + (size_t)index * DIGEST_KEY_FIELDS + field);
}

static bool parse_count(struct slice text, uint64_t *out) {
  long long v = 0;
  const bool valid = whole_number(text.data, text.n, &v) && v >= 0;
  *out = (uint64_t)v;
  return valid;
}

uint64_t diff_source_expiry(const struct diff_source *s, uint64_t index) {
  uint64_t ms;
  return parse_count(diff_source_field(s, index, DIGEST_KEY_EXPIRY), &ms) ? ms : 0;
}

/* The next key must lie ahead, or the comparison would never end. */
static bool parse_reply(struct diff_source *s, const struct digest_request *r) {
  const size_t n = resp_reader_elements(s->reply);
  uint64_t lsn;
  if (s->reply->text_cut || n < DIGEST_FIELDS || !parse_count(element(s, DIGEST_COUNT), &s->keys) ||
      !parse_count(element(s, DIGEST_LSN), &lsn) || !parse_count(element(s, DIGEST_TIME), &s->now_ms))
    return false;
  const struct slice hash = element(s, DIGEST_HASH);
  if (!audit_unhex((const char *)hash.data, hash.n, s->hash.b, sizeof s->hash.b)) return false;
  s->changed |= s->has_lsn && lsn != s->lsn;
  s->has_lsn = true;
  s->lsn = lsn;
  s->next = element(s, DIGEST_NEXT);
  return s->keys <= r->max_keys && n == DIGEST_FIELDS + (r->list ? s->keys * DIGEST_KEY_FIELDS : 0) &&
         (!s->next.n || (s->keys && key_cmp(s->next.data, s->next.n, r->from.data, r->from.n) > 0));
}

int diff_source_digest(struct diff_source *s, const struct digest_request *r) {
  const int rc = s->client ? ask_node(s, r) : read_directory(s, r);
  return rc || parse_reply(s, r) ? rc : dw_fail(DW_CORRUPT, "%s sent an invalid reply to DW.DIGEST", s->name);
}
