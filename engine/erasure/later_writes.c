/* See later_writes.h. */
#include "engine/erasure/later_writes.h"

#include <stdlib.h>

#include "engine/collections/changes.h"
#include "engine/collections/list.h"
#include "engine/collections/zset.h"
#include "engine/commit/batch_v2.h"
#include "wal/base/status.h"
#include "wal/wal.h"

#define NOTES_MAX (2u << 20)      /* without duplicates; with them, twice as many take 96 MiB */
#define REBUILT_BYTES (32u << 20) /* must fit into one commit */
#define ELEMENT_BYTES 64u         /* roughly what the log needs for an element, besides its data */
#define WHOLE_KEY 0u
#define LOCKED 2u

/* ---- the notes ------------------------------------------------------------------------------------- */

struct note {
  struct hash128 key;
  uint64_t element; /* WHOLE_KEY, LOCKED, or an odd hash */
};

static struct hash128 key_hash(uint8_t ns, struct slice key) {
  return hash128_pair(&ns, 1, key.data, key.n);
}

static uint64_t name_hash(struct slice name) {
  return hash64(name.data, name.n) | 1;
}

static uint64_t position_hash(int64_t position) {
  return hash64(&position, sizeof position) | 1;
}

static uint64_t id_hash(struct stream_id id) {
  return hash64(&id, sizeof id) | 1;
}

static int by_key(const void *a, const void *b) {
  return memcmp(a, b, sizeof(struct hash128));
}

static int by_note(const void *a, const void *b) {
  return memcmp(a, b, sizeof(struct note));
}

static size_t note_count(const struct later_writes *w) {
  return w->notes.len / sizeof(struct note);
}

/* Also removes duplicates. */
static void sort_notes(struct later_writes *w) {
  struct note *all = (struct note *)(void *)w->notes.data;
  size_t n = 1;
  if (w->sorted || !note_count(w)) return;
  qsort(all, note_count(w), sizeof *all, by_note);
  for (size_t i = 1; i < note_count(w); i++)
    if (by_note(&all[n - 1], &all[i])) all[n++] = all[i];
  w->notes.len = n * sizeof *all;
  w->sorted = true;
}

static int add_note(struct later_writes *w, struct hash128 key, uint64_t element) {
  if (note_count(w) == (size_t)2 * NOTES_MAX) {
    sort_notes(w);
    if (note_count(w) > NOTES_MAX) return dw_fail(DW_UNSUPPORTED, "too many of the erased keys were written again");
  }
  w->sorted = false;
  return buf_append(&w->notes, &(struct note){key, element}, sizeof(struct note));
}

static bool has_note(struct later_writes *w, struct note note, int (*compare)(const void *, const void *)) {
  sort_notes(w);
  return note_count(w) && bsearch(&note, w->notes.data, note_count(w), sizeof note, compare);
}

void later_writes_set_unknown(struct later_writes *w) {
  buf_free(&w->notes);
  w->are_unknown = true;
}

int later_writes_add_key(struct later_writes *w, uint8_t ns, struct slice key) {
  const int rc = add_note(w, key_hash(ns, key), WHOLE_KEY);
  return rc ? rc : add_note(w, key_hash(ns, key), LOCKED);
}

bool later_writes_is_locked(struct later_writes *w, uint8_t ns, struct slice key) {
  return has_note(w, (struct note){key_hash(ns, key), LOCKED}, by_note);
}

enum later_part later_writes_find(struct later_writes *w, uint8_t ns, struct slice key) {
  if (w->are_unknown) return LATER_WHOLE_KEY;
  if (!note_count(w)) return LATER_NOTHING;
  const struct note whole = {key_hash(ns, key), WHOLE_KEY};
  return has_note(w, whole, by_note) ? LATER_WHOLE_KEY : has_note(w, whole, by_key) ? LATER_ELEMENTS : LATER_NOTHING;
}

bool later_writes_has_element(struct later_writes *w, uint8_t ns, struct slice key, struct slice name) {
  return has_note(w, (struct note){key_hash(ns, key), name_hash(name)}, by_note);
}

void later_writes_free(struct later_writes *w) {
  buf_free(&w->notes);
  buf_free(&w->scratch);
}

/* ---- reading the log ------------------------------------------------------------------------------- */

/* A command that moves list elements makes the older ones look new, so the whole list stays. */
static int add_list_element(struct later_writes *w, struct hash128 key, const struct collection *m, int64_t position) {
  const uint64_t index = (uint64_t)position - (uint64_t)list_first_position(m);
  const bool is_new = m->operation == DID_LPUSH   ? index + m->previous_count < m->count
                      : m->operation == DID_RPUSH ? index >= m->previous_count
                                                  : true;
  const bool moves = m->operation == DID_LINSERT || m->operation == DID_LREM || m->operation == DID_LTRIM;
  return is_new ? add_note(w, key, moves ? WHOLE_KEY : position_hash(position)) : DW_OK;
}

static int add_change(struct later_writes *w, const struct change *c) {
  const struct hash128 key = key_hash(c->ns, c->key);
  const struct collection *m = &c->metadata;
  struct changed_element e;
  struct stream_record record;
  enum element_state state;
  int rc = DW_OK;
  if (c->kind != CHANGE_COLLECTION || c->replaces || m->moved || (!m->previous_count && m->type != VALUE_STREAM))
    return add_note(w, key, WHOLE_KEY);
  if (m->operation == DID_HEXPIRE || m->operation == DID_HPERSIST) return DW_OK; /* it logs the older values again */
  for (struct element_cursor at = {0}; rc == DW_OK && change_next_element(c, &at, &e);) {
    if (e.state != ELEMENT_PUT) continue;
    rc = m->type == VALUE_LIST ? add_list_element(w, key, m, e.position)
                               : add_note(w, key, m->type == VALUE_STREAM ? id_hash(e.entry.id) : name_hash(e.field));
  }
  if (m->operation != DID_XGROUP_CREATE) return rc;
  for (struct element_cursor at = {0}; rc == DW_OK && change_next_group_record(c, &at, &record, &state);)
    if (record.kind == STREAM_GROUP && state == ELEMENT_PUT) rc = add_note(w, key, name_hash(record.group.name));
  return rc;
}

static int add_commit(struct later_writes *w, const struct wal_commit *commit, uint64_t written_ms) {
  struct change_reader reader = changes_begin(w->tag, commit->body, commit->body_bytes);
  struct change c;
  int rc;
  while ((rc = changes_next(&reader, &c)) == DW_OK) {
    struct erasure *last;
    if (c.kind != CHANGE_STRING && c.kind != CHANGE_SPLIT_STRING && c.kind != CHANGE_COLLECTION) continue;
    rc = erasure_set_match(w->erasures, c.key.data, c.key.n, &last);
    if (rc == DW_OK && last && written_ms > last->requested_ms) rc = add_change(w, &c);
    if (rc) return rc;
  }
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int later_writes_add_block(struct later_writes *w, const struct wal_block *b, dw_lsn last) {
  struct wal_commit commit;
  const uint8_t *raw = NULL;
  size_t n = 0, at = 0;
  int rc = b->h.kind == BLOCK_COMMITS ? wal_block_raw(b, &w->scratch, &raw, &n) : DW_OK;
  for (dw_lsn lsn = b->h.first_lsn; rc == DW_OK && at < n && lsn <= last; lsn++) {
    const uint64_t written_ms = !w->start ? b->h.wall_ns / 1000000u : lsn > w->start->start.lsn ? UINT64_MAX : 0;
    if ((rc = payload_next_commit(raw, n, &at, &commit)) == DW_OK) rc = add_commit(w, &commit, written_ms);
  }
  return rc;
}

/* ---- removing the older elements ------------------------------------------------------------------- */

struct pruning {
  struct later_writes *writes;
  struct hash128 key;
  struct collection old;
};

static bool is_later(const struct pruning *p, uint64_t element) {
  return has_note(p->writes, (struct note){p->key, element}, by_note);
}

static int copy_if_later(struct pruning *p, uint64_t index, struct collection *to) {
  struct map_entry entry;
  struct slice element;
  int rc;
  if (to->type == VALUE_LIST) {
    if (!is_later(p, position_hash((int64_t)((uint64_t)list_first_position(&p->old) + index)))) return DW_OK;
    rc = list_get(&p->old, index, &element);
    return rc ? rc : list_push(to, LIST_RIGHT, element);
  }
  if ((rc = map_at(&p->old, index, &entry)) || !is_later(p, name_hash(entry.field))) return rc;
  return to->type == VALUE_ZSET ? zset_put(to, entry.field, zset_score_of(entry.value))
                                : map_put_until(to, entry.field, entry.value, entry.deadline_ms, NULL);
}

/* A new collection replaces the old one, because the inner pages of a tree can still name removed members. If the later
 * elements are too many for that, the key stays as it is. */
static int rebuild(struct pruning *p, const struct keyspace *k, uint8_t ns, struct slice key, bool *kept) {
  struct collection to;
  bool fits = true;
  int rc = DW_OK;
  collection_init(&to, k, ns, key, p->old.type);
  to.deadline_ms = p->old.deadline_ms;
  for (uint64_t i = 0; rc == DW_OK && fits && i < p->old.count; i++) {
    rc = copy_if_later(p, i, &to);
    fits = 3 * (to.bytes + to.count * ELEMENT_BYTES) <= REBUILT_BYTES; /* a member is in up to three records */
  }
  *kept = to.count != 0;
  if (rc == DW_OK && *kept && fits) rc = collection_save(&to, DID_RESTORE);
  collection_close(&to);
  return rc;
}

static int remove_older_groups(struct pruning *p) {
  struct stream_cursor cursor = {0};
  struct stream_group group;
  int rc = stream_seek_groups(&cursor, &p->old);
  while (rc == DW_OK && (rc = stream_next_group(&cursor, &group)) == DW_OK)
    if (!is_later(p, name_hash(group.name))) rc = stream_remove_group(&p->old, group.name);
  stream_cursor_free(&cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* IDs only rise, so the older entries come first. */
static int trim_stream(struct pruning *p, bool *kept) {
  struct stream_cursor cursor = {0};
  struct stream_id id;
  uint64_t older = 0, removed = 0;
  int rc = stream_seek_entries(&cursor, &p->old, STREAM_MIN_ID, STREAM_MAX_ID, false);
  while (rc == DW_OK && (rc = stream_next_id(&cursor, &id)) == DW_OK && !is_later(p, id_hash(id))) older++;
  stream_cursor_free(&cursor);
  if (rc == DW_OK || rc == DW_NOT_FOUND) rc = remove_older_groups(p);
  if (rc == DW_OK) rc = stream_trim(&p->old, p->old.count - older, STREAM_MIN_ID, UINT64_MAX, &removed);
  *kept = p->old.count || stream_group_count(&p->old);
  return rc || !*kept ? rc : collection_save(&p->old, DID_XTRIM);
}

int later_writes_remove_older(struct later_writes *w, const struct keyspace *k, uint8_t ns, struct slice key,
                              bool *kept) {
  struct pruning p = {.writes = w, .key = key_hash(ns, key)};
  *kept = false;
  int rc = collection_open(&p.old, k, ns, key, VALUE_BYTES);
  if (rc == DW_OK && p.old.exists)
    rc = p.old.type == VALUE_STREAM ? trim_stream(&p, kept) : rebuild(&p, k, ns, key, kept);
  collection_close(&p.old);
  return rc || *kept ? rc : batch_delete_in(k->out, ns, key.data, key.n);
}
