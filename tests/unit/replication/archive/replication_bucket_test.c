/* Tests an archive in a real directory. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/archive/bucket/bucket.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

static char root[64], dir[80], url[96], listed[1024];
static struct bucket *bucket;
static struct buf got;

static void start(void) {
  snprintf(root, sizeof root, "/tmp/dw-bucket-XXXXXX");
  ck_assert_ptr_nonnull(mkdtemp(root));
  snprintf(dir, sizeof dir, "%s/archive", root);
  snprintf(url, sizeof url, "file://%s/", dir);
  ck_assert_int_eq(bucket_open(env_posix(), url, &bucket), DW_OK);
  ck_assert_int_eq(bucket_begin(bucket), DW_OK);
}

static void end(void) {
  bucket_close(bucket);
  buf_free(&got);
  ck_assert_int_eq(env_remove_tree(env_posix(), root), DW_OK);
}

static const char *in_dir(const char *name) {
  static char path[256];
  snprintf(path, sizeof path, "%s/%s", dir, name);
  return path;
}

static void put(const char *name, const char *text) {
  ck_assert_int_eq(bucket_put(bucket, name, text, strlen(text)), DW_OK);
}

static int note(void *stop_at, const struct bucket_entry *e) {
  size_t n = strlen(listed);
  snprintf(listed + n, sizeof listed - n, e->folder ? "%s " : "%s:%d ", e->name, (int)e->bytes);
  return stop_at && strcmp(stop_at, e->name) == 0 ? BUCKET_STOP : DW_OK;
}

static const char *list(const char *prefix, const char *after, char *stop_at) {
  listed[0] = 0;
  ck_assert_int_eq(bucket_list(bucket, prefix, after, note, stop_at), DW_OK);
  return listed;
}

static const char *folders(const char *prefix) {
  listed[0] = 0;
  ck_assert_int_eq(bucket_list_folders(bucket, prefix, note, NULL), DW_OK);
  return listed;
}

START_TEST(an_object_is_read_whole_or_in_part) {
  put("c/log/one", "old");
  put("c/log/one", "0123456789");
  ck_assert_int_eq(bucket_get(bucket, "c/log/one", 10, &got), DW_OK);
  ck_assert(got.len == 10 && memcmp(got.data, "0123456789", 10) == 0);
  ck_assert_int_eq(bucket_get(bucket, "c/log/one", 9, &got), DW_CORRUPT);
  ck_assert_int_eq(bucket_get_range(bucket, "c/log/one", 7, 100, &got), DW_OK);
  ck_assert(got.len == 3 && memcmp(got.data, "789", 3) == 0);
  ck_assert_int_eq(bucket_get_range(bucket, "c/log/one", 11, 1, &got), DW_OK);
  ck_assert_uint_eq(got.len, 0);
  ck_assert_int_eq(bucket_get(bucket, "c/log/two", 10, &got), DW_NOT_FOUND);
}

START_TEST(listings_are_in_the_order_of_whole_names) {
  put("a/x", "1"), put("a-b", "22"), put("a0", ""), put("a/y/z", "333"), put("b/c", "4");
  ck_assert_str_eq(list("", NULL, NULL), "a-b:2 a/x:1 a/y/z:3 a0:0 b/c:1 ");
  ck_assert_str_eq(list("a/", NULL, NULL), "a/x:1 a/y/z:3 ");
  ck_assert_str_eq(list("a", "a/x", NULL), "a/y/z:3 a0:0 ");
  ck_assert_str_eq(list("", "a/y/z", "a0"), "a0:0 ");
  ck_assert_str_eq(list("none/", NULL, NULL), "");
  ck_assert_str_eq(folders(""), "a-b:2 a/ a0:0 b/ ");
  ck_assert_str_eq(folders("a/y"), "a/y/ ");
  ck_assert_int_eq(bucket_delete(bucket, "b/c"), DW_OK);
  ck_assert_int_eq(bucket_delete(bucket, "b/c"), DW_OK);
  ck_assert_str_eq(folders(""), "a-b:2 a/ a0:0 ");
}

START_TEST(an_unmounted_folder_is_neither_empty_nor_written_to) {
  char away[96];
  put("a/x", "1");
  snprintf(away, sizeof away, "%s/away", root);
  ck_assert(rename(dir, away) == 0 && mkdir(dir, 0700) == 0);
  ck_assert_int_eq(bucket_put(bucket, "a/y", "2", 1), DW_IO);
  ck_assert_ptr_nonnull(strstr(dw_error_keep().text, "not mounted"));
  ck_assert_int_eq(bucket_get(bucket, "a/x", 1, &got), DW_IO);
  ck_assert_int_eq(bucket_list(bucket, "", NULL, note, NULL), DW_IO);
  ck_assert_int_eq(bucket_delete(bucket, "a/x"), DW_IO);
  ck_assert(rmdir(dir) == 0 && rename(away, dir) == 0);
  ck_assert_str_eq(list("", NULL, NULL), "a/x:1 ");
}

START_TEST(what_a_crash_has_left_is_not_listed_and_goes_after_a_day) {
  char young[64];
  snprintf(young, sizeof young, ".incoming/%lld-0", (long long)time(NULL) - 3600);
  ck_assert(fclose(fopen(in_dir(young), "w")) == 0 && fclose(fopen(in_dir(".incoming/1000-0"), "w")) == 0);
  put("a", "1");
  ck_assert_str_eq(list("", NULL, NULL), "a:1 ");
  ck_assert(access(in_dir(young), F_OK) == 0 && access(in_dir(".incoming/1000-0"), F_OK) != 0);
}

/* Returns why it has failed, or NULL. */
static void *put_and_delete(void *name) {
  struct bucket *own;
  if (bucket_open(env_posix(), url, &own)) return strdup(dw_error_keep().text);
  int rc = DW_OK;
  for (int i = 0; i < 50 && rc == DW_OK; i++) {
    rc = bucket_put(own, name, "1", 1);
    if (rc == DW_OK) rc = bucket_delete(own, name);
  }
  char *why = rc ? strdup(dw_error_keep().text) : NULL;
  bucket_close(own);
  return why;
}

START_TEST(a_delete_takes_no_folder_from_under_a_put) {
  pthread_t other;
  ck_assert_int_eq(pthread_create(&other, NULL, put_and_delete, "a/b/one"), 0);
  void *ours = put_and_delete("a/b/two"), *theirs;
  pthread_join(other, &theirs);
  ck_assert_msg(!ours && !theirs, "%s", (char *)(ours ? ours : theirs));
  ck_assert_str_eq(list("", NULL, NULL), "");
}

START_TEST(names_that_lead_elsewhere_and_urls_of_nothing_are_refused) {
  static const char *const names[] = {"", "/a", "a/", "a//b", "../a", "a/../b", ".a", "a b", "a\n", "a%2f"};
  static const char *const urls[] = {"", "/dir", "file://dir", "file:///", "file://", "http://host/a", "file:///a\nb"};
  for (size_t i = 0; i < sizeof names / sizeof *names; i++)
    ck_assert_int_eq(bucket_put(bucket, names[i], "", 0), DW_INVALID);
  for (size_t i = 0; i < sizeof urls / sizeof *urls; i++) ck_assert_int_eq(bucket_check_url(urls[i]), DW_INVALID);
  ck_assert_int_eq(bucket_list(bucket, "../", NULL, note, NULL), DW_INVALID);
}

START_TEST(a_cancelled_handle_does_nothing_more) {
  bucket_cancel(bucket);
  ck_assert_int_eq(bucket_put(bucket, "a", "", 0), DW_CLOSED);
  ck_assert_int_ne(access(in_dir("a"), F_OK), 0);
}

int main(void) {
  Suite *s = suite_create("bucket");
  TCase *c = tcase_create("folder");
  tcase_add_checked_fixture(c, start, end);
  tcase_add_test(c, an_object_is_read_whole_or_in_part);
  tcase_add_test(c, listings_are_in_the_order_of_whole_names);
  tcase_add_test(c, an_unmounted_folder_is_neither_empty_nor_written_to);
  tcase_add_test(c, what_a_crash_has_left_is_not_listed_and_goes_after_a_day);
  tcase_add_test(c, a_delete_takes_no_folder_from_under_a_put);
  tcase_add_test(c, names_that_lead_elsewhere_and_urls_of_nothing_are_refused);
  tcase_add_test(c, a_cancelled_handle_does_nothing_more);
  suite_add_tcase(s, c);
  return check_main(s);
}
