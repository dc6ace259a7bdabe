/* See record_changes.h. */
#include "engine/collections/record_changes.h"

#include "wal/base/index/key_hash.h"

#define FIRST_BYTES 600u /* enough for the other changes of a typical command, so that the buffer need not grow */

static struct record_change *find_change(const struct record_changes *t, uint64_t hash, struct slice key) {
  struct record_change *e = hash_index_first(&t->index, hash);
  while (e && !slice_equal(key, (struct slice){t->bytes.data + e->at, e->klen})) e = hash_index_next(&e->link);
  return e;
}

const struct record_change *record_changes_find(const struct record_changes *t, struct slice key) {
  return t->index.count ? find_change(t, key_hash(key.data, key.n), key) : NULL;
}

int record_changes_add(struct record_changes *t, uint8_t does, struct slice key, const struct slice *parts,
                       size_t count) {
  const size_t n = total_size(parts, count);
  if (t->bytes.len + n > 2 * (size_t)DW_MAX_BATCH_BYTES) /* about half of the bytes may be outgrown copies */
    return dw_fail(DW_INVALID, "the batch would exceed the size limit of %u bytes", DW_MAX_BATCH_BYTES);
  const uint64_t hash = key_hash(key.data, key.n);
  struct record_change *e = find_change(t, hash, key);
  const bool is_new = !e;
  if (is_new && !(e = hash_index_new_entry(&t->index, sizeof *e))) return dw_fail_nomem(sizeof *e);
  if (is_new || n > e->room) {
    const size_t room = is_new ? n : 2 * n; /* a record that has grown once will probably grow again */
    const int rc = buf_reserve(&t->bytes, key.n + room + (t->index.count ? 0 : FIRST_BYTES));
    if (rc) return rc;
    if (is_new) hash_index_add(&t->index, &e->link, hash);
    e->at = t->bytes.len;
    e->klen = (uint32_t)key.n;
    e->room = (uint32_t)room;
    memcpy(t->bytes.data + e->at, key.data, key.n);
    t->bytes.len += key.n + room;
  }
  e->does = does;
  e->vlen = (uint32_t)n;
  uint8_t *to = t->bytes.data + e->at + key.n;
  for (size_t i = 0; i < count; to += parts[i++].n)
    if (parts[i].n) memcpy(to, parts[i].data, parts[i].n);
  return DW_OK;
}

int record_changes_each_put(const struct record_changes *t, record_visit_fn visit, void *arg) {
  const struct record_change *entries = t->index.entries;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < t->index.count; i++) {
    const struct record_change *e = &entries[i];
    const uint8_t *bytes = t->bytes.data + e->at;
    if (e->does == CHANGE_PUT)
      rc = visit(arg, (struct slice){bytes, e->klen}, (struct slice){bytes + e->klen, e->vlen});
  }
  return rc;
}

void record_changes_free(struct record_changes *t) {
  buf_free(&t->bytes);
  hash_index_free(&t->index);
}
