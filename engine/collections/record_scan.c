/* Reads the records of a large collection with the store's iterators, which only a long write or read may do. See
 * records.h. */
#include "engine/collections/encoding.h"
#include "engine/collections/record_changes.h"
#include "engine/commit/batch.h"
#include "engine/conditional/long_write.h"
#include "engine/read/iterator.h"
#include "engine/read/snapshot.h"
#include "engine/store/store.h"

#define ORDERED_READS 256   /* after this many in one direction, an iterator serves the next ones */
#define STEPS_PER_READ 12u  /* more cost as much as a lookup */
#define OPS_PER_LOOKUP 100u /* that find_saved can pass in the same time */

struct stored_records {
  dw_snapshot *snapshot;
  dw_iter *it;
};

static int open_stored(struct stored_records *s, const struct collection *c, uint8_t first_kind, uint8_t last_kind) {
  uint8_t from[COLLECTION_ID_BYTES + 1], to[COLLECTION_ID_BYTES + 1];
  const dw_range range = {from, records_stored_key(c, (struct slice){&first_kind, 1}, from).n, to,
                          records_stored_key(c, (struct slice){&(uint8_t){(uint8_t)(last_kind + 1)}, 1}, to).n};
  if (!c->keyspace.log) return engine_point_iter(c->keyspace.point, NS_ELEMENTS, &range, true, &s->it);
  const int rc = write_view_store_snapshot(c->keyspace.log, &s->snapshot);
  return rc ? rc : engine_snapshot_iter(s->snapshot, NS_ELEMENTS, &range, true, &s->it);
}

static void close_stored(struct stored_records *s) {
  dw_iter_destroy(s->it);
  dw_snapshot_destroy(s->snapshot);
}

static int check_interrupt(const struct keyspace *k) {
  const int rc = k->before_read ? k->before_read(k->arg) : DW_OK;
  return rc || !k->log ? rc : write_view_step(k->log);
}

static bool is_written(const struct collection *c) {
  return c->keyspace.log && write_view_has_written(c->keyspace.log, c->ns, c->key.data, c->key.n);
}

bool keyspace_has_iterators(const struct keyspace *k) {
  return k->log ? write_view_on_worker(k->log) : k->point && engine_point_is_long(k->point);
}

/* ---- all records ----------------------------------------------------------------------------------- */

bool records_may_scan(const struct collection *c, uint64_t lookups) {
  return c->id_n && !c->changes.index.count && keyspace_has_iterators(&c->keyspace) &&
         (!is_written(c) || c->keyspace.out->ops <= lookups * OPS_PER_LOOKUP);
}

/* Collects what earlier commands of the same transaction or script have changed. */
static int find_saved(const struct collection *c, uint8_t first_kind, uint8_t last_kind, struct record_changes *saved) {
  const dw_batch *out = c->keyspace.out;
  const size_t skip = 1 + c->id_n;
  struct wal_op op;
  int rc = DW_OK;
  for (size_t at = out->ext_bytes; rc == DW_OK && body_next_op(out->body.data, out->body.len, &at, &op) == DW_OK;) {
    if (op.key[0] != NS_ELEMENTS || op.klen <= skip || memcmp(op.key + 1, c->id, c->id_n) != 0 ||
        op.key[skip] < first_kind || op.key[skip] > last_kind)
      continue;
    const struct slice key = {op.key + skip, op.klen - skip};
    const size_t head = value_head_bytes(out->tag, op.val, op.vlen);
    rc = op.type == OP_PUT
             ? record_changes_add(saved, CHANGE_PUT, key, &(struct slice){op.val + head, op.vlen - head}, 1)
             : record_changes_add(saved, CHANGE_DELETE, key, NULL, 0);
  }
  return rc;
}

int records_scan(const struct collection *c, uint8_t first_kind, uint8_t last_kind, record_visit_fn visit, void *arg) {
  const size_t id_n = c->id_n; /* `visit` may give the collection another id */
  struct record_changes saved = {0};
  struct stored_records s = {0};
  int rc = is_written(c) ? find_saved(c, first_kind, last_kind, &saved) : DW_OK;
  if (rc == DW_OK) rc = open_stored(&s, c, first_kind, last_kind);
  if (rc == DW_OK) dw_iter_seek_first(s.it);
  for (struct slice key, value; rc == DW_OK && dw_iter_valid(s.it); dw_iter_next(s.it)) {
    key.data = (const uint8_t *)dw_iter_key(s.it, &key.n) + id_n;
    key.n -= id_n;
    value.data = (const uint8_t *)dw_iter_value(s.it, &value.n);
    rc = key.n <= RECORD_KEY_BYTES ? check_interrupt(&c->keyspace) : collection_damaged(c);
    if (rc == DW_OK && !record_changes_find(&saved, key)) rc = visit(arg, key, value);
  }
  if (rc == DW_OK) rc = dw_iter_status(s.it);
  close_stored(&s);
  if (rc == DW_OK) rc = record_changes_each_put(&saved, visit, arg);
  record_changes_free(&saved);
  return rc;
}

/* ---- lookups in key order -------------------------------------------------------------------------- */

/* While `run` exceeds ORDERED_READS, the iterator is at the first record from `last` on, in the run's direction. */
struct read_ahead {
  struct stored_records stored;
  int direction; /* 1 or -1 */
  uint64_t run;
  size_t last_n;
  uint8_t last[COLLECTION_ID_BYTES + RECORD_KEY_BYTES];
};

/* Returns a negative number if the iterator has not reached the key, and a positive one if it has passed it. */
static int compare_position(const struct read_ahead *a, struct slice key) {
  size_t n;
  if (!dw_iter_valid(a->stored.it)) return 1;
  const char *at = dw_iter_key(a->stored.it, &n);
  return key_cmp(at, n, key.data, key.n) * a->direction;
}

static int begin_run(struct read_ahead *a, const struct collection *c, struct slice key) {
  const int rc = a->stored.it ? DW_OK : open_stored(&a->stored, c, 0, UINT8_MAX - 1);
  if (rc) return rc;
  dw_iter_seek(a->stored.it, key.data, key.n);
  if (!dw_iter_valid(a->stored.it) && a->direction < 0) a->run = 0;
  return dw_iter_status(a->stored.it);
}

static void note_read(struct read_ahead *a, struct slice key) {
  const int direction = key_cmp(key.data, key.n, a->last, a->last_n) < 0 ? -1 : 1;
  a->run = direction == a->direction ? a->run + 1 : 0;
  a->direction = direction;
  memcpy(a->last, key.data, a->last_n = key.n);
}

int records_read_ahead(struct collection *c, struct slice key, struct slice *value) {
  if (!c->ahead && !(c->ahead = calloc(1, sizeof *c->ahead))) return dw_fail_nomem(sizeof *c->ahead);
  struct read_ahead *a = c->ahead;
  note_read(a, key);
  if (a->run == ORDERED_READS && is_written(c)) a->run = 0;
  int rc = a->run == ORDERED_READS ? begin_run(a, c, key) : DW_OK, order;
  if (rc || a->run < ORDERED_READS) return rc ? rc : RECORD_NEEDS_LOOKUP;
  if ((rc = check_interrupt(&c->keyspace))) return rc;
  for (unsigned steps = 0; (order = compare_position(a, key)) < 0 && steps < STEPS_PER_READ; steps++)
    (a->direction > 0 ? dw_iter_next : dw_iter_prev)(a->stored.it);
  if (order < 0) {
    a->run = 0;
    return RECORD_NEEDS_LOOKUP;
  }
  if (order > 0) return (rc = dw_iter_status(a->stored.it)) ? rc : DW_NOT_FOUND;
  value->data = (const uint8_t *)dw_iter_value(a->stored.it, &value->n);
  return DW_OK;
}

void records_end_read_ahead(struct collection *c) {
  if (!c->ahead) return;
  close_stored(&c->ahead->stored);
  free(c->ahead);
  c->ahead = NULL;
}
