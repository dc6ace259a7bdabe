/* What `dabbawal top` shows: statuses of one node go in, screens come out. Pure. */
#ifndef DW_CLI_TOP_SCREEN_H
#define DW_CLI_TOP_SCREEN_H

#include <cjson/cJSON.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#define TOP_HISTORY 120u

/* Zero-initialise, and set `address`, which is borrowed. */
struct top_view {
  const char *address;
  cJSON *now, *before; /* the last two statuses; `before` NULL: there are no rates */
  uint64_t now_ms, before_ms;
  char error[600];             /* why the last question had no answer; "": it had one */
  double history[TOP_HISTORY]; /* commits a second, the newest last */
  size_t history_count;
};

void top_view_take(struct top_view *, cJSON *status, uint64_t now_ms); /* the status is the view's then */
void top_view_miss(struct top_view *, const char *why);
void top_view_free(struct top_view *);

struct top_screen {
  unsigned columns, rows; /* nothing is written beyond them */
  bool colour, utf8;
  bool terminal; /* it draws over the last screen; else it is plain lines */
};
void top_draw(FILE *, const struct top_view *, const struct top_screen *, uint64_t now_ms);

#endif
