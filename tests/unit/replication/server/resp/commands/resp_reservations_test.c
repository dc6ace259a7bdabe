/* Tests DW.RESERVE and DW.CANCEL: a cancelled amount returns only to the counter it was taken from. */
#include "tests/support/check_main.h"
#include "tests/unit/replication/server/resp/resp_ask.h"

START_TEST(a_reservation_goes_back_to_its_own_counter_only) {
  static const struct {
    const char *between;
    long long left;
  } rows[] = {{"INCRBY n 4", 14},
              {"INCRBYFLOAT n 4", 14},
              {"EXPIRE n 1000\nINCRBY n 4\nPERSIST n", 14},
              {"SETRANGE big 300000 x\nMULTI\nAPPEND big x\nINCRBY n 1\nINCRBY n 3\nEXEC", 14},
              {"SETRANGE big 2000000 x\nMULTI\nAPPEND big x\nINCRBY n 1\nINCRBY n 3\nEXEC", 14},
              {"DEL n\nSET n 10", 10},
              {"DEL n\nINCRBY n 10", 10},
              {"FLUSHALL\nSET n 10", 10},
              {"PEXPIREAT n 1\nINCRBY n 10", 10},
              {"SET n 10", 10},
              {"RENAME n m\nRENAME m n\nINCRBY n 4", 10},
              {"COPY n m\nDEL n\nCOPY m n\nINCRBY n 4", 10}};
  const struct token old = new_token(), new = new_token();
  EXPECT(":6\r\n", "SET n 10\nDW.RESERVE %s n 4 60000", old.text);
  ask("%s", rows[_i].between);
  EXPECT(":9\r\n", "DW.RESERVE %s n 1 60000", new.text);
  EXPECT(OK, "DW.CANCEL %s\nDW.CANCEL %s", old.text, new.text);
  ck_assert_int_eq(talk_int(fd, "GET n\r\n"), rows[_i].left);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_reservations");
  TCase *t = tcase_create("reservations");
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_loop_test(t, a_reservation_goes_back_to_its_own_counter_only, 0, 12);
  suite_add_tcase(s, t);
  return check_main(s);
}
