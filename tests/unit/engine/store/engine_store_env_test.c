/* A compaction that is stopped must give back its disk space at once, and only its own. */
#include <glob.h>
#include <stdio.h>
#include <sys/stat.h>

#include "engine/store/rocksdb/store_env.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/store_fixture.h"

#define KEYS 400u
#define VALUE_BYTES 1000u

static struct store_fixture f;

static bool within_budget(void *arg, size_t bytes) {
  return __atomic_sub_fetch((int64_t *)arg, (int64_t)bytes, __ATOMIC_SEQ_CST) >= 0;
}

static int64_t table_bytes(void) {
  char pattern[PATH_MAX];
  glob_t found;
  struct stat st;
  int64_t sum = 0;
  join(pattern, sizeof pattern, f.dir, "*.sst");
  ck_assert_int_eq(glob(pattern, 0, NULL, &found), 0);
  for (size_t i = 0; i < found.gl_pathc; i++) sum += stat(found.gl_pathv[i], &st) == 0 ? st.st_size : 0;
  globfree(&found);
  return sum;
}

static void write_file(rocksdb_t *db) {
  static const char value[VALUE_BYTES];
  rocksdb_writeoptions_t *write = rocksdb_writeoptions_create();
  rocksdb_flushoptions_t *flush = rocksdb_flushoptions_create();
  char *err = NULL;
  for (uint32_t key = 0; key < KEYS && !err; key++)
    rocksdb_put(db, write, (const char *)&key, sizeof key, value, sizeof value, &err);
  if (!err) rocksdb_flush(db, flush, &err);
  ck_assert_msg(!err, "%s", err);
  rocksdb_flushoptions_destroy(flush);
  rocksdb_writeoptions_destroy(write);
}

static unsigned count_keys(rocksdb_t *db) {
  rocksdb_readoptions_t *read = rocksdb_readoptions_create();
  rocksdb_iterator_t *it = rocksdb_create_iterator(db, read);
  unsigned count = 0;
  for (rocksdb_iter_seek_to_first(it); rocksdb_iter_valid(it); rocksdb_iter_next(it)) count++;
  rocksdb_iter_destroy(it);
  rocksdb_readoptions_destroy(read);
  return count;
}

/* Each round reopens the database, which uses the ids of the earlier compactions again. */
START_TEST(a_stopped_compaction_frees_the_files_that_it_has_finished) {
  struct store_env *env = store_env_create(false, NULL);
  rocksdb_options_t *options = rocksdb_options_create();
  fixture_init(&f, FIXTURE_ROCKSDB);
  rocksdb_options_set_create_if_missing(options, 1);
  rocksdb_options_set_disable_auto_compactions(options, 1);
  rocksdb_options_set_compression(options, rocksdb_no_compression);
  rocksdb_options_set_target_file_size_base(options, KEYS * VALUE_BYTES / 16);
  ck_assert(env && (options = store_env_attach(env, options)));
  for (int round = 0; round < 2; round++) {
    char *err = NULL;
    int64_t budget = round ? KEYS * VALUE_BYTES / 2 : INT64_MAX;
    store_env_limit_compactions(env, within_budget, &budget);
    rocksdb_t *db = rocksdb_open(options, f.dir, &err);
    ck_assert_msg(db, "%s", err);
    write_file(db);
    write_file(db);
    const int64_t before = table_bytes();
    rocksdb_compact_range(db, NULL, 0, NULL, 0);
    store_env_limit_compactions(env, NULL, NULL);
    if (round) ck_assert_int_lt(budget, 0);
    if (round) ck_assert_int_eq(table_bytes(), before);
    ck_assert_uint_eq(count_keys(db), KEYS);
    rocksdb_close(db);
  }
  rocksdb_options_destroy(options);
  store_env_destroy(env);
  fixture_free(&f);
}
END_TEST

int main(void) {
  Suite *s = suite_create("store environment");
  TCase *t = tcase_create("compactions");
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_stopped_compaction_frees_the_files_that_it_has_finished);
  suite_add_tcase(s, t);
  return check_main(s);
}
