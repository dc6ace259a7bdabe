/* Fuzzes the record of an erasure, which comes from links and archives. An accepted record round-trips, and a set finds
 * the erasure that covers a key. */
#include "engine/erasure/interface/inherited.h"
#include "engine/erasure/progress.h"
#include "fuzz/support/fuzz.h"
#include "replication/archive/log/archive_erasures.h"
#include "replication/cli/shards/erasure_parts.h"

static int put(struct bucket *b, const char *name, const void *data, size_t n) {
  (void)b, (void)data, (void)n;
  CHECK(strstr(name, "/erasures/") || strstr(name, "/keys/"));
  return DW_OK;
}

static int list(struct bucket *b, const char *prefix, const char *after, bool folders, bucket_visitor *v, void *arg) {
  (void)b, (void)prefix, (void)after, (void)folders, (void)v, (void)arg;
  return DW_OK;
}

/* The input also serves as a node's reply to DW.BACKUP ERASURES. */
static void import_page(const uint8_t *data, size_t size) {
  static const struct bucket_ops ops = {.put = put, .list = list};
  struct bucket bucket = {.ops = &ops};
  struct buf page = {0};
  struct erasure_page_header header = {0};
  if (size && buf_append(&page, data, size) == DW_OK)
    (void)archive_erasures_import(&bucket, &(struct hash128){{1}}, &page, &header);
  buf_free(&page);
}

/* The checksum is added here, because the fuzzer would not find it. */
static void check_roster(const uint8_t *data, size_t size) {
  static struct roster roster, again;
  struct buf in = {0}, out = {0};
  uint8_t checksum[8];
  put_u64(checksum, hash64(data, size));
  CHECK(buf_append(&in, data, size) == DW_OK && buf_append(&in, checksum, sizeof checksum) == DW_OK);
  if (roster_decode(in.data, in.len, &roster) == DW_OK) {
    CHECK(roster_encode(&roster, &out) == DW_OK && roster_decode(out.data, out.len, &again) == DW_OK);
    CHECK(again.count == roster.count);
    (void)roster_merge(&again, &roster);
  }
  buf_free(&in);
  buf_free(&out);
}

static void check_parts(const uint8_t *data, size_t size) {
  static struct erasure_parts parts;
  static char text[ERASURE_PARTS_TEXT_BYTES], again[ERASURE_PARTS_TEXT_BYTES];
  if (!size || size >= sizeof text) return;
  memcpy(text, data, size);
  text[size] = 0;
  if (erasure_parts_parse(text, &parts) != DW_OK) return;
  erasure_parts_format(&parts, again);
  CHECK(strcmp(text, again) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct erasure r, again, *found;
  struct erasure_set set = {0};
  struct erasure_reason reason;
  uint8_t first[ERASURE_RECORD_MAX_BYTES], second[ERASURE_RECORD_MAX_BYTES];
  import_page(data, size);
  check_roster(data, size);
  check_parts(data, size);
  (void)inherited_check_name((struct slice){data, size}, &(struct hash128){{0}}, (struct slice){data, size}, true);
  if (erasure_decode(data, size, &r) != DW_OK) return 0;
  const size_t n = erasure_encode(&r, first);
  CHECK(n <= size && erasure_decode(first, n, &again) == DW_OK);
  CHECK(erasure_encode(&again, second) == n && memcmp(first, second, n) == 0);
  (void)erasure_next(&r, &(struct erasure_facts){0}, &reason);
  if (erasure_set_name(&again, data, size / 2, true) != DW_OK) return 0; /* OpenSSL is missing */
  again.scoped = false;                                                  /* the key may be outside the record's scope */
  CHECK(erasure_set_add(&set, &r) == DW_OK && erasure_set_add(&set, &again) == DW_OK);
  CHECK(erasure_set_match(&set, data, size, &found) == DW_OK && found);
  buf_free(&set.bytes);
  return 0;
}
