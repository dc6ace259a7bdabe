/* See tree.h. tree_page.h has the stored form. */
#include "engine/collections/tree/tree_page.h"
#include "engine/store/store.h"

/* Each change logs a whole leaf. Inner pages change rarely, so they can be larger. */
#define LEAF_BYTES 256u
#define INNER_BYTES 1024u
_Static_assert(INNER_BYTES / (1 + NUMBER_BYTES) + 2 < MAX_CHILDREN, "the counts of an inner page must fit");

static int compare(struct slice a, struct slice b) {
  return key_cmp(a.data, a.n, b.data, b.n);
}

/* ---- pages ----------------------------------------------------------------------------------------- */

int tree_read_page(struct collection *c, uint64_t number, unsigned above, struct buf *page) {
  struct page_key key;
  struct slice value;
  const int rc = records_get(c, page_key(RECORD_PAGE, number, &key), &value);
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
  if (!n) return records_delete(c, page_key(RECORD_PAGE, number, &key));
  return records_put(c, page_key(RECORD_PAGE, number, &key), (const struct slice[]){{&level, 1}, {entries, n}}, 2);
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

int tree_find_child(struct collection *c, const struct buf *page, struct slice key, bool before, struct entry *e) {
  uint32_t starts[MAX_CHILDREN];
  size_t low = 0, high = 0;
  for (size_t at = 1, end; high < MAX_CHILDREN && (end = entry_end(page, at)); at = end) starts[high++] = (uint32_t)at;
  if (!high || high == MAX_CHILDREN) return collection_damaged(c);
  while (high - low > 1) {
    const size_t middle = (low + high) / 2;
    if ((before && !key.data) || (entry_at(page, starts[middle], e) && compare(e->key, key) < !before))
      low = middle;
    else
      high = middle;
  }
  if (!entry_at(page, starts[low], e)) return collection_damaged(c);
  e->index = low;
  e->child = child_of(page, e);
  return DW_OK;
}

bool tree_find_in_leaf(const struct buf *page, struct slice key, struct entry *e) {
  size_t at = 1;
  for (e->index = 0; entry_at(page, at, e); at = e->end, e->index++) {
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

/* Finds the first entry that ends after `middle`, which begins the right half. Each half of an inner page keeps two
 * entries, so that long keys cannot make the tree deep. Returns false if the page has too few. */
static bool find_middle(const struct buf *page, size_t middle, struct entry *left, struct entry *right) {
  const size_t least = level_of(page) ? 2 : 1, count = entry_count(page);
  size_t i = 0;
  if (count < 2 * least || !entry_at(page, 1, right)) return false;
  for (; i < count - least && (i < least || right->end <= middle); i++) {
    *left = *right;
    (void)entry_at(page, left->end, right);
  }
  right->index = i;
  return true;
}

/* Returns the shortest prefix of `right` that is greater than `left`. */
static struct slice separator(struct slice left, struct slice right) {
  size_t n = 0;
  while (n < left.n && n + 1 < right.n && left.data[n] == right.data[n]) n++;
  return (struct slice){right.data, n < right.n ? n + 1 : n};
}

/* Makes the counts at `index` and behind it those of two pages that were one. */
static int count_halves(struct collection *c, struct counts *k, size_t index, uint64_t left, uint64_t right) {
  memmove(&k->of[index + 1], &k->of[index], (k->n++ - index) * sizeof *k->of);
  const int rc = counts_of_page(c, left, &k->of[index]);
  return rc ? rc : counts_of_page(c, right, &k->of[index + 1]);
}

static int write_new_root(struct collection *c, uint8_t level, uint64_t left, const struct split *right) {
  struct buf root = {0};
  struct counts k = {.n = 1};
  int rc = buf_append(&root, &level, 1);
  if (rc == DW_OK) rc = add_entry(&root, root.len, (struct slice){0}, left);
  if (rc == DW_OK) rc = add_entry(&root, root.len, buf_slice(&right->key), right->page);
  if (rc == DW_OK) rc = write_whole_page(c, ROOT, &root);
  buf_free(&root);
  if (rc || !has_counts(c, level)) return rc;
  rc = count_halves(c, &k, 0, left, right->page);
  return rc ? rc : counts_write(c, ROOT, k.of, k.n);
}

/* A page on the way from the root to a leaf, and the entry that was followed in it. */
struct step {
  uint64_t number;
  struct buf page;
  struct entry entry;
};

/* The tree of a small collection stays one page. If a leaf's new key is its last, later ones probably follow it. It
 * then begins the right half, which keeps the page that they log small. `k` is NULL if the page has no counts. */
static int write_or_split(struct collection *c, const struct step *s, bool appends, const struct counts *k,
                          struct split *up) {
  const struct buf *page = &s->page;
  const uint8_t level = level_of(page);
  struct entry left = {0}, right = {0};
  up->page = 0;
  if (!c->large || page->len <= (level ? INNER_BYTES : LEAF_BYTES) ||
      !find_middle(page, appends ? s->entry.at : page->len / 2, &left, &right)) {
    const int rc = write_whole_page(c, s->number, page);
    return rc || !k ? rc : counts_write(c, s->number, k->of, k->n);
  }
  const struct slice bound = level ? right.key : separator(left.key, right.key);
  const uint64_t left_page = s->number == ROOT ? ++c->pages : s->number;
  up->page = ++c->pages;
  int rc = buf_splice(&up->key, 0, up->key.len, &bound, 1);
  if (rc == DW_OK) rc = write_page(c, left_page, level, page->data + 1, right.at - 1);
  if (rc == DW_OK) rc = write_page(c, up->page, level, page->data + right.at, page->len - right.at);
  if (rc == DW_OK && k) rc = counts_write(c, left_page, k->of, right.index);
  if (rc == DW_OK && k) rc = counts_write(c, up->page, k->of + right.index, k->n - right.index);
  if (rc || s->number != ROOT) return rc;
  rc = write_new_root(c, (uint8_t)(level + 1), left_page, up);
  up->page = 0;
  return rc;
}

struct path {
  size_t depth;
  bool found;
  bool lacks_counts; /* some of the root's are unknown */
  struct step step[MAX_LEVEL + 1];
};

static int find_path(struct collection *c, struct slice key, struct path *p) {
  uint64_t number = ROOT;
  p->depth = 0;
  p->found = p->lacks_counts = false;
  for (unsigned above = MAX_LEVEL; above;) {
    struct step *s = &p->step[p->depth++];
    *s = (struct step){.number = number};
    int rc = tree_read_page(c, number, above, &s->page);
    if (rc) return rc;
    above = level_of(&s->page);
    if (!above)
      p->found = tree_find_in_leaf(&s->page, key, &s->entry);
    else if ((rc = tree_find_child(c, &s->page, key, false, &s->entry)))
      return rc;
    number = s->entry.child;
  }
  return DW_OK;
}

static void path_free(struct path *p) {
  while (p->depth) buf_free(&p->step[--p->depth].page);
}

/* Reads a step's counts, and adds `change` to that of its entry. */
static int read_and_add(struct collection *c, struct path *p, const struct step *s, int change, struct counts *k) {
  const int rc = counts_read(c, s->number, &s->page, k);
  if (rc) return rc;
  p->lacks_counts |= s->number == ROOT && first_unknown(k) < k->n;
  if (k->of[s->entry.index]) k->of[s->entry.index] += (uint64_t)change;
  return DW_OK;
}

/* Updates the counts of the first `steps` pages, which do not change otherwise, and frees the path. */
static int finish_change(struct collection *c, struct path *p, size_t steps, int change, int rc) {
  struct counts k;
  for (size_t i = 0; rc == DW_OK && p->found == (change < 0) && i < steps && has_counts(c, level_of(&p->step[i].page));
       i++)
    if ((rc = read_and_add(c, p, &p->step[i], change, &k)) == DW_OK) rc = counts_write(c, p->step[i].number, k.of, k.n);
  path_free(p);
  return rc == DW_OK && p->lacks_counts ? counts_catch_up(c) : rc;
}

static int insert_child(struct collection *c, struct path *p, struct step *s, struct split *up) {
  const bool counted = has_counts(c, level_of(&s->page));
  struct counts k;
  int rc = counted ? read_and_add(c, p, s, 0, &k) : DW_OK;
  if (rc == DW_OK && counted) rc = count_halves(c, &k, s->entry.index, s->entry.child, up->page);
  if (rc == DW_OK) rc = add_entry(&s->page, s->entry.end, buf_slice(&up->key), up->page);
  return rc ? rc : write_or_split(c, s, false, counted ? &k : NULL, up);
}

int tree_insert(struct collection *c, struct slice key) {
  struct path p;
  struct split up = {0};
  int rc = find_path(c, key, &p);
  size_t i = p.depth - 1;
  if (rc == DW_OK && !p.found) {
    struct step *leaf = &p.step[i];
    const bool appends = leaf->entry.at == leaf->page.len;
    rc = add_entry(&leaf->page, leaf->entry.at, key, 0);
    if (rc == DW_OK) rc = write_or_split(c, leaf, appends, NULL, &up);
  }
  while (rc == DW_OK && up.page) rc = insert_child(c, &p, &p.step[--i], &up);
  buf_free(&up.key);
  return finish_change(c, &p, i, 1, rc);
}

/* ---- removing -------------------------------------------------------------------------------------- */

/* Replaces a root that has only one child with that child. `k` has the root's counts, if it has any. */
static int shrink_root(struct collection *c, struct buf *root, struct counts *k) {
  struct entry only;
  int rc = DW_OK;
  while (rc == DW_OK && level_of(root) && entry_at(root, 1, &only) && only.end == root->len) {
    const uint64_t child = child_of(root, &only);
    k->n = 0;
    rc = tree_read_page(c, child, level_of(root), root);
    if (rc == DW_OK) rc = write_page(c, child, 0, NULL, 0);
    if (rc || !has_counts(c, level_of(root))) continue;
    rc = counts_read(c, child, root, k);
    if (rc == DW_OK) rc = counts_write(c, child, NULL, 0);
  }
  return rc;
}

static int remove_entry(struct collection *c, struct step *s) {
  const bool counted = has_counts(c, level_of(&s->page));
  const size_t index = s->entry.index;
  struct counts k;
  int rc = counted ? counts_read(c, s->number, &s->page, &k) : DW_OK;
  if (rc == DW_OK && counted) memmove(&k.of[index], &k.of[index + 1], (--k.n - index) * sizeof *k.of);
  if (rc == DW_OK) rc = buf_splice(&s->page, s->entry.at, s->entry.end - s->entry.at, NULL, 0);
  if (rc == DW_OK && s->number == ROOT) rc = shrink_root(c, &s->page, &k);
  if (rc == DW_OK) rc = write_whole_page(c, s->number, &s->page);
  return rc || !counted ? rc : counts_write(c, s->number, k.of, k.n);
}

/* Removes the key and up to *count - 1 later ones of its leaf, and sets *count to their number. */
static int remove_from_leaf(struct collection *c, struct slice key, uint64_t *count) {
  struct path p;
  struct entry next;
  int rc = find_path(c, key, &p), removed = p.found;
  size_t i = p.depth;
  for (struct step *leaf = &p.step[i - 1];
       p.found && (uint64_t)removed < *count && entry_at(&leaf->page, leaf->entry.end, &next); removed++)
    leaf->entry.end = next.end;
  while (rc == DW_OK && p.found && i > 0) {
    struct step *s = &p.step[--i];
    rc = remove_entry(c, s);
    if (s->page.len > 1) break;
  }
  *count = (uint64_t)removed;
  return finish_change(c, &p, i, p.found ? -removed : -1, rc);
}

int tree_remove(struct collection *c, struct slice key) {
  return remove_from_leaf(c, key, &(uint64_t){1});
}

int tree_remove_run(struct collection *c, struct slice first, uint64_t count) {
  struct tree_cursor cursor = {0};
  struct slice key = first;
  int rc = DW_OK;
  for (uint64_t removed = count; rc == DW_OK && count; removed = count) {
    if ((rc = remove_from_leaf(c, key, &removed)) == DW_OK && !removed) rc = DW_NOT_FOUND;
    count -= removed;
    if (rc == DW_OK && count && (rc = tree_seek(&cursor, c, first, false)) == DW_OK) rc = tree_next(&cursor, &key);
  }
  tree_cursor_free(&cursor);
  return rc == DW_NOT_FOUND ? collection_damaged(c) : rc;
}

/* ---- cursors --------------------------------------------------------------------------------------- */

/* A cursor holds one leaf, and the bound between it and the next one. It reaches that leaf by seeking to the bound. */
int tree_seek(struct tree_cursor *t, struct collection *c, struct slice from, bool reverse) {
  struct entry e = {.child = ROOT}, next;
  t->c = c;
  t->reverse = reverse;
  t->more = false;
  for (unsigned above = MAX_LEVEL;;) {
    int rc = tree_read_page(c, e.child, above, &t->leaf);
    if (rc) return rc;
    if (!(above = level_of(&t->leaf))) break;
    if ((rc = tree_find_child(c, &t->leaf, from, reverse, &e))) return rc;
    if (reverse ? e.at == 1 : !entry_at(&t->leaf, e.end, &next)) continue;
    t->more = true;
    if ((rc = buf_splice(&t->bound, 0, t->bound.len, reverse ? &e.key : &next.key, 1))) return rc;
  }
  e.at = reverse ? t->leaf.len : 1;
  if (from.data) (void)tree_find_in_leaf(&t->leaf, from, &e);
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
