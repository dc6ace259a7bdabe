/* Tests that a copied node gets a new identity only if other nodes could confuse it with its running original.
 * tests/integration/recovery/copying_test.py tests copies of whole directories. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

static struct env_ops ops;
static struct env env = {&ops};

static uint64_t id_of(dw_engine *of) {
  struct engine_identity id;
  engine_identity(of, &id);
  return id.node_id;
}

static void setup(void) {
  engine_fixture_start();
  ops = *env_posix()->ops;
  config = (struct engine_config){.env = &env};
  options.role = DW_FOLLOWER;
  options.primary = "127.0.0.1:1"; /* an engine by itself dials nobody */
  open_engine();
}

static int place_in_a_new_container(struct env *of, const char *path, const char *name, struct env_place *out) {
  static unsigned starts;
  const int rc = env_posix()->ops->place(of, path, name, out);
  out->inode = out->dir_inode = ++starts;
  snprintf(out->where, sizeof out->where, "host%u:%s", starts, dir);
  return rc;
}

START_TEST(a_new_host_name_and_new_inodes_at_each_start_change_nothing) {
  const uint64_t id = id_of(e);
  ops.place = place_in_a_new_container;
  for (int start = 0; start < 2; start++) {
    close_engine();
    open_engine();
    ck_assert_uint_eq(id_of(e), id);
  }
}
END_TEST

static void copy_file(const char *name, const char *to) {
  char path[300];
  uint8_t *bytes;
  size_t n;
  snprintf(path, sizeof path, "%s/%s", dir, name);
  ck_assert_int_eq(env_read_file(&env, path, 4096, &bytes, &n), DW_OK);
  ck_assert_int_eq(env_write_file_atomic(&env, to, name, bytes, n), DW_OK);
  free(bytes);
}

static uint64_t id_once_opened(const char *path, const char *primary) {
  dw_engine *copy;
  options.primary = primary;
  ck_assert_int_eq(engine_open(path, &options, &config, &copy), DW_OK);
  const uint64_t id = id_of(copy);
  engine_close(copy);
  return id;
}

START_TEST(a_copy_that_is_only_looked_at_can_still_be_put_back) {
  const char *primary = options.primary;
  char copy[256];
  snprintf(copy, sizeof copy, "%s/copy", root);
  ck_assert_int_eq(ops.mkdir(&env, copy), DW_OK);
  copy_file("NODE", copy);
  copy_file("PLACE", copy);
  ck_assert_uint_eq(id_once_opened(copy, NULL), id_of(e));
  ck_assert_uint_ne(id_once_opened(copy, primary), id_of(e));
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_place");
  TCase *t = tcase_create("place");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, a_new_host_name_and_new_inodes_at_each_start_change_nothing);
  tcase_add_test(t, a_copy_that_is_only_looked_at_can_still_be_put_back);
  suite_add_tcase(s, t);
  return check_main(s);
}
