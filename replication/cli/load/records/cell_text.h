/* Helpers for the text of CSV cells and JSON members. */
#ifndef DW_CLI_LOAD_RECORDS_CELL_TEXT_H
#define DW_CLI_LOAD_RECORDS_CELL_TEXT_H

#include "engine/collections/collection.h"

/* These are flags, so that a row can have several. */
enum cell_encoding { CELL_ASCII = 0, CELL_UTF8 = 1, CELL_WINDOWS_1252 = 2, CELL_UNKNOWN = 4 };
enum cell_encoding cell_encoding(struct slice);
int cell_append_windows_1252(struct buf *, struct slice); /* converts to UTF-8 */
size_t cell_put_utf8(uint8_t *out, uint32_t code_point);  /* returns the length, which is at most 4 */

static inline struct slice cell_of(const char *text) {
  return (struct slice){(const uint8_t *)text, strlen(text)};
}
static inline bool cell_is(struct slice s, const char *text) {
  return slice_equal(s, cell_of(text));
}
bool cell_equal_nocase(struct slice, struct slice); /* ignores the case of ASCII letters */
/* Removes outer spaces and tabs, and a byte-order mark, which concatenated files have in the middle. */
struct slice cell_trim(struct slice);
bool cell_number(struct slice, uint64_t *); /* decimal digits only */

/* A shortened, printable copy for a message. */
struct shown {
  char text[64];
};
struct shown cell_show(struct slice);

/* Column names rarely start with a digit or contain a separator, as in "17", "user:1" or "ann@example.org". */
bool cell_looks_like_key(struct slice);
bool cell_is_name(struct slice); /* a few words of ASCII letters */
/* Returns whether a key and a value are typical column names. `certain` accepts fewer names. */
bool cells_look_like_header(struct slice key, struct slice value, bool certain);

#endif
