/* See scan_copy.h. A payload of DUMP is an entry of a dump file without its key, so the payloads are joined into such a
 * file (rdb/file_reader.h). */
#include "replication/cli/migrate/scan_copy.h"

#include "engine/collections/encoding.h"
#include "replication/cli/redis/redis_keys.h"
#include "replication/cli/request.h"
#include "replication/server/rdb/writer.h"
#include "replication/util/error_reply.h"
#include "wal/format.h"

enum { DEADLINE_MS = 252, DATABASE = 254, END = 255 };

struct copy {
  struct resp_client *redis;
  struct batcher *batcher;
  struct rdb_writer file;
  bool has_header;
  unsigned db, file_db;
};

static void write_byte(struct copy *c, unsigned byte) {
  rdb_write_bytes(&c->file, &(uint8_t){(uint8_t)byte}, 1);
}

/* The version decides what the type numbers mean. */
static void begin_entry(struct copy *c, unsigned version) {
  char header[16];
  if (!c->has_header) {
    snprintf(header, sizeof header, version < RDB_VALKEY_VERSION ? "REDIS0%03u" : "VALKEY%03u", version % 1000);
    rdb_write_bytes(&c->file, header, strlen(header));
  }
  if (!c->has_header || c->db != c->file_db) {
    write_byte(c, DATABASE);
    write_byte(c, c->file_db = c->db);
  }
  c->has_header = true;
}

static int end_entry(struct copy *c, const uint8_t *rest, size_t n) {
  int rc = rdb_write_bytes(&c->file, rest, n);
  if (rc == DW_OK) rc = batcher_feed(c->batcher, c->file.out.data, c->file.out.len);
  c->file.out.len = 0;
  return rc;
}

/* The payload of FUNCTION DUMP is complete without a key. */
static int add_payload(struct copy *c, const struct slice *key, const struct dumped_key *value) {
  const struct slice body = {value->payload.data, value->payload.n - RDB_FOOTER_BYTES};
  uint8_t deadline[8];
  begin_entry(c, get_u16(body.data + body.n));
  if (!key) return end_entry(c, body.data, body.n);
  if (value->deadline_ms) {
    put_u64(deadline, value->deadline_ms);
    write_byte(c, DEADLINE_MS);
    rdb_write_bytes(&c->file, deadline, sizeof deadline);
  }
  write_byte(c, body.data[0]);
  rdb_write_string(&c->file, *key);
  return end_entry(c, body.data + 1, body.n - 1);
}

static int copy_functions(struct copy *c) {
  dw_bytes payload;
  const int rc = resp_client_ask(c->redis, WORDS("FUNCTION", "DUMP"), &payload);
  if (rc == DW_INVALID) return cli_fail("load", DW_OK, "warning: functions are not copied: %s", dw_last_error());
  if (rc || payload.size <= RDB_FOOTER_BYTES) return rc;
  return add_payload(c, NULL, &(struct dumped_key){.payload = {payload.data, payload.size}});
}

static int copy_page(struct copy *c, const struct key_page *page) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < page->count; i++) rc = redis_request_key(c->redis, key_page_at(page, i), true);
  for (size_t i = 0; rc == DW_OK && i < page->count; i++) {
    const struct slice key = key_page_at(page, i);
    struct dumped_key value;
    if ((rc = redis_read_key(c->redis, true, &value)) == DW_OK && value.exists) rc = add_payload(c, &key, &value);
  }
  return rc;
}

static int copy_database(struct copy *c, const atomic_bool *stop) {
  struct key_page page = {0};
  int rc = c->db ? redis_select(c->redis, c->db) : DW_OK;
  while (rc == DW_OK && !page.is_last) {
    rc = atomic_load(stop) ? dw_fail(DW_CLOSED, "the copy was stopped") : key_page_next(&page, c->redis, "*");
    if (rc == DW_OK) rc = copy_page(c, &page);
  }
  key_page_free(&page);
  return rc;
}

int scan_copy(struct resp_client *redis, uint32_t databases, struct batcher *batcher, const atomic_bool *stop) {
  static const uint8_t end[9] = {END}; /* a checksum of 0 means none */
  struct copy c = {.redis = redis, .batcher = batcher};
  int rc = copy_functions(&c);
  for (; rc == DW_OK && c.db < DATABASES; c.db++)
    if (databases >> c.db & 1) rc = copy_database(&c, stop);
  c.db = c.file_db;
  begin_entry(&c, 10);
  if (rc == DW_OK) rc = end_entry(&c, end, sizeof end);
  buf_free(&c.file.out);
  return rc;
}
