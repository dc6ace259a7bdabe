/* See rfc3339.h. */
#include "wal/base/rfc3339.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "wal/base/status.h"

#define SECOND_NS 1000000000u
#define END_S 16725225600ll /* 2500-01-01 */
#define EXAMPLE "2026-12-19T14:05:00+05:30"

/* The take functions advance *p past the text that they match. They return false if there is no match. */
static bool take(const char **p, const char *one_of) {
  if (!**p || !strchr(one_of, **p)) return false;
  ++*p;
  return true;
}

static bool take_digits(const char **p, int n, int *out) {
  int value = 0;
  for (int i = 0; i < n; i++) {
    if ((*p)[i] < '0' || (*p)[i] > '9') return false;
    value = value * 10 + (*p)[i] - '0';
  }
  *p += n;
  *out = value;
  return true;
}

static bool take_fraction(const char **p, uint32_t *ns) {
  uint32_t worth = SECOND_NS;
  for (int digit; worth > 1 && take_digits(p, 1, &digit);) *ns += (uint32_t)digit * (worth /= 10);
  return worth < SECOND_NS;
}

/* Parses the date and the time of day, but not the time zone. */
static bool take_clock(const char **p, struct tm *tm, uint32_t *ns) {
  if (!(take_digits(p, 4, &tm->tm_year) && take(p, "-") && take_digits(p, 2, &tm->tm_mon) && take(p, "-") &&
        take_digits(p, 2, &tm->tm_mday) && take(p, "Tt ") && take_digits(p, 2, &tm->tm_hour) && take(p, ":") &&
        take_digits(p, 2, &tm->tm_min)))
    return false;
  tm->tm_year -= 1900;
  tm->tm_mon--;
  if (!take(p, ":")) return true;
  return take_digits(p, 2, &tm->tm_sec) && (!take(p, ".,") || take_fraction(p, ns));
}

/* Parses the time zone, which must be all of the remaining text. */
static bool parse_zone(const char *p, int *ahead_s) {
  int hours = 0, minutes = 0;
  take(&p, " ");
  const int sign = *p == '-' ? -1 : 1;
  if (strcmp(p, "UTC") == 0) return true;
  if (take(&p, "Zz")) return !*p;
  if (!take(&p, "+-") || !take_digits(&p, 2, &hours)) return false;
  if ((take(&p, ":") || *p) && !take_digits(&p, 2, &minutes)) return false;
  *ahead_s = sign * (hours * 3600 + minutes * 60);
  return !*p && hours < 24 && minutes < 60;
}

/* Rejects dates that timegm would normalize, such as 31 April to 1 May. */
static bool in_calendar(const struct tm *tm, time_t *s) {
  struct tm again = *tm;
  *s = timegm(&again);
  return again.tm_mon == tm->tm_mon && again.tm_mday == tm->tm_mday && again.tm_hour == tm->tm_hour &&
         again.tm_min == tm->tm_min && again.tm_sec == tm->tm_sec;
}

static int refuse_without_zone(const char *text, struct tm local) {
  local.tm_isdst = -1;
  const long ahead = mktime(&local) == -1 ? 0 : local.tm_gmtoff / 60;
  if (!ahead)
    return dw_fail(
        DW_INVALID,
        "the time %s has no time zone: write %sZ for UTC (this machine's zone), or add your own offset, as in %s+05:30",
        text, text, text);
  return dw_fail(DW_INVALID,
                 "the time %s has no time zone: write %sZ for UTC, or %s%c%02ld:%02ld for this machine's zone", text,
                 text, text, ahead < 0 ? '-' : '+', labs(ahead) / 60, labs(ahead) % 60);
}

int rfc3339_parse(const char *text, uint64_t *ns) {
  struct tm tm = {0};
  uint32_t fraction = 0;
  int ahead_s = 0;
  time_t s;
  const char *p = text;
  if (!take_clock(&p, &tm, &fraction) || (*p && !parse_zone(p, &ahead_s)))
    return dw_fail(DW_INVALID, "invalid timestamp: expected a date, a time of day and a time zone, as in " EXAMPLE
                               " or 2026-12-19T08:35Z");
  if (!in_calendar(&tm, &s)) return dw_fail(DW_INVALID, "%s is not a valid date or time", text);
  if (!*p) return refuse_without_zone(text, tm);
  s -= ahead_s;
  if (s < 0 || s >= END_S) return dw_fail(DW_INVALID, "%s is not within the years 1970 to 2499", text);
  *ns = (uint64_t)s * SECOND_NS + fraction;
  return DW_OK;
}

struct rfc3339_text rfc3339_format(uint64_t ns) {
  const time_t s = (time_t)(ns / SECOND_NS);
  struct rfc3339_text m;
  struct tm tm = {0};
  gmtime_r(&s, &tm);
  const size_t n = strftime(m.text, sizeof m.text, "%Y-%m-%dT%H:%M:%S", &tm);
  unsigned fraction = (unsigned)(ns % SECOND_NS);
  int digits = 9;
  for (; digits && fraction % 1000 == 0; digits -= 3) fraction /= 1000;
  snprintf(m.text + n, sizeof m.text - n, "%s%.*uZ", digits ? "." : "", digits, fraction);
  return m;
}
