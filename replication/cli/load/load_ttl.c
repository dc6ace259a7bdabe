/* See load_ttl.h. For each database, one page at a time: SCAN, PEXPIRETIME for each key, then PEXPIREAT for each
 * postponed key. */
#include "replication/cli/load/load_ttl.h"

#include <stdio.h>

#include "dabbawal.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/resp/command.h"
#include "wal/base/status.h"
#include "wal/format.h"

#define PAGE_KEYS "1000"
#define PAGE_BYTES ((size_t)1024 * DW_MAX_KEY_BYTES)

enum awaited { ANYTHING, PAGE, DEADLINES };

struct walk {
  struct resp_client *client;
  enum awaited awaits;
  size_t asked, answered;
  struct buf commands;     /* not yet queued; `asked` counts them */
  struct resp_reader page; /* the cursor, then keys */
  uint64_t restored;
};

/* Appends a command for one key of the page. `number` is an optional last argument and may be NULL. */
static int ask_about(struct walk *w, const char *command, size_t element, const char *number) {
  size_t n;
  const uint8_t *key = resp_reader_element(&w->page, element, &n);
  w->asked++;
  return resp_command_append(&w->commands, number ? 3 : 2, (const void *const[]){command, key, number},
                             (const size_t[]){strlen(command), n, number ? strlen(number) : 0});
}

static int keep_page(struct walk *w, const struct resp_reader *reply) {
  if (reply->kind != '*' || reply->text_cut || !resp_reader_elements(reply))
    return dw_fail(DW_CORRUPT, "the server's reply to SCAN is malformed");
  w->page.text.len = w->page.ends.len = 0;
  int rc = buf_append(&w->page.text, reply->text.data, reply->text.len);
  return rc ? rc : buf_append(&w->page.ends, reply->ends.data, reply->ends.len);
}

static int restore_one(struct walk *w, const struct resp_reader *reply) {
  long long ms;
  char number[24];
  if (w->answered >= resp_reader_elements(&w->page) || !whole_number(reply->text.data, reply->text.len, &ms))
    return dw_fail(DW_CORRUPT, "the server's reply to PEXPIRETIME is malformed");
  const unsigned long long meant = (unsigned long long)ms - POSTPONED_MS;
  if (meant >= POSTPONED_BELOW_MS) return DW_OK;
  snprintf(number, sizeof number, "%llu", meant);
  w->restored++;
  return ask_about(w, "PEXPIREAT", w->answered, number);
}

static int on_reply(void *arg, const struct resp_reader *reply) {
  struct walk *w = arg;
  w->answered++;
  if (reply->kind == '-') return dw_fail(DW_INVALID, "%.*s", (int)reply->text.len, (const char *)reply->text.data);
  return w->awaits == PAGE ? keep_page(w, reply) : w->awaits == DEADLINES ? restore_one(w, reply) : DW_OK;
}

/* Sends the pending commands and handles their replies, which may append the next commands. */
static int exchange(struct walk *w, enum awaited awaits) {
  const size_t replies = w->asked;
  int rc = resp_client_queue(w->client, w->commands.data, w->commands.len);
  w->commands.len = w->asked = w->answered = 0;
  w->awaits = awaits;
  while (rc == DW_OK && w->answered < replies) rc = resp_client_pump(w->client);
  return rc;
}

static int send_line(struct walk *w, const char *line, enum awaited awaits) {
  int rc = buf_append(&w->commands, line, strlen(line));
  w->asked++;
  return rc ? rc : exchange(w, awaits);
}

static int restore_database(struct walk *w, unsigned db) {
  char line[80], cursor[24] = "0";
  snprintf(line, sizeof line, "SELECT %u\r\n", db);
  int rc = send_line(w, line, ANYTHING);
  for (bool more = true; rc == DW_OK && more; more = strcmp(cursor, "0") != 0) {
    snprintf(line, sizeof line, "SCAN %s COUNT " PAGE_KEYS "\r\n", cursor);
    rc = send_line(w, line, PAGE);
    if (rc) break;
    size_t n;
    const uint8_t *next = resp_reader_element(&w->page, 0, &n);
    snprintf(cursor, sizeof cursor, "%.*s", (int)n, (const char *)next);
    for (size_t i = 1; rc == DW_OK && i < resp_reader_elements(&w->page); i++)
      rc = ask_about(w, "PEXPIRETIME", i, NULL);
    if (rc == DW_OK) rc = exchange(w, DEADLINES);
    if (rc == DW_OK) rc = exchange(w, ANYTHING);
  }
  return rc;
}

int load_restore_deadlines(const char *address, unsigned timeout_ms, uint64_t *count) {
  struct walk w = {0};
  int rc = resp_client_open_bulk(address, timeout_ms, PAGE_BYTES, on_reply, &w, &w.client);
  for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) rc = restore_database(&w, db);
  *count = w.restored;
  resp_client_close(w.client);
  resp_reader_free(&w.page);
  buf_free(&w.commands);
  return rc;
}
