/* Lists the part of a snapshot that belongs to the moving slots. See export_state.h. */
#include "engine/collections/peek.h"
#include "engine/collections/split_string.h"
#include "engine/erasure/interface/inherited.h"
#include "engine/shard/move/export_state.h"

#define SCAN_RECORDS 50000u /* for one batch, however few of them it takes */

/* Long writes that are in progress have elements, but no key yet, so NS_OWNERS comes first. */
static const uint8_t parts[] = {NS_OWNERS, NS_USER, NS_TOKENS, NS_CLUSTER, NS_RESERVATIONS, NS_ERASURES};

/* The result of copying the iterator's record. */
enum progress { RECORD_DONE, RECORD_GOES_ON };

static struct slice key_at(const dw_iter *it) {
  struct slice key;
  key.data = (const uint8_t *)dw_iter_key(it, &key.n);
  return key;
}

static struct slice value_at(const dw_iter *it) {
  struct slice value;
  value.data = (const uint8_t *)dw_iter_value(it, &value.n);
  return value;
}

static int open_iter(const struct snapshot_copy *c, uint8_t ns, const dw_range *range, dw_iter **it) {
  const enum split_need need = split_reads.need;
  split_reads.need = SPLIT_METADATA;
  const int rc = engine_snapshot_iter(c->snapshot, ns, range, true, it);
  split_reads.need = need;
  if (rc == DW_OK) dw_iter_seek_first(*it);
  return rc;
}

static void close_iter(dw_iter **it) {
  dw_iter_destroy(*it);
  *it = NULL;
}

/* Adds the owner record and the next elements. Closes `elements` after the last one. */
static int copy_part(struct snapshot_copy *c, struct translator *t, struct slice id, size_t limit) {
  uint8_t end[COLLECTION_ID_BYTES];
  const dw_range range = collection_record_range(id, end);
  int rc = c->elements ? DW_OK : open_iter(c, NS_ELEMENTS, &range, &c->elements);
  if (rc == DW_OK) rc = translate_owner(t, id, buf_slice(&c->owner));
  for (bool is_first = true; rc == DW_OK && dw_iter_valid(c->elements); dw_iter_next(c->elements), is_first = false) {
    if (!is_first && t->out.body.len >= limit) return DW_OK;
    const struct slice value = value_at(c->elements);
    rc = translate_element(t, id.n, key_at(c->elements), &value);
  }
  if (rc == DW_OK) rc = dw_iter_status(c->elements);
  close_iter(&c->elements);
  return rc;
}

/* Readers of the log expect a collection either together with its key, or in commits of its own before the key. So one
 * that turns out not to fit is taken out of the batch again. */
static int copy_collection(struct snapshot_copy *c, struct translator *t, struct slice id, size_t bytes,
                           bool *is_whole) {
  const size_t start = t->out.body.len;
  const uint32_t ops = t->out.ops;
  const bool is_first_part = !c->elements;
  const int rc = copy_part(c, t, id, start + bytes);
  *is_whole = is_first_part && !c->elements;
  if (rc || *is_whole || !start) return rc;
  t->out.body.len = start;
  t->out.ops = ops;
  dw_iter_seek_first(c->elements);
  return DW_OK;
}

static int copy_unfinished(struct snapshot_copy *c, struct translator *t, size_t bytes, enum progress *p) {
  const struct slice id = key_at(c->it), owner = value_at(c->it);
  if (translator_has_id(t, id) && !c->elements) return DW_OK;
  if (owner.n < 2 || owner.data[0] != NS_USER || id.n > COLLECTION_ID_BYTES ||
      !collection_may_be_unfinished(id, c->unfinished_bound, &(dw_lsn){0}) ||
      !translator_has_key(t, (struct slice){owner.data + 1, owner.n - 1}))
    return DW_OK;
  *p = RECORD_GOES_ON;
  const int rc = buf_splice(&c->owner, 0, c->owner.len, &owner, 1);
  return rc ? rc : copy_part(c, t, id, bytes);
}

static int copy_key(struct snapshot_copy *c, struct translator *t, size_t bytes, enum progress *p) {
  const struct slice key = key_at(c->it), value = value_at(c->it);
  struct collection_summary summary = {0};
  if (!translator_has_key(t, key)) return DW_OK;
  const struct value_head head = engine_iter_head(c->it);
  if (head.type && !collection_peek(&head, value.data, value.n, &summary)) return move_batch_damaged();
  bool is_whole = !summary.id.n;
  if (summary.id.n && (c->elements || !translator_has_id(t, summary.id))) {
    int rc = buf_splice(&c->owner, 0, c->owner.len, (const struct slice[]){{&(uint8_t){NS_USER}, 1}, key}, 2);
    if (rc == DW_OK) rc = copy_collection(c, t, summary.id, bytes, &is_whole);
    if (!is_whole) *p = RECORD_GOES_ON;
    if (rc || !is_whole) return rc;
  }
  return translate_key(t, key, head, value, is_whole ? METADATA_NEW_WHOLE : METADATA_NEW_STAGED);
}

int snapshot_copy_next(struct snapshot_copy *c, struct translator *t, size_t bytes) {
  const uint8_t ns = parts[c->part];
  int rc = c->it ? DW_OK : open_iter(c, ns, NULL, &c->it);
  for (unsigned scanned = 0; rc == DW_OK && dw_iter_valid(c->it); dw_iter_next(c->it)) {
    enum progress p = RECORD_DONE;
    if (scanned++ == SCAN_RECORDS || t->out.body.len >= bytes) return DW_OK;
    rc = ns == NS_OWNERS     ? copy_unfinished(c, t, bytes, &p)
         : ns == NS_USER     ? copy_key(c, t, bytes, &p)
         : ns == NS_ERASURES ? inherited_export(key_at(c->it), value_at(c->it), &t->out)
                             : translate_record(t, ns, key_at(c->it), value_at(c->it));
    if (p == RECORD_GOES_ON) return rc;
    c->scanned_keys += ns == NS_USER;
  }
  if (rc || (rc = dw_iter_status(c->it))) return rc;
  close_iter(&c->it);
  if (++c->part == sizeof parts || (parts[c->part] == NS_ERASURES && !c->sends_erasures)) snapshot_copy_free(c);
  return DW_OK;
}

void snapshot_copy_free(struct snapshot_copy *c) {
  close_iter(&c->it);
  close_iter(&c->elements);
  dw_snapshot_destroy(c->snapshot);
  c->snapshot = NULL;
  buf_free(&c->owner);
}
