/* Tests the recent log messages that /events returns. */
#include <cjson/cJSON.h>
#include <stdio.h>
#include <string.h>

#include "replication/server/process/recent_events.h"
#include "replication/server/process/log.h"
#include "tests/support/check_main.h"

static struct events *events;
static cJSON *answer;

static void setup(void) {
  events = events_create();
  ck_assert_ptr_nonnull(events);
  answer = NULL;
}

static void teardown(void) {
  events_free(events);
  cJSON_Delete(answer);
}

static void add(dw_log_level level, uint64_t ms, const char *text) {
  events_add(events, &(struct log_line){level, ms * 1000000, text});
}

/* Returns how many there are. */
static int ask(struct events *of) {
  char *json = events_json(of, "a\"b\n");
  ck_assert_ptr_nonnull(json);
  answer = cJSON_Parse(json);
  free(json);
  ck_assert_str_eq(cJSON_GetStringValue(cJSON_GetObjectItem(answer, "cluster_name")), "a\"b?");
  return cJSON_GetArraySize(cJSON_GetObjectItem(answer, "events"));
}

static cJSON *field(int i, const char *name) {
  cJSON *f = cJSON_GetObjectItem(cJSON_GetArrayItem(cJSON_GetObjectItem(answer, "events"), i), name);
  ck_assert_ptr_nonnull(f);
  return f;
}

static uint64_t number(int i, const char *name) {
  return (uint64_t)field(i, name)->valuedouble;
}

START_TEST(the_newest_lines_are_kept_oldest_first) {
  char text[16];
  for (unsigned n = 1; n <= 2 * EVENTS_KEPT + 3; n++) {
    snprintf(text, sizeof text, "line %u", n);
    add(DW_LOG_INFO, n, text);
    add(DW_LOG_DEBUG, n, "not notable");
  }
  ck_assert_int_eq(ask(events), EVENTS_KEPT);
  for (int i = 0; i < (int)EVENTS_KEPT; i++) {
    const unsigned n = EVENTS_KEPT + 4 + (unsigned)i;
    snprintf(text, sizeof text, "line %u", n);
    ck_assert_str_eq(field(i, "text")->valuestring, text);
    ck_assert_uint_eq(number(i, "number"), n);
  }
}
END_TEST

START_TEST(a_line_that_repeats_pushes_nothing_out) {
  const uint64_t ms = 1798234439001;
  add(DW_LOG_ERROR, ms, "the cause");
  for (unsigned n = 1; n <= 500; n++) add(DW_LOG_WARN, ms + n, "again");
  add(DW_LOG_INFO, ms + 501, "again");
  ck_assert_int_eq(ask(events), 3);
  ck_assert_str_eq(field(0, "level")->valuestring, "error");
  ck_assert_str_eq(field(1, "level")->valuestring, "warn");
  ck_assert_str_eq(field(2, "level")->valuestring, "info");
  ck_assert_uint_eq(number(1, "times"), 500);
  ck_assert_uint_eq(number(1, "first_ms"), ms + 1);
  ck_assert_uint_eq(number(1, "last_ms"), ms + 500);
}
END_TEST

START_TEST(a_text_is_one_line_of_utf8_and_says_where_it_was_cut) {
  char text[LOG_LINE_BYTES] = "";
  add(DW_LOG_INFO, 1, "a\nb\x1b[2J\xff");
  memset(text, 'x', EVENT_TEXT_BYTES - 1);
  add(DW_LOG_INFO, 1, text);
  for (size_t at = 1; at < sizeof text - 3; at += 2) memcpy(text + at, "\xc3\xa4", 3);
  add(DW_LOG_INFO, 1, text);
  ck_assert_int_eq(ask(events), 3);
  ck_assert_str_eq(field(0, "text")->valuestring, "a?b?[2J?");
  ck_assert_uint_eq(strspn(field(1, "text")->valuestring, "x"), EVENT_TEXT_BYTES - 1);
  const char *cut = field(2, "text")->valuestring;
  ck_assert_uint_eq(strlen(cut), EVENT_TEXT_BYTES - 2);
  ck_assert_str_eq(cut + strlen(cut) - 5, "\xc3\xa4...");
}
END_TEST

START_TEST(a_line_that_the_log_file_has_no_room_for_is_an_event_all_the_same) {
  struct logger *log;
  ck_assert_int_eq(logger_open("/dev/full", DW_LOG_INFO, &log), DW_OK);
  logger_line(log, DW_LOG_ERROR, "the disk is full");
  logger_flush(log, 60000);
  const int count = ask(logger_events(log));
  logger_close(log);
  ck_assert_int_eq(count, 1);
  ck_assert_str_eq(field(0, "text")->valuestring, "the disk is full");
}
END_TEST

int main(void) {
  Suite *s = suite_create("server_events");
  TCase *t = tcase_create("events");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, the_newest_lines_are_kept_oldest_first);
  tcase_add_test(t, a_line_that_repeats_pushes_nothing_out);
  tcase_add_test(t, a_text_is_one_line_of_utf8_and_says_where_it_was_cut);
  tcase_add_test(t, a_line_that_the_log_file_has_no_room_for_is_an_event_all_the_same);
  suite_add_tcase(s, t);
  return check_main(s);
}
