/* A sorted table of settings by key prefix, in which the longest matching prefix wins. No I/O and no locks: a table
 * that no longer changes may be read by any number of threads. */
#ifndef DW_ENGINE_SETTINGS_PREFIX_TABLE_H
#define DW_ENGINE_SETTINGS_PREFIX_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dabbawal.h"

struct prefix_entry {
  const struct prefix_entry *parent; /* the entry with the next shorter matching prefix, or NULL */
  void *value;                       /* a copy that the table owns, aligned for any type */
  size_t n;
  uint8_t prefix[];
};

/* All zero is an empty table. */
struct prefix_table {
  struct prefix_entry **entries; /* in byte order */
  size_t count, cap;
  bool first_bytes[256]; /* true if a key that begins with this byte can match */
};

/* Copies a prefix, which may be empty, and its value. Add prefixes in ascending byte order, as a store iterator returns
 * them. Returns DW_INVALID for any other order, or DW_NO_MEMORY; the table is then unchanged. */
int prefix_table_add(struct prefix_table *, const void *prefix, size_t n, const void *value, size_t value_bytes);
void prefix_table_free(struct prefix_table *); /* leaves an empty table */

/* Returns the entry with the longest prefix of the key, or NULL. */
const struct prefix_entry *prefix_table_match(const struct prefix_table *, const void *key, size_t n);
/* Calls `visit` for each entry that is the longest match of a key in the range, and perhaps for shorter prefixes of
 * those entries. It may visit an entry twice. The range must not be empty. */
void prefix_table_visit_range(const struct prefix_table *, const dw_range *,
                              void (*visit)(void *arg, const struct prefix_entry *), void *arg);

#endif
