/* Tests the helpers with which commands read a node's reply. */
#include "replication/cli/request.h"
#include "replication/util/json.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

START_TEST(text_is_made_printable_or_replaced_by_the_default) {
  cJSON *o = cJSON_Parse("{\"name\":\"a\\u001bb\",\"empty\":\"\",\"number\":1}");
  ck_assert_str_eq(json_get_text(o, "name", "-"), "a?b");
  ck_assert_str_eq(json_get_text(o, "empty", "-"), "");
  ck_assert_str_eq(json_get_text(o, "number", "-"), "-");
  ck_assert_ptr_null(json_get_text(o, "missing", NULL));
  ck_assert_str_eq(json_get_text(NULL, "name", "-"), "-");
  cJSON_Delete(o);
}
END_TEST

START_TEST(a_failed_request_leaves_nothing_to_free) {
  cJSON unused, *value = &unused;
  ck_assert_int_ne(cli_request_json("127.0.0.1:x", 100, "DW.STATUS", &value), DW_OK);
  ck_assert_ptr_null(value);
  ck_assert_int_ne(cli_request("127.0.0.1:x", 100, "PING", NULL), DW_OK);
}
END_TEST

int main(void) {
  Suite *s = suite_create("request");
  TCase *t = tcase_create("replies");
  tcase_add_test(t, text_is_made_printable_or_replaced_by_the_default);
  tcase_add_test(t, a_failed_request_leaves_nothing_to_free);
  suite_add_tcase(s, t);
  return check_main(s);
}
