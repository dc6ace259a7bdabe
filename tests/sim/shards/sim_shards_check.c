/* Compares what the shards serve and store with the model. */
#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "engine/core/access.h"
#include "engine/txn/reservations.h"
#include "tests/sim/shards/sim_shards.h"

typedef unsigned long long ull;

/* ---- reads ----------------------------------------------------------------------------------------- */

static int read_number(const struct sim_shard *s, dw_engine *e, struct key_text key, int64_t *number) {
  dw_value value;
  const int rc = dw_get(e, NULL, key.text, key.n, &value);
  *number = 0;
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  if (!counter_parse(value.data, value.size, number))
    bank_violation(s->bank, "a move keeps the data", "the key %s is damaged", key.text);
  dw_value_release(&value);
  return DW_OK;
}

static void check_hash(const struct sim_shard *s, dw_snapshot *snapshot, const struct version *v) {
  const struct key_text key = group_key(&s->w->groups[v->group], KEY_HASH);
  struct collection c;
  struct map_entry entry;
  int64_t digest = 0;
  int rc = collection_open(&c, &(struct keyspace){.snapshot = snapshot}, NS_USER,
                           (struct slice){(const uint8_t *)key.text, key.n}, VALUE_HASH);
  for (unsigned i = 0; rc == DW_OK && i < c.count && (rc = map_at(&c, i, &entry)) == DW_OK; i++)
    digest += element_digest(entry.field, entry.value);
  if (rc || digest != v->data.numbers[KEY_DIGEST])
    bank_violation(s->bank, "a move keeps the data", "the hash of group %u differs: %s", v->group,
                   rc ? dw_last_error() : "other elements");
  collection_close(&c);
}

static void check_reservations(const struct sim_shard *s, dw_snapshot *snapshot, const struct version *v) {
  for (unsigned i = 0; i < s->w->groups[v->group].reservations; i++) {
    struct reservation r = {.state = 0};
    memcpy(r.id, client_token(v->group, i, true).bytes, sizeof r.id);
    (void)reservation_look(snapshot, &r, &(bool){false});
    buf_free(&r.key);
    if (r.state != v->data.reservations[i].state)
      bank_violation(s->bank, "a move keeps the data", "reservation %u of group %u has the state %u instead of %u", i,
                     v->group, r.state, v->data.reservations[i].state);
  }
}

bool check_group(struct sim_shard *s, dw_engine *e, unsigned group) {
  const dw_lsn applied = engine_applied_lsn(e);
  const struct version *v = s->versions[group];
  dw_snapshot *snapshot;
  while (v && v->lsn > applied) v = v->previous;
  if (!v) return false; /* the node has not applied the first map */
  for (unsigned key = 0; key < NUMBER_KEYS; key++) {
    int64_t number;
    if (read_number(s, e, group_key(&s->w->groups[group], key), &number)) return false;
    if (v->state != SLOT_OWNED)
      bank_violation(s->bank, "only the owner is read", "it serves group %u at LSN %llu", group, (ull)applied);
    if (number != v->data.numbers[key] && !v->data.is_unknown)
      bank_violation(s->bank, "a move keeps the data", "key %u of group %u is %lld instead of %lld at LSN %llu", key,
                     group, (long long)number, (long long)v->data.numbers[key], (ull)applied);
  }
  s->w->base.stats->reads++;
  if (v->data.is_unknown) return true;
  BANK_MUST(s->bank, dw_snapshot_create(e, NULL, &snapshot));
  check_hash(s, snapshot, v);
  check_reservations(s, snapshot, v);
  dw_snapshot_destroy(snapshot);
  return true;
}

/* A group is read as soon as a shard serves it, before clients can overwrite a wrong value. */
void check_writers(struct shard_world *w) {
  for (unsigned group = 0; group < KEY_GROUPS; group++) {
    const struct sim_shard *writer = NULL;
    EACH_SHARD(s, w) {
      dw_engine *e = s->primary->e;
      const bool serves = e && shard_slot_service(e, w->groups[group].slot) == SLOT_SERVED;
      if (serves && writer) bank_violation(s->bank, "one writer", "%s also serves group %u", writer->bank->name, group);
      if (serves) writer = s;
      s->is_checked[group] = serves && (s->is_checked[group] || check_group(s, e, group));
    }
  }
}

/* ---- the end of a run ------------------------------------------------------------------------------ */

/* Returns the group whose key or reservation this is. Each owner record names a key. */
static unsigned group_of_record(uint8_t ns, const dw_iter *it) {
  size_t n;
  const char *bytes = ns == NS_OWNERS ? dw_iter_value(it, &n) : dw_iter_key(it, &n);
  return ns == NS_RESERVATIONS ? (uint8_t)bytes[n - RESERVATION_ID_BYTES + 11]
                               : key_slot(bytes, n) * KEY_GROUPS / SLOT_COUNT;
}

static bool has_foreign_records(const struct sim_shard *s, uint8_t ns) {
  bool found = false;
  dw_iter *it;
  BANK_MUST(s->bank, engine_iter(s->primary->e, NULL, ns, NULL, true, &it));
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it))
    found |= s->versions[group_of_record(ns, it)]->state != SLOT_OWNED;
  dw_iter_destroy(it);
  return found;
}

const char *check_unfinished(struct sim_shard *s) {
  const struct shard_map *m = applied_map(s->primary);
  for (unsigned group = 0; group < KEY_GROUPS; group++) {
    const uint16_t slot = s->w->groups[group].slot;
    if (!m->count || !shard_named(s->w, m->shards[m->slots[slot].owner].name)->is_checked[group])
      return "every slot has an owner";
  }
  for (unsigned group = 0; group < KEY_GROUPS; group++)
    if (m->slots[s->w->groups[group].slot].is_wanted || m->import.phase) return "plans finish";
  const bool has_garbage =
      m->failed_attempt || shard_map_slots(m, SLOT_RETAINED, NULL) || shard_map_slots(m, SLOT_GARBAGE, NULL);
  if (has_garbage || has_foreign_records(s, NS_USER) || has_foreign_records(s, NS_RESERVATIONS) ||
      has_foreign_records(s, NS_OWNERS))
    return "garbage is deleted";
  return NULL;
}
