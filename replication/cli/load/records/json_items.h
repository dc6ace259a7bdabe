/* Validates one JSON object or array (RFC 8259) and splits it into its members or elements.
 *
 * cJSON cannot be used for data: it rounds numbers to doubles, and ends a string at \u0000. */
#ifndef DW_CLI_LOAD_RECORDS_JSON_ITEMS_H
#define DW_CLI_LOAD_RECORDS_JSON_ITEMS_H

#include "engine/collections/collection.h"

#define JSON_MAX_DEPTH 500u
#define JSON_MAX_ITEMS (1u << 21)

struct json_item {
  struct slice name; /* empty in an array */
  struct slice text; /* the decoded bytes of a string, or the exact input for any other value */
  uint8_t first;     /* the value's first character, which tells its type */
};

struct json_items { /* zero-initialize */
  const struct json_item *items;
  size_t count;
  const char *error; /* NULL, or why the text is invalid; `count` is then 0 */
  size_t error_at;   /* the offset of the error */
  struct buf memory, strings;
};

/* The text must start with { or [. The items point into it, and are valid until the next call. Returns DW_OK, even for
 * invalid text, or DW_NO_MEMORY. Does not check that strings are UTF-8. */
int json_split(struct json_items *, struct slice text);
const struct json_item *json_find(const struct json_items *, struct slice name); /* NULL if there is no such member */
void json_items_free(struct json_items *);

#endif
