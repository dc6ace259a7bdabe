/* See load_ttl.h. For each database, one page of keys at a time:
 *
 *   keys    SCAN, PEXPIRETIME for each key, then PEXPIREAT for each postponed key
 *   fields  SCAN TYPE hash, then until all its hashes are done: HSCAN for each hash, HPEXPIRETIME for those fields, and
 *           HPEXPIREAT for each postponed field */
#include "replication/cli/load/load_ttl.h"

#include <stdio.h>

#include "dabbawal.h"
#include "engine/collections/encoding.h"
#include "replication/cli/load/load_command.h"
#include "replication/cli/shards/owners.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/resp/command.h"
#include "replication/util/error_reply.h"
#include "wal/base/status.h"
#include "wal/format.h"

#define PAGE_KEYS "1000"
#define PAGE_BYTES ((size_t)1024 * DW_MAX_KEY_BYTES)

typedef unsigned long long ull;

struct walk;
typedef int (*reply_fn)(struct walk *, const struct resp_reader *);

/* The lists hold strings, each after its length. */
struct walk {
  struct resp_client *client;
  reply_fn handle; /* for the awaited replies; NULL ignores them */
  size_t asked, answered;
  struct load_command command;
  struct buf commands;  /* not yet queued; `asked` counts them */
  struct buf subjects;  /* a list of what those commands ask about: a key each, and for HPEXPIRETIME its fields */
  struct slice awaited; /* the same for the commands that still lack a reply */
  struct buf scans;     /* a list with the key and the cursor of each hash that has more fields */
  char cursor[24];
  uint64_t restored;
};

static int malformed(const char *command) {
  return dw_fail(DW_CORRUPT, "the server's reply to %s is malformed", command);
}

static struct slice element(const struct resp_reader *reply, size_t i) {
  struct slice s;
  s.data = resp_reader_element(reply, i, &s.n);
  return s;
}

static bool is_scan_reply(const struct resp_reader *reply) {
  return reply->kind == '*' && !reply->text_cut && resp_reader_elements(reply);
}

/* ---- commands and replies -------------------------------------------------------------------------- */

static int append_command(void *walk, const uint8_t *command, size_t n) {
  struct walk *w = walk;
  w->asked++;
  return buf_append(&w->commands, command, n);
}

static void begin(struct walk *w, const char *name, struct slice key) {
  load_command_word(&w->command, name);
  load_command_add(&w->command, key);
}

static int ask_about(struct walk *w, struct slice key) {
  const int rc = append_with_length(&w->subjects, key);
  return rc ? rc : load_command_send(&w->command);
}

static int on_reply(void *arg, const struct resp_reader *reply) {
  struct walk *w = arg;
  w->answered++;
  if (reply->kind != '-') return w->handle ? w->handle(w, reply) : DW_OK;
  const bool has_moved = error_reply_parse(reply->text.data, reply->text.len).rc == DW_WRONG_SHARD;
  return dw_fail(has_moved ? DW_WRONG_SHARD : DW_INVALID, "%.*s", (int)reply->text.len, (const char *)reply->text.data);
}

/* Sends the pending commands and handles their replies, which may append the next commands. */
static int exchange(struct walk *w, reply_fn handle) {
  const size_t replies = w->asked;
  struct buf subjects = w->subjects;
  int rc = resp_client_queue(w->client, w->commands.data, w->commands.len);
  w->commands.len = w->asked = w->answered = 0;
  w->subjects = (struct buf){0};
  w->awaited = buf_slice(&subjects);
  w->handle = handle;
  while (rc == DW_OK && w->answered < replies) rc = resp_client_pump(w->client);
  buf_free(&subjects);
  return rc;
}

static int send_line(struct walk *w, const char *line, reply_fn handle) {
  const int rc = append_command(w, (const uint8_t *)line, strlen(line));
  return rc ? rc : exchange(w, handle);
}

/* Returns false if the text is not a number. Sets *meant to the real expiry time, or to 0 if it was not postponed. */
static bool parse_time(struct slice text, ull *meant) {
  long long ms;
  if (!whole_number(text.data, text.n, &ms)) return false;
  *meant = (ull)ms - POSTPONED_MS;
  *meant = *meant >= POSTPONED_BELOW_MS ? 0 : *meant ? *meant : 1;
  return true;
}

static int take_cursor(struct walk *w, const struct resp_reader *reply) {
  if (!is_scan_reply(reply)) return malformed("SCAN");
  const struct slice next = element(reply, 0);
  snprintf(w->cursor, sizeof w->cursor, "%.*s", (int)next.n, (const char *)next.data);
  return DW_OK;
}

/* ---- keys ------------------------------------------------------------------------------------------ */

static int ask_key_times(struct walk *w, const struct resp_reader *reply) {
  int rc = take_cursor(w, reply);
  for (size_t i = 1; rc == DW_OK && i < resp_reader_elements(reply); i++) {
    begin(w, "PEXPIRETIME", element(reply, i));
    rc = ask_about(w, element(reply, i));
  }
  return rc;
}

static int restore_key(struct walk *w, const struct resp_reader *reply) {
  struct slice key;
  ull meant;
  if (!take_bytes(&w->awaited, &key) || !parse_time(buf_slice(&reply->text), &meant)) return malformed("PEXPIRETIME");
  if (!meant) return DW_OK;
  w->restored++;
  begin(w, "PEXPIREAT", key);
  load_command_format(&w->command, "%llu", meant);
  return load_command_send(&w->command);
}

static int restore_page_of_keys(struct walk *w) {
  char line[80];
  snprintf(line, sizeof line, "SCAN %s COUNT " PAGE_KEYS "\r\n", w->cursor);
  int rc = send_line(w, line, ask_key_times);
  if (rc == DW_OK) rc = exchange(w, restore_key);
  return rc ? rc : exchange(w, NULL);
}

/* ---- fields ---------------------------------------------------------------------------------------- */

static int add_scan(struct walk *w, struct slice key, struct slice cursor) {
  const int rc = append_with_length(&w->scans, key);
  return rc ? rc : append_with_length(&w->scans, cursor);
}

static int list_hashes(struct walk *w, const struct resp_reader *reply) {
  int rc = take_cursor(w, reply);
  for (size_t i = 1; rc == DW_OK && i < resp_reader_elements(reply); i++)
    rc = add_scan(w, element(reply, i), (struct slice){(const uint8_t *)"0", 1});
  return rc;
}

static int ask_fields(struct walk *w) {
  struct slice rest = buf_slice(&w->scans), key, cursor;
  int rc = DW_OK;
  while (rc == DW_OK && take_bytes(&rest, &key) && take_bytes(&rest, &cursor)) {
    begin(w, "HSCAN", key);
    load_command_add(&w->command, cursor);
    load_command_word(&w->command, "COUNT");
    load_command_word(&w->command, PAGE_KEYS);
    load_command_word(&w->command, "NOVALUES");
    rc = ask_about(w, key);
  }
  w->scans.len = 0;
  return rc;
}

static int ask_field_times(struct walk *w, const struct resp_reader *reply) {
  struct slice key;
  if (!take_bytes(&w->awaited, &key) || !is_scan_reply(reply)) return malformed("HSCAN");
  const struct slice cursor = element(reply, 0);
  const size_t count = resp_reader_elements(reply) - 1;
  int rc = cursor.n == 1 && cursor.data[0] == '0' ? DW_OK : add_scan(w, key, cursor);
  if (rc || !count) return rc;
  begin(w, "HPEXPIRETIME", key);
  load_command_word(&w->command, "FIELDS");
  load_command_format(&w->command, "%zu", count);
  for (size_t i = 1; i <= count; i++) load_command_add(&w->command, element(reply, i));
  rc = ask_about(w, key);
  for (size_t i = 1; rc == DW_OK && i <= count; i++) rc = append_with_length(&w->subjects, element(reply, i));
  return rc;
}

static int restore_fields(struct walk *w, const struct resp_reader *reply) {
  struct slice key, field;
  ull meant;
  int rc = DW_OK;
  if (!take_bytes(&w->awaited, &key)) return malformed("HPEXPIRETIME");
  for (size_t i = 0; rc == DW_OK && i < resp_reader_elements(reply); i++) {
    if (!take_bytes(&w->awaited, &field) || !parse_time(element(reply, i), &meant)) return malformed("HPEXPIRETIME");
    if (!meant) continue;
    begin(w, "HPEXPIREAT", key);
    load_command_format(&w->command, "%llu", meant);
    load_command_word(&w->command, "FIELDS");
    load_command_word(&w->command, "1");
    load_command_add(&w->command, field);
    rc = load_command_send(&w->command);
  }
  return rc;
}

static int restore_page_of_hashes(struct walk *w) {
  char line[80];
  snprintf(line, sizeof line, "SCAN %s COUNT " PAGE_KEYS " TYPE hash\r\n", w->cursor);
  int rc = send_line(w, line, list_hashes);
  while (rc == DW_OK && w->scans.len) {
    rc = ask_fields(w);
    if (rc == DW_OK) rc = exchange(w, ask_field_times);
    if (rc == DW_OK) rc = exchange(w, restore_fields);
    if (rc == DW_OK) rc = exchange(w, NULL);
  }
  return rc;
}

/* ---- databases ------------------------------------------------------------------------------------- */

static int each_page(struct walk *w, int (*restore_page)(struct walk *)) {
  int rc;
  memcpy(w->cursor, "0", 2);
  do rc = restore_page(w);
  while (rc == DW_OK && strcmp(w->cursor, "0") != 0);
  return rc;
}

static int restore_database(struct walk *w, unsigned db, bool fields) {
  char line[24];
  snprintf(line, sizeof line, "SELECT %u\r\n", db);
  int rc = send_line(w, line, NULL);
  if (rc == DW_OK) rc = each_page(w, restore_page_of_keys);
  return rc || !fields ? rc : each_page(w, restore_page_of_hashes);
}

struct job {
  unsigned timeout_ms;
  bool fields;
  uint64_t restored;
};

static int restore_cluster(void *arg, const char *address, const char *shard, const struct slot_set *slots) {
  struct job *job = arg;
  (void)slots; /* a key whose time was restored before is left alone */
  struct walk w = {.command = {.send = append_command, .arg = &w}};
  int rc = resp_client_open_bulk(address, job->timeout_ms, PAGE_BYTES, on_reply, &w, &w.client);
  for (unsigned db = 0; rc == DW_OK && db < (shard ? 1 : DATABASES); db++) rc = restore_database(&w, db, job->fields);
  job->restored += w.restored;
  resp_client_close(w.client);
  buf_free(&w.command.bytes);
  buf_free(&w.commands);
  buf_free(&w.subjects);
  buf_free(&w.scans);
  return rc;
}

int load_restore_deadlines(const char *address, unsigned timeout_ms, bool fields, uint64_t *count) {
  struct job job = {timeout_ms, fields, 0};
  const int rc = owners_visit(address, timeout_ms, NULL, restore_cluster, &job);
  *count = job.restored;
  return rc;
}
