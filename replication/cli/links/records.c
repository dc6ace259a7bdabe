/* See records.h. */
#include "replication/cli/links/records.h"

#include <string.h>

#include "replication/cli/export/change_json.h"
#include "replication/cli/export/record_text.h"
#include "replication/cli/load/records/cell_text.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/protocol/reply.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define REPLY_MS 30000u

/* ---- fields ---------------------------------------------------------------------------------------- */

bool bytes_are(dw_bytes b, const char *text) {
  return b.size == strlen(text) && (!b.size || memcmp(b.data, text, b.size) == 0);
}

static bool number_in(dw_bytes b, uint64_t *out) {
  return cell_number((struct slice){b.data, b.size}, out);
}

dw_bytes record_bytes(const struct record *r, const char *name) {
  for (size_t i = 0; i < r->count; i++)
    if (bytes_are(r->at[i].name, name)) return r->at[i].value;
  return (dw_bytes){NULL, 0};
}

uint64_t record_number(const struct record *r, const char *name) {
  uint64_t n = 0;
  return number_in(record_bytes(r, name), &n) ? n : 0;
}

void record_copy(const struct record *r, const char *name, char *out, size_t cap) {
  const dw_bytes b = record_bytes(r, name);
  const size_t n = b.size < cap ? b.size : cap - 1;
  if (n) memcpy(out, b.data, n);
  out[n] = 0;
  text_printable(out);
}

void record_print_text(const struct record *r, const char *before, const char *name) {
  char text[DW_LINK_REMOTES_BYTES];
  record_copy(r, name, text, sizeof text);
  printf("%s%s", before, text);
}

void record_print_quoted(const struct record *r, const char *before, const char *name) {
  const dw_bytes b = record_bytes(r, name);
  fputs(before, stdout);
  cli_print_bytes(b.data, b.size, true);
}

/* ---- reading a reply, whose arrays the reader has flattened ----------------------------------------- */

static dw_bytes element(const struct resp_reader *reply, size_t i) {
  size_t n;
  const uint8_t *data = resp_reader_element(reply, i, &n);
  return (dw_bytes){data, n};
}

static bool take_field(const struct resp_reader *reply, size_t *at, dw_bytes name, struct record *r) {
  if (*at == resp_reader_elements(reply) || r->count == RECORD_FIELDS) return false;
  r->at[r->count].name = name;
  r->at[r->count++].value = element(reply, (*at)++);
  return true;
}

/* A list follows the field that has its length. */
static const struct list_field {
  const char *name, *count;
} lists[] = {{"prefixes", "prefix_count"}, {"keys", "key_count"}};

static const struct list_field *list_of(dw_bytes name) {
  for (size_t i = 0; i < sizeof lists / sizeof *lists; i++)
    if (bytes_are(name, lists[i].name) || bytes_are(name, lists[i].count)) return &lists[i];
  return NULL;
}

static bool is_element(dw_bytes name) {
  return list_of(name) && bytes_are(name, list_of(name)->name);
}

/* A map ends where its first name occurs again. */
static bool take_record(const struct resp_reader *reply, size_t *at, const char *const *columns, struct record *r) {
  bool good = true;
  r->count = 0;
  for (size_t i = 0; good && columns && columns[i]; i++)
    good = take_field(reply, at, (dw_bytes){columns[i], strlen(columns[i])}, r);
  while (good && !columns && *at < resp_reader_elements(reply)) {
    const dw_bytes name = element(reply, *at);
    if (r->count && name.size == r->at[0].name.size && memcmp(name.data, r->at[0].name.data, name.size) == 0) break;
    ++*at;
    for (uint64_t n = is_element(name) ? record_number(r, list_of(name)->count) : 1; good && n; n--)
      good = take_field(reply, at, name, r);
  }
  return good;
}

int records_each(const struct feed_client *client, int (*fn)(void *arg, const struct record *), void *arg) {
  const struct resp_reader *reply = feed_client_reply(client);
  struct record r;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && at < resp_reader_elements(reply);)
    rc = take_record(reply, &at, NULL, &r) ? fn(arg, &r) : dw_fail(DW_CORRUPT, "a node's reply is malformed");
  return rc;
}

/* ---- JSON ------------------------------------------------------------------------------------------ */

/* These are strings even if they consist of digits. */
static bool is_string(dw_bytes name) {
  static const char *const names[] = {"name",   "remotes", "user",        "credentials", "error",      "remote_cluster",
                                      "prefix", "key",     "field",       "value",       "cluster",    "winner",
                                      "script", "decider", "unconfirmed", "end",         "incarnation"};
  for (size_t i = 0; i < sizeof names / sizeof *names; i++)
    if (bytes_are(name, names[i])) return true;
  return false;
}

static void add_list(struct line *l, const struct record *r, const char *name) {
  const char *separator = "";
  change_json_bytes(l, (dw_bytes){name, strlen(name)});
  line_text(l, ":[");
  for (size_t i = 0; i < r->count; i++) {
    if (!bytes_are(r->at[i].name, name)) continue;
    line_text(l, separator);
    change_json_bytes(l, r->at[i].value);
    separator = ",";
  }
  line_text(l, "]");
}

static void add_field(struct line *l, dw_bytes name, dw_bytes value) {
  uint64_t n = 0;
  change_json_bytes(l, name);
  line_text(l, ":");
  if (is_string(name) || !number_in(value, &n))
    change_json_bytes(l, value);
  else if (bytes_are(name, "winner_deleted") || bytes_are(name, "restored") || bytes_are(name, "is_description"))
    line_text(l, n ? "true" : "false");
  else
    line_text(l, record_unsigned(n).text);
}

static int print_json(const struct record *r, const char *before) {
  struct buf json = {0};
  struct line l = {&json, DW_OK};
  line_text(&l, before);
  line_text(&l, "{");
  for (size_t i = 0; i < r->count; i++) {
    if (is_element(r->at[i].name)) continue;
    if (i) line_text(&l, ",");
    if (list_of(r->at[i].name))
      add_list(&l, r, list_of(r->at[i].name)->name);
    else
      add_field(&l, r->at[i].name, r->at[i].value);
  }
  line_text(&l, "}");
  if (l.rc == DW_OK) fwrite(json.data, 1, json.len, stdout);
  buf_free(&json);
  return l.rc;
}

/* ---- commands -------------------------------------------------------------------------------------- */

bool records_json;

int records_open(struct record_output *o, struct cli_call *c, const struct record_layout *layout) {
  *o = (struct record_output){.call = c, .layout = layout};
  return cli_address(c, c->word[0]) ? cli_result(c, feed_client_open(c->address, NULL, &o->client)) : EXIT_CONFIG;
}

int records_print(struct record_output *o, const char *const *words) {
  struct record r;
  int rc = feed_client_call(o->client, words, REPLY_MS, NULL);
  const struct resp_reader *reply = feed_client_reply(o->client);
  for (size_t at = 0; rc == DW_OK && at < resp_reader_elements(reply); o->printed++) {
    if (!take_record(reply, &at, o->layout->columns, &r))
      rc = dw_fail(DW_CORRUPT, "the reply to %s is malformed", words[0]);
    if (rc == DW_OK && records_json) rc = print_json(&r, !o->layout->none ? "" : o->printed ? ",\n" : "[");
    if (rc == DW_OK && !records_json) o->layout->print(&r);
    o->last_id = record_number(&r, "id");
  }
  return cli_result(o->call, rc);
}

int records_close(struct record_output *o, int code) {
  feed_client_close(o->client);
  if (code != EXIT_OK) return code;
  if (records_json)
    puts(!o->layout->none ? "" : o->printed ? "]" : "[]");
  else if (o->layout->none && !o->printed)
    puts(o->layout->none);
  return cli_flush(o->call, EXIT_OK);
}

int records_show(struct cli_call *c, const struct record_layout *layout, const char *const *words) {
  struct record_output o;
  const int code = records_open(&o, c, layout);
  return records_close(&o, code == EXIT_OK ? records_print(&o, words) : code);
}

int records_report(struct cli_call *c) {
  const struct record_layout *layout = c->command->data;
  return records_show(c, layout, layout->request);
}
