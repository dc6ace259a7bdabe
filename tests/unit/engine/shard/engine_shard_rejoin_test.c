/* Tests which parts of a move keep a node from rejoining by itself (engine/shard/rejoin.h). */
#include <stdio.h>
#include <stdlib.h>

#include "engine/core/engine.h"
#include "engine/shard/rejoin.h"
#include "engine/shard/shard.h"
#include "tests/support/check_main.h"
#include "wal/base/env.h"

static char dir[256];
static dw_engine *source, *target;

static dw_engine *open_engine(const char *name) {
  char path[300];
  dw_engine *e;
  snprintf(path, sizeof path, "%s/%s", dir, name);
  ck_assert_int_eq(engine_open(path, NULL, NULL, &e), DW_OK);
  return e;
}

/* Gives the step the map of `other`, if that is not NULL. Returns the step's LSN. */
static dw_lsn commit(dw_engine *e, dw_engine *other, struct shard_step step) {
  struct shard_map *map = shard_map_create();
  dw_lsn lsn;
  if (other) ck_assert_int_eq(shard_map_read(other, map), DW_OK);
  step.others = (const struct shard_map *const[]){map};
  step.others_n = other != NULL;
  step.addresses = "127.0.0.1:1";
  ck_assert_msg(shard_change(e, &step, &lsn) == DW_OK, "step %d: %s", step.kind, dw_last_error());
  free(map);
  return lsn;
}

static void setup(void) {
  struct slot_set all;
  memset(&all, 0xff, sizeof all);
  snprintf(dir, sizeof dir, "%s/dw-rejoin-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  source = open_engine("a");
  target = open_engine("b");
  commit(source, NULL, (struct shard_step){.kind = SHARD_INIT, .name = "a"});
  commit(target, source, (struct shard_step){.kind = SHARD_JOIN, .name = "b"});
  commit(target, NULL, (struct shard_step){.kind = SHARD_CLEANED, .slots = &all});
  commit(source, target, (struct shard_step){.kind = SHARD_LEARN});
}

static void teardown(void) {
  engine_close(source);
  engine_close(target);
  env_remove_tree(env_posix(), dir);
}

START_TEST(only_a_finished_move_whose_copy_the_primary_lacks_is_kept) {
  struct slot_set slots = {0};
  slot_set_add(&slots, 5);
  commit(target, NULL, (struct shard_step){.kind = SHARD_PLAN, .slots = &slots});
  const dw_lsn attempt = commit(target, NULL, (struct shard_step){.kind = SHARD_BEGIN, .name = "a", .slots = &slots});
  const dw_lsn ready = commit(target, NULL, (struct shard_step){.kind = SHARD_READY, .attempt = attempt});
  ck_assert_int_eq(shard_check_rejoin(target, attempt), DW_OK);

  commit(source, NULL, (struct shard_step){.kind = SHARD_RELEASE, .name = "b", .slots = &slots});
  const dw_lsn gain = commit(target, source, (struct shard_step){.kind = SHARD_RESOLVE, .attempt = attempt});
  ck_assert_uint_eq(shard_last_gain(target), gain);
  ck_assert_int_eq(shard_check_rejoin(target, ready - 1), DW_DIVERGED);
  ck_assert_int_eq(shard_check_rejoin(target, ready), DW_OK); /* an ordinary failover can lose the last step */
  ck_assert_int_eq(shard_check_rejoin(target, gain), DW_OK);
}
END_TEST

int main(void) {
  Suite *s = suite_create("shard_rejoin");
  TCase *t = tcase_create("rejoin");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, only_a_finished_move_whose_copy_the_primary_lacks_is_kept);
  suite_add_tcase(s, t);
  return check_main(s);
}
