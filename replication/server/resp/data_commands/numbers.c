/* See numbers.h. */
#include "replication/server/resp/data_commands/numbers.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

bool parse_long_double(const uint8_t *text, size_t n, long double *v) {
  char copy[LONG_DOUBLE_TEXT_BYTES], *end;
  if (!n || n >= sizeof copy || isspace(text[0])) return false;
  memcpy(copy, text, n);
  copy[n] = 0;
  errno = 0;
  *v = strtold(copy, &end);
  return (size_t)(end - copy) == n && !isnan(*v) && !(errno == ERANGE && (*v == 0 || isinf(*v)));
}

size_t format_long_double(long double v, char out[LONG_DOUBLE_TEXT_BYTES]) {
  int n = snprintf(out, LONG_DOUBLE_TEXT_BYTES, "%.17Lf", v);
  while (n > 0 && out[n - 1] == '0') n--;
  if (n > 0 && out[n - 1] == '.') n--;
  if (n == 2 && out[0] == '-' && out[1] == '0') out[0] = '0', n = 1;
  return (size_t)n;
}

bool cmd_cursor(const struct cmd *cmd, size_t i, uint64_t *cursor) {
  char text[24], *end;
  const size_t n = cmd->argl[i];
  if (n >= sizeof text) return false;
  memcpy(text, cmd->argv[i], n);
  text[n] = 0;
  errno = 0;
  *cursor = strtoull(text, &end, 10);
  return !isspace((unsigned char)text[0]) && end == text + n && !errno;
}
