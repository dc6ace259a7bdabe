/* Tests the parsing and formatting of timestamps. The expected numbers come from `date -d TEXT +%s`. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "tests/support/check_main.h"
#include "wal/base/rfc3339.h"
#include "wal/base/status.h"

#define THEN_NS 1797669300000000000ull /* 2026-12-19T08:35:00Z */

static uint64_t parsed(const char *text) {
  uint64_t ns = 1;
  ck_assert_msg(rfc3339_parse(text, &ns) == DW_OK, "'%s' was refused", text);
  return ns;
}

static void refused(const char *text, const char *with) {
  uint64_t ns;
  ck_assert_msg(rfc3339_parse(text, &ns) == DW_INVALID, "'%s' was taken", text);
  const struct dw_message why = dw_error_keep();
  ck_assert_msg(strstr(why.text, with), "'%s': %s", text, why.text);
}

START_TEST(one_instant_has_many_spellings) {
  const char *same[] = {"2026-12-19T14:05:00+05:30", "2026-12-19T08:35:00Z", "2026-12-19t08:35z",
                        "2026-12-19 14:05:00 +0530", "2026-12-19 08:35 UTC", "2026-12-18T23:35:00.000-09",
                        "2026-12-19T05:05-03:30"};
  for (size_t i = 0; i < sizeof same / sizeof *same; i++) ck_assert_uint_eq(parsed(same[i]), THEN_NS);
  ck_assert_uint_eq(parsed("2026-12-19T08:35:00.5Z"), THEN_NS + 500000000);
  ck_assert_uint_eq(parsed("2026-12-19T08:35:00,000000007Z"), THEN_NS + 7);
  ck_assert_uint_eq(parsed("1970-01-01T00:00Z"), 0);
  ck_assert_uint_eq(parsed("2028-02-29T00:00Z"), 1835395200000000000ull);
}
END_TEST

START_TEST(a_time_without_a_zone_is_refused_with_the_choice) {
  setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
  tzset();
  refused("2026-12-19T14:05:00", "write 2026-12-19T14:05:00Z for UTC, or 2026-12-19T14:05:00+01:00 for this machine's");
  refused("2026-07-19 14:05", "2026-07-19 14:05+02:00");
  setenv("TZ", "NST3:30", 1);
  refused("2026-12-19T14:05", "2026-12-19T14:05-03:30");
  setenv("TZ", "UTC0", 1);
  refused("2026-12-19T14:05", "2026-12-19T14:05Z for UTC (this machine's zone)");
}
END_TEST

START_TEST(what_is_no_time_is_refused) {
  const char *malformed[] = {"",
                             "yesterday",
                             "2026-12-19",
                             "14:05Z",
                             "2026-12-19T14Z",
                             "2026-12-19T14:05:00.Z",
                             "2026-12-19T14:05:00.1234567891Z",
                             "2026-12-19T14:05Z+01",
                             "2026-12-19T14:05 IST",
                             "2026-12-19T14:05+24:00",
                             "2026-12-19T14:05+05:60",
                             "2026-12-19T14:05+05:",
                             "2026-12-19T14:05+5"};
  for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++) refused(malformed[i], "as in 2026-12-19T14:05:00+");
  const char *never[] = {"2026-02-29T00:00Z", "2026-13-01T00:00Z", "2026-12-19T24:00Z", "2026-12-31T23:59:60Z"};
  for (size_t i = 0; i < sizeof never / sizeof *never; i++) refused(never[i], "is not a valid date or time");
  refused("1970-01-01T00:00+00:01", "1970 to 2499");
  refused("2500-01-01T00:00Z", "1970 to 2499");
}
END_TEST

START_TEST(a_text_has_as_many_digits_as_it_takes) {
  const struct {
    uint64_t ns;
    const char *text;
  } cases[] = {{THEN_NS, "2026-12-19T08:35:00Z"},
               {THEN_NS + 20000000, "2026-12-19T08:35:00.020Z"},
               {THEN_NS + 1000, "2026-12-19T08:35:00.000001Z"},
               {THEN_NS - 1, "2026-12-19T08:34:59.999999999Z"}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    const struct rfc3339_text m = rfc3339_format(cases[i].ns);
    ck_assert_str_eq(m.text, cases[i].text);
    ck_assert_uint_eq(parsed(m.text), cases[i].ns);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("moment");
  TCase *t = tcase_create("moment");
  tcase_add_test(t, one_instant_has_many_spellings);
  tcase_add_test(t, a_time_without_a_zone_is_refused_with_the_choice);
  tcase_add_test(t, what_is_no_time_is_refused);
  tcase_add_test(t, a_text_has_as_many_digits_as_it_takes);
  suite_add_tcase(s, t);
  return check_main(s);
}
