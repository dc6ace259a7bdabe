/* The counts that let the tree of a sorted set or a hash find ranks in logarithmic time. See tree.h and tree_page.h.
 *
 *   'c' page:u48 -> generation:varint count:varint*
 *
 * Counts are separate from their pages, so that a change logs a few bytes for each level and not a page. The lowest
 * inner level has none; a query reads up to half of one such page's leaves instead. If a count is known, so are all
 * below it.
 *
 * Older releases ignore the counts and do not update them. They do clear a flag in the metadata, which makes this
 * release begin a new generation (collection.c). Counts of another generation are unknown, and writes fill them in. */
#include "engine/collections/field_ttl.h"
#include "engine/collections/tree/tree_page.h"

static uint64_t key_count(const struct collection *c) {
  return c->type == VALUE_HASH ? field_ttl_count(c) : c->count;
}

/* ---- records --------------------------------------------------------------------------------------- */

int counts_read(struct collection *c, uint64_t number, const struct buf *page, struct counts *k) {
  struct page_key key;
  struct slice value;
  uint64_t generation;
  const int rc =
      has_counts(c, level_of(page)) ? records_get(c, page_key(RECORD_COUNTS, number, &key), &value) : DW_NOT_FOUND;
  if (rc && rc != DW_NOT_FOUND) return rc;
  if ((k->n = entry_count(page)) >= MAX_CHILDREN) return collection_damaged(c);
  memset(k->of, 0, k->n * sizeof *k->of);
  if (rc || !take_varint(&value, &generation) || generation != c->state[STATE_COUNTS_GENERATION]) return DW_OK;
  for (size_t i = 0; i < k->n; i++)
    if (!take_varint(&value, &k->of[i])) return collection_damaged(c);
  return DW_OK;
}

int counts_write(struct collection *c, uint64_t number, const uint64_t *of, size_t n) {
  uint8_t bytes[(1 + MAX_CHILDREN) * VARINT64_BYTES];
  struct page_key key;
  if (!n) return records_delete(c, page_key(RECORD_COUNTS, number, &key));
  size_t length = varint64_put(bytes, c->state[STATE_COUNTS_GENERATION]);
  for (size_t i = 0; i < n; i++) length += varint64_put(bytes + length, of[i]);
  return records_put(c, page_key(RECORD_COUNTS, number, &key), &(struct slice){bytes, length}, 1);
}

/* An inner page, with its children and their counts. */
struct inner {
  uint64_t child[MAX_CHILDREN];
  struct counts counts;
};

static int parse_inner(struct collection *c, uint64_t number, const struct buf *page, struct inner *in) {
  const int rc = counts_read(c, number, page, &in->counts);
  struct entry e = {.end = 1};
  for (size_t i = 0; rc == DW_OK && entry_at(page, e.end, &e); i++) in->child[i] = child_of(page, &e);
  return rc;
}

/* ---- walking by rank ------------------------------------------------------------------------------- */

struct walk {
  struct collection *c;
  struct buf page;
  uint64_t skip; /* the keys to pass */
  bool reverse;
  bool found; /* the walk has ended in the leaf `page`, and `skip` is the key's index there */
};

/* Passes the keys below a page. It enters a subtree of a known size only if the wanted key is in it, and then from the
 * nearer end. The levels decrease, which bounds the recursion. */
static int pass(struct walk *w, uint64_t number, unsigned above, uint64_t size) { /* NOLINT(misc-no-recursion) */
  struct inner in;
  if (size && size <= w->skip) {
    w->skip -= size;
    return DW_OK;
  }
  if (size && w->skip > size / 2) {
    w->skip = size - 1 - w->skip;
    w->reverse = !w->reverse;
  }
  int rc = tree_read_page(w->c, number, above, &w->page);
  if (rc) return rc;
  const unsigned level = level_of(&w->page);
  if (!level) {
    const size_t count = entry_count(&w->page);
    w->found = w->skip < count;
    w->skip = !w->found ? w->skip - count : w->reverse ? count - 1 - w->skip : w->skip;
  } else {
    rc = parse_inner(w->c, number, &w->page, &in);
  }
  for (size_t i = 0; rc == DW_OK && level && !w->found && i < in.counts.n; i++) {
    const size_t next = w->reverse ? in.counts.n - 1 - i : i;
    rc = pass(w, in.child[next], level, in.counts.of[next]);
  }
  return rc == DW_OK && size && !w->found ? collection_damaged(w->c) : rc;
}

/* Sets *sum to the number of keys below the children from `first` up to `end`. */
static int add_up(struct collection *c, const struct inner *in, unsigned level, size_t first, size_t end,
                  uint64_t *sum) {
  struct walk w = {.c = c, .skip = UINT64_MAX};
  int rc = DW_OK;
  for (size_t i = first; rc == DW_OK && i < end; i++) rc = pass(&w, in->child[i], level, in->counts.of[i]);
  buf_free(&w.page);
  *sum = UINT64_MAX - w.skip;
  return rc;
}

int tree_seek_rank(struct tree_cursor *t, struct collection *c, uint64_t rank, bool reverse) {
  struct walk w = {.c = c, .skip = rank, .reverse = reverse};
  struct entry e = {.end = 1};
  if (!rank) return tree_seek(t, c, (struct slice){0}, reverse);
  int rc = pass(&w, ROOT, MAX_LEVEL, key_count(c));
  if (rc == DW_OK && !w.found) rc = DW_NOT_FOUND;
  if (rc == DW_OK) rc = buf_reserve(&w.page, 1);
  for (uint64_t i = 0; rc == DW_OK && i <= w.skip; i++) (void)entry_at(&w.page, e.end, &e);
  if (rc == DW_OK && reverse) w.page.data[e.end] = 0, e.key.n++; /* just past the key */
  if (rc == DW_OK) rc = tree_seek(t, c, e.key, reverse);
  buf_free(&w.page);
  return rc;
}

/* The ranks that the keys of a page begin and end at. At least one of them is known. */
struct extent {
  uint64_t first, end;
  bool has_first, has_end;
};

/* Narrows the extent to one child. It adds up the side that has fewer children, if it has the choice. */
static int narrow(struct collection *c, const struct inner *in, unsigned level, size_t index, struct extent *x) {
  const bool from_end = !x->has_first || (x->has_end && 2 * index >= in->counts.n);
  const uint64_t size = in->counts.of[index];
  uint64_t beside;
  const int rc = add_up(c, in, level, from_end ? index + 1 : 0, from_end ? in->counts.n : index, &beside);
  *x = from_end ? (struct extent){x->end - beside - size, x->end - beside, size != 0, true}
                : (struct extent){x->first + beside, x->first + beside + size, true, size != 0};
  return rc;
}

int tree_rank(struct collection *c, struct slice key, uint64_t *rank) {
  struct extent x = {0, key_count(c), true, true};
  struct buf page = {0};
  struct entry e = {.child = ROOT};
  struct inner in;
  int rc = DW_OK;
  for (unsigned level = MAX_LEVEL; rc == DW_OK && (rc = tree_read_page(c, e.child, level, &page)) == DW_OK;) {
    if (!(level = level_of(&page))) break;
    rc = parse_inner(c, e.child, &page, &in);
    if (rc == DW_OK) rc = tree_find_child(c, &page, key, false, &e);
    if (rc == DW_OK) rc = narrow(c, &in, level, e.index, &x);
  }
  if (rc == DW_OK) {
    (void)tree_find_in_leaf(&page, key, &e);
    *rank = (x.has_first ? x.first : x.end - entry_count(&page)) + e.index;
  }
  buf_free(&page);
  return rc;
}

/* ---- counting for writes --------------------------------------------------------------------------- */

static int read_inner(struct collection *c, uint64_t number, unsigned *level, struct inner *in) {
  struct buf page = {0};
  int rc = tree_read_page(c, number, *level, &page);
  if (rc == DW_OK) rc = (*level = level_of(&page)) ? parse_inner(c, number, &page, in) : collection_damaged(c);
  buf_free(&page);
  return rc;
}

int counts_of_page(struct collection *c, uint64_t number, uint64_t *count) {
  unsigned level = MAX_LEVEL;
  struct inner in;
  *count = 0;
  const int rc = read_inner(c, number, &level, &in);
  if (rc || (has_counts(c, level) && first_unknown(&in.counts) < in.counts.n)) return rc;
  return add_up(c, &in, level, 0, in.counts.n, count);
}

/* Follows the first unknown counts down to one that is quick to find, and stores that one. */
int counts_catch_up(struct collection *c) {
  unsigned level = MAX_LEVEL;
  struct inner in;
  for (uint64_t number = ROOT;;) {
    int rc = read_inner(c, number, &level, &in);
    if (rc || !has_counts(c, level)) return rc;
    const size_t i = first_unknown(&in.counts);
    if (i == in.counts.n || (rc = counts_of_page(c, in.child[i], &in.counts.of[i]))) return rc;
    if (in.counts.of[i]) return counts_write(c, number, in.counts.of, in.counts.n);
    number = in.child[i];
  }
}
