/* The model of the shards. It reads the clients' commits from each primary's log, and ignores those of moves. A
 * failover takes back the commits that the new primary lacks. A shard that gains a group must have exactly what the
 * source had at its release. So the model loses only what the failovers themselves have lost. */
#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/feed/moved.h"
#include "engine/shard/state.h"
#include "tests/sim/shards/sim_shards.h"

typedef unsigned long long ull;

/* The commit that is being read. */
struct reading {
  struct sim_shard *s;
  dw_lsn lsn;
  struct version *changed[KEY_GROUPS];
  int64_t steps[KEY_GROUPS][NUMBER_KEYS]; /* by which the tokens and reservations of the commit change the counters */
  bool has_reservation[KEY_GROUPS];
};

static struct version *change(struct reading *r, unsigned group) {
  if (r->changed[group]) return r->changed[group];
  struct version *v = r->changed[group] = malloc(sizeof *v);
  const struct version *previous = r->s->versions[group];
  *v = previous ? *previous : (struct version){.shard = r->s, .group = group};
  v->previous = previous;
  v->allocated_before = r->s->w->versions;
  v->lsn = r->lsn;
  v->is_release = false;
  r->s->versions[group] = r->s->w->versions = v;
  return v;
}

/* ---- clients' commits ------------------------------------------------------------------------------ */

static struct group_data *client_change(struct reading *r, unsigned group) {
  struct version *v = change(r, group);
  if (v->state != SLOT_OWNED)
    bank_violation(r->s->bank, "one writer", "LSN %llu changes group %u, which it does not own", (ull)r->lsn, group);
  return &v->data;
}

static void read_key(struct reading *r, const struct wal_op *op) {
  const uint64_t tag = engine_value_tag(r->s->primary->e);
  const unsigned key = op->key[op->klen - 1] - (unsigned)'0';
  struct group_data *d = client_change(r, key_slot(op->key + 1, op->klen - 1) * KEY_GROUPS / SLOT_COUNT);
  if (key == KEY_HASH) return;
  const size_t skip =
      value_tagged(tag, op->val, op->vlen) ? value_head_get(tag, op->val, op->vlen, &(struct value_head){0}) : 0;
  if (!counter_parse((const char *)op->val + skip, op->vlen - skip, &d->numbers[key]))
    bank_violation(r->s->bank, "a move keeps the data", "LSN %llu stores a damaged number", (ull)r->lsn);
}

static void read_token(struct reading *r, const uint8_t *token) {
  const unsigned group = token[11], number = get_u32(token + 12);
  struct group_data *d = client_change(r, group);
  if (d->tokens[number] && !d->is_unknown)
    bank_violation(r->s->bank, "a retry is applied once", "LSN %llu repeats token %u of group %u", (ull)r->lsn, number,
                   group);
  d->tokens[number] = true;
  bank_trace(r->s->bank, "LSN %llu has token %u of group %u", (ull)r->lsn, number, group);
  r->steps[group][KEY_COUNTER]++;
}

static void read_reservation(struct reading *r, const uint8_t *id, uint8_t state) {
  const unsigned group = id[11], number = get_u32(id + 12);
  struct group_data *d = client_change(r, group);
  const uint8_t before = d->reservations[number].state;
  if (before != (state == RESERVATION_HELD ? 0 : RESERVATION_HELD) && !d->is_unknown)
    bank_violation(r->s->bank, "a retry is applied once",
                   "LSN %llu takes reservation %u of group %u from state %u to %u", (ull)r->lsn, number, group, before,
                   state);
  if (state == RESERVATION_HELD) r->steps[group][KEY_STOCK] -= reservation_amount(number);
  if (state > RESERVATION_CONFIRMED && d->reservations[number].refunds)
    r->steps[group][KEY_STOCK] += reservation_amount(number);
  d->reservations[number].state = state;
  d->reservations[number].refunds = state == RESERVATION_HELD;
  r->has_reservation[group] = true;
}

static void read_flush(struct reading *r) {
  for (unsigned group = 0; group < KEY_GROUPS; group++) {
    struct group_data *d = &change(r, group)->data;
    memset(d->numbers, 0, sizeof d->numbers);
    for (unsigned i = 0; i < RESERVATIONS; i++) d->reservations[i].refunds = false;
    r->changed[group] = NULL;
  }
  bank_trace(r->s->bank, "LSN %llu flushes the keys", (ull)r->lsn);
}

static void check_steps(const struct reading *r, unsigned group) {
  const struct version *v = r->changed[group];
  for (unsigned key = KEY_COUNTER; key <= KEY_STOCK && !v->data.is_unknown; key++) {
    const int64_t step = v->data.numbers[key] - v->previous->data.numbers[key];
    if (step != r->steps[group][key] && !(key == KEY_STOCK && step == RESTOCK && !r->has_reservation[group]))
      bank_violation(r->s->bank, "a move keeps the data", "LSN %llu changes key %u of group %u by %lld instead of %lld",
                     (ull)r->lsn, key, group, (long long)step, (long long)r->steps[group][key]);
  }
}

/* ---- changes of the map ---------------------------------------------------------------------------- */

static bool releases(const struct version *release, const struct sim_shard *source, const struct version *gain) {
  return release->is_release && release->shard == source && release->group == gain->group &&
         release->generation == gain->generation && release->owner == gain->owner;
}

static void take_over(struct sim_shard *s, struct version *v, const struct shard_map *m) {
  const struct sim_shard *source = shard_named(s->w, m->shards[m->import.source].name);
  const struct version *release = s->w->versions;
  while (release && !releases(release, source, v)) release = release->allocated_before;
  if (!release && !s->w->restores)
    bank_violation(s->bank, "one writer", "LSN %llu takes group %u, which no shard has released", (ull)v->lsn,
                   v->group);
  if (release) v->data = release->data;
  v->data.is_unknown |= !release || m->import.attempt <= s->restored_lsn;
  s->w->base.stats->shard_moves++;
}

static void read_map(struct reading *r, const struct wal_op *op) {
  static const char *const states[] = {"foreign", "owned", "importing", "retained", "garbage"};
  struct shard_world *w = r->s->w;
  struct shard_map *m = w->logged_map;
  BANK_MUST(r->s->bank, shard_map_decode(op->val, op->vlen, m));
  for (unsigned group = 0; group < KEY_GROUPS; group++) {
    const struct slot *slot = &m->slots[w->groups[group].slot];
    const enum slot_state before = r->s->versions[group] ? r->s->versions[group]->state : SLOT_FOREIGN;
    if (slot->state == before) continue;
    struct version *v = change(r, group);
    v->state = slot->state;
    v->generation = slot->generation;
    v->owner = (unsigned)(shard_named(w, m->shards[slot->owner].name) - w->shards);
    v->is_release = before == SLOT_OWNED;
    bank_trace(r->s->bank, "LSN %llu: group %u is %s, owner %s, generation %u", (ull)r->lsn, group, states[v->state],
               m->shards[slot->owner].name, v->generation);
    if (before == SLOT_IMPORTING && v->state == SLOT_OWNED) take_over(r->s, v, m);
    if (v->state == SLOT_FOREIGN) v->data = (struct group_data){0};
    r->changed[group] = NULL;
  }
}

/* ---- the log --------------------------------------------------------------------------------------- */

static void read_commit(struct sim_shard *s, dw_lsn lsn, const struct wal_commit *c) {
  struct reading r = {.s = s, .lsn = lsn};
  struct wal_op op;
  uint8_t id[RESERVATION_ID_BYTES];
  if (move_operation_of(c)) return;
  for (size_t at = 0; body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;) {
    const uint8_t ns = op.key[0];
    const struct slice key = {op.key + 1, op.klen - 1};
    if (ns == NS_USER && op.type == OP_DELETE_RANGE) read_flush(&r);
    if (op.type != OP_PUT) continue;
    if (ns == NS_USER) read_key(&r, &op);
    if (ns == NS_TOKENS) read_token(&r, key.data);
    if (ns == NS_RESERVATIONS && reservation_id_of_key(key.data, key.n, id)) read_reservation(&r, id, op.val[0]);
    if (ns == NS_CLUSTER && slice_equal(key, (struct slice){(const uint8_t *)SHARD_MAP_KEY, strlen(SHARD_MAP_KEY)}))
      read_map(&r, &op);
  }
  for (unsigned group = 0; group < KEY_GROUPS; group++)
    if (r.changed[group]) check_steps(&r, group);
}

static void read_block(struct sim_shard *s, const struct wal_block *block) {
  struct buf scratch = {0};
  struct wal_commit c;
  const uint8_t *payload;
  size_t n, at = 0;
  BANK_MUST(s->bank, wal_block_raw(block, &scratch, &payload, &n));
  for (uint32_t i = 0; i < block->h.commit_count; i++) {
    BANK_MUST(s->bank, payload_next_commit(payload, n, &at, &c));
    read_commit(s, block->h.first_lsn + i, &c);
  }
  buf_free(&scratch);
}

void shard_model_read_log(struct sim_shard *s) {
  struct engine_positions at;
  struct wal_cursor *cursor;
  if (!s->primary->e) return;
  engine_positions(s->primary->e, &at);
  if (at.tail.lsn == s->read_up_to.lsn) return;
  BANK_MUST(s->bank, wal_cursor_open(engine_wal(s->primary->e), &s->read_up_to, &cursor));
  for (struct wal_block *block; wal_cursor_next(cursor, UINT64_MAX, &block) == DW_OK; wal_block_unref(block))
    read_block(s, block);
  wal_cursor_close(cursor);
  s->read_up_to = at.tail;
}

void shard_model_new_primary(struct sim_shard *s, bool was_restored) {
  struct engine_positions at;
  engine_positions(s->primary->e, &at);
  bank_trace(s->bank, "the log ends at LSN %llu, and ended at %llu", (ull)at.tail.lsn, (ull)s->read_up_to.lsn);
  s->read_up_to = at.tail;
  if (was_restored) {
    memcpy(s->versions, s->copied_versions, sizeof s->versions);
    s->promised_lsn = 0;
    s->restored_lsn = at.tail.lsn;
  }
  if (at.tail.lsn < s->promised_lsn)
    bank_violation(s->bank, "an acknowledged write survives", "LSN %llu is lost", (ull)s->promised_lsn);
  for (unsigned group = 0; group < KEY_GROUPS; group++) {
    while (s->versions[group] && s->versions[group]->lsn > at.tail.lsn)
      s->versions[group] = s->versions[group]->previous;
    s->is_checked[group] = false;
  }
}

/* ---- replies --------------------------------------------------------------------------------------- */

void shard_model_acknowledged(struct primary *p, dw_lsn lsn) {
  struct sim_shard *s = p->shard;
  s->w->base.stats->acked++;
  if (s->bank->mode != DW_SYNC) return;
  if (lsn > p->kept_lsn)
    bank_violation(s->bank, "an acknowledged write survives", "a deposed primary acknowledges LSN %llu", (ull)lsn);
  if (p == s->primary && lsn > s->promised_lsn) s->promised_lsn = lsn;
}

/* A move copies the tokens of all slots. So after a restore, a shard may know the token of a write that is lost. */
void shard_model_token_done(struct primary *p, unsigned group, unsigned number) {
  struct sim_shard *s = p->shard;
  if (p != s->primary || s->w->restores) return;
  shard_model_read_log(s);
  if (s->versions[group]->state == SLOT_OWNED && !s->versions[group]->data.tokens[number])
    bank_violation(s->bank, "a retry is told the truth", "the write with token %u of group %u has not happened", number,
                   group);
}
