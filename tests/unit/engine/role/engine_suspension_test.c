/* Tests the suspension that a follower inherits. The scenes with real nodes are in integration/erasure/. */
#include "engine/role/withhold.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/role_fixture.h"
#include "wal/base/service/clock.h"

/* Otherwise a power failure could leave it with the erased keys, and without the file that suspends them. */
START_TEST(a_follower_syncs_the_erasure_before_it_resumes) {
  open_follower();
  withhold_note_upstream(e, CAUSE_MISSING_ERASURE);
  const dw_lsn lsn = put_to(source, &async, "stands for the erasure");
  ck_assert_int_eq(feed_unsynced(source), DW_OK);
  engine_replica_commit(e, lsn);
  await_lsn(applied, lsn);
  withhold_note_upstream(e, CAUSE_NONE);
  ck_assert(withhold_is_suspended(e));
  ck_assert_uint_lt(status().durable_lsn, lsn);

  withhold_note_primary(e, lsn, env_mono_ns(engine_env(e)));
  ck_assert(!withhold_is_suspended(e));
  ck_assert_uint_eq(status().durable_lsn, lsn);
}
END_TEST

int main(void) {
  Suite *s = suite_create("suspension");
  TCase *t = tcase_create("inherited");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, role_fixture_start, role_fixture_end);
  tcase_add_test(t, a_follower_syncs_the_erasure_before_it_resumes);
  suite_add_tcase(s, t);
  return check_main(s);
}
