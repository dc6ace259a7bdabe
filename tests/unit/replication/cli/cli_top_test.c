/* Tests that `dabbawal top` shows the figures of the last interval, and that its output fits the terminal. */
#include <string.h>

#include "replication/cli/status/top_screen.h"
#include "tests/support/check_main.h"

static struct top_view view;
static char *shown;

static void begin(void) {
  view = (struct top_view){.address = "db1:6400"};
}

static void end(void) {
  top_view_free(&view);
  free(shown);
  shown = NULL;
}

/* Of `commits` all took 0.1 ms at most, but for `slow` ones that took up to 10 ms. */
static void take(uint64_t now_ms, int pid, int commits, int slow) {
  char json[900];
  snprintf(
      json, sizeof json,
      "{\"role\":\"primary\",\"node_id\":\"1\",\"region\":\"\\u001b[2J\\u6771\",\"mode\":\"async\",\"problems\":[],"
      "\"pid\":%d,\"applied_lsn\":%d,\"latency\":{\"bounds_us\":[100,10000],\"commit\":{\"count\":%d,\"sum_us\":%d,"
      "\"buckets\":[%d,%d]}},\"followers\":[{\"node_id\":\"2\",\"state\":\"streaming\",\"lag_ms\":12000,"
      "\"lag_lsns\":7,\"applied_lsn\":%d,\"behind_text\":\"Its disk is slow.\"}]}",
      pid, commits, commits, commits * 150, commits - slow, commits, commits / 2);
  top_view_update(&view, cJSON_Parse(json), now_ms);
}

static const char *draw(unsigned columns, unsigned rows, uint64_t now_ms) {
  size_t n;
  free(shown);
  FILE *f = open_memstream(&shown, &n);
  top_draw(f, &view, &(struct top_screen){.columns = columns, .rows = rows}, now_ms);
  fclose(f);
  return shown;
}

#define SHOWS(text) ck_assert_msg(strstr(shown, text), "%s", shown)

START_TEST(rates_and_latency_are_those_of_the_interval) {
  take(1000, 5, 100000, 0);
  draw(100, 40, 1000);
  SHOWS("commits        -/s");
  take(3000, 5, 101000, 20);
  draw(100, 40, 3000);
  SHOWS("WARNING: Node 2 is 12.0 s behind.");
  SHOWS("commits      500/s");
  SHOWS("commit         500    150 us   <100 us    <10 ms");
  SHOWS("12.0 s         7   unknown       250");
  SHOWS("\n  Its disk is slow.\n");
}
END_TEST

START_TEST(a_node_that_goes_away_shows_no_old_figures_and_no_rate_across_the_gap) {
  take(1000, 5, 1000, 0);
  take(2000, 5, 2000, 0);
  top_view_set_error(&view, "refused\033[2J");
  draw(100, 40, 7000);
  SHOWS("CRITICAL: The node has not responded for 5.0 s. refused?[2J.");
  ck_assert_ptr_null(strstr(shown, "commits"));
  take(8000, 5, 3000, 0);
  take(9000, 6, 4000, 0); /* restarted between two looks */
  draw(100, 40, 9000);
  SHOWS("commits        -/s");
}
END_TEST

START_TEST(nothing_is_written_beyond_the_screen) {
  for (int i = 0; i < 2 * (int)TOP_HISTORY; i++) take(1000 + 1000 * (uint64_t)i, 5, i * i, 0);
  for (unsigned columns = 1; columns < 140; columns += 7) {
    for (unsigned rows = 1; rows < 30; rows += 4) {
      unsigned lines = 0;
      for (const char *line = draw(columns, rows, 0); *line; line += strcspn(line, "\n") + 1, lines++)
        ck_assert_uint_le(strcspn(line, "\n"), columns);
      ck_assert_uint_le(lines, rows + 1); /* an empty one parts plain screens */
      ck_assert_ptr_null(strchr(shown, '\033'));
    }
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("top");
  TCase *t = tcase_create("screens");
  tcase_add_checked_fixture(t, begin, end);
  tcase_add_test(t, rates_and_latency_are_those_of_the_interval);
  tcase_add_test(t, a_node_that_goes_away_shows_no_old_figures_and_no_rate_across_the_gap);
  tcase_add_test(t, nothing_is_written_beyond_the_screen);
  suite_add_tcase(s, t);
  return check_main(s);
}
