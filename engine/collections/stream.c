/* The entries of a stream, and its cursors. See stream.h and stream_records.h. */
#include "engine/collections/stream.h"

#include "engine/collections/stream_records.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* After removing this many entries, trimming first considers copying the rest instead. */
#define TRIM_FIRST_ROUND 1024u
#define DELETE_BYTES 32u /* about what the removal of one entry adds to the log */

struct stream_state stream_get_state(const struct collection *c) {
  return (struct stream_state){.last_id = {c->state[STATE_LAST_MS], c->state[STATE_LAST_SEQ]},
                               .max_deleted_id = {c->state[STATE_DELETED_MS], c->state[STATE_DELETED_SEQ]},
                               .entries_added = c->state[STATE_ADDED]};
}

void stream_set_state(struct collection *c, struct stream_state s) {
  c->state[STATE_LAST_MS] = s.last_id.ms;
  c->state[STATE_LAST_SEQ] = s.last_id.seq;
  c->state[STATE_DELETED_MS] = s.max_deleted_id.ms;
  c->state[STATE_DELETED_SEQ] = s.max_deleted_id.seq;
  c->state[STATE_ADDED] = s.entries_added;
}

/* ---- records --------------------------------------------------------------------------------------- */

int stream_put_record(struct collection *c, struct slice key, const struct slice *parts, size_t count, bool is_new) {
  size_t bytes = 2 * key.n;
  for (size_t i = 0; i < count; i++) bytes += parts[i].n;
  int rc = records_make_room(c, bytes);
  if (rc == DW_OK) rc = records_put(c, key, parts, count);
  return rc || !is_new ? rc : tree_insert(c, key);
}

int stream_remove_record(struct collection *c, struct slice key) {
  const int rc = records_delete(c, key);
  return rc ? rc : tree_remove(c, key);
}

/* ---- cursors --------------------------------------------------------------------------------------- */

static int set_prefix(struct stream_cursor *s, struct slice prefix) {
  return buf_splice(&s->prefix, 0, s->prefix.len, &prefix, 1);
}

int stream_seek_prefix(struct stream_cursor *s, struct collection *c, struct slice prefix) {
  const int rc = set_prefix(s, prefix);
  return rc ? rc : tree_seek(&s->tree, c, prefix, false);
}

int stream_seek_ids(struct stream_cursor *s, struct collection *c, struct stream_key *prefix, struct stream_id min,
                    struct stream_id max, bool reverse) {
  const int rc = set_prefix(s, (struct slice){prefix->bytes, prefix->n});
  struct slice from = stream_key_add_id(prefix, reverse ? max : min);
  if (reverse) prefix->bytes[from.n++] = 0; /* just past `max` */
  s->end = reverse ? min : max;
  return rc ? rc : tree_seek(&s->tree, c, from, reverse);
}

int stream_next_key(struct stream_cursor *s, struct slice *key, struct slice *rest) {
  const size_t n = s->prefix.len;
  const int rc = tree_next(&s->tree, key);
  if (rc) return rc;
  if (key->n < n || memcmp(key->data, s->prefix.data, n) != 0) return DW_NOT_FOUND;
  *rest = (struct slice){key->data + n, key->n - n};
  return key->n <= RECORD_KEY_BYTES ? DW_OK : collection_damaged(s->tree.c);
}

int stream_next_id(struct stream_cursor *s, struct stream_id *id) {
  struct slice key, rest = {0};
  const int rc = stream_next_key(s, &key, &rest);
  if (rc) return rc;
  if (!stream_parse_id(rest, id)) return collection_damaged(s->tree.c);
  return stream_id_compare(*id, s->end) == (s->tree.reverse ? -1 : 1) ? DW_NOT_FOUND : DW_OK;
}

void stream_cursor_free(struct stream_cursor *s) {
  tree_cursor_free(&s->tree);
  buf_free(&s->prefix);
}

/* ---- entries --------------------------------------------------------------------------------------- */

int stream_append_string(struct buf *strings, struct slice string) {
  uint8_t length[VARINT64_BYTES];
  return buf_splice(strings, strings->len, 0, (const struct slice[]){{length, varint64_put(length, string.n)}, string},
                    2);
}

bool stream_take_string(struct slice *strings, struct slice *string) {
  return take_bytes(strings, string);
}

bool stream_parse_strings(struct slice value, struct stream_entry *entry) {
  struct slice string;
  entry->strings = value;
  for (entry->string_count = 0; value.n; entry->string_count++)
    if (!take_bytes(&value, &string)) return false;
  return true;
}

static size_t strings_size(struct slice strings) {
  struct slice string;
  size_t n = 0;
  while (take_bytes(&strings, &string)) n += string.n;
  return n;
}

static struct slice entry_key(struct stream_key *k, struct stream_id id) {
  stream_key_begin(k, STREAM_ENTRY);
  return stream_key_add_id(k, id);
}

int stream_add(struct collection *c, struct stream_id id, struct slice strings) {
  struct stream_state state = stream_get_state(c);
  struct stream_key key;
  if (stream_id_compare(id, state.last_id) <= 0)
    return dw_fail(DW_INVALID, "the ID of a new stream entry must be greater than the last one");
  int rc = collection_check_size("stream entry", strings.n, COLLECTION_VALUE_BYTES);
  if (rc == DW_OK) rc = stream_put_record(c, entry_key(&key, id), &strings, 1, true);
  state.last_id = id;
  state.entries_added++;
  stream_set_state(c, state);
  c->count++;
  c->bytes += strings_size(strings);
  return rc;
}

int stream_find(struct collection *c, struct stream_id id, struct stream_entry *entry) {
  struct stream_key key;
  struct slice value;
  const int rc = records_get(c, entry_key(&key, id), &value);
  entry->id = id;
  return rc ? rc : stream_parse_strings(value, entry) ? DW_OK : collection_damaged(c);
}

int stream_seek_entries(struct stream_cursor *s, struct collection *c, struct stream_id min, struct stream_id max,
                        bool reverse) {
  struct stream_key prefix;
  stream_key_begin(&prefix, STREAM_ENTRY);
  return stream_seek_ids(s, c, &prefix, min, max, reverse);
}

int stream_next_entry(struct stream_cursor *s, struct stream_entry *entry) {
  const int rc = stream_next_id(s, &entry->id);
  return rc ? rc : stream_must_exist(s->tree.c, stream_find(s->tree.c, entry->id, entry));
}

int stream_edge_id(struct collection *c, bool last, struct stream_id *id) {
  struct stream_cursor cursor = {0};
  *id = STREAM_MIN_ID;
  if (!c->count) return DW_OK;
  int rc = stream_seek_entries(&cursor, c, STREAM_MIN_ID, STREAM_MAX_ID, last);
  if (rc == DW_OK) rc = stream_must_exist(c, stream_next_id(&cursor, id));
  stream_cursor_free(&cursor);
  return rc;
}

/* The caller removes the entry's key from the tree. */
static int delete_entry(struct collection *c, struct stream_id id) {
  struct stream_entry entry;
  struct stream_key key;
  const int rc = stream_find(c, id, &entry);
  if (rc) return rc;
  c->count--;
  c->bytes -= strings_size(entry.strings);
  return records_delete(c, entry_key(&key, id));
}

int stream_delete(struct collection *c, struct stream_id id) {
  struct stream_state state = stream_get_state(c);
  struct stream_key key;
  int rc = delete_entry(c, id);
  if (rc == DW_OK) rc = tree_remove(c, entry_key(&key, id));
  if (rc == DW_OK && stream_id_compare(id, state.max_deleted_id) > 0) state.max_deleted_id = id;
  stream_set_state(c, state);
  return rc;
}

/* ---- trimming -------------------------------------------------------------------------------------- */

struct trim {
  uint64_t max_length;
  struct stream_id min_id;
};

/* Visits the keys that trimming keeps, from the last to the first. */
struct kept_keys {
  struct tree_cursor cursor;
  struct trim trim;
  uint64_t entries;
};

static int next_kept_key(struct kept_keys *k, struct slice *key) {
  struct stream_id id;
  int rc = tree_next(&k->cursor, key);
  if (rc || key->data[0] != STREAM_ENTRY) return rc;
  if (!stream_parse_id((struct slice){key->data + 1, key->n - 1}, &id)) return collection_damaged(k->cursor.c);
  if (k->entries < k->trim.max_length && stream_id_compare(id, k->trim.min_id) >= 0) {
    k->entries++;
    return DW_OK;
  }
  rc = tree_seek(&k->cursor, k->cursor.c, (struct slice){&(uint8_t){STREAM_ENTRY}, 1}, true);
  return rc ? rc : tree_next(&k->cursor, key);
}

/* Goes through at most `most` kept keys, and copies their records to `to` unless that is NULL. Sets *entries to the
 * number of kept entries. Returns DW_NOT_FOUND if there were no more keys, or DW_OK if there may be more. */
static int visit_kept(struct collection *c, struct trim trim, uint64_t most, struct collection *to, uint64_t *entries) {
  struct kept_keys kept = {.trim = trim};
  struct slice key, value;
  int rc = tree_seek(&kept.cursor, c, (struct slice){0}, true);
  for (; rc == DW_OK && most && (rc = next_kept_key(&kept, &key)) == DW_OK; most--) {
    if (!to) continue;
    if (key.data[0] == STREAM_OWNED) {
      if ((rc = records_make_room(to, key.n)) == DW_OK) rc = tree_insert(to, key);
    } else if ((rc = stream_must_exist(c, records_get(c, key, &value))) == DW_OK) {
      rc = stream_put_record(to, key, &value, 1, true);
      to->count = kept.entries;
      if (key.data[0] == STREAM_ENTRY) to->bytes += strings_size(value);
    }
  }
  *entries = kept.entries;
  tree_cursor_free(&kept.cursor);
  return rc;
}

/* Moves what trimming keeps to a new set of records. The old ones are then deleted in the background. */
static int rebuild(struct collection *c, struct trim trim, uint64_t kept) {
  records_end_read_ahead(c);
  struct collection old = *c;
  uint64_t entries;
  c->inline_records = c->value = (struct buf){0};
  c->changes = (struct record_changes){0};
  c->staged_keys = NULL;
  collection_clear(c);
  c->may_stage = c->is_copy = collection_stages_kept(&old, kept);
  memcpy(c->state, old.state, sizeof c->state);
  const int rc = visit_kept(&old, trim, UINT64_MAX, c, &entries);
  collection_close(&old);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Returns DW_NOT_FOUND if it has finished before removing `most` entries. */
static int remove_oldest(struct collection *c, struct trim trim, uint64_t most) {
  struct stream_cursor cursor = {0};
  struct stream_id id = {0}, first = {0};
  struct stream_key key;
  const uint64_t before = c->count;
  if (c->count <= trim.max_length && !stream_id_compare(trim.min_id, STREAM_MIN_ID)) return DW_NOT_FOUND;
  int rc = stream_seek_entries(&cursor, c, STREAM_MIN_ID, STREAM_MAX_ID, false);
  for (; rc == DW_OK && most && (rc = stream_next_id(&cursor, &id)) == DW_OK; most--) {
    const bool keep = c->count <= trim.max_length && stream_id_compare(id, trim.min_id) >= 0;
    if (c->count == before) first = id;
    rc = keep ? DW_NOT_FOUND : stream_must_exist(c, delete_entry(c, id));
  }
  stream_cursor_free(&cursor);
  const int failed = rc && rc != DW_NOT_FOUND ? rc : tree_remove_run(c, entry_key(&key, first), before - c->count);
  return failed ? failed : rc;
}

/* The number of entries below min_id is not known in advance. So the rounds double in size, and after each one a walk
 * of the same length checks whether little is left to keep. */
int stream_trim(struct collection *c, uint64_t max_length, struct stream_id min_id, uint64_t limit, uint64_t *removed) {
  const struct trim trim = {max_length, min_id};
  const uint64_t count = c->count;
  const uint64_t excess = count > max_length ? least(count - max_length, limit) : 0;
  int rc = collection_expect_changes(c, least(excess, count - excess), 0);
  *removed = 0;
  for (uint64_t round = TRIM_FIRST_ROUND; rc == DW_OK && *removed < limit; round *= 2) {
    uint64_t kept;
    rc = remove_oldest(c, trim, round < limit - *removed ? round : limit - *removed);
    if (rc == DW_OK && (rc = visit_kept(c, trim, round, NULL, &kept)) == DW_NOT_FOUND) {
      /* Copying logs the values again, so their size counts too. */
      const bool copies =
          count - kept <= limit && 2 * kept < c->count && kept * (c->bytes / c->count) < round * DELETE_BYTES;
      rc = copies ? rebuild(c, trim, kept) : DW_OK;
    }
    *removed = count - c->count;
  }
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}
