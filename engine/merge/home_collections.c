/* Collections with the rule `home` (exchange.h, state.h). Only one cluster writes them, so the others repeat its
 * changes of the stored records under their own ids. That covers every type and command.
 *
 *   version := lineage:u64 previous:u64 first:varint serial:varint metadata
 *   piece   := 0 deadline_ms:varint length:varint metadata element*      one command's change
 *            | 1 element*                                                a part of a copy
 *            | 2                                                         the source has nothing to copy
 *   element := does:u8 length:varint key [length:varint value]
 *
 * Each change adds 1 to `serial`. A lineage is a run of changes by one origin. It began with the serial `first`, and
 * continues the lineage `previous`. A change applies only to the version that it follows. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/changes.h"
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/merge/state.h"
#include "wal/base/hash.h"

#define CHANGES_MAX_BYTES DW_MAX_LINKED_COMMIT_BYTES /* of one key in one commit; a puller asks for a copy instead */
#define VERSION_HEAD_BYTES (16 + 2 * VARINT64_BYTES)

enum { PIECE_CHANGE, PIECE_COPY, PIECE_MISSING };
enum { PUTS = 1, DELETES = 2 }; /* both announce the deletion of a long field */

struct version {
  uint64_t lineage, previous, first, serial;
  struct value_head head;
  struct slice metadata;
};

static bool parse_version(const struct merge_entry *e, struct version *x) {
  if (!merge_entry_has_value(e) || !e->type || e->type == VALUE_SPLIT || e->vlen < 16) return false;
  *x = (struct version){.lineage = get_u64(e->value),
                        .previous = get_u64(e->value + 8),
                        .head = {.type = e->type, .deadline_ms = e->deadline_ms},
                        .metadata = {e->value + 16, e->vlen - 16}};
  return take_varint(&x->metadata, &x->first) && take_varint(&x->metadata, &x->serial);
}

/* Leaves the records of a small collection in *metadata. */
static int parse_metadata(const struct value_head *head, struct slice *metadata, struct collection *c) {
  *c = (struct collection){0};
  return collection_parse(c, head, metadata);
}

static int damaged(void) {
  return dw_fail(DW_CORRUPT, "the source sent a damaged collection");
}

struct merge_text merge_home_describe(const struct merge_entry *e) {
  struct merge_text t;
  struct version x;
  struct collection c = {0};
  if (parse_version(e, &x)) (void)parse_metadata(&x.head, &x.metadata, &c);
  snprintf(t.text, sizeof t.text, "a %s with %" PRIu64 " elements", value_type_name(e->type), c.count);
  return t;
}

/* ---- in the home ----------------------------------------------------------------------------------- */

int merge_home_update(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                      const struct value_head *head, struct slice metadata) {
  const struct merge_entry *winner = merge_winner(&m->record, &(struct merge_rule){MERGE_HOME, 0});
  struct version x = {0};
  uint8_t bytes[VERSION_HEAD_BYTES];
  if (!parse_version(winner, &x) || merge_origin_compare(winner->origin, m->origin)) {
    const uint64_t unique[] = {m->origin.id, hybrid_clock_next(&m->clock, merge_write_ms(v))};
    x = (struct version){
        .lineage = hash64(unique, sizeof unique), .previous = x.lineage, .first = x.serial + 1, .serial = x.serial};
  }
  put_u64(bytes, x.lineage);
  put_u64(bytes + 8, x.previous);
  size_t n = 16 + varint64_put(bytes + 16, x.first);
  n += varint64_put(bytes + n, x.serial + 1);
  const int rc = buf_splice(&m->fields, 0, m->fields.len, (struct slice[]){{bytes, n}, metadata}, 2);
  return rc ? rc
            : merge_key_update(m, v, out, k,
                               &(struct merge_update){.kind = MERGE_PUT,
                                                      .type = head->type,
                                                      .value = m->fields.data,
                                                      .vlen = m->fields.len,
                                                      .deadline_ms = head->deadline_ms});
}

/* ---- in a link's source ---------------------------------------------------------------------------- */

static const struct merge_entry *decode_winner(struct merge_record *r, dw_bytes record) {
  return merge_record_decode(r, record.data, record.size) ? NULL : merge_winner(r, &(struct merge_rule){MERGE_HOME, 0});
}

bool merge_record_has_collection(dw_bytes record) {
  struct merge_record r = {0};
  const struct merge_entry *winner =
      merge_record_is_extended(record.data, record.size) ? decode_winner(&r, record) : NULL;
  const bool has = winner && winner->type;
  merge_record_free(&r);
  return has;
}

struct indexed_change {
  uint8_t ns;
  struct slice key, ops;
};

static int compare_keys(const struct indexed_change *a, const struct indexed_change *b) {
  return a->ns != b->ns ? a->ns - b->ns : key_cmp(a->key.data, a->key.n, b->key.data, b->key.n);
}

static int by_key_and_place(const void *x, const void *y) {
  const struct indexed_change *a = x, *b = y;
  const int order = compare_keys(a, b);
  return order ? order : (a->ops.data > b->ops.data) - (a->ops.data < b->ops.data);
}

int merge_index_changes(const struct wal_commit *commit, uint64_t tag, struct buf *index) {
  struct change_reader reader = changes_begin(tag, commit->body, commit->body_bytes);
  struct change c;
  int rc = DW_OK;
  index->len = 0;
  for (size_t start = 0; rc == DW_OK && (rc = changes_next(&reader, &c)) == DW_OK; start = reader.at) {
    if (c.kind != CHANGE_COLLECTION) continue;
    const struct indexed_change found = {c.ns, c.key, {commit->body + start, reader.at - start}};
    rc = buf_append(index, &found, sizeof found);
  }
  if (index->len)
    qsort(index->data, index->len / sizeof(struct indexed_change), sizeof(struct indexed_change), by_key_and_place);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int decode_change(const struct indexed_change *at, uint64_t tag, struct change *c) {
  struct change_reader reader = changes_begin(tag, at->ops.data, at->ops.n);
  return changes_next(&reader, c);
}

static int append_element(struct buf *out, uint8_t does, struct slice key, struct slice value) {
  int rc = buf_append(out, &does, 1);
  if (rc == DW_OK) rc = append_with_length(out, key);
  return rc || !(does & PUTS) ? rc : append_with_length(out, value);
}

static int encode_change(const struct change *c, uint64_t tag, struct buf *out) {
  const size_t head = value_head_bytes(tag, c->op.val, c->op.vlen), skip = 1 + c->metadata.id_n;
  uint8_t bytes[1 + VARINT64_BYTES] = {PIECE_CHANGE};
  struct wal_op op, next;
  out->len = 0;
  int rc = buf_append(out, bytes, 1 + varint64_put(bytes + 1, c->head.deadline_ms));
  if (rc == DW_OK) rc = append_with_length(out, (struct slice){c->op.val + head, c->op.vlen - head});
  for (size_t at = 0;
       rc == DW_OK && c->metadata.large && body_next_op(c->records.data, c->records.n, &at, &op) == DW_OK;) {
    if (op.klen <= skip || memcmp(op.key + 1, c->metadata.id, skip - 1) != 0) continue;
    size_t after = at;
    const bool also_deletes = op.type == OP_PUT &&
                              body_next_op(c->records.data, c->records.n, &after, &next) == DW_OK &&
                              slice_equal((struct slice){op.key, op.klen}, (struct slice){next.key, next.klen});
    if (also_deletes) at = after;
    rc = append_element(out,
                        op.type != OP_PUT ? DELETES
                        : also_deletes    ? PUTS | DELETES
                                          : PUTS,
                        (struct slice){op.key + skip, op.klen - skip}, (struct slice){op.val, op.vlen});
  }
  return rc;
}

/* Sets *first to the earliest of the last changes that follow each other and that the commit shows in full. */
static int find_first_change(const struct indexed_change **first, const struct indexed_change *end, uint64_t tag,
                             bool *needs_copy) {
  const struct indexed_change *begin = *first;
  struct change c;
  size_t bytes = 0;
  bool has_whole = false;
  for (*first = end; *first > begin;) {
    const int rc = decode_change(*first - 1, tag, &c);
    bytes += (*first)[-1].ops.n;
    if (rc || c.emptied) return rc;
    if (c.metadata.rebuilt || (c.replaces && !c.whole) || bytes > CHANGES_MAX_BYTES) {
      *needs_copy = !has_whole;
      break;
    }
    --*first;
    has_whole |= c.whole;
    if (c.replaces) break;
  }
  return DW_OK;
}

/* The record itself has the only change of a small collection. */
int merge_each_change(const struct buf *index, uint64_t tag, dw_bytes record_key, merge_piece_fn visit, void *arg,
                      bool *needs_copy) {
  const struct indexed_change *all = (const void *)index->data;
  const size_t count = index->len / sizeof *all;
  struct merge_key k;
  struct buf piece = {0};
  struct change c;
  *needs_copy = false;
  if (!count || !merge_key_parse(slice_of_bytes(record_key), &k)) return DW_OK;
  const struct indexed_change wanted = {.ns = database_ns(k.database), .key = k.key}, *first = all, *end = all + count;
  while (first < end) {
    const struct indexed_change *middle = first + (end - first) / 2;
    if (compare_keys(middle, &wanted) < 0)
      first = middle + 1;
    else
      end = middle;
  }
  while (end < all + count && !compare_keys(end, &wanted)) end++;
  int rc = find_first_change(&first, end, tag, needs_copy);
  for (const struct indexed_change *at = first; rc == DW_OK && !*needs_copy && at < end; at++) {
    if ((rc = decode_change(at, tag, &c)) || (end - first == 1 && !c.metadata.large)) break;
    if ((rc = encode_change(&c, tag, &piece)) == DW_OK) rc = visit(arg, (dw_bytes){piece.data, piece.len});
  }
  buf_free(&piece);
  return rc;
}

static int open_elements(struct merge_copy *copy, dw_snapshot *snapshot, const struct merge_key *k) {
  uint8_t end[COLLECTION_ID_BYTES + 1];
  struct collection c;
  int rc = collection_open(&c, &(struct keyspace){.snapshot = snapshot, .shows_expired = true},
                           database_ns(k->database), k->key, VALUE_BYTES);
  if (rc == DW_OK && c.id_n) {
    const size_t n = records_stored_key(&c, (struct slice){&(uint8_t){UINT8_MAX}, 1}, end).n;
    rc = engine_snapshot_iter(snapshot, NS_ELEMENTS, &(dw_range){c.id, c.id_n, end, n}, true, &copy->it);
  }
  copy->id_n = c.id_n;
  copy->cost = c.bytes + c.count * RECORD_COST;
  collection_close(&c);
  if (copy->it) dw_iter_seek_first(copy->it);
  return rc == DW_WRONG_TYPE ? DW_OK : rc;
}

int merge_copy_open(struct merge_copy *copy, dw_snapshot *snapshot, dw_bytes record_key, dw_bytes record) {
  struct merge_record r = {0};
  struct merge_key k;
  struct version x;
  struct collection c;
  copy->is_open = merge_record_is_extended(record.data, record.size) &&
                  merge_key_parse(slice_of_bytes(record_key), &k) && parse_version(decode_winner(&r, record), &x) &&
                  parse_metadata(&x.head, &x.metadata, &c) == DW_OK && c.large;
  merge_record_free(&r);
  return copy->is_open ? open_elements(copy, snapshot, &k) : DW_OK;
}

int merge_copy_next(struct merge_copy *copy, size_t bytes, merge_piece_fn visit, void *arg) {
  struct buf piece = {0};
  struct slice key, value;
  int rc = buf_append(&piece, &(uint8_t){copy->it ? PIECE_COPY : PIECE_MISSING}, 1);
  for (; rc == DW_OK && copy->it && dw_iter_valid(copy->it) && piece.len <= bytes; dw_iter_next(copy->it)) {
    key.data = (const uint8_t *)dw_iter_key(copy->it, &key.n);
    value.data = (const uint8_t *)dw_iter_value(copy->it, &value.n);
    rc = append_element(&piece, PUTS, (struct slice){key.data + copy->id_n, key.n - copy->id_n}, value);
  }
  if (rc == DW_OK && copy->it) rc = dw_iter_status(copy->it);
  if (rc == DW_OK) rc = visit(arg, (dw_bytes){piece.data, piece.len});
  if (!copy->it || !dw_iter_valid(copy->it)) merge_copy_close(copy);
  buf_free(&piece);
  return rc;
}

void merge_copy_close(struct merge_copy *copy) {
  dw_iter_destroy(copy->it);
  *copy = (struct merge_copy){0};
}

/* ---- in a link's puller ---------------------------------------------------------------------------- */

struct arrived_change {
  struct collection like;
  struct slice records, elements; /* of a small and of a large collection */
};

static int parse_change(const struct version *x, const dw_bytes *piece, struct arrived_change *out) {
  struct value_head head = x->head;
  uint64_t kind;
  *out = (struct arrived_change){.records = x->metadata};
  if (piece) out->elements = slice_of_bytes(*piece);
  if (piece && !(take_varint(&out->elements, &kind) && kind == PIECE_CHANGE &&
                 take_varint(&out->elements, &head.deadline_ms) && take_bytes(&out->elements, &out->records)))
    return damaged();
  return parse_metadata(&head, &out->records, &out->like);
}

static int apply_elements(struct collection *c, struct slice rest) {
  struct slice key, value = {0};
  uint64_t does;
  int rc = DW_OK;
  while (rc == DW_OK && rest.n) {
    if (!c->large || !take_varint(&rest, &does) || !does || does > (PUTS | DELETES) || !take_bytes(&rest, &key) ||
        !key.n || key.n > RECORD_KEY_BYTES || (does & PUTS && !take_bytes(&rest, &value)))
      return damaged();
    rc = does == DELETES ? records_delete(c, key)
                         : (does == PUTS ? records_put : records_put_and_delete)(c, key, &value, 1);
  }
  return rc;
}

static int start_again(struct collection *c, const struct arrived_change *x) {
  collection_clear(c);
  c->type = x->like.type;
  c->large = x->like.large;
  c->unsaved_records = x->like.put_records;
  c->saved_count = x->like.previous_count;
  return c->large ? DW_OK : append_slice(&c->inline_records, x->records);
}

/* Readers of the log take a change as the home's command only if it follows what they have seen. */
static int save_like(struct collection *c, const struct collection *like, bool follows) {
  c->count = like->count;
  c->bytes = like->bytes;
  c->pages = like->pages;
  c->deadline_ms = like->deadline_ms;
  memcpy(c->state, like->state, sizeof c->state);
  if (follows && like->operation != DID_RENAME && like->operation != DID_MOVE)
    return collection_save(c, like->operation);
  c->saved_count = 0;
  c->unsaved_records = UINT64_MAX;
  return collection_save(c, DID_RESTORE);
}

static int apply_copy(struct collection *c, const struct version *x, const dw_bytes *pieces, size_t count) {
  struct arrived_change whole;
  int rc = parse_change(x, NULL, &whole);
  if (rc == DW_OK) rc = start_again(c, &whole);
  c->may_stage = true;
  for (size_t i = 0; rc == DW_OK && i < count; i++)
    rc = apply_elements(c, (struct slice){(const uint8_t *)pieces[i].data + 1, pieces[i].size - 1});
  return rc ? rc : save_like(c, &whole.like, false);
}

/* Returns how many of the changes up to `x` the cluster lacks, or 0 if its version is not an ancestor. */
static uint64_t distance(const struct merge_entry *shown, const struct version *x) {
  struct version had;
  if (!parse_version(shown, &had) || had.serial >= x->serial) return 0;
  return had.lineage == x->lineage || (had.lineage == x->previous && had.serial < x->first) ? x->serial - had.serial
                                                                                            : 0;
}

/* Returns DW_NOT_FOUND if the pieces are not enough. Without any, the record's metadata is the only change. */
static int apply_changes(struct collection *c, const struct version *x, uint64_t lacks, const dw_bytes *pieces,
                         size_t count) {
  struct arrived_change change;
  const size_t total = greatest(count, (size_t)1);
  bool follows = c->exists && lacks && lacks <= total;
  size_t first = total - (follows ? lacks : 1);
  int rc;
  while ((rc = parse_change(x, count ? &pieces[first] : NULL, &change)) == DW_OK && !follows && !change.like.complete &&
         first)
    first--;
  if (rc || (!count && change.like.large)) return rc ? rc : DW_NOT_FOUND;
  if (!change.like.complete && !(follows && c->large && c->type == x->head.type)) return DW_NOT_FOUND;
  follows |= !c->exists && !change.like.previous_count;
  for (size_t i = first; rc == DW_OK && i < total; i++, follows = true) {
    rc = parse_change(x, count ? &pieces[i] : NULL, &change);
    if (rc == DW_OK && change.like.complete) rc = start_again(c, &change);
    if (rc == DW_OK) rc = apply_elements(c, change.elements);
    if (rc == DW_OK) rc = save_like(c, &change.like, follows);
  }
  return rc;
}

/* The source has only the collection that wins in its own record. */
int merge_home_show(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                    struct merge_rule rule) {
  const struct merge_entry *winner = merge_winner(&m->joined, &rule), *sent = merge_winner(&m->incoming, &rule);
  const struct keyspace space = merge_keyspace(v, out);
  const bool was_sent =
      m->content && sent && !merge_origin_compare(sent->origin, winner->origin) && sent->lsn == winner->lsn;
  const dw_bytes *pieces = was_sent ? (const void *)m->content->pieces.data : NULL;
  const size_t count = was_sent ? m->content->pieces.len / sizeof *pieces : 0;
  const uint8_t kind = count ? *(const uint8_t *)pieces->data : PIECE_CHANGE;
  struct collection c;
  struct version x;
  if (!parse_version(winner, &x)) return damaged();
  int rc = collection_open(&c, &space, database_ns(k->database), k->key, VALUE_BYTES);
  c.stays_in_place = true;
  if (rc == DW_OK || rc == DW_WRONG_TYPE)
    rc = kind == PIECE_MISSING ? DW_NOT_FOUND
         : kind == PIECE_COPY  ? apply_copy(&c, &x, pieces, count)
                               : apply_changes(&c, &x, distance(merge_winner(&m->record, &rule), &x), pieces, count);
  collection_close(&c);
  if (rc != DW_NOT_FOUND) return rc;
  if (!was_sent || kind == PIECE_MISSING) return merge_key_show(v, out, k, rule, &(struct merge_visible){0});
  m->content->needs_copy = true;
  return dw_fail(DW_STALE, "the link connects again to copy a large collection");
}
