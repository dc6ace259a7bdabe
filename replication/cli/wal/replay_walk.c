/* See replay_walk.h. */
#include "replication/cli/wal/replay_walk.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/apply_v2.h"
#include "engine/collections/encoding.h"
#include "engine/commit/batch_v2.h"
#include "engine/format/features.h"
#include "engine/format/format_key.h"
#include "engine/prepared/record.h"
#include "engine/role/diverged.h"
#include "engine/store/memory/treap.h"
#include "engine/txn/counter.h"
#include "engine/txn/reservations.h"
#include "replication/cli/wal/wal.h"
#include "replication/links/link_settings.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

struct walk {
  struct replay_tokens *names;
  size_t name;
  dw_lsn lsn;
  struct replay_token *token; /* the first one of this commit, or NULL */
  dw_lsn shared_lsn;          /* the new primary has the commits up to here too */
  uint64_t tag, ordinal;      /* tag: the prefix of values that have a header */
  uint64_t wall_ms;           /* of the current block */
  struct v2_keys keys;        /* the keys in the file; range deletes affect only these */
  struct buf scratch, stripped;
  struct buf staged;                   /* the operations on elements that were logged ahead of their keys */
  struct buf sums;                     /* the increments of one commit, in operation order */
  size_t sum;                          /* index of the next increment */
  bool gave_back;                      /* the last put of this commit was an increment */
  bool linked;                         /* this commit has merge records */
  bool hides_increments, renamed_away; /* for the next step */
  struct treap_node *prepared;         /* the ids of the transactions that the file prepares */
  replay_step_fn fn;
  void *arg;
};

static int find_sums(struct walk *w, const struct wal_commit *c) {
  struct added_walk added;
  struct wal_op op;
  struct replay_sum s;
  size_t at = 0;
  int rc = DW_OK;
  w->sums.len = w->sum = 0;
  w->gave_back = false;
  added_walk_begin(&added, c);
  for (uint32_t i = 0; rc == DW_OK && added.any && body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK; i++) {
    s.key = op.key;
    if (op.type == OP_PUT && added_walk_has(&added, i, &s.delta)) rc = buf_append(&w->sums, &s, sizeof s);
  }
  return rc;
}

/* Returns the increment that produced this operation, or NULL. Key pointers can be compared because resolving a
 * commit does not move its operations. */
static const struct replay_sum *sum_of(struct walk *w, const struct wal_op *op) {
  const struct replay_sum *s = (const struct replay_sum *)(void *)w->sums.data + w->sum;
  if (w->sum * sizeof *s >= w->sums.len || s->key != op->key) return NULL;
  w->sum++;
  return s;
}

/* Cancels the effect of unconfirmed reservations. The file's increments include the amount taken by a reservation
 * and, unless it was confirmed, its return. The new primary returns the amount itself if it knows the reservation.
 * So the amount is added back here when it is reserved, and subtracted when the reservation ends. */
static int reservation_counts(struct walk *w, const struct wal_op *op) {
  struct reservation r = {.state = 0};
  const uint8_t ns = NS_USER;
  struct buf key = {0};
  if (op->type != OP_PUT || op->key[1] != 0) return DW_OK;
  int rc = reservation_read((const char *)op->val, op->vlen, &r);
  if (rc == DW_OK) rc = buf_append(&key, &ns, 1);
  if (rc == DW_OK) rc = buf_append(&key, r.key.data, r.key.len);
  const struct wal_op put = {.type = OP_PUT, .key = key.data, .klen = (uint32_t)key.len};
  const struct replay_sum sum = {NULL, r.state == RESERVATION_HELD ? r.amount : -r.amount};
  const bool counts = r.state == RESERVATION_HELD || r.state == RESERVATION_CONFIRMED || w->gave_back;
  w->gave_back = false;
  if (rc == DW_OK && counts && r.amount && !(w->token && w->token->known))
    rc = w->fn(w->arg, w->ordinal++,
               &(struct replay_step){.op = put,
                                     .sum = &sum,
                                     .token = w->token,
                                     .lsn = w->lsn,
                                     .stays_held = !treap_find(w->names->ended, op->key, op->klen)});
  buf_free(&r.key);
  buf_free(&key);
  return rc;
}

static int walk_change(struct walk *w, const struct change *c) {
  struct replay_step s = {.op = c->op,
                          .sum = sum_of(w, &c->op),
                          .collection = c->head.type ? c : NULL,
                          .token = w->token,
                          .lsn = w->lsn,
                          .deadline_ms = c->head.deadline_ms,
                          .has_reservations = c->head.first_reserved != 0,
                          .wall_ms = w->wall_ms,
                          .linked = w->linked,
                          .hides_increments = w->hides_increments,
                          .renamed_away = w->renamed_away};
  w->renamed_away = erasure_marks_lost_rename(&c->op);
  if (c->kind == CHANGE_INTERNAL) return c->op.key[0] == NS_RESERVATIONS ? reservation_counts(w, &c->op) : DW_OK;
  w->gave_back = s.sum != NULL;
  s.op.val = c->value.data;
  s.op.vlen = (uint32_t)c->value.n;
  const int rc = w->fn(w->arg, w->ordinal++, &s);
  if (rc || !s.collection || !c->old_ns) return rc;
  const struct wal_op old = {.type = OP_DELETE, .key = c->old_key.data - 1, .klen = (uint32_t)c->old_key.n + 1};
  return w->fn(w->arg, w->ordinal++,
               &(struct replay_step){.op = old, .collection = c, .token = w->token, .lsn = w->lsn});
}

/* Makes the last commit of a large result or a rebuild show the elements of its parts, if the file has them all. */
static int join_staged(struct walk *w, struct change *c) {
  const struct wal_op *op = &c->op;
  struct changed_element e;
  uint64_t count = 0;
  if (c->kind == CHANGE_INTERNAL && op->key[0] == NS_ELEMENTS)
    return batch_add_record(&w->staged, &(struct batch_record){op->type, NS_ELEMENTS, op->key + 1, op->klen - 1,
                                                               .val = op->val, .vlen = op->vlen});
  if (!c->head.type || c->old_ns) return DW_OK;
  if (c->metadata.rebuilt && (c->records = change_after_copy(c, buf_slice(&w->staged))).data) return DW_OK;
  if (!(c->replaces || c->metadata.rebuilt) || c->whole) return DW_OK;
  const int rc = append_slice(&w->staged, c->records);
  bool deletes = false;
  c->records = buf_slice(&w->staged);
  c->whole = true;
  for (struct element_cursor at = {0}; change_next_element(c, &at, &e); count++) deletes |= e.state == ELEMENT_DELETED;
  c->whole = count == c->metadata.count && !deletes;
  if (!c->whole) c->records.n = 0;
  return rc;
}

static int walk_body(struct walk *w, const struct store_body *b) {
  struct change_reader reader = changes_begin(w->tag, b->data, b->n);
  struct change c;
  int rc = DW_OK;
  while (rc == DW_OK && (rc = changes_next(&reader, &c)) == DW_OK)
    if ((rc = join_staged(w, &c)) == DW_OK) rc = walk_change(w, &c);
  w->tag = reader.tag;
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Returns true if the operation uses a token or confirms a reservation, or makes either of them pending. */
static bool read_token(const struct wal_op *op, struct replay_token *t) {
  struct reservation r = {0};
  t->confirms = op->key[0] == NS_RESERVATIONS;
  if (op->type != OP_PUT || op->klen != 1u + t->confirms + TOKEN_BYTES) return false;
  memcpy(t->token, op->key + 1 + t->confirms, TOKEN_BYTES);
  const uint8_t kind = op->vlen ? op->val[0] : TOKEN_DONE;
  t->stays_pending = kind == TOKEN_PENDING;
  if (!t->confirms) return op->key[0] == NS_TOKENS && kind != TOKEN_REVOKED;
  (void)reservation_read((const char *)op->val, op->vlen, &r); /* reservation_counts reports a bad record */
  buf_free(&r.key);
  t->stays_pending = reservation_is_pending(&r);
  return t->stays_pending || r.state == RESERVATION_CONFIRMED;
}

static int add_name(struct replay_tokens *x, const struct replay_token *t) {
  if (x->n == x->cap) {
    const size_t cap = x->cap ? 2 * x->cap : 256;
    struct replay_token *grown = realloc(x->list, cap * sizeof *grown);
    if (!grown) return dw_fail_nomem(cap * sizeof *grown);
    x->list = grown;
    x->cap = cap;
  }
  x->list[x->n++] = *t;
  return DW_OK;
}

/* The commits of an earlier replay have many tokens. A prepared transaction's id serves as its token. */
static int add_names(struct replay_tokens *x, dw_lsn lsn, const struct wal_commit *c, const uint8_t *transaction) {
  const size_t before = x->n;
  bool deletes_range = false;
  struct replay_token t = {.lsn = lsn};
  struct wal_op op;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;) {
    deletes_range |= op.type == OP_DELETE_RANGE && ns_is_database(op.key[0]);
    t.is_extra = x->n > before;
    if (read_token(&op, &t)) rc = add_name(x, &t);
  }
  if (rc == DW_OK && transaction && x->n == before) {
    t = (struct replay_token){.lsn = lsn, .is_transaction = true};
    memcpy(t.token, transaction, TOKEN_BYTES);
    rc = add_name(x, &t);
  }
  if (x->n > before) x->list[before].deletes_range = deletes_range;
  return rc;
}

/* Sets *id if the commit applies the writes of a prepared transaction. */
static int find_transaction(struct walk *w, const struct wal_commit *c, const uint8_t **id) {
  struct wal_op op;
  bool writes = false;
  for (size_t at = 0; body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;) {
    const uint8_t *found = prepared_writes_id(&op);
    if (found && op.type == OP_PUT) return treap_put(&w->prepared, found, TOKEN_BYTES, "", 0);
    writes |= ns_is_database(op.key[0]) || erasure_is_placeholder(&op);
    if (found && writes) *id = found;
  }
  return DW_OK;
}

/* In pass 0, collects the commit's tokens. In later passes, finds the first one. A range delete that is skipped must
 * not be walked, because resolving it forgets the keys. */
static int look_at_name(struct walk *w, dw_lsn lsn, const struct wal_commit *c, bool *walked) {
  const uint8_t *transaction = NULL;
  const int rc = find_transaction(w, c, &transaction);
  const bool is_shared = transaction && !treap_find(w->prepared, transaction, TOKEN_BYTES);
  *walked = w->names->whole && !is_shared;
  if (is_shared && !w->names->whole)
    printf("LSN %llu: skipped, this transaction was prepared before the file begins; if the primary still has it, "
           "commit it there\n",
           (ull)lsn);
  if (rc || is_shared) return rc;
  if (!w->names->whole) return add_names(w->names, lsn, c, transaction);
  const size_t first = w->name;
  while (w->name < w->names->n && w->names->list[w->name].lsn == lsn) w->name++;
  w->token = w->name > first ? &w->names->list[first] : NULL;
  *walked = !w->token || !w->token->known || w->token->is_done || !w->token->deletes_range;
  w->lsn = lsn;
  return DW_OK;
}

static int note_ended_reservations(struct replay_tokens *x, const struct wal_commit *c) {
  struct wal_op op;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;)
    if (reservation_counter_key(&op, &(const uint8_t *){NULL}, &(size_t){0}) && op.val[0] != RESERVATION_HELD)
      rc = treap_put(&x->ended, op.key, op.klen, "", 0);
  return rc;
}

static void note_slots(struct replay_tokens *x, const struct wal_commit *c) {
  struct wal_op op;
  for (size_t at = 0; body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;)
    if (op.type != OP_DELETE_RANGE && ns_is_database(op.key[0]))
      slot_set_add(&x->slots, key_slot(op.key + 1, op.klen - 1));
}

static void print_ranges(dw_lsn lsn, const struct wal_commit *c) {
  struct wal_op op;
  for (size_t at = 0; body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;) {
    if (op.type != OP_DELETE_RANGE || !ns_is_database(op.key[0])) continue;
    printf("LSN %llu: ", (ull)lsn);
    cli_print_database(op.key[0]);
    printf("%s deleted by this commit; the replay applies this deletion only to keys that this file also writes\n",
           v2_is_flush(&op) ? "all keys were" : "a range was");
  }
}

/* Sets w->linked. Returns true if the commit only repeats writes of another cluster. */
static bool was_merged(struct walk *w, const struct wal_commit *c) {
  struct wal_op op;
  w->linked = false;
  for (size_t at = 0; body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;) {
    if (link_op_stores_place(&op)) return true;
    w->linked |= op.key[0] == NS_MERGE_STATE;
  }
  return false;
}

/* The commit that enables a feature writes the format record too, but has more operations. */
static bool upgrades_format(const struct wal_commit *c) {
  struct wal_op op;
  return c->op_count == 1 && body_next_op(c->body, c->body_bytes, &(size_t){0}, &op) == DW_OK && format_key_is(&op);
}

static int walk_block(struct walk *w, const struct wal_block *b) {
  bool walked;
  const uint8_t *raw;
  size_t n, off = 0;
  struct wal_commit c;
  w->wall_ms = b->h.wall_ns / 1000000;
  int rc = wal_block_raw(b, &w->scratch, &raw, &n);
  if (rc == DW_OK) rc = features_readable(block_features_known(), b->h.flags, "a saved commit");
  if (rc == DW_OK) rc = payload_validate(raw, n, b->h.commit_count, b->h.version, NULL);
  for (dw_lsn lsn = b->h.first_lsn; rc == DW_OK && (rc = payload_next_commit(raw, n, &off, &c)) == DW_OK; lsn++) {
    if (lsn <= w->shared_lsn && !commit_is_staged_part(&c)) continue;
    if (!w->names->whole) w->names->copied += commit_has_extension(&c, EXT_MOVED_IN);
    if (commit_has_extension(&c, EXT_MOVED_IN) || commit_has_extension(&c, EXT_MOVED_OUT))
      continue; /* the move repeats it */
    if (!w->names->whole) print_ranges(lsn, &c);
    if (!w->names->whole && !cli_commit_cause(&c)) note_slots(w->names, &c);
    if (!w->names->whole && (rc = note_ended_reservations(w->names, &c))) break;
    if (upgrades_format(&c)) w->names->upgrade_lsn = lsn;
    if ((rc = look_at_name(w, lsn, &c, &walked)) || !walked || commit_has_extension(&c, EXT_SWEPT)) continue;
    if ((rc = replay_strip_erased(w->names->erased, lsn, w->tag, &c, &w->stripped)) || was_merged(w, &c)) continue;
    const struct store_body body = {c.body, c.body_bytes, c.op_count};
    struct v2_bodies made;
    w->hides_increments = !w->tag || lsn < w->names->upgrade_lsn || commit_has_extension(&c, EXT_DERIVED);
    rc = find_sums(w, &c);
    if (rc) break;
    struct v2_keys skipped = {0}; /* a later range delete must not find them */
    rc = v2_resolve(w->token && w->token->known && !w->token->deletes_range ? &skipped : &w->keys, &body, 1, 1, &made);
    for (size_t i = 0; rc == DW_OK && i < made.n; i++) rc = walk_body(w, &made.bodies[i]);
    v2_bodies_free(&made);
    v2_keys_free(&skipped);
  }
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int replay_walk(const char *path, struct replay_tokens *names, replay_step_fn fn, void *arg) {
  struct diverged_file *f;
  struct diverged_header h;
  struct wal_block *b;
  int rc = diverged_open(env_posix(), path, &h, &f);
  if (rc) return rc;
  names->header = h;
  struct walk w = {.names = names, .shared_lsn = h.from.lsn, .tag = h.value_tag, .fn = fn, .arg = arg};
  while (rc == DW_OK && (rc = diverged_next(f, &b)) == DW_OK) {
    if (b->h.kind == BLOCK_COMMITS) rc = walk_block(&w, b);
    wal_block_unref(b);
  }
  v2_keys_free(&w.keys);
  treap_unref(w.prepared);
  buf_free(&w.scratch);
  buf_free(&w.stripped);
  buf_free(&w.sums);
  buf_free(&w.staged);
  diverged_close(f);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}
