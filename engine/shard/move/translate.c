/* See translate.h. */
#include "engine/shard/move/translate.h"

#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/feed/moved.h"
#include "engine/shard/state.h"
#include "engine/txn/token_internal.h"
#include "wal/base/index/key_hash.h"

/* The position in the index gives the number of the new id. */
struct known_id {
  struct hash_link link;
  uint8_t n, bytes[COLLECTION_ID_BYTES];
};

void translator_free(struct translator *t) {
  for (struct held_reservation *r = LIST_FIRST(&t->held_list), *next; r; r = next) {
    next = LIST_NEXT(r, list);
    free(r);
  }
  hash_index_free(&t->ids);
  hash_index_free(&t->held);
  buf_free(&t->out.body);
}

bool translator_has_key(const struct translator *t, struct slice key) {
  return slot_set_has(&t->slots, key_slot(key.data, key.n));
}

/* ---- keys and collections ---------------------------------------------------------------------------- */

static const struct known_id *find_id(const struct translator *t, struct slice id) {
  const struct known_id *known = hash_index_first(&t->ids, key_hash(id.data, id.n));
  while (known && !slice_equal(id, (struct slice){known->bytes, known->n})) known = hash_index_next(&known->link);
  return known;
}

bool translator_has_id(const struct translator *t, struct slice id) {
  return find_id(t, id) != NULL;
}

/* Returns an empty id if the collection is unknown. */
static struct slice new_id(const struct translator *t, struct slice id, uint8_t room[2 * VARINT64_BYTES]) {
  const struct known_id *known = find_id(t, id);
  if (!known) return (struct slice){0};
  const uint64_t number = MOVED_ID_NUMBERS + (uint64_t)(known - (const struct known_id *)t->ids.entries);
  const size_t n = varint64_put(room, t->attempt);
  return (struct slice){room, n + varint64_put(room + n, number)};
}

int translate_owner(struct translator *t, struct slice id, struct slice owner) {
  uint8_t room[2 * VARINT64_BYTES];
  if (!id.n || id.n > COLLECTION_ID_BYTES) return move_batch_damaged();
  if (!find_id(t, id)) {
    struct known_id *known = hash_index_new_entry(&t->ids, sizeof *known);
    if (!known) return dw_fail_nomem(t->ids.count * sizeof *known);
    known->n = (uint8_t)id.n;
    memcpy(known->bytes, id.data, id.n);
    hash_index_add(&t->ids, &known->link, key_hash(id.data, id.n));
  }
  id = new_id(t, id, room);
  return batch_put_in(&t->out, NS_OWNERS, id.data, id.n, owner.data, owner.n);
}

int translate_element(struct translator *t, size_t id_n, struct slice key, const struct slice *value) {
  uint8_t room[2 * VARINT64_BYTES + RECORD_KEY_BYTES];
  const size_t n = new_id(t, (struct slice){key.data, id_n}, room).n, rest = key.n - id_n;
  if (!n) return DW_OK;
  if (rest > RECORD_KEY_BYTES) return move_batch_damaged();
  memcpy(room + n, key.data + id_n, rest);
  return value ? batch_put_in(&t->out, NS_ELEMENTS, room, n + rest, value->data, value->n)
               : batch_delete_in(&t->out, NS_ELEMENTS, room, n + rest);
}

static int cannot_follow(const char *what) {
  return dw_fail(DW_CONFLICT, "the copy starts again, because the source has %s", what);
}

int translate_key(struct translator *t, struct slice key, struct value_head head, struct slice value,
                  enum metadata_origin origin) {
  struct collection_summary summary;
  uint8_t room[2 * VARINT64_BYTES];
  if (head.first_reserved) head.first_reserved = MOVED_LSN;
  if (!head.type)
    return value_needs_head(&head)
               ? batch_put_head(&t->out, t->out.tag, NS_USER, key.data, key.n, &head, value.data, value.n)
               : batch_put_in(&t->out, NS_USER, key.data, key.n, value.data, value.n);
  if (!collection_peek(&head, value.data, value.n, &summary)) return move_batch_damaged();
  const struct slice id = summary.id.n ? new_id(t, summary.id, room) : summary.id;
  if (summary.id.n && !id.n) return cannot_follow("renamed a key to another slot");
  return collection_put_metadata_copy(&t->out, NS_USER, key, &head, value, id, origin);
}

/* ---- tokens and reservations ------------------------------------------------------------------------- */

static int put_token_record(struct translator *t, uint8_t ns, struct slice key, struct slice value) {
  uint8_t head[TOKEN_FIXED_BYTES];
  if (value.n <= sizeof head) return move_batch_damaged();
  if (t->unfinished_import && get_u64(value.data + 1) == t->unfinished_import) return DW_OK;
  head[0] = value.data[0];
  put_u64(head + 1, t->attempt);
  return batch_add_op(&t->out, &(struct batch_record){OP_PUT, ns, key.data, key.n, head, value.data + sizeof head,
                                                      sizeof head, value.n - sizeof head});
}

static int note_held(struct translator *t, const uint8_t id[RESERVATION_ID_BYTES], bool is_held) {
  const uint64_t hash = key_hash(id, RESERVATION_ID_BYTES);
  struct held_reservation *r = hash_index_first(&t->held, hash);
  while (r && memcmp(r->id, id, sizeof r->id) != 0) r = hash_index_next(&r->link);
  if (r && !is_held) {
    hash_index_remove(&t->held, &r->link);
    LIST_REMOVE(r, list);
    free(r);
  } else if (!r && is_held) {
    if (!hash_index_reserve(&t->held, 1) || !(r = malloc(sizeof *r))) return dw_fail_nomem(sizeof *r);
    memcpy(r->id, id, sizeof r->id);
    hash_index_add(&t->held, &r->link, hash);
    LIST_INSERT_HEAD(&t->held_list, r, list);
  }
  return DW_OK;
}

/* An anonymous reservation has no counter, so each move takes it along. */
static int translate_reservation(struct translator *t, struct slice key, struct slice value) {
  struct reservation r = {.state = 0};
  if (!reservation_id_of_key(key.data, key.n, r.id)) return DW_OK;
  int rc = reservation_read((const char *)value.data, value.n, &r);
  if (rc == DW_OK && (!r.amount || translator_has_key(t, buf_slice(&r.key)))) {
    rc = note_held(t, r.id, r.state == RESERVATION_HELD);
    r.reserved = r.ended = MOVED_LSN;
    if (rc == DW_OK && r.state != RESERVATION_HELD) rc = reservation_put_record(&t->out, &r);
  }
  buf_free(&r.key);
  return rc;
}

/* A held reservation has no `ended`, so that field tells the target whether it is bound. */
int translate_held_reservation(struct translator *t, struct reservation *r, dw_lsn first_reserved, bool is_bound) {
  r->reserved = first_reserved && first_reserved <= r->reserved ? MOVED_LSN : MOVED_EARLIER_LSN;
  r->ended = !is_bound;
  return reservation_put_record(&t->out, r);
}

static bool is_named(struct slice key, const char *name) {
  return slice_equal(key, (struct slice){(const uint8_t *)name, strlen(name)});
}

int translate_record(struct translator *t, uint8_t ns, struct slice key, struct slice value) {
  if (ns == NS_RESERVATIONS) return translate_reservation(t, key, value);
  if (ns == NS_TOKENS || token_of_removal_key(key.data, key.n)) return put_token_record(t, ns, key, value);
  const char *limit = is_named(key, CLUSTER_GIVEN_UP_KEY) ? CLUSTER_GIVEN_UP_KEY
                      : is_named(key, CLUSTER_TOKENS_KEY) || is_named(key, CLUSTER_MOVED_TOKENS_KEY)
                          ? CLUSTER_MOVED_TOKENS_KEY
                          : NULL;
  return limit ? batch_put_in(&t->out, NS_CLUSTER, limit, strlen(limit), value.data, value.n) : DW_OK;
}

/* ---- commits ----------------------------------------------------------------------------------------- */

struct survey {
  bool has_moving_key, has_other_key, has_rename;
};

static struct slice key_of(const struct wal_op *op) {
  return (struct slice){op->key + 1, op->klen - 1};
}

static struct slice value_of(const struct translator *t, const struct wal_op *op, struct value_head *head) {
  *head = (struct value_head){0};
  const size_t skip =
      value_tagged(t->source_tag, op->val, op->vlen) ? value_head_get(t->source_tag, op->val, op->vlen, head) : 0;
  return (struct slice){op->val + skip, op->vlen - skip};
}

static int translate_collection_record(struct translator *t, const struct wal_op *op) {
  struct value_head head;
  const struct slice key = key_of(op), value = value_of(t, op, &head);
  uint8_t room[2 * VARINT64_BYTES];
  if (op->key[0] == NS_OWNERS && op->type == OP_PUT) {
    const bool is_moving =
        value.n > 1 && value.data[0] == NS_USER && translator_has_key(t, (struct slice){value.data + 1, value.n - 1});
    return is_moving ? translate_owner(t, key, value) : DW_OK;
  }
  if (op->key[0] == NS_OWNERS) {
    const struct slice id = new_id(t, key, room);
    return id.n ? batch_delete_in(&t->out, NS_OWNERS, id.data, id.n) : DW_OK;
  }
  struct slice rest = key;
  uint64_t number;
  if (!take_varint(&rest, &number) || !take_varint(&rest, &number)) return move_batch_damaged();
  return translate_element(t, key.n - rest.n, key, op->type == OP_PUT ? &value : NULL);
}

static int translate_user_key(struct translator *t, const struct wal_op *op, struct survey *s) {
  struct collection_summary summary;
  struct value_head head;
  if (op->type == OP_DELETE_RANGE) return cannot_follow("flushed its keys");
  const struct slice key = key_of(op), value = value_of(t, op, &head);
  s->has_rename |= head.type && collection_peek(&head, value.data, value.n, &summary) && summary.renamed;
  if (!translator_has_key(t, key)) {
    s->has_other_key = true;
    return DW_OK;
  }
  s->has_moving_key = true;
  return op->type == OP_PUT ? translate_key(t, key, head, value, METADATA_AS_LOGGED)
                            : batch_delete_in(&t->out, NS_USER, key.data, key.n);
}

/* The source removes tokens that the target has by then, so its floor no longer matters. */
static int translate_records(struct translator *t, const struct wal_commit *c, bool with_tokens) {
  struct value_head head;
  struct wal_op op;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;) {
    const uint8_t ns = op.key[0];
    const bool is_token = ns == NS_TOKENS || (ns == NS_CLUSTER && !is_named(key_of(&op), CLUSTER_TOKENS_KEY));
    if (op.type == OP_PUT && (ns == NS_RESERVATIONS || (is_token && with_tokens)))
      rc = translate_record(t, ns, key_of(&op), value_of(t, &op, &head));
  }
  return rc;
}

/* The deletes of orphaned elements are not copied, because the target's own cleanup finds those. The commits
 * of other moves concern other slots. */
int translate_commit(struct translator *t, const struct wal_commit *c) {
  struct survey s = {0};
  struct wal_op op;
  bool has_records = false, is_cleanup = false;
  int rc = DW_OK;
  if (move_operation_of(c)) return DW_OK;
  for (size_t at = 0; body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;)
    if (!(is_cleanup = op.type == OP_DELETE && (op.key[0] == NS_ELEMENTS || op.key[0] == NS_OWNERS))) break;
  for (size_t at = 0; rc == DW_OK && !is_cleanup && body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;) {
    if (op.key[0] == NS_USER)
      rc = translate_user_key(t, &op, &s);
    else if (op.key[0] == NS_ELEMENTS || op.key[0] == NS_OWNERS)
      rc = translate_collection_record(t, &op);
    else
      has_records = true;
  }
  if (rc == DW_OK && s.has_rename && s.has_moving_key && s.has_other_key)
    return cannot_follow("renamed a key to another slot");
  if (rc || !has_records) return rc;
  return translate_records(t, c, s.has_moving_key || !s.has_other_key);
}
