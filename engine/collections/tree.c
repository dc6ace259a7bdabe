/* See tree.h.
 *
 *   't' page:u48 -> level:u8 entry*
 *   entry := length:varint key [child:u48 if level > 0]
 *
 * The root is page 0, and is missing if the tree is empty. An inner entry's key is the lower bound of its child; that
 * of a page's first entry is ignored. Empty pages are removed, but sparse ones are not merged. */
#include "engine/collections/tree.h"

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/store/store.h"

/* Each change logs a whole leaf. Inner pages change rarely, so they can be larger. */
#define LEAF_BYTES 512u
#define INNER_BYTES 1024u
#define NUMBER_BYTES 6u
#define ROOT 0
#define MAX_LEVEL 48

struct page_key {
  uint8_t bytes[1 + NUMBER_BYTES];
};

struct entry {
  size_t at, end; /* its extent in the page */
  struct slice key;
  uint64_t child;
};

static struct slice page_key(uint64_t number, struct page_key *k) {
  k->bytes[0] = RECORD_PAGE;
  put_big_endian(k->bytes + 1, number, NUMBER_BYTES);
  return (struct slice){k->bytes, sizeof k->bytes};
}

static int compare(struct slice a, struct slice b) {
  return key_cmp(a.data, a.n, b.data, b.n);
}

/* ---- pages ----------------------------------------------------------------------------------------- */

static uint8_t level_of(const struct buf *page) {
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

static uint64_t child_of(const struct buf *page, const struct entry *e) {
  return get_big_endian(page->data + e->end - NUMBER_BYTES, NUMBER_BYTES);
}

/* Reads a page whose level is less than `above`. A missing root is an empty leaf. */
static int read_page(struct collection *c, uint64_t number, unsigned above, struct buf *page) {
  struct page_key key;
  struct slice value;
  const int rc = records_get(c, page_key(number, &key), &value);
  if (rc == DW_NOT_FOUND && number == ROOT)
    return buf_splice(page, 0, page->len, &(struct slice){(const uint8_t *)"", 1}, 1);
  if (rc) return rc == DW_NOT_FOUND ? collection_damaged(c) : rc;
  if (!value.n || value.data[0] >= above) return collection_damaged(c);
  const struct buf spare = *page; /* swapping saves a copy */
  *page = c->value;
  c->value = spare;
  return DW_OK;
}

static int write_page(struct collection *c, uint64_t number, uint8_t level, const uint8_t *entries, size_t n) {
  struct page_key key;
  if (!n) return records_delete(c, page_key(number, &key));
  return records_put(c, page_key(number, &key), (const struct slice[]){{&level, 1}, {entries, n}}, 2);
}

static int write_whole_page(struct collection *c, uint64_t number, const struct buf *page) {
  return write_page(c, number, level_of(page), page->data + 1, page->len - 1);
}

static int add_entry(struct buf *page, size_t at, struct slice key, uint64_t child) {
  uint8_t length[VARINT64_BYTES], number[NUMBER_BYTES];
  put_big_endian(number, child, NUMBER_BYTES);
  const struct slice parts[] = {{length, varint64_put(length, key.n)}, key, {number, NUMBER_BYTES}};
  return buf_splice(page, at, 0, parts, level_of(page) ? 3 : 2);
}

/* Finds the entry of an inner page whose child covers the key or, with `before`, the keys just below it. */
static int find_child(struct collection *c, const struct buf *page, struct slice key, bool before, struct entry *e) {
  struct entry next;
  if (!entry_at(page, 1, e)) return collection_damaged(c);
  while (entry_at(page, e->end, &next) && ((before && !key.data) || compare(next.key, key) < !before)) *e = next;
  e->child = child_of(page, e);
  return DW_OK;
}

/* Sets e->at to the first entry of a leaf that is not less than the key. Returns true if that entry is the key. */
static bool find_in_leaf(const struct buf *page, struct slice key, struct entry *e) {
  size_t at = 1;
  for (; entry_at(page, at, e); at = e->end) {
    const int order = compare(e->key, key);
    if (order >= 0) return order == 0;
  }
  e->at = at;
  return false;
}

/* ---- inserting ------------------------------------------------------------------------------------- */

/* The new right half of a page, which its parent must add. */
struct split {
  uint64_t page; /* 0: there is none */
  struct buf key;
};

/* Finds the entry that begins the right half. Each half of an inner page keeps two entries, so that long keys cannot
 * make the tree deep. Returns false if the page has too few. */
static bool find_middle(const struct buf *page, struct entry *left, struct entry *right) {
  const size_t least = level_of(page) ? 2 : 1;
  size_t count = 0;
  struct entry e = {.end = 1};
  while (entry_at(page, e.end, &e)) count++;
  if (count < 2 * least || !entry_at(page, 1, right)) return false;
  for (size_t i = 0; i < count - least && (i < least || right->at + right->end < page->len); i++) {
    *left = *right;
    (void)entry_at(page, left->end, right);
  }
  return true;
}

/* Returns the shortest prefix of `right` that is greater than `left`. */
static struct slice separator(struct slice left, struct slice right) {
  size_t n = 0;
  while (n < left.n && n + 1 < right.n && left.data[n] == right.data[n]) n++;
  return (struct slice){right.data, n < right.n ? n + 1 : n};
}

static int write_new_root(struct collection *c, uint8_t level, uint64_t left, const struct split *right) {
  struct buf root = {0};
  int rc = buf_append(&root, &level, 1);
  if (rc == DW_OK) rc = add_entry(&root, root.len, (struct slice){0}, left);
  if (rc == DW_OK) rc = add_entry(&root, root.len, buf_slice(&right->key), right->page);
  if (rc == DW_OK) rc = write_whole_page(c, ROOT, &root);
  buf_free(&root);
  return rc;
}

/* The tree of a small collection stays one page. */
static int write_or_split(struct collection *c, uint64_t number, const struct buf *page, struct split *up) {
  const uint8_t level = level_of(page);
  struct entry left = {0}, right = {0};
  up->page = 0;
  if (!c->large || page->len <= (level ? INNER_BYTES : LEAF_BYTES) || !find_middle(page, &left, &right))
    return write_whole_page(c, number, page);
  const struct slice bound = level ? right.key : separator(left.key, right.key);
  const uint64_t left_page = number == ROOT ? ++c->pages : number;
  up->page = ++c->pages;
  int rc = buf_splice(&up->key, 0, up->key.len, &bound, 1);
  if (rc == DW_OK) rc = write_page(c, left_page, level, page->data + 1, right.at - 1);
  if (rc == DW_OK) rc = write_page(c, up->page, level, page->data + right.at, page->len - right.at);
  return rc || number != ROOT ? rc : write_new_root(c, (uint8_t)(level + 1), left_page, up);
}

/* The pages from the root to a leaf, and the entry that was followed in each. */
struct path {
  size_t depth;
  bool found;
  struct step {
    uint64_t number;
    struct buf page;
    struct entry entry;
  } step[MAX_LEVEL + 1];
};

static int find_path(struct collection *c, struct slice key, struct path *p) {
  uint64_t number = ROOT;
  p->depth = 0;
  p->found = false;
  for (unsigned above = MAX_LEVEL; above;) {
    struct step *s = &p->step[p->depth++];
    *s = (struct step){.number = number};
    int rc = read_page(c, number, above, &s->page);
    if (rc) return rc;
    above = level_of(&s->page);
    if (!above)
      p->found = find_in_leaf(&s->page, key, &s->entry);
    else if ((rc = find_child(c, &s->page, key, false, &s->entry)))
      return rc;
    number = s->entry.child;
  }
  return DW_OK;
}

static void path_free(struct path *p) {
  while (p->depth) buf_free(&p->step[--p->depth].page);
}

int tree_insert(struct collection *c, struct slice key) {
  struct path p;
  struct split up = {0};
  int rc = find_path(c, key, &p);
  for (size_t i = p.depth; rc == DW_OK && !p.found && i-- > 0;) {
    struct step *s = &p.step[i];
    rc = up.page ? add_entry(&s->page, s->entry.end, buf_slice(&up.key), up.page)
                 : add_entry(&s->page, s->entry.at, key, 0);
    if (rc == DW_OK) rc = write_or_split(c, s->number, &s->page, &up);
    if (!up.page) break;
  }
  buf_free(&up.key);
  path_free(&p);
  return rc;
}

/* ---- removing -------------------------------------------------------------------------------------- */

/* Replaces a root that has only one child with that child. */
static int shrink_root(struct collection *c, struct buf *root) {
  struct entry only;
  int rc = DW_OK;
  while (rc == DW_OK && level_of(root) && entry_at(root, 1, &only) && only.end == root->len) {
    const uint64_t child = child_of(root, &only);
    rc = read_page(c, child, level_of(root), root);
    if (rc == DW_OK) rc = write_page(c, child, 0, NULL, 0);
  }
  return rc;
}

int tree_remove(struct collection *c, struct slice key) {
  struct path p;
  int rc = find_path(c, key, &p);
  for (size_t i = p.depth; rc == DW_OK && p.found && i-- > 0;) {
    struct step *s = &p.step[i];
    rc = buf_splice(&s->page, s->entry.at, s->entry.end - s->entry.at, NULL, 0);
    if (rc == DW_OK && s->number == ROOT) rc = shrink_root(c, &s->page);
    if (rc == DW_OK) rc = write_whole_page(c, s->number, &s->page);
    if (s->page.len > 1) break;
  }
  path_free(&p);
  return rc;
}

/* ---- cursors --------------------------------------------------------------------------------------- */

/* A cursor holds one leaf, and the bound between it and the next one. It reaches that leaf by seeking to the bound. */
int tree_seek(struct tree_cursor *t, struct collection *c, struct slice from, bool reverse) {
  struct entry e = {.child = ROOT}, next;
  t->c = c;
  t->reverse = reverse;
  t->more = false;
  for (unsigned above = MAX_LEVEL;;) {
    int rc = read_page(c, e.child, above, &t->leaf);
    if (rc) return rc;
    if (!(above = level_of(&t->leaf))) break;
    if ((rc = find_child(c, &t->leaf, from, reverse, &e))) return rc;
    if (reverse ? e.at == 1 : !entry_at(&t->leaf, e.end, &next)) continue;
    t->more = true;
    if ((rc = buf_splice(&t->bound, 0, t->bound.len, reverse ? &e.key : &next.key, 1))) return rc;
  }
  e.at = t->leaf.len;
  if (from.data || !reverse) (void)find_in_leaf(&t->leaf, from, &e);
  t->at = e.at;
  return DW_OK;
}

static bool next_in_leaf(struct tree_cursor *t, struct slice *key) {
  struct entry e = {.end = 1};
  if (!t->reverse && !entry_at(&t->leaf, t->at, &e)) return false;
  if (t->reverse && t->at == 1) return false;
  while (t->reverse && e.end < t->at)
    if (!entry_at(&t->leaf, e.end, &e)) return false;
  *key = e.key;
  t->at = t->reverse ? e.at : e.end;
  return true;
}

int tree_next(struct tree_cursor *t, struct slice *key) {
  while (!next_in_leaf(t, key)) {
    if (!t->more) return DW_NOT_FOUND;
    struct buf from = t->bound;
    t->bound = (struct buf){0};
    const int rc = tree_seek(t, t->c, buf_slice(&from), t->reverse);
    buf_free(&from);
    if (rc) return rc;
  }
  return DW_OK;
}

void tree_cursor_free(struct tree_cursor *t) {
  buf_free(&t->leaf);
  buf_free(&t->bound);
}
