/* The options of `dabbawal load` that say how to read the input. All zero means that none was given. */
#ifndef DW_CLI_LOAD_RECORDS_OPTIONS_H
#define DW_CLI_LOAD_RECORDS_OPTIONS_H

#include "engine/collections/collection.h"

#define KEY_COLUMNS_MAX 8u

enum load_header { HEADER_UNKNOWN, HEADER_PRESENT, HEADER_ABSENT };

/* The slices point into the command line. */
struct load_options {
  struct slice keys[KEY_COLUMNS_MAX]; /* names or numbers of columns, or names of JSON members */
  size_t key_count;
  struct slice value; /* likewise; empty if not given */
  bool hash;
  struct slice prefix;
  uint64_t ttl_ms;
  uint8_t delimiter;
  enum load_header header;
  uint64_t skip_lines;
  bool has_encoding; /* the caller converts the input */
  bool allow_duplicates;
};

static inline bool load_chooses_columns(const struct load_options *o) {
  return o->key_count || o->value.n || o->hash;
}

#endif
