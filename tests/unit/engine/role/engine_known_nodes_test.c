/* Tests DIR/KNOWN, the file that lists the known nodes. */
#include <stdlib.h>

#include "engine/role/known_nodes.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/mem_env.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

static struct mem_env *mem;
static struct env *env;
static struct known_nodes list, back;

static void setup(void) {
  mem = mem_env_create();
  env = mem_env_env(mem);
  ck_assert_int_eq(env->ops->mkdir(env, "d"), DW_OK);
  list.count = back.count = 0;
}

static void teardown(void) {
  mem_env_destroy(mem);
}

static void meet(uint64_t id, bool peer, uint64_t seen) {
  struct known_node *k = known_nodes_put(&list, id);
  k->follower = true;
  k->peer = peer;
  k->seen_wall_ns = seen;
  memset(k->incarnation.b, (int)id, 16);
  memcpy(k->address, "db1:7000", 9);
}

START_TEST(who_was_met_is_known_after_a_restart) {
  ck_assert_int_eq(known_nodes_load(env, "d", &back), DW_NOT_FOUND);
  meet(7, true, 100);
  meet(9, false, 200);
  ck_assert_int_eq(known_nodes_save(env, "d", &list), DW_OK);
  ck_assert_int_eq(known_nodes_load(env, "d", &back), DW_OK);
  ck_assert_uint_eq(back.count, 2);
  const struct known_node *k = known_nodes_find(&back, 7);
  ck_assert_ptr_nonnull(k);
  ck_assert(k->peer && k->follower && k->seen_wall_ns == 100 && k->incarnation.b[15] == 7);
  ck_assert_str_eq(k->address, "db1:7000");
  ck_assert(!known_nodes_find(&back, 9)->peer);
  ck_assert_ptr_null(known_nodes_find(&back, 8));
  known_nodes_forget(&back, 7);
  ck_assert_ptr_null(known_nodes_find(&back, 7));
  ck_assert_uint_eq(back.count, 1);
}
END_TEST

START_TEST(a_damaged_file_says_nothing) {
  size_t n;
  meet(7, true, 100);
  ck_assert_int_eq(known_nodes_save(env, "d", &list), DW_OK);
  uint8_t *bytes = mem_env_bytes(mem, "d/KNOWN", &n);
  for (size_t i = 0; i < n; i++) {
    bytes[i] ^= 1;
    ck_assert_int_eq(known_nodes_load(env, "d", &back), DW_CORRUPT);
    ck_assert_uint_eq(back.count, 0);
    bytes[i] ^= 1;
  }
  ck_assert_int_eq(known_nodes_load(env, "d", &back), DW_OK);
}
END_TEST

/* With longer entries, as long as the version says that what is here keeps its meaning. */
START_TEST(entries_of_a_later_version_may_be_longer) {
  enum { ENTRY = 160, N = 24 + ENTRY + 8 };
  size_t n;
  uint8_t longer[N] = {0};
  meet(7, true, 100);
  ck_assert_int_eq(known_nodes_save(env, "d", &list), DW_OK);
  memcpy(longer, mem_env_bytes(mem, "d/KNOWN", &n), 24 + 128);
  put_u32(longer + 16, ENTRY);
  longer[24 + 150] = 1;
  put_u64(longer + N - 8, hash64(longer, N - 8));
  mem_env_put(mem, "d/KNOWN", longer, N);
  ck_assert_int_eq(known_nodes_load(env, "d", &back), DW_OK);
  ck_assert_ptr_nonnull(known_nodes_find(&back, 7));
  put_u32(longer + 8, 2);
  put_u64(longer + N - 8, hash64(longer, N - 8));
  mem_env_put(mem, "d/KNOWN", longer, N);
  ck_assert_int_eq(known_nodes_load(env, "d", &back), DW_UNSUPPORTED);
}
END_TEST

START_TEST(in_a_full_list_the_follower_seen_longest_ago_gives_way_and_peers_stay) {
  for (uint64_t id = 1; id <= KNOWN_NODES_MAX; id++) meet(id, id <= 3, 1000 - id);
  meet(5000, false, 2000);
  ck_assert_uint_eq(list.count, KNOWN_NODES_MAX);
  ck_assert_ptr_null(known_nodes_find(&list, KNOWN_NODES_MAX));
  ck_assert(known_nodes_find(&list, 3) && known_nodes_find(&list, 4) && known_nodes_find(&list, 5000));
}
END_TEST

int main(void) {
  Suite *s = suite_create("known nodes");
  TCase *c = tcase_create("known nodes");
  tcase_add_checked_fixture(c, setup, teardown);
  tcase_add_test(c, who_was_met_is_known_after_a_restart);
  tcase_add_test(c, a_damaged_file_says_nothing);
  tcase_add_test(c, entries_of_a_later_version_may_be_longer);
  tcase_add_test(c, in_a_full_list_the_follower_seen_longest_ago_gives_way_and_peers_stay);
  suite_add_tcase(s, c);
  return check_main(s);
}
