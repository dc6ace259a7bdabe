/* The consumer groups of a stream. See stream.h and stream_records.h. */
#include "engine/collections/stream_records.h"

uint64_t stream_group_count(const struct collection *c) {
  return c->state[STATE_GROUPS];
}

/* ---- keys ------------------------------------------------------------------------------------------ */

static struct slice group_key(struct stream_key *k, struct slice name) {
  stream_key_begin(k, STREAM_GROUP);
  return stream_key_add_name(k, name, false);
}

static struct slice group_prefix(struct stream_key *k, uint8_t kind, struct slice group) {
  stream_key_begin(k, kind);
  return stream_key_add_name(k, group, true);
}

static struct slice consumer_key(struct stream_key *k, struct slice group, struct slice name) {
  group_prefix(k, STREAM_CONSUMER, group);
  return stream_key_add_name(k, name, false);
}

static struct slice pending_key(struct stream_key *k, struct slice group, struct stream_id id) {
  group_prefix(k, STREAM_PENDING, group);
  return stream_key_add_id(k, id);
}

static struct slice owned_key(struct stream_key *k, struct slice group, struct slice consumer, struct stream_id id) {
  group_prefix(k, STREAM_OWNED, group);
  stream_key_add_name(k, consumer, true);
  return stream_key_add_id(k, id);
}

/* Removes the kind and the group's name from the front of a key. */
static bool take_group(struct slice *key, struct slice *group) {
  if (key->n < 3) return false;
  const size_t n = (size_t)get_big_endian(key->data + 1, 2);
  if (n > key->n - 3) return false;
  *group = (struct slice){key->data + 3, n};
  *key = (struct slice){key->data + 3 + n, key->n - 3 - n};
  return true;
}

/* ---- values ---------------------------------------------------------------------------------------- */

#define MOST_NUMBERS 5u

/* Stores the numbers as varints, and then `tail`. */
static int put_numbers(struct collection *c, struct slice key, const uint64_t *numbers, size_t count, struct slice tail,
                       bool is_new) {
  uint8_t bytes[MOST_NUMBERS * VARINT64_BYTES];
  size_t n = 0;
  for (size_t i = 0; i < count; i++) n += varint64_put(bytes + n, numbers[i]);
  return stream_put_record(c, key, (const struct slice[]){{bytes, n}, tail}, 2, is_new);
}

static int store_group(struct collection *c, const struct stream_group *g, bool is_new) {
  const uint64_t numbers[] = {g->last_id.ms, g->last_id.seq, (uint64_t)g->entries_read + 1, g->consumers, g->pending};
  struct stream_key key;
  return put_numbers(c, group_key(&key, g->name), numbers, 5, (struct slice){0}, is_new);
}

static bool parse_group(struct slice in, struct stream_group *g) {
  uint64_t read;
  if (!take_varint(&in, &g->last_id.ms) || !take_varint(&in, &g->last_id.seq) || !take_varint(&in, &read)) return false;
  g->entries_read = (int64_t)(read - 1);
  return take_varint(&in, &g->consumers) && take_varint(&in, &g->pending);
}

static int store_consumer(struct collection *c, struct slice group, const struct stream_consumer *who, bool is_new) {
  struct stream_key key;
  const uint64_t numbers[] = {who->seen_ms, who->pending, who->active_ms + 1};
  return put_numbers(c, consumer_key(&key, group, who->name), numbers, who->active_ms == who->seen_ms ? 2 : 3,
                     (struct slice){0}, is_new);
}

static bool parse_consumer(struct slice in, struct stream_consumer *who) {
  uint64_t active;
  if (!take_varint(&in, &who->seen_ms) || !take_varint(&in, &who->pending)) return false;
  who->active_ms = take_varint(&in, &active) ? active - 1 : who->seen_ms;
  return true;
}

static bool parse_pending(struct slice in, struct stream_pending *p) {
  if (!take_varint(&in, &p->delivered_ms) || !take_varint(&in, &p->deliveries)) return false;
  p->consumer = in;
  return in.n <= STREAM_NAME_BYTES;
}

bool stream_parse_record(struct slice key, const struct slice *value, struct stream_record *r) {
  if (!key.n) return false;
  const struct slice rest = {key.data + 1, key.n - 1};
  *r = (struct stream_record){.kind = key.data[0]};
  switch (key.data[0]) {
  case STREAM_ENTRY: return stream_parse_id(rest, &r->entry.id) && (!value || stream_parse_strings(*value, &r->entry));
  case STREAM_GROUP: r->group.name = rest; return !value || parse_group(*value, &r->group);
  case STREAM_CONSUMER:
    r->consumer.name = key;
    return take_group(&r->consumer.name, &r->group.name) && (!value || parse_consumer(*value, &r->consumer));
  case STREAM_PENDING:
    return take_group(&key, &r->group.name) && stream_parse_id(key, &r->pending.id) &&
           (!value || parse_pending(*value, &r->pending));
  default: return false;
  }
}

/* ---- lookups --------------------------------------------------------------------------------------- */

int stream_find_group(struct collection *c, struct slice name, struct stream_group *g) {
  struct stream_key key;
  struct slice value;
  const int rc = records_get(c, group_key(&key, name), &value);
  *g = (struct stream_group){.name = name};
  return rc ? rc : parse_group(value, g) ? DW_OK : collection_damaged(c);
}

int stream_find_consumer(struct collection *c, struct slice group, struct slice name, struct stream_consumer *who) {
  struct stream_key key;
  struct slice value;
  const int rc = records_get(c, consumer_key(&key, group, name), &value);
  *who = (struct stream_consumer){.name = name};
  return rc ? rc : parse_consumer(value, who) ? DW_OK : collection_damaged(c);
}

int stream_find_pending(struct collection *c, struct slice group, struct stream_id id, struct stream_pending *p) {
  struct stream_key key;
  struct slice value;
  const int rc = records_get(c, pending_key(&key, group, id), &value);
  *p = (struct stream_pending){.id = id};
  return rc ? rc : parse_pending(value, p) ? DW_OK : collection_damaged(c);
}

int stream_seek_groups(struct stream_cursor *s, struct collection *c) {
  struct stream_key prefix;
  return stream_seek_prefix(s, c, stream_key_begin(&prefix, STREAM_GROUP));
}

int stream_seek_consumers(struct stream_cursor *s, struct collection *c, struct slice group) {
  struct stream_key prefix;
  return stream_seek_prefix(s, c, group_prefix(&prefix, STREAM_CONSUMER, group));
}

int stream_seek_pending(struct stream_cursor *s, struct collection *c, struct slice group, const struct slice *consumer,
                        struct stream_id min, struct stream_id max, bool reverse) {
  struct stream_key prefix;
  group_prefix(&prefix, consumer ? STREAM_OWNED : STREAM_PENDING, group);
  if (consumer) stream_key_add_name(&prefix, *consumer, true);
  return stream_seek_ids(s, c, &prefix, min, max, reverse);
}

static struct slice group_of_cursor(const struct stream_cursor *s) {
  struct slice prefix = buf_slice(&s->prefix), group = {0};
  (void)take_group(&prefix, &group);
  return group;
}

int stream_next_group(struct stream_cursor *s, struct stream_group *g) {
  struct slice key, name;
  const int rc = stream_next_key(s, &key, &name);
  return rc ? rc : stream_must_exist(s->tree.c, stream_find_group(s->tree.c, name, g));
}

int stream_next_consumer(struct stream_cursor *s, struct stream_consumer *who) {
  struct slice key, name;
  const int rc = stream_next_key(s, &key, &name);
  return rc ? rc : stream_must_exist(s->tree.c, stream_find_consumer(s->tree.c, group_of_cursor(s), name, who));
}

int stream_next_pending(struct stream_cursor *s, struct stream_pending *p) {
  const int rc = stream_next_id(s, &p->id);
  return rc ? rc : stream_must_exist(s->tree.c, stream_find_pending(s->tree.c, group_of_cursor(s), p->id, p));
}

/* ---- changes --------------------------------------------------------------------------------------- */

/* The counts wrap around, so a negative change subtracts. */
static int count_in_group(struct collection *c, struct slice name, int consumers, int64_t pending) {
  struct stream_group g;
  const int rc = stream_must_exist(c, stream_find_group(c, name, &g));
  g.consumers += (uint64_t)consumers;
  g.pending += (uint64_t)pending;
  return rc ? rc : store_group(c, &g, false);
}

/* Adds the entry to the consumer's pending entries, or removes it. */
static int set_owned(struct collection *c, struct slice group, struct slice name, struct stream_id id, bool owned) {
  struct stream_consumer who;
  struct stream_key room;
  const struct slice key = owned_key(&room, group, name, id);
  int rc = stream_must_exist(c, stream_find_consumer(c, group, name, &who));
  who.pending = owned ? who.pending + 1 : who.pending - 1;
  if (rc == DW_OK) rc = store_consumer(c, group, &who, false);
  if (rc == DW_OK && owned) rc = records_make_room(c, key.n);
  return rc ? rc : owned ? tree_insert(c, key) : tree_remove(c, key);
}

/* `p` is the result of the latest lookup. */
static int disown(struct collection *c, struct slice group, const struct stream_pending *p) {
  uint8_t name[STREAM_NAME_BYTES];
  if (p->consumer.n) memcpy(name, p->consumer.data, p->consumer.n);
  return set_owned(c, group, (struct slice){name, p->consumer.n}, p->id, false);
}

int stream_put_group(struct collection *c, struct slice name, struct stream_id last_id, int64_t entries_read) {
  struct stream_group g;
  int rc = collection_check_size("consumer group name", name.n, STREAM_NAME_BYTES);
  if (rc || ((rc = stream_find_group(c, name, &g)) && rc != DW_NOT_FOUND)) return rc;
  g.last_id = last_id;
  g.entries_read = entries_read;
  c->state[STATE_GROUPS] += rc == DW_NOT_FOUND;
  return store_group(c, &g, rc == DW_NOT_FOUND);
}

static int put_consumer(struct collection *c, struct slice group, struct slice name, uint64_t seen_ms, bool is_active) {
  struct stream_consumer who;
  int rc = collection_check_size("consumer name", name.n, STREAM_NAME_BYTES);
  if (rc || ((rc = stream_find_consumer(c, group, name, &who)) && rc != DW_NOT_FOUND)) return rc;
  const bool is_new = rc == DW_NOT_FOUND;
  who.seen_ms = seen_ms;
  if (is_active || is_new) who.active_ms = is_active ? seen_ms : STREAM_NEVER;
  rc = store_consumer(c, group, &who, is_new);
  return rc || !is_new ? rc : count_in_group(c, group, 1, 0);
}

int stream_put_consumer(struct collection *c, struct slice group, struct slice name, uint64_t seen_ms) {
  return put_consumer(c, group, name, seen_ms, true);
}

int stream_put_idle_consumer(struct collection *c, struct slice group, struct slice name, uint64_t seen_ms) {
  return put_consumer(c, group, name, seen_ms, false);
}

int stream_put_pending(struct collection *c, struct slice group, const struct stream_pending *p) {
  struct stream_pending old;
  struct stream_key key;
  int rc = stream_find_pending(c, group, p->id, &old);
  if (rc && rc != DW_NOT_FOUND) return rc;
  const bool is_new = rc == DW_NOT_FOUND;
  if (is_new || !slice_equal(old.consumer, p->consumer)) {
    rc = is_new ? count_in_group(c, group, 0, 1) : disown(c, group, &old);
    if (rc == DW_OK) rc = set_owned(c, group, p->consumer, p->id, true);
  }
  const uint64_t numbers[] = {p->delivered_ms, p->deliveries};
  return rc ? rc : put_numbers(c, pending_key(&key, group, p->id), numbers, 2, p->consumer, is_new);
}

int stream_remove_pending(struct collection *c, struct slice group, struct stream_id id) {
  struct stream_pending p;
  struct stream_key key;
  int rc = stream_find_pending(c, group, id, &p);
  if (rc == DW_OK) rc = disown(c, group, &p);
  if (rc == DW_OK) rc = stream_remove_record(c, pending_key(&key, group, id));
  return rc ? rc : count_in_group(c, group, 0, -1);
}

int stream_remove_consumer(struct collection *c, struct slice group, struct slice name) {
  struct stream_cursor cursor = {0};
  struct stream_consumer who;
  struct stream_key key;
  struct stream_id id;
  int rc = stream_find_consumer(c, group, name, &who);
  if (rc) return rc;
  rc = stream_seek_pending(&cursor, c, group, &name, STREAM_MIN_ID, STREAM_MAX_ID, false);
  while (rc == DW_OK && (rc = stream_next_id(&cursor, &id)) == DW_OK) {
    rc = tree_remove(c, owned_key(&key, group, name, id));
    if (rc == DW_OK) rc = stream_remove_record(c, pending_key(&key, group, id));
  }
  stream_cursor_free(&cursor);
  if (rc == DW_NOT_FOUND) rc = stream_remove_record(c, consumer_key(&key, group, name));
  return rc ? rc : count_in_group(c, group, -1, -(int64_t)who.pending);
}

int stream_remove_group(struct collection *c, struct slice name) {
  struct stream_cursor cursor = {0};
  struct stream_consumer who;
  struct stream_group g;
  struct stream_key key;
  int rc = stream_find_group(c, name, &g);
  if (rc) return rc;
  rc = stream_seek_consumers(&cursor, c, name);
  while (rc == DW_OK && (rc = stream_next_consumer(&cursor, &who)) == DW_OK)
    rc = stream_remove_consumer(c, name, who.name);
  stream_cursor_free(&cursor);
  c->state[STATE_GROUPS]--;
  return rc == DW_NOT_FOUND ? stream_remove_record(c, group_key(&key, name)) : rc;
}

/* ---- how far a group has read ---------------------------------------------------------------------- */

/* True if stream_delete has removed an entry at or after the ID, so that counting from there would be wrong. */
static bool has_gap_from(const struct collection *c, struct stream_id id) {
  const struct stream_id deleted = stream_get_state(c).max_deleted_id;
  return c->count && stream_id_compare(deleted, STREAM_MIN_ID) && stream_id_compare(deleted, id) >= 0;
}

/* Finds how many entries were ever added up to the ID. That is known only at the two ends of the stream. */
static int position_of(struct collection *c, struct stream_id id, int64_t *position) {
  const struct stream_state s = stream_get_state(c);
  const int to_last = stream_id_compare(id, s.last_id);
  const bool before_deleted = stream_id_compare(id, STREAM_MIN_ID) && stream_id_compare(id, s.max_deleted_id) < 0;
  struct stream_id first;
  *position =
      !s.entries_added || to_last == 0 || (to_last < 0 && !c->count) ? (int64_t)s.entries_added : STREAM_UNKNOWN;
  if (*position != STREAM_UNKNOWN || to_last > 0 || before_deleted) return DW_OK;
  const int rc = stream_edge_id(c, false, &first), to_first = stream_id_compare(id, first);
  if (to_first <= 0 && stream_id_compare(s.max_deleted_id, first) < 0)
    *position = (int64_t)(s.entries_added - c->count + (to_first == 0));
  return rc;
}

static bool has_exact_count(const struct collection *c, const struct stream_group *g) {
  return g->entries_read != STREAM_UNKNOWN && !has_gap_from(c, g->last_id);
}

int stream_advance_group_again(struct collection *c, struct stream_group *g, struct stream_id id) {
  const bool counts = has_exact_count(c, g);
  g->last_id = id;
  if (!counts) return position_of(c, id, &g->entries_read);
  g->entries_read = (int64_t)((uint64_t)g->entries_read + 1);
  return DW_OK;
}

int stream_advance_group(struct collection *c, struct stream_group *g, struct stream_id id) {
  struct stream_id first;
  const int rc = stream_edge_id(c, false, &first);
  if (stream_id_compare(g->last_id, first) < 0) g->entries_read = STREAM_UNKNOWN; /* unread entries may be trimmed */
  return rc ? rc : stream_advance_group_again(c, g, id);
}

int stream_group_lag(struct collection *c, const struct stream_group *g, int64_t *lag, bool *known) {
  const uint64_t added = c->state[STATE_ADDED];
  int64_t read = g->entries_read;
  const int rc = added && has_exact_count(c, g) ? DW_OK : position_of(c, g->last_id, &read);
  *known = read != STREAM_UNKNOWN;
  *lag = (int64_t)(added - (uint64_t)read);
  return rc;
}
