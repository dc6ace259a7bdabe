/* Tests which value of a setting applies in a running node (config_merge.h, config_json.h). */
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "replication/server/config/config_json.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

#define READINGS 8

static struct config read_[READINGS], now;
static size_t readings;
static struct config_merge m;
static struct buf warnings;
static char *flag; /* NULL: none */

static const struct config *read_file(const char *text) {
  char path[40], *argv[] = {"program", "--data=d", "--listen=1", "--config", path, flag};
  struct buf errors = {0};
  const int fd = memfd_create("config", 0);
  ck_assert_int_eq(write(fd, text, strlen(text)), (ssize_t)strlen(text));
  snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
  ck_assert_uint_lt(readings, READINGS);
  ck_assert_int_eq(config_load(&read_[readings], DAEMON_PRIMARY, flag ? 6 : 5, argv, &errors), DW_OK);
  close(fd);
  return &read_[readings++];
}

static void start(const char *file) {
  const struct config *c = read_file(file);
  m = (struct config_merge){.kind = DAEMON_PRIMARY, .start = c, .next = c};
}

static void forget(void) {
  while (readings) config_free(&read_[--readings]);
  buf_free(&warnings);
  flag = NULL;
}

static struct config_change to(const char *name, const char *value) {
  return (struct config_change){name, value, strlen(name), value ? strlen(value) : 0};
}
#define CHANGE(...)                                                                                                    \
  merge_change(&m, (const struct config_change[]){__VA_ARGS__},                                                        \
               sizeof((const struct config_change[]){__VA_ARGS__}) / sizeof(struct config_change), &warnings)
#define RELOAD(text) ck_assert_int_eq(merge_reload(&m, read_file(text)), DW_OK)
#define REFUSED(change, words)                                                                                         \
  ck_assert_msg((change) == DW_INVALID && strstr(dw_last_error(), words), "it says: %s", dw_last_error())

/* "2h file:3", with " waits" behind it if it does. */
static const char *state(const char *name) {
  static const char *const sources[] = {"default", "file", "flag", "set"};
  static char text[200];
  char room[OPTION_TEXT_BYTES];
  const size_t k = option_find(name, strlen(name));
  merge_now(&m, &now);
  const char *value = option_text(&now, &option_table[k], room);
  snprintf(text, sizeof text, "%.100s %s:%u%s", value ? value : "-", sources[now.origin[k].source], now.origin[k].line,
           merge_needs_restart(&m, &option_table[k]) ? " waits" : "");
  return text;
}

START_TEST(a_set_value_beats_a_flag_which_beats_the_file_which_beats_the_default) {
  flag = "--max-clients=7";
  start("max-clients = 5\nretain = 120m\n");
  ck_assert_str_eq(state("max-clients"), "7 flag:0");
  ck_assert_str_eq(state("retain"), "2h file:2");
  ck_assert_str_eq(state("log-level"), "info default:0");
  ck_assert_int_eq(CHANGE(to("MAX-clients", "9"), to("retain-ms", "60000"), to("log-level", "DEBUG")), DW_OK);
  RELOAD("max-clients = 6\n\nretain = 3h\n");
  ck_assert_str_eq(state("max-clients"), "9 set:0");
  ck_assert_str_eq(state("retain"), "1m set:0");
  ck_assert_str_eq(state("log-level"), "debug set:0");
  ck_assert_int_eq(CHANGE(to("max-clients", NULL), to("retain", NULL), to("log-level", NULL)), DW_OK);
  ck_assert_str_eq(state("max-clients"), "7 flag:0");
  ck_assert_str_eq(state("retain"), "3h file:3");
  ck_assert_str_eq(state("log-level"), "info default:0");
  RELOAD("");
  ck_assert_str_eq(state("retain"), "1d default:0");
  ck_assert_uint_eq(warnings.len, 0);
}
END_TEST

START_TEST(a_set_value_that_is_written_into_the_file_is_the_files_from_then_on) {
  start("");
  ck_assert_int_eq(CHANGE(to("zstd-level", "-3"), to("open-metrics", "yes")), DW_OK);
  RELOAD("zstd-level = -3\nopen-metrics = yes\n");
  ck_assert_str_eq(state("zstd-level"), "-3 file:1");
  RELOAD("zstd-level = 2\nopen-metrics = no\n");
  ck_assert_str_eq(state("zstd-level"), "2 file:1");
  ck_assert_str_eq(state("open-metrics"), "no file:2");
}
END_TEST

START_TEST(what_is_not_live_waits_for_a_restart_until_the_file_is_as_it_was) {
  start("acks = 2\nregion = eu\n");
  RELOAD("\n\nacks = 1\npeers = a:1\n");
  ck_assert_str_eq(state("acks"), "2 file:1 waits");
  ck_assert_str_eq(state("region"), "eu file:2 waits");
  ck_assert_str_eq(state("peers"), "- default:0 waits");
  RELOAD("region = eu\nacks = 2\n");
  ck_assert_str_eq(state("acks"), "2 file:2");
  ck_assert_str_eq(state("peers"), "- default:0");
}
END_TEST

START_TEST(changes_are_all_or_none_and_a_refusal_quotes_no_secret) {
  start("");
  m.client_limit = 100;
  REFUSED(CHANGE(to("retain", "1h"), to("acks", "2")), "acks needs a restart");
  REFUSED(CHANGE(to("retain", "1h"), to("retain-ms", "2")), "retain is given twice");
  REFUSED(CHANGE(to("retain", "1h"), to("script-timeout", "2m")),
          "script-timeout: '2m' is out of range: the value must be from 10ms to 1m");
  REFUSED(CHANGE(to("retain", "1h"), to("log-levl", "warn")), "did you mean log-level?");
  REFUSED(CHANGE(to("max-clients", "101")), "allows at most 100 clients");
  REFUSED(CHANGE(to("open-metrics", "")), "is empty, too long or contains invalid characters");
  REFUSED(CHANGE(to("primary", "a:1")), "dabbawal-primary has no setting 'primary'");
  REFUSED(CHANGE(to("help", "yes")), "no setting");
  REFUSED(CHANGE((struct config_change){"retain", "1\0h", 6, 3}), "is empty, too long or contains invalid characters");
  ck_assert_str_eq(state("retain"), "1d default:0");
  const struct config_change secrets[] = {to("requirepass", "hunter2"), to("requirepass hunter2", "x"),
                                          to("archive", "s3://a:hunter2@b")};
  for (size_t i = 0; i < 3; i++) {
    ck_assert_int_eq(CHANGE(secrets[i]), DW_INVALID);
    ck_assert_ptr_null(strstr(dw_last_error(), "hunter2"));
  }
}
END_TEST

START_TEST(a_node_that_was_started_in_mode_async_stays_in_it) {
  start("");
  REFUSED(CHANGE(to("mode", "sync")), "to use another mode, restart all nodes");
  REFUSED(CHANGE(to("mode", "semi-sync")), "to use another mode, restart all nodes");
  RELOAD("mode = sync\n");
  ck_assert_str_eq(state("mode"), "async default:0 waits");
  RELOAD("");
  ck_assert_str_eq(state("mode"), "async default:0");
}
END_TEST

START_TEST(mode_sync_is_left_on_purpose_only_and_can_be_had_back) {
  start("mode = sync\n");
  REFUSED(merge_reload(&m, read_file("")), "no longer sets `mode`");
  ck_assert_str_eq(state("mode"), "sync file:1");
  RELOAD("mode = async\n");
  ck_assert_str_eq(state("mode"), "async file:1");
  ck_assert_int_eq(CHANGE(to("mode", "sync")), DW_OK);
  ck_assert_str_eq(state("mode"), "sync set:0");
}
END_TEST

START_TEST(the_json_says_what_a_restart_would_bring_and_no_password) {
  start("retain = 2h\n");
  ck_assert_int_eq(CHANGE(to("retain", "3600")), DW_OK);
  ck_assert_uint_gt(warnings.len, 0); /* seconds may have been meant */
  RELOAD("retain = 2h\narchive = s3://key:hunter2@bucket/x\n");
  char *json = config_json(&m, "a \"mistake\"");
  const char *const parts[] = {
      "\"reload_error\":\"a \\\"mistake\\\"\"",
      "{\"name\":\"retain\",\"value\":\"3600ms\",\"default\":\"1d\",\"source\":\"set\",\"live\":true,\"after_restart\":"
      "\"2h\"}",
      "{\"name\":\"archive\",\"value\":null,\"default\":null,\"source\":\"default\",\"live\":false,"
      "\"after_restart\":\"s3://***@bucket/x\",\"waits_for_restart\":true}",
      "{\"name\":\"node-id\",\"value\":null,"};
  for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) ck_assert_msg(strstr(json, parts[i]), "no %s", parts[i]);
  ck_assert_ptr_null(strstr(json, "\"name\":\"help\""));
  free(json);
}
END_TEST

START_TEST(live_options_are_no_strings_and_the_table_has_room) {
  ck_assert_uint_le(option_count, OPTIONS_MAX);
  for (size_t k = 0; k < option_count; k++)
    ck_assert_msg(!option_table[k].live || option_table[k].type > OPTION_ADDRESS, "%s", option_table[k].name);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cmd_config_merge");
  TCase *t = tcase_create("merge");
  tcase_add_checked_fixture(t, NULL, forget);
  tcase_add_test(t, a_set_value_beats_a_flag_which_beats_the_file_which_beats_the_default);
  tcase_add_test(t, a_set_value_that_is_written_into_the_file_is_the_files_from_then_on);
  tcase_add_test(t, what_is_not_live_waits_for_a_restart_until_the_file_is_as_it_was);
  tcase_add_test(t, changes_are_all_or_none_and_a_refusal_quotes_no_secret);
  tcase_add_test(t, a_node_that_was_started_in_mode_async_stays_in_it);
  tcase_add_test(t, mode_sync_is_left_on_purpose_only_and_can_be_had_back);
  tcase_add_test(t, the_json_says_what_a_restart_would_bring_and_no_password);
  tcase_add_test(t, live_options_are_no_strings_and_the_table_has_room);
  suite_add_tcase(s, t);
  return check_main(s);
}
