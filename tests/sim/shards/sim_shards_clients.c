/* The clients of the shards. Their maps are often stale, and they repeat tokens and reservations on any shard. */
#include <stdio.h>

#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "engine/commit/batch_v2.h"
#include "engine/txn/counter.h"
#include "engine/txn/token_internal.h"
#include "tests/sim/shards/sim_shards.h"
#include "wal/base/minmax.h"

#define FIELDS 40u
#define MAX_ELEMENT_BYTES 300u
#define TOKEN_MS 1700000000000ull /* the time at which the worlds begin */

static const dw_write_options durable = {.durability = DW_DURABILITY_DISK};

struct key_text group_key(const struct group *g, enum group_key key) {
  struct key_text k;
  k.n = (size_t)snprintf(k.text, sizeof k.text, "%s%u", g->tag, (unsigned)key);
  return k;
}

dw_token client_token(unsigned group, unsigned number, bool is_reservation) {
  dw_token t = {.bytes = {[10] = is_reservation, [11] = (uint8_t)group}};
  put_u32(t.bytes + 12, number);
  token_stamp(&t, TOKEN_MS);
  return t;
}

int64_t reservation_amount(unsigned number) {
  return 1 + number % 3;
}

/* ---- the hash -------------------------------------------------------------------------------------- */

int64_t element_digest(struct slice field, struct slice value) {
  return (int64_t)(mix64(hash64(field.data, field.n) + 3 * hash64(value.data, value.n)) >> 24) + 1;
}

struct hash_change {
  const struct group *group;
  uint64_t seed; /* a decide function may run again, and must then do the same */
  unsigned element_bytes;
};

static int see_digest(void *digest, const struct value_head *head, const char *value, size_t n) {
  (void)head;
  return counter_parse(value, n, digest) ? DW_OK : DW_CORRUPT;
}

static int change_field(struct collection *c, struct rng *r, unsigned bytes, int64_t *digest) {
  uint8_t room[MAX_ELEMENT_BYTES] = {0};
  const struct slice field = {&(uint8_t){(uint8_t)rng_below(r, FIELDS)}, 1}, value = {room, bytes};
  struct map_entry entry;
  const int rc = map_find(c, field, &entry);
  if (rc) return rc;
  if (entry.found) *digest -= element_digest(field, entry.value);
  if (entry.found && rng_percent(r, 40)) return map_erase(c, &entry);
  put_u64(room, rng_next(r));
  *digest += element_digest(field, value);
  return map_put(c, field, value, NULL);
}

static int change_hash(void *arg, struct write_view *v, dw_batch *out) {
  const struct hash_change *x = arg;
  const struct key_text hash = group_key(x->group, KEY_HASH), sum = group_key(x->group, KEY_DIGEST);
  struct rng r = {x->seed};
  struct collection c;
  char text[COUNTER_TEXT_BYTES];
  int64_t digest = 0;
  int rc = write_view_get(v, NS_USER, sum.text, sum.n, see_digest, &digest);
  if (rc && rc != DW_NOT_FOUND) return rc;
  rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER,
                       (struct slice){(const uint8_t *)hash.text, hash.n}, VALUE_HASH);
  if (rc == DW_OK && rng_percent(&r, 4)) collection_clear(&c), digest = 0;
  for (uint64_t n = rng_between(&r, 1, 8); rc == DW_OK && n; n--) rc = change_field(&c, &r, x->element_bytes, &digest);
  if (rc == DW_OK) rc = collection_save(&c, DID_RESTORE);
  collection_close(&c);
  return rc ? rc : batch_put_in(out, NS_USER, sum.text, sum.n, text, counter_format(digest, text));
}

/* ---- requests -------------------------------------------------------------------------------------- */

static int acknowledged(struct primary *p, int rc, const dw_lsn *lsn) {
  if (rc == DW_OK && p->e) shard_model_acknowledged(p, *lsn);
  return rc;
}

int write_string(struct primary *p, unsigned group) {
  struct shard_world *w = p->shard->w;
  const struct key_text key = group_key(&w->groups[group], KEY_STRING);
  char text[COUNTER_TEXT_BYTES];
  dw_lsn lsn = 0;
  return acknowledged(p, dw_put(p->e, &durable, key.text, key.n, text, counter_format(++w->writes, text), &lsn), &lsn);
}

/* Takes a new number, or repeats a recent one. */
static unsigned choose_number(struct rng *r, unsigned *used, unsigned limit, unsigned new_percent) {
  if (!*used || (*used < limit && rng_percent(r, new_percent))) return (*used)++;
  return *used - 1 - (unsigned)rng_below(r, least(*used, 12));
}

static int increment(struct primary *p, unsigned group) {
  struct group *g = &p->shard->w->groups[group];
  const unsigned number = choose_number(&p->shard->w->base.r_work, &g->tokens, TOKENS, 50);
  const struct key_text key = group_key(g, KEY_COUNTER);
  const dw_token token = client_token(group, number, false);
  dw_batch *b = dw_batch_create();
  dw_lsn lsn = 0;
  int rc = dw_batch_add(b, key.text, key.n, 1, NULL);
  if (rc == DW_OK) rc = dw_batch_token(b, &token);
  if (rc == DW_OK) rc = acknowledged(p, dw_write(p->e, &durable, b, &lsn), &lsn);
  if (rc == DW_OK && p->e) shard_model_token_done(p, group, number);
  dw_batch_destroy(b);
  return rc;
}

static int use_stock(struct primary *p, unsigned group) {
  struct group *g = &p->shard->w->groups[group];
  struct rng *r = &p->shard->w->base.r_work;
  const struct key_text key = group_key(g, KEY_STOCK);
  const uint64_t kind = rng_below(r, 8);
  const unsigned number = choose_number(r, &g->reservations, RESERVATIONS, kind < 4 ? 70 : 0);
  const dw_token id = client_token(group, number, true);
  dw_lsn lsn = 0;
  const int rc = kind < 4    ? dw_reserve(p->e, &durable, &id, key.text, key.n, reservation_amount(number),
                                          PICK(r, 300, 2000, 600000), &lsn)
                 : kind == 4 ? dw_confirm(p->e, &durable, &id, &lsn)
                 : kind < 7  ? dw_cancel(p->e, &durable, &id, &lsn)
                             : dw_add(p->e, &durable, key.text, key.n, RESTOCK, NULL, NULL, &lsn);
  return acknowledged(p, rc, &lsn);
}

static int flush_keys(void *arg, struct write_view *v, dw_batch *out) {
  (void)arg, (void)v;
  return batch_delete_range(out, NS_USER, NULL);
}

static int send_request(struct primary *p, unsigned group) {
  struct shard_world *w = p->shard->w;
  struct rng *r = &w->base.r_work;
  struct hash_change change = {&w->groups[group], rng_next(r), w->element_bytes};
  const bool flushes = rng_ppm(r, w->flush_ppm);
  const uint64_t kind = flushes ? 0 : rng_below(r, 4);
  const struct conditional_write write = {flushes ? flush_keys : change_hash, &change};
  dw_lsn lsn = 0;
  if (kind == 0) return acknowledged(p, conditional_write(p->e, &durable, NULL, &write, &lsn), &lsn);
  return kind == 1 ? write_string(p, group) : kind == 2 ? increment(p, group) : use_stock(p, group);
}

void run_client(void *world) {
  struct shard_world *w = world;
  struct rng *r = &w->base.r_work;
  struct sim_shard *owners[KEY_GROUPS];
  for (unsigned group = 0; group < KEY_GROUPS; group++) owners[group] = w->shards;
  while (job_sleep(w, rng_skewed(r, 0, 200 * MS)) && !w->clients_stop) {
    const unsigned group = (unsigned)rng_below(r, KEY_GROUPS);
    struct primary *p = primary_reach(rng_percent(r, 10) ? &w->shards[rng_below(r, SHARDS)] : owners[group]);
    if (!p || !w->is_set_up) continue;
    w->running->on = p;
    const int rc = send_request(p, group);
    w->running->on = NULL;
    if (!p->e) continue;
    if (rc == DW_CORRUPT || rc == DW_INVALID)
      bank_violation(p->shard->bank, "no unexpected error", "a write to group %u: %s", group, dw_last_error());
    if (rc != DW_WRONG_SHARD) continue;
    const struct shard_map *map = applied_map(p);
    if (map->count) owners[group] = shard_named(w, map->shards[map->slots[w->groups[group].slot].owner].name);
  }
}
