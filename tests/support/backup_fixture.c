#include "tests/support/backup_fixture.h"

#include <stdio.h>
#include <stdlib.h>

#define KEYS 7u

char archive_dir[256], archive_url[300];
struct bucket *bucket;
struct hash128 cluster_id;
static struct wal_pos archived;

void backup_fixture_start(void) {
  struct engine_identity id;
  engine_fixture_start();
  options.durability = DW_DURABILITY_OS;
  options.segment_bytes = 64u << 20;
  config.threads = false;
  open_engine();
  engine_identity(e, &id);
  cluster_id = id.cluster_id;
  archived = wal_genesis(&cluster_id);
  snprintf(archive_dir, sizeof archive_dir, "%s/archive", root);
  snprintf(archive_url, sizeof archive_url, "file://%s", archive_dir);
  OK(bucket_open(env_posix(), archive_url, &bucket));
  OK(bucket_begin(bucket));
}

void backup_fixture_end(void) {
  bucket_close(bucket);
  engine_fixture_end();
}

static void answered(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)lsn;
  ck_assert_int_eq(rc, DW_OK);
}

void write_batch(const dw_batch *batch) {
  OK(dw_write_async(e, NULL, batch, answered, NULL));
  while (engine_step(e)) continue;
}

dw_lsn write_block(unsigned commits) {
  const dw_lsn last = at(e).applied.lsn + commits;
  for (dw_lsn n = last - commits + 1; n <= last; n++) {
    char key[8], val[24];
    dw_batch *batch = dw_batch_create();
    snprintf(key, sizeof key, "k%u", (unsigned)(n % KEYS));
    snprintf(val, sizeof val, "%llu", (unsigned long long)n);
    OK(dw_batch_put(batch, key, strlen(key), val, strlen(val)));
    OK(dw_batch_put(batch, "last", 4, val, strlen(val)));
    OK(dw_write_async(e, NULL, batch, answered, NULL));
    dw_batch_destroy(batch);
  }
  while (engine_step(e)) continue;
  ck_assert_uint_eq(at(e).applied.lsn, last);
  return last;
}

struct object_header archive_log(bool lose) {
  struct object_builder object = {0};
  struct wal_cursor *cursor;
  struct wal_block *b;
  OK(object_begin(&object, &cluster_id, &archived));
  OK(wal_cursor_open(engine_wal(e), &archived, &cursor));
  while (wal_cursor_next_committed(cursor, at(e).applied.lsn, &b) == DW_OK) {
    OK(object_add(&object, &b->h, b->bytes));
    wal_block_unref(b);
  }
  wal_cursor_close(cursor);
  object_finish(&object);
  if (!lose) OK(bucket_put(bucket, object_name(&object.h).text, object.bytes.data, object.bytes.len));
  buf_free(&object.bytes);
  archived = object.h.to;
  return object.h;
}

dw_backup_result back_up(void) {
  dw_backup_result result;
  OK(dw_backup(e, archive_url, NULL, &result));
  ck_assert_int_eq(result.made, 1);
  return result;
}

static dw_lsn number_at(dw_engine *of, const char *key) {
  char val[24] = "";
  size_t n;
  const int rc = dw_get_into(of, NULL, key, strlen(key), val, sizeof val - 1, &n);
  ck_assert(rc == DW_OK || rc == DW_NOT_FOUND);
  return strtoull(val, NULL, 10);
}

void expect_data(const char *path, dw_lsn lsn) {
  dw_engine *restored;
  OK(dw_open_read_only(path, NULL, &restored));
  ck_assert_uint_eq(at(restored).applied.lsn, lsn);
  ck_assert_uint_eq(number_at(restored, "last"), lsn);
  for (dw_lsn back = 0; back < KEYS; back++) {
    char key[8];
    snprintf(key, sizeof key, "k%u", (unsigned)((lsn + KEYS - back) % KEYS));
    ck_assert_uint_eq(number_at(restored, key), lsn > back ? lsn - back : 0);
  }
  OK(dw_close(restored));
}
