/* Fuzzes the manifest of a base backup, both unchanged and with a corrected checksum. The same bytes are also parsed as
 * object names in an archive and as a --keep policy. */
#include "fuzz/support/fuzz.h"
#include "replication/archive/backup/backup_manifest.h"
#include "replication/archive/bucket/bucket.h"
#include "replication/archive/backup/retention_policy.h"

static void check_pieces(const struct base *b) {
  uint64_t bytes = 0;
  uint32_t count = 0;
  for (struct base_chunk p = {0}; base_next_chunk(b, &p); bytes += p.bytes) {
    CHECK(p.number == count++ && p.number < b->chunks && p.bytes <= BASE_CHUNK_BYTES);
    CHECK(p.offset + p.bytes <= b->copy.files[p.file].bytes && ckpt_name_ok(b->copy.files[p.file].name));
    CHECK(bucket_name_valid(base_chunk_name(&b->cluster, &b->set, &b->hashes[p.number]).text));
  }
  CHECK(count == b->chunks && bytes == b->copy.total_bytes);
}

static void try_manifest(const uint8_t *data, size_t size) {
  struct base b = {0}, again = {0};
  struct buf bytes = {0};
  if (base_decode(data, size, &b) != DW_OK) return;
  check_pieces(&b);
  CHECK(base_encode(&b, &bytes) == DW_OK && bytes.len <= size); /* the list of files may have a later version's end */
  CHECK(base_decode(bytes.data, bytes.len, &again) == DW_OK);
  CHECK(memcmp(bytes.data + 16, data + 16, 72) == 0 &&
        memcmp(b.hashes, again.hashes, b.chunks * sizeof *b.hashes) == 0);
  CHECK(strcmp(base_manifest_name(&b).text, base_manifest_name(&again).text) == 0);
  base_free(&b);
  base_free(&again);
  buf_free(&bytes);
}

static void try_text(const char *text) {
  struct base_set set;
  struct retention_policy rule;
  if (base_set_parse(text, &set))
    CHECK(strncmp(strrchr(base_unfinished_name(&(struct hash128){0}, &set).text, '/') + 1, text, 32) == 0);
  if (retention_parse(text, &rule) == DW_OK)
    CHECK(rule.hours <= 24 * RETENTION_MAX && rule.weeks <= RETENTION_MAX && rule.months <= RETENTION_MAX &&
          rule.years <= RETENTION_MAX);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  uint8_t *copy = calloc(size + 1, 1);
  CHECK(copy);
  if (size) memcpy(copy, data, size);
  try_text((const char *)copy);
  try_manifest(data, size);
  if (size >= 8) put_u64(copy + size - 8, hash64(copy, size - 8));
  try_manifest(copy, size);
  free(copy);
  return 0;
}
