/* See log_ring.h. */
#include "replication/util/log_ring.h"

#include <stdio.h>

void log_ring_add(struct log_ring *r, int level, const char *what, const char *peer, const char *fmt, va_list ap) {
  if (r->count == LOG_RING_LINES) r->head = (r->head + 1) % LOG_RING_LINES, r->count--;
  const unsigned i = (r->head + r->count++) % LOG_RING_LINES;
  char *text = r->text[i];
  const int n = snprintf(text, sizeof r->text[i], "%s %s: ", what, peer);
  if (n >= 0 && (size_t)n < sizeof r->text[i]) vsnprintf(text + n, sizeof r->text[i] - (size_t)n, fmt, ap);
  r->level[i] = level;
}

bool log_ring_take(struct log_ring *r, int *level, const char **text) {
  if (!r->count) return false;
  *level = r->level[r->head];
  *text = r->text[r->head];
  r->head = (r->head + 1) % LOG_RING_LINES;
  r->count--;
  return true;
}
