/* See shard_map.h. Every number is a varint, and a text or an id has its length before it.
 *
 *   map   := version flags deployment count self credentials user rate phase source attempt failed_attempt last_gain
 *            entry{count} run*
 *   entry := name addresses cluster_id gap_epoch incarnation revision flags
 *   run   := slots generation owner state is_wanted since until
 *
 * A cluster that is no longer a shard stores no bytes. */
#include "engine/shard/shard_map.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "wal/base/status.h"

#define VERSION 1u
enum { MAP_CONFIRMED = 1, MAP_ARCHIVED = 2, MAP_LEAVING = 4 };
enum { ENTRY_PENDING = 1, ENTRY_REMOVED = 2 };

struct shard_map *shard_map_create(void) {
  struct shard_map *m = calloc(1, sizeof *m);
  if (!m) (void)dw_fail_nomem(sizeof *m);
  return m;
}

int shard_map_find(const struct shard_map *m, const char *name) {
  for (int i = 0; i < m->count; i++)
    if (strcmp(m->shards[i].name, name) == 0) return i;
  return -1;
}

bool shard_map_knows(const struct shard_map *m, const struct shard_entry *other) {
  const int i = shard_map_find(m, other->name);
  return i >= 0 && i != m->self && m->shards[i].incarnation == other->incarnation &&
         shard_history_equal(m->shards[i].history, other->history);
}

const struct shard_entry *shard_map_rival(const struct shard_map *m, const struct shard_entry *entry) {
  const int i = m->is_confirmed ? shard_map_find(m, entry->name) : -1;
  const bool is_rival =
      i >= 0 && !m->shards[i].is_removed && !shard_history_equal(m->shards[i].history, entry->history);
  return is_rival ? &m->shards[i] : NULL;
}

bool shard_name_is_valid(const char *name) {
  const size_t n = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-");
  return n && n < SHARD_NAME_BYTES && !name[n];
}

bool shard_map_names(const struct shard_map *m, struct shard_history h) {
  const struct shard_entry *own = &m->shards[m->self];
  return m->count && !own->is_pending && shard_history_equal(own->history, h);
}

bool shard_map_has_others(const struct shard_map *m) {
  for (unsigned i = 0; i < m->count; i++)
    if (shard_map_is_other(m, i)) return true;
  return false;
}

unsigned shard_map_slots(const struct shard_map *m, enum slot_state state, struct slot_set *out) {
  unsigned count = 0;
  if (out) *out = (struct slot_set){0};
  for (unsigned slot = 0; m->count && slot < SLOT_COUNT; slot++) {
    if (m->slots[slot].state != state) continue;
    count++;
    if (out) slot_set_add(out, slot);
  }
  return count;
}

/* ---- encoding ---------------------------------------------------------------------------------------- */

/* It keeps the first error. */
struct writer {
  struct buf *out;
  int rc;
};

static void put_number(struct writer *w, uint64_t number) {
  uint8_t bytes[VARINT64_BYTES];
  if (w->rc == DW_OK) w->rc = buf_append(w->out, bytes, varint64_put(bytes, number));
}

static void put_bytes(struct writer *w, const void *bytes, size_t n) {
  if (w->rc == DW_OK) w->rc = append_with_length(w->out, (struct slice){bytes, n});
}

static void put_text(struct writer *w, const char *text) {
  put_bytes(w, text, strlen(text));
}

static bool same_slot(const struct slot *a, const struct slot *b) {
  return a->generation == b->generation && a->owner == b->owner && a->state == b->state &&
         a->is_wanted == b->is_wanted && a->since == b->since && a->until == b->until;
}

static void put_entry(struct writer *w, const struct shard_entry *s) {
  put_text(w, s->name);
  put_text(w, s->addresses);
  put_bytes(w, &s->history.cluster_id, sizeof s->history.cluster_id);
  put_number(w, s->history.gap_epoch);
  put_number(w, s->incarnation);
  put_number(w, s->revision);
  put_number(w, (s->is_pending ? ENTRY_PENDING : 0u) | (s->is_removed ? ENTRY_REMOVED : 0u));
}

int shard_map_encode(const struct shard_map *m, struct buf *out) {
  struct writer w = {out, DW_OK};
  if (!m->count) return DW_OK;
  put_number(&w, VERSION);
  put_number(&w, (m->is_confirmed ? MAP_CONFIRMED : 0u) | (m->is_archived ? MAP_ARCHIVED : 0u) |
                     (m->is_leaving ? MAP_LEAVING : 0u));
  put_bytes(&w, &m->deployment, sizeof m->deployment);
  put_number(&w, m->count);
  put_number(&w, m->self);
  put_text(&w, m->login.credentials);
  put_text(&w, m->login.user);
  const uint64_t numbers[] = {m->rate,           m->import.phase,   m->import.source,
                              m->import.attempt, m->failed_attempt, m->last_gain};
  for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) put_number(&w, numbers[i]);
  for (unsigned i = 0; i < m->count; i++) put_entry(&w, &m->shards[i]);
  for (unsigned first = 0, end = 1; first < SLOT_COUNT; first = end++) {
    const struct slot *s = &m->slots[first];
    while (end < SLOT_COUNT && same_slot(s, &m->slots[end])) end++;
    const uint64_t run[] = {end - first, s->generation, s->owner, s->state, s->is_wanted, s->since, s->until};
    for (size_t i = 0; i < sizeof run / sizeof *run; i++) put_number(&w, run[i]);
  }
  return w.rc;
}

/* ---- decoding ---------------------------------------------------------------------------------------- */

/* After a failure, each read gives zero or an empty text. */
struct reader {
  struct slice in;
  bool failed;
};

static uint64_t get_number(struct reader *r, uint64_t most) {
  uint64_t number = 0;
  r->failed = r->failed || !take_varint(&r->in, &number) || number > most;
  return r->failed ? 0 : number;
}

static void get_id(struct reader *r, struct hash128 *id) {
  struct slice bytes;
  r->failed = r->failed || !take_bytes(&r->in, &bytes) || bytes.n != sizeof *id;
  if (!r->failed) memcpy(id, bytes.data, sizeof *id);
}

/* The texts end up in replies and logs, so they must be printable and have no spaces. */
static void get_text(struct reader *r, char *out, size_t cap) {
  struct slice bytes;
  r->failed = r->failed || !take_bytes(&r->in, &bytes) || bytes.n >= cap;
  for (size_t i = 0; !r->failed && i < bytes.n; i++) r->failed = bytes.data[i] <= ' ' || bytes.data[i] == 0x7f;
  if (!r->failed && bytes.n) memcpy(out, bytes.data, bytes.n);
}

static void get_entry(struct reader *r, struct shard_entry *s) {
  get_text(r, s->name, sizeof s->name);
  get_text(r, s->addresses, sizeof s->addresses);
  get_id(r, &s->history.cluster_id);
  s->history.gap_epoch = get_number(r, UINT64_MAX);
  s->incarnation = (uint32_t)get_number(r, UINT32_MAX);
  s->revision = (uint32_t)get_number(r, UINT32_MAX);
  const uint64_t flags = get_number(r, ENTRY_PENDING | ENTRY_REMOVED);
  s->is_pending = flags & ENTRY_PENDING;
  s->is_removed = flags & ENTRY_REMOVED;
}

static void get_slots(struct reader *r, struct shard_map *m) {
  for (unsigned slot = 0; !r->failed && slot < SLOT_COUNT;) {
    const unsigned end = slot + (unsigned)get_number(r, SLOT_COUNT - slot);
    struct slot s = {0};
    s.generation = (uint32_t)get_number(r, UINT32_MAX);
    s.owner = (uint8_t)get_number(r, m->count - 1u);
    s.state = (uint8_t)get_number(r, SLOT_GARBAGE);
    s.is_wanted = get_number(r, 1);
    s.since = get_number(r, UINT64_MAX);
    s.until = get_number(r, UINT64_MAX);
    r->failed |= end == slot;
    while (slot < end) m->slots[slot++] = s;
  }
}

int shard_map_decode(const void *bytes, size_t n, struct shard_map *m) {
  struct reader r = {{bytes, n}, false};
  memset(m, 0, sizeof *m);
  if (!n) return DW_OK;
  if (get_number(&r, UINT64_MAX) > VERSION)
    return dw_fail(DW_UNSUPPORTED, "the shard map was written by a newer release, and this release cannot read it");
  const uint64_t flags = get_number(&r, MAP_CONFIRMED | MAP_ARCHIVED | MAP_LEAVING);
  m->is_confirmed = flags & MAP_CONFIRMED;
  m->is_archived = flags & MAP_ARCHIVED;
  m->is_leaving = flags & MAP_LEAVING;
  get_id(&r, &m->deployment);
  m->count = (uint8_t)get_number(&r, MAX_SHARDS);
  r.failed |= !m->count;
  m->self = (uint8_t)get_number(&r, m->count - 1u);
  get_text(&r, m->login.credentials, sizeof m->login.credentials);
  get_text(&r, m->login.user, sizeof m->login.user);
  m->rate = get_number(&r, UINT64_MAX);
  m->import.phase = (uint8_t)get_number(&r, IMPORT_READY);
  m->import.source = (uint8_t)get_number(&r, m->count - 1u);
  m->import.attempt = get_number(&r, UINT64_MAX);
  m->failed_attempt = get_number(&r, UINT64_MAX);
  m->last_gain = get_number(&r, UINT64_MAX);
  for (int i = 0; !r.failed && i < m->count; i++) {
    get_entry(&r, &m->shards[i]);
    r.failed |= !shard_name_is_valid(m->shards[i].name) || shard_map_find(m, m->shards[i].name) != i;
  }
  get_slots(&r, m);
  if (!r.failed && !r.in.n) return DW_OK;
  m->count = 0;
  return dw_fail(DW_CORRUPT, "the shard map is damaged");
}
