/* Fuzzes the archived log. The first byte selects what the rest is:
 *
 *   0  an object, 1  an index, 2  a name. The writer must reproduce any input that is accepted.
 *   3  objects with arbitrary LSNs, epochs and times, some of them indexed, lost or truncated. Loading the catalog,
 *      searching, reading and merging must terminate; the blocks read must form a chain up to the stop; merging must
 *      lose no readable commit. */
#include "fuzz/support/fuzz.h"
#include "replication/archive/log/day_index.h"
#include "replication/archive/log/merging/merge.h"
#include "replication/archive/log/reading/reader.h"
#include "tests/support/faults/mem_env.h"
#include "tests/support/models/memlog.h"

#define OBJECTS_MAX 24
#define HOUR_NS 3600000000000ull

static const struct hash128 cluster = {{1}};

static void repair_header(uint8_t *p) {
  put_u64(p + OBJECT_HEADER_BYTES - 8, hash64(p, OBJECT_HEADER_BYTES - 8));
}

static void see_object(const uint8_t *p, size_t n) {
  struct object_header h, named;
  struct object_builder again = {0};
  struct block_header b;
  if (object_check(p, n, &h)) return;
  CHECK(object_name_parse(object_name(&h).text, &named) && object_compare(&h, &named) == 0);
  CHECK(object_begin(&again, &h.cluster, &h.from) == DW_OK);
  for (size_t at = OBJECT_HEADER_BYTES; at < n; at += block_total_bytes(&b))
    CHECK(block_header_decode(p + at, &b) == DW_OK && object_takes(&again, &b, n) &&
          object_add(&again, &b, p + at) == DW_OK);
  object_finish(&again);
  CHECK(again.bytes.len == n && memcmp(again.bytes.data, p, n) == 0);
  buf_free(&again.bytes);
}

static void fuzz_object(uint8_t *p, size_t n) {
  see_object(p, n);
  if (n < OBJECT_HEADER_BYTES) return;
  const struct wal_pos from = wal_pos_get(p + 32);
  repair_blocks(p + OBJECT_HEADER_BYTES, n - OBJECT_HEADER_BYTES, &from.chain);
  struct block_header b;
  for (size_t at = OBJECT_HEADER_BYTES; at + WAL_BLOCK_HEADER_BYTES <= n && block_header_decode(p + at, &b) == DW_OK;
       at += block_total_bytes(&b))
    memcpy(p + 80, &b.chain, sizeof b.chain);
  put_u64(p + 112, n);
  repair_header(p);
  see_object(p, n);
}

static void see_index(const uint8_t *p, size_t n) {
  struct buf again = {0};
  size_t entries;
  if (day_index_check(p, n, &cluster, 0, &entries)) return;
  CHECK(day_index_begin(&again, &cluster, 0) == DW_OK);
  for (size_t i = 0; i < entries; i++) {
    const struct object_header h = day_index_entry(p, i);
    CHECK(day_index_add(&again, &h) == DW_OK);
  }
  CHECK(day_index_finish(&again) == DW_OK && again.len == n && memcmp(again.data, p, n) == 0);
  buf_free(&again);
}

static void fuzz_index(uint8_t *p, size_t n) {
  see_index(p, n);
  if (n < 8) return;
  for (size_t at = 32; at + OBJECT_HEADER_BYTES <= n; at += OBJECT_HEADER_BYTES) repair_header(p + at);
  put_u64(p + n - 8, hash64(p, n - 8));
  see_index(p, n);
}

static void fuzz_name(const uint8_t *p, size_t n) {
  char *name = strndup((const char *)p, n);
  struct object_header h;
  uint32_t day;
  CHECK(name);
  CHECK(!object_name_parse(name, &h) || strcmp(object_name(&h).text, name) == 0);
  CHECK(!day_index_name_parse(name, &day) || strcmp(day_index_name(&cluster, day).text + 32, name + 32) == 0);
  free(name);
}

/* ---- whole archives -------------------------------------------------------------------------- */

/* Five bytes: how it is made, where it begins, its epoch, its commits, its time. ends: of the objects before. */
static struct object_header put_drawn(struct bucket *bucket, struct feed *f, const struct wal_pos *ends, size_t count) {
  const uint8_t how = feed_u8(f), where = feed_u8(f), epochs = feed_u8(f) % 3, commits = feed_u8(f) % 4 + 1;
  const uint64_t ns = feed_u8(f) * HOUR_NS / 4;
  const struct wal_pos from = how & 1 && count ? ends[where % count] : (struct wal_pos){where % 32, where / 32, {{0}}};
  struct object_builder object = {0};
  struct memlog log;
  memlog_init(&log, &cluster, &from);
  CHECK(object_begin(&object, &cluster, &from) == DW_OK);
  for (size_t i = 0; i < commits; i++) {
    const struct hash128 before = log.end.chain;
    memlog_write(&log, from.epoch + epochs + (from.epoch + epochs == 0), 1, 0, sim_async, 0, 0);
    struct wal_block *b = log.blocks[i];
    b->h.wall_ns = ns + i;
    block_header_seal(&b->h, &before, b->bytes);
    log.end.chain = b->h.chain;
    CHECK(object_add(&object, &b->h, b->bytes) == DW_OK);
  }
  object_finish(&object);
  if (how >> 5 != 7)
    CHECK(bucket_put(bucket, object_name(&object.h).text, object.bytes.data, object.bytes.len - (how >> 5 == 6)) ==
          DW_OK);
  buf_free(&object.bytes);
  memlog_free(&log);
  return object.h;
}

static void fill(struct bucket *bucket, struct feed *f) {
  struct wal_pos ends[OBJECTS_MAX];
  struct object_header indexed = {0};
  struct buf index = {0};
  CHECK(day_index_begin(&index, &cluster, 0) == DW_OK);
  for (size_t count = 0; count < OBJECTS_MAX && feed_left(f); count++) {
    const bool indexes = f->p[0] & 2;
    const struct object_header h = put_drawn(bucket, f, ends, count);
    ends[count] = h.to;
    if (!indexes || object_day(&h) != 0 || object_compare(&indexed, &h) >= 0) continue;
    indexed = h;
    CHECK(day_index_add(&index, &h) == DW_OK);
  }
  CHECK(day_index_finish(&index) == DW_OK);
  CHECK(bucket_put(bucket, day_index_name(&cluster, 0).text, index.data, index.len) == DW_OK);
  buf_free(&index);
}

static void read_to(struct catalog *c, const struct timeline_target *target) {
  struct timeline h;
  struct archive_reader *reader;
  struct wal_block *b;
  int rc = timeline_find(c, target, &h);
  CHECK(rc != DW_CONFLICT || h.choice_count > 1);
  if (rc == DW_OK) {
    CHECK(h.span_count > 0 && (target->kind != TIMELINE_TO_TIME || h.stop_ns <= target->value));
    struct wal_pos at = h.spans[0].from;
    CHECK(archive_reader_open(c, &h, &at, &reader) == DW_OK);
    for (; (rc = archive_reader_next(reader, &b)) == DW_OK; at = archive_reader_pos(reader)) {
      CHECK(b->h.first_lsn == at.lsn + 1 && block_chain_ok(b->bytes, &at.chain));
      wal_block_unref(b);
    }
    CHECK(rc != DW_NOT_FOUND || (at.lsn == h.stop_lsn && at.epoch == h.stop_epoch));
    archive_reader_close(reader);
  }
  timeline_free(&h);
}

static void fuzz_whole(struct feed *f) {
  struct mem_env *disk = mem_env_create();
  struct catalog c = {0}, before = {0};
  struct bucket *bucket;
  const uint8_t point = feed_u8(f), epoch = feed_u8(f) % 8;
  mem_env_put(disk, "/mnt/other", "", 0);
  CHECK(bucket_open(mem_env_env(disk), "file:///mnt/a", &bucket) == DW_OK && bucket_begin(bucket) == DW_OK);
  fill(bucket, f);
  CHECK(catalog_load(&c, bucket, &cluster, 0) == DW_OK && catalog_load(&before, bucket, &cluster, 0) == DW_OK);
  read_to(&c, &(struct timeline_target){TIMELINE_TO_END, 0, epoch});
  read_to(&c, &(struct timeline_target){TIMELINE_TO_LSN, point % 64, epoch});
  read_to(&c, &(struct timeline_target){TIMELINE_TO_TIME, point * HOUR_NS / 4 + 1, epoch});
  CHECK(merge_round(&c, &(struct merge_limits){2048, 3, point & 1}) == DW_OK);
  CHECK(catalog_load(&c, bucket, &cluster, 0) == DW_OK);
  for (size_t i = 0; i < before.object_count; i++) {
    const struct object_header *h = &before.objects[i].h;
    CHECK(!before.objects[i].usable || catalog_find(&c, h->to.epoch, h->to.lsn) != CATALOG_NONE);
  }
  catalog_free(&c);
  catalog_free(&before);
  bucket_close(bucket);
  mem_env_destroy(disk);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct feed f = {data, size};
  const uint8_t what = feed_u8(&f) % 4;
  uint8_t *copy = exact_copy(f.p, f.n);
  if (what == 0) fuzz_object(copy, f.n);
  if (what == 1) fuzz_index(copy, f.n);
  if (what == 2) fuzz_name(copy, f.n);
  if (what == 3) fuzz_whole(&f);
  free(copy);
  return 0;
}
