/* Values as people write them: numbers, sizes, durations, addresses. */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "replication/util/address.h"
#include "replication/util/values.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

#define MILLION 1000000u

/* Digits only: strtoull would take blanks and signs. */
static bool digits(const char *text, const char **end, uint64_t *out) {
  char *stop;
  if (*text < '0' || *text > '9') return false;
  errno = 0;
  *out = strtoull(text, &stop, 10);
  *end = stop;
  return errno == 0;
}

bool parse_number(const char *text, uint64_t min, uint64_t max, uint64_t *out) {
  const char *end;
  uint64_t v;
  if (!digits(text, &end, &v) || *end || v < min || v > max) return false;
  *out = v;
  return true;
}

struct unit {
  const char *name;
  uint64_t factor, divisor;
};

/* Up to six digits after the point, in millionths. */
static bool fraction(const char **at, uint64_t *millionths) {
  *millionths = 0;
  if (**at != '.') return true;
  const char *first = ++*at;
  for (uint64_t weight = MILLION / 10; weight && **at >= '0' && **at <= '9'; weight /= 10)
    *millionths += (uint64_t)(*(*at)++ - '0') * weight;
  return *at > first;
}

/* Rounds to the nearest whole value, but not down to 0, which turns many settings off. */
static bool with_unit(const char *text, const struct unit *units, uint64_t *out) {
  const char *end;
  uint64_t whole, millionths;
  if (!digits(text, &end, &whole)) return false;
  if (!*end) {
    *out = whole;
    return true;
  }
  if (!fraction(&end, &millionths)) return false;
  end += strspn(end, " \t");
  for (const struct unit *u = units; u->name; u++) {
    if (strcasecmp(end, u->name) != 0) continue;
    const uint64_t rest = (millionths * u->factor + MILLION / 2) / MILLION + u->divisor / 2;
    if (whole > (UINT64_MAX - rest) / u->factor) return false;
    const uint64_t v = (whole * u->factor + rest) / u->divisor;
    if (!v && (whole || millionths)) return false;
    *out = v;
    return true;
  }
  return false;
}

/* kB, MB and GB are powers of 1024 in both Redis and PostgreSQL. */
bool parse_size(const char *text, uint64_t *out) {
  static const struct unit units[] = {{"B", 1, 1},
                                      {"K", 1ull << 10, 1},
                                      {"KB", 1ull << 10, 1},
                                      {"KiB", 1ull << 10, 1},
                                      {"M", 1ull << 20, 1},
                                      {"MB", 1ull << 20, 1},
                                      {"MiB", 1ull << 20, 1},
                                      {"G", 1ull << 30, 1},
                                      {"GB", 1ull << 30, 1},
                                      {"GiB", 1ull << 30, 1},
                                      {"T", 1ull << 40, 1},
                                      {"TB", 1ull << 40, 1},
                                      {"TiB", 1ull << 40, 1},
                                      {0}};
  return with_unit(text, units, out);
}

bool parse_duration_ms(const char *text, uint64_t *out) {
  static const struct unit units[] = {{"us", 1, 1000},   {"ms", 1, 1},      {"s", 1000, 1},     {"m", 60000, 1},
                                      {"min", 60000, 1}, {"h", 3600000, 1}, {"d", 86400000, 1}, {0}};
  return with_unit(text, units, out);
}

static void in_words(uint64_t ms, char *out, size_t cap) {
  static const struct {
    uint64_t ms;
    const char *name;
  } units[] = {{86400000, "days"}, {3600000, "hours"}, {60000, "minutes"}, {1000, "seconds"}, {1, "milliseconds"}};
  size_t i = 0;
  while (i < 4 && ms < units[i].ms) i++;
  snprintf(out, cap, "%.4g %s", (double)ms / (double)units[i].ms, units[i].name);
}

bool doubtful_duration(const char *text, uint64_t most_ms, char *out, size_t cap) {
  char words[40];
  uint64_t v;
  if (!parse_number(text, 1, most_ms / 1000, &v)) return false;
  in_words(v, words, sizeof words);
  snprintf(out, cap, "%s means %s: write %ss for seconds, or %sms", text, words, text, text);
  return true;
}

/* What people copy from a browser or a Redis client's settings; malloc'd. */
static char *without_scheme(const char *text) {
  static const char *const schemes[] = {"http://", "redis://"};
  for (size_t i = 0; i < 2; i++) {
    size_t n = strlen(schemes[i]), len = strlen(text);
    if (strncasecmp(text, schemes[i], n) == 0) return strndup(text + n, len - n - (len > n && text[len - 1] == '/'));
  }
  return strdup(text);
}

char *parse_address(const char *text) {
  struct address a;
  const char *port = text + (*text == ':');
  char *out;
  if (*port && strspn(port, "0123456789") == strlen(port)) {
    size_t n = strlen(port) + sizeof "127.0.0.1:";
    out = malloc(n);
    if (out) snprintf(out, n, "127.0.0.1:%s", port);
  } else {
    out = without_scheme(text);
  }
  if (!out) {
    dw_fail_nomem(strlen(text));
  } else if (address_parse(out, &a) != DW_OK) {
    free(out);
    out = NULL;
  }
  return out;
}

char *parse_addresses(const char *text) {
  struct buf all = {0};
  char one[ADDRESS_BYTES];
  int rc = address_check_list(text);
  for (const char *at = text; rc == DW_OK && address_next(&at, one);) {
    char *full = parse_address(one);
    if (!full) rc = DW_INVALID;
    if (rc == DW_OK && all.len) rc = buf_append(&all, ",", 1);
    if (rc == DW_OK) rc = buf_append(&all, full, strlen(full));
    free(full);
  }
  if (rc == DW_OK) rc = buf_append(&all, "", 1);
  if (rc == DW_OK) rc = address_check_peers((const char *)all.data);
  if (rc == DW_OK) return (char *)all.data;
  buf_free(&all);
  return NULL;
}

/* Edit distance of at most 2 (1 for short words), by a plain Levenshtein table. */
bool close_spelling(const char *text, const char *candidate) {
  enum { MAX = 24 };
  size_t n = strlen(text), m = strlen(candidate), row[MAX + 1];
  if (n > MAX || m > MAX || n > m + 2 || m > n + 2) return false;
  for (size_t j = 0; j <= m; j++) row[j] = j;
  for (size_t i = 1; i <= n; i++) {
    size_t diagonal = row[0], least = i;
    row[0] = i;
    for (size_t j = 1; j <= m; j++) {
      size_t change = diagonal + (text[i - 1] != candidate[j - 1]);
      diagonal = row[j];
      size_t best = row[j] < row[j - 1] ? row[j] + 1 : row[j - 1] + 1;
      row[j] = change < best ? change : best;
      if (row[j] < least) least = row[j];
    }
    if (least > 2) return false; /* no row below gets better */
  }
  return row[m] <= (m <= 4 ? 1 : 2);
}
