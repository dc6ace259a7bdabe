/* The pages of the tree (tree.h), for tree.c and tree_counts.c.
 *
 *   't' page:u48 -> level:u8 entry*
 *   entry := length:varint key [child:u48 if level > 0]
 *
 * The root is page 0, and is missing if the tree is empty. An inner entry's key is the lower bound of its child; that
 * of a page's first entry is ignored. Empty pages are removed, but sparse ones are not merged. */
#ifndef DW_ENGINE_COLLECTIONS_TREE_PAGE_H
#define DW_ENGINE_COLLECTIONS_TREE_PAGE_H

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/collections/tree/tree.h"

#define NUMBER_BYTES 6u
#define ROOT 0
#define MAX_LEVEL 48

struct page_key {
  uint8_t bytes[1 + NUMBER_BYTES];
};

struct entry {
  size_t at, end; /* its extent in the page */
  size_t index;   /* set by the two functions that find one */
  struct slice key;
  uint64_t child;
};

static inline struct slice page_key(enum record_kind kind, uint64_t number, struct page_key *k) {
  k->bytes[0] = (uint8_t)kind;
  put_big_endian(k->bytes + 1, number, NUMBER_BYTES);
  return (struct slice){k->bytes, sizeof k->bytes};
}

static inline uint8_t level_of(const struct buf *page) {
  return page->data[0];
}

/* Returns false at the end of the page. */
static inline bool entry_at(const struct buf *page, size_t at, struct entry *e) {
  struct slice rest = {page->data + at, page->len - at};
  const size_t child_bytes = level_of(page) ? NUMBER_BYTES : 0;
  if (!take_bytes(&rest, &e->key) || rest.n < child_bytes) return false;
  e->at = at;
  e->end = page->len - rest.n + child_bytes;
  return true;
}

/* Returns the end of the entry at `at`, or 0 if there is none. Every change walks several pages with this. */
static inline size_t entry_end(const struct buf *page, size_t at) {
  struct entry e;
  if (at == page->len) return 0;
  if (page->data[at] >= 0x80) return entry_at(page, at, &e) ? e.end : 0;
  const size_t end = at + page->data[at] + (level_of(page) ? 1 + NUMBER_BYTES : 1);
  return end <= page->len ? end : 0;
}

static inline size_t entry_count(const struct buf *page) {
  size_t count = 0;
  for (size_t at = 1; (at = entry_end(page, at));) count++;
  return count;
}

static inline uint64_t child_of(const struct buf *page, const struct entry *e) {
  return get_big_endian(page->data + e->end - NUMBER_BYTES, NUMBER_BYTES);
}

/* ---- tree.c ---------------------------------------------------------------------------------------- */

/* Reads a page whose level is less than `above`. A missing root is an empty leaf. */
int tree_read_page(struct collection *, uint64_t number, unsigned above, struct buf *page);
/* Finds the entry of an inner page whose child covers the key or, with `before`, the keys just below it. */
int tree_find_child(struct collection *, const struct buf *page, struct slice key, bool before, struct entry *);
/* Sets `at` and `index` to the first entry of a leaf that is not less than the key. Returns true if that is the key. */
bool tree_find_in_leaf(const struct buf *page, struct slice key, struct entry *);

/* ---- tree_counts.c --------------------------------------------------------------------------------- */

#define MAX_CHILDREN 160u /* an inner page has fewer, even just before it splits */

/* The number of keys below each entry of a page. 0 means that it is unknown. */
struct counts {
  size_t n;
  uint64_t of[MAX_CHILDREN];
};

static inline size_t first_unknown(const struct counts *k) {
  size_t i = 0;
  while (i < k->n && k->of[i]) i++;
  return i;
}

static inline bool has_counts(const struct collection *c, unsigned level) {
  return level >= 2 && c->type != VALUE_STREAM;
}
int counts_read(struct collection *, uint64_t number, const struct buf *page, struct counts *);
int counts_write(struct collection *, uint64_t number, const uint64_t *of, size_t n); /* deletes them if n is 0 */
/* Gets the number of keys below a page that is not a leaf, or 0 if that would take long. */
int counts_of_page(struct collection *, uint64_t number, uint64_t *count);
/* Counts a few more keys of a tree that an older release has written. */
int counts_catch_up(struct collection *);

#endif
