/* See redis_keys.h. */
#include "replication/cli/redis/redis_keys.h"

#include "engine/collections/encoding.h"
#include "replication/cli/export/diff_source.h"
#include "replication/cli/request.h"
#include "replication/server/rdb/encoding.h"
#include "replication/server/resp/command.h"

#define PAGE_KEYS "200"

int redis_select(struct resp_client *c, unsigned db) {
  char number[12];
  snprintf(number, sizeof number, "%u", db);
  return resp_client_ask(c, WORDS("SELECT", number), NULL);
}

static struct slice element(const struct key_page *page, size_t i) {
  struct slice s;
  s.data = resp_reader_element(&page->reply, i, &s.n);
  return s;
}

struct slice key_page_at(const struct key_page *page, size_t i) {
  return element(page, i + 1);
}

int key_page_next(struct key_page *page, struct resp_client *c, const char *pattern) {
  char cursor[32] = "0";
  const struct resp_reader *reply;
  if (page->reply.ends.len) snprintf(cursor, sizeof cursor, "%.*s", (int)element(page, 0).n, element(page, 0).data);
  int rc = resp_client_send(c, WORDS("SCAN", cursor, "MATCH", pattern, "COUNT", PAGE_KEYS));
  if (rc || (rc = resp_client_read(c, &reply))) return rc;
  if (!resp_reader_elements(reply)) return dw_fail(DW_CORRUPT, "the server's reply to SCAN is malformed");
  page->reply.text.len = page->reply.ends.len = 0;
  rc = append_slice(&page->reply.text, buf_slice(&reply->text));
  if (rc || (rc = append_slice(&page->reply.ends, buf_slice(&reply->ends)))) return rc;
  page->count = resp_reader_elements(reply) - 1;
  page->is_last = slice_equal(element(page, 0), (struct slice){(const uint8_t *)"0", 1});
  return DW_OK;
}

int key_page_take(struct key_page *page, const struct diff_source *source) {
  struct resp_reader *r = &page->reply;
  int rc = DW_OK;
  r->text.len = r->ends.len = 0;
  for (size_t i = 0; rc == DW_OK && i <= source->keys; i++) { /* element 0 takes the place of the cursor */
    if (i) rc = append_slice(&r->text, diff_source_field(source, i - 1, DIGEST_KEY));
    if (rc == DW_OK) rc = buf_append(&r->text, "\n", 1);
    if (rc == DW_OK) rc = buf_append(&r->ends, &r->text.len, sizeof r->text.len);
  }
  page->count = source->keys;
  page->is_last = !source->next.n;
  return rc;
}

void key_page_free(struct key_page *page) {
  resp_reader_free(&page->reply);
}

static int request(struct resp_client *c, const char *command, struct slice key) {
  return cli_queue(c, 2, (const void *const[]){command, key.data}, (const size_t[]){strlen(command), key.n});
}

int redis_request_key(struct resp_client *c, struct slice key, bool with_value) {
  const int rc = request(c, "PEXPIRETIME", key);
  return rc || !with_value ? rc : request(c, "DUMP", key);
}

int redis_read_key(struct resp_client *c, bool with_value, struct dumped_key *key) {
  enum { MISSING = -2 };
  const struct resp_reader *reply;
  long long ms;
  int rc = resp_client_read(c, &reply);
  if (rc) return rc;
  if (!whole_number(reply->text.data, reply->text.len, &ms))
    return dw_fail(DW_CORRUPT, "the server's reply to PEXPIRETIME is malformed");
  *key = (struct dumped_key){.exists = ms != MISSING, .deadline_ms = ms > 0 ? (uint64_t)ms : 0};
  if (!with_value || (rc = resp_client_read(c, &reply))) return rc;
  key->exists &= reply->kind != '_';
  key->payload = buf_slice(&reply->text);
  return key->exists && key->payload.n <= RDB_FOOTER_BYTES
             ? dw_fail(DW_CORRUPT, "the server's reply to DUMP is too short")
             : DW_OK;
}
