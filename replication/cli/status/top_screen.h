/* Draws the screen of `dabbawal top` from successive statuses of one node. Its only I/O is writing to the given
 * stream. */
#ifndef DW_CLI_STATUS_TOP_SCREEN_H
#define DW_CLI_STATUS_TOP_SCREEN_H

#include <cjson/cJSON.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#define TOP_HISTORY 120u

/* Zero-initialize this, then set `address`, which must outlive the view. */
struct top_view {
  const char *address;
  cJSON *now, *before; /* the last two statuses; rates are unknown if `before` is NULL */
  uint64_t now_ms, before_ms;
  char error[600];             /* why the last query failed; "" if it succeeded */
  double history[TOP_HISTORY]; /* commits per second, oldest first */
  size_t history_count;
};

void top_view_update(struct top_view *, cJSON *status, uint64_t now_ms); /* takes ownership of the status */
void top_view_set_error(struct top_view *, const char *why);
void top_view_free(struct top_view *);

struct top_screen {
  unsigned columns, rows; /* output is truncated to this size */
  bool colour, utf8;
  bool terminal; /* true: redraw in place; false: print plain lines */
};
void top_draw(FILE *, const struct top_view *, const struct top_screen *, uint64_t now_ms);

#endif
