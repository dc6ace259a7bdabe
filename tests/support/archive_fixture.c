#include "tests/support/archive_fixture.h"

#include <check.h>

#include "replication/archive/day_index.h"

void archive_log_fork(struct memlog *log, const struct memlog *of, dw_lsn lsn) {
  const struct hash128 cluster = sim_id(1);
  const struct wal_pos genesis = wal_genesis(&cluster);
  memlog_init(log, &cluster, &genesis);
  for (size_t i = 0; of && log->end.lsn < lsn; i++) memlog_add(log, wal_block_ref(of->blocks[i]));
}

static void append(struct memlog *log, uint64_t epoch, enum block_kind kind, const void *raw, size_t n, uint64_t ns) {
  const struct block_header like = {
      .kind = (uint8_t)kind, .need = sim_async, .commit_count = kind == BLOCK_COMMITS, .wall_ns = ns};
  struct wal_block *b;
  ck_assert_int_eq(wal_block_create(&like, raw, n, 0, &b), DW_OK);
  b->h.epoch = epoch;
  b->h.first_lsn = log->end.lsn + 1;
  block_header_seal(&b->h, &log->end.chain, b->bytes);
  memlog_add(log, b);
}

void archive_log_write(struct memlog *log, uint64_t epoch, dw_lsn last, uint64_t ns, uint64_t step_ns) {
  static const uint8_t put[] = {0, 1, 6, OP_PUT, 2, NS_USER, 'k', 1, 'v'};
  if (epoch != log->end.epoch) {
    uint8_t record[WAL_EPOCH_RECORD_BYTES];
    epoch_record_encode(&(struct epoch_record){epoch, 1, ns, EPOCH_PROMOTED, log->end}, record);
    append(log, epoch, BLOCK_EPOCH, record, sizeof record, log->n ? log->blocks[log->n - 1]->h.wall_ns : 0);
  }
  for (; log->end.lsn < last; ns += step_ns) append(log, epoch, BLOCK_COMMITS, put, sizeof put, ns);
}

static size_t index_behind(const struct memlog *log, dw_lsn lsn) {
  size_t i = 0;
  while (memlog_bound(log, i).lsn < lsn) i++;
  return i;
}

struct wal_pos archive_log_pos(const struct memlog *log, dw_lsn lsn) {
  return memlog_bound(log, index_behind(log, lsn));
}

struct object_header archive_put_object(struct bucket *bucket, const struct memlog *log, dw_lsn first, dw_lsn last) {
  struct object_builder object = {0};
  const struct wal_pos from = archive_log_pos(log, first - 1);
  ck_assert_int_eq(object_begin(&object, &log->cluster, &from), DW_OK);
  for (size_t i = index_behind(log, first - 1); object.h.to.lsn < last; i++)
    ck_assert_int_eq(object_add(&object, &log->blocks[i]->h, log->blocks[i]->bytes), DW_OK);
  object_finish(&object);
  ck_assert_int_eq(bucket_put(bucket, object_name(&object.h).text, object.bytes.data, object.bytes.len), DW_OK);
  buf_free(&object.bytes);
  return object.h;
}

void archive_put_index(struct bucket *bucket, const struct object_header *objects, size_t n) {
  struct buf index = {0};
  const uint32_t day = object_day(objects);
  ck_assert_int_eq(day_index_begin(&index, &objects->cluster, day), DW_OK);
  for (size_t i = 0; i < n; i++) ck_assert_int_eq(day_index_add(&index, &objects[i]), DW_OK);
  ck_assert_int_eq(day_index_finish(&index), DW_OK);
  ck_assert_int_eq(bucket_put(bucket, day_index_name(&objects->cluster, day).text, index.data, index.len), DW_OK);
  buf_free(&index);
}
