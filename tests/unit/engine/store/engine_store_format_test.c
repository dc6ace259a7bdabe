/* The format of the store's files must not follow the defaults of the RocksDB that is linked. */
#include <dlfcn.h>
#include <glob.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/store_fixture.h"

#define FOOTER_BYTES 53 /* checksum type (1), block handles (40), format version (4), magic number (8) */

static struct store_fixture f;

/* Replaces RocksDB's function, to act as a release with other defaults. */
rocksdb_block_based_table_options_t *rocksdb_block_based_options_create(void) {
  rocksdb_block_based_table_options_t *(*real)(void);
  *(void **)&real = dlsym(RTLD_NEXT, "rocksdb_block_based_options_create");
  rocksdb_block_based_table_options_t *t = real();
  rocksdb_block_based_options_set_format_version(t, 4);
  rocksdb_block_based_options_set_checksum(t, 1);
  rocksdb_block_based_options_set_index_type(t, rocksdb_block_based_table_index_type_hash_search);
  return t;
}

static void find(const char *pattern, glob_t *found) {
  char path[PATH_MAX];
  join(path, sizeof path, f.dir, pattern);
  ck_assert_msg(glob(path, 0, NULL, found) == 0, "no %s", path);
}

/* Run 0 flushes a memtable; run 1 writes its table file directly, as large batches do. */
START_TEST(table_files_have_format_5_and_xxh3_checksums) {
  glob_t tables;
  uint8_t footer[FOOTER_BYTES];
  fixture_init(&f, FIXTURE_ROCKSDB);
  f.opt.file_bytes = (uint32_t)_i;
  fixture_open(&f);
  ck_assert_int_eq(history_write(&f, 1, 0), DW_OK);
  ck_assert_uint_eq(marker_lsn(&f, true), (dw_lsn)_i);
  fixture_close(&f);
  find("*.sst", &tables);
  FILE *file = fopen(tables.gl_pathv[0], "rb");
  ck_assert(file && fseek(file, -FOOTER_BYTES, SEEK_END) == 0 && fread(footer, sizeof footer, 1, file) == 1);
  fclose(file);
  ck_assert_uint_eq(footer[0], 4);
  ck_assert_uint_eq(get_u32(footer + 41), 5);
  globfree(&tables);
  fixture_free(&f);
}
END_TEST

START_TEST(rocksdb_has_accepted_the_pinned_settings) {
  static const char *const pinned[] = {" index_type=kTwoLevelIndexSearch\n",   " partition_filters=true\n",
                                       " optimize_filters_for_memory=false\n", " write_dbid_to_manifest=false\n",
                                       " compression=kNoCompression\n",        " filter_policy=bloomfilter"};
  static char text[65536];
  glob_t options;
  fixture_init(&f, FIXTURE_ROCKSDB);
  fixture_open(&f);
  find("OPTIONS-*", &options);
  FILE *file = fopen(options.gl_pathv[options.gl_pathc - 1], "r");
  ck_assert(file && fread(text, 1, sizeof text - 1, file) > 0);
  fclose(file);
  for (size_t i = 0; i < sizeof pinned / sizeof *pinned; i++) ck_assert_msg(strstr(text, pinned[i]), "%s", pinned[i]);
  globfree(&options);
  fixture_free(&f);
}
END_TEST

int main(void) {
  Suite *s = suite_create("file formats of the store");
  TCase *t = tcase_create("formats");
  tcase_add_loop_test(t, table_files_have_format_5_and_xxh3_checksums, 0, 2);
  tcase_add_test(t, rocksdb_has_accepted_the_pinned_settings);
  suite_add_tcase(s, t);
  return check_main(s);
}
