/* See lost_collections.h. `elements` maps a field, a list position, an offset or an entry's ID to a fate byte and the
 * value. The value of a hash field is followed by its expiry time. */
#include "replication/cli/wal/lost_collections.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/collections/list.h"
#include "engine/collections/zset.h"
#include "engine/store/memory/treap.h"
#include "engine/txn/counter.h"
#include "replication/cli/load/load_command.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define COMMAND_ARGS 512u
#define COMMAND_BYTES (1u << 20)
#define POSITION_BYTES 8u
#define ID_BYTES 16u
#define CLOCK_ID_MS 60000u /* the primary generated an entry's ID if it is this close to the time of the commit */

enum fate {
  FATE_KNOWN, /* a field that the file shows but has not set */
  FATE_PUT,   /* also an element that was pushed to the right */
  FATE_DELETED,
  FATE_INCREMENTED, /* a field that increments created, so its value is their sum */
  FATE_SUM_ENDED,   /* the same, but its later values include a write that the replay leaves out */
  FATE_PUT_ENDED,   /* likewise for FATE_PUT */
  FATE_NEW_TTL,     /* like FATE_KNOWN, but the file has changed its TTL */
  FATE_PUSHED_LEFT,
  FATE_NEW_ID /* an entry whose ID was generated */
};

static struct slice name_of(const struct treap_node *n) {
  return (struct slice){n->entry->data, n->entry->klen};
}
static enum fate fate_of(const struct treap_node *n) {
  return (enum fate)n->entry->data[n->entry->klen];
}
static struct slice value_of(const struct treap_node *n) {
  return (struct slice){n->entry->data + n->entry->klen + 1, n->entry->vlen - 1};
}

static int track(struct treap_node **elements, struct slice name, enum fate fate, struct slice value) {
  struct buf bytes = {0};
  int rc = buf_splice(&bytes, 0, 0, (const struct slice[]){{&(uint8_t){(uint8_t)fate}, 1}, value}, 2);
  if (rc == DW_OK) rc = treap_put(elements, name.data, (uint32_t)name.n, bytes.data, (uint32_t)bytes.len);
  buf_free(&bytes);
  return rc;
}

static int untrack(struct treap_node **elements, struct slice name) {
  return treap_delete(elements, name.data, (uint32_t)name.n);
}

static void skip(struct lost_collection *l, const struct change *c) {
  l->skipped++;
  l->skipped_operations |= 1ull << (c->metadata.operation < 64 ? c->metadata.operation : 0);
}

/* ---- hashes, sets, sorted sets and streams --------------------------------------------------------- */

static struct slice element_name(const struct change *c, const struct changed_element *e, uint8_t room[ID_BYTES]) {
  if (c->head.type != VALUE_STREAM) return e->field;
  put_big_endian(room, e->entry.id.ms, 8);
  put_big_endian(room + 8, e->entry.id.seq, 8);
  return (struct slice){room, ID_BYTES};
}

/* Adds 1 to *found if the removal can be repeated, or cancels an addition. */
static int remove_element(struct lost_collection *l, struct slice name, uint64_t *found) {
  if (l->type != VALUE_STREAM) return ++*found, track(&l->elements, name, FATE_DELETED, (struct slice){0});
  *found += treap_find(l->elements, name.data, name.n) != NULL;
  return untrack(&l->elements, name);
}

/* Removes the tracked elements that a `whole` change does not list. */
static int remove_absent(struct lost_collection *l, const struct change *c, uint64_t *found) {
  struct treap_node *absent = treap_ref(l->elements);
  struct changed_element e;
  uint8_t room[ID_BYTES];
  int rc = DW_OK;
  for (struct element_cursor at = {0}; rc == DW_OK && change_next_element(c, &at, &e);)
    rc = untrack(&absent, element_name(c, &e, room));
  for (const struct treap_node *n = treap_first(absent); rc == DW_OK && n; n = treap_after(absent, n))
    if (fate_of(n) != FATE_DELETED) rc = remove_element(l, name_of(n), found);
  treap_unref(absent);
  return rc;
}

/* The log has the result of an increment, but not its amount. So an increment can be repeated only if the file also
 * creates or sets the field. */
static int put_field(struct lost_collection *l, const struct change *c, const struct changed_element *e) {
  const struct collection *m = &c->metadata;
  const struct treap_node *old = treap_find(l->elements, e->field.data, e->field.n);
  enum fate fate = FATE_PUT;
  if (e->state == ELEMENT_UNCHANGED && !c->replaces) {
    if (old && fate_of(old) != FATE_DELETED) return DW_OK;
    fate = FATE_KNOWN;
  } else if (m->operation == DID_HEXPIRE || m->operation == DID_HPERSIST) {
    fate = old && fate_of(old) != FATE_KNOWN && fate_of(old) != FATE_DELETED ? fate_of(old) : FATE_NEW_TTL;
    if (fate == FATE_SUM_ENDED || fate == FATE_PUT_ENDED) return skip(l, c), DW_OK;
  } else if (m->operation == DID_HINCRBY || m->operation == DID_HINCRBYFLOAT || m->operation == DID_ZINCR) {
    fate = old ? fate_of(old) : m->count > m->previous_count ? FATE_INCREMENTED : FATE_KNOWN;
    if (fate == FATE_DELETED) fate = FATE_PUT;
    const bool has_ended = fate == FATE_SUM_ENDED || fate == FATE_PUT_ENDED;
    if (fate == FATE_KNOWN || fate == FATE_NEW_TTL || has_ended) skip(l, c);
    if (has_ended) return DW_OK;
  }
  struct buf value = {0};
  uint8_t deadline[8];
  put_u64(deadline, e->deadline_ms);
  int rc = buf_splice(&value, 0, 0, (const struct slice[]){e->value, {deadline, sizeof deadline}},
                      l->type == VALUE_HASH ? 2 : 1);
  if (rc == DW_OK) rc = track(&l->elements, e->field, fate, buf_slice(&value));
  buf_free(&value);
  return rc;
}

static int add_named(struct lost_collection *l, const struct change *c, uint64_t wall_ms) {
  const struct collection *m = &c->metadata;
  struct changed_element e;
  uint64_t before = m->previous_count, found = 0;
  uint8_t room[ID_BYTES];
  int rc = DW_OK;
  for (struct element_cursor at = {0}; rc == DW_OK && change_next_element(c, &at, &e);) {
    const struct slice name = element_name(c, &e, room);
    if (e.state == ELEMENT_DELETED) {
      rc = remove_element(l, name, &found);
    } else if (l->type != VALUE_STREAM) {
      rc = put_field(l, c, &e);
    } else if (e.state == ELEMENT_PUT || c->replaces) {
      const bool generated = !c->replaces && e.entry.id.ms - wall_ms + CLOCK_ID_MS <= 2 * (uint64_t)CLOCK_ID_MS;
      rc = track(&l->elements, name, generated ? FATE_NEW_ID : FATE_PUT, e.entry.strings);
      before++;
    }
  }
  const uint64_t removed = !c->replaces && before > m->count ? before - m->count : 0;
  if (rc == DW_OK && c->whole && removed > found) rc = remove_absent(l, c, &found);
  const bool groups = l->type == VALUE_STREAM && (c->replaces ? stream_group_count(m) > 0 : m->operation >= DID_XSETID);
  if (removed > found || groups) skip(l, c);
  return rc;
}

static int leave_out_field(struct lost_collection *l, const struct change *c, struct slice field, bool is_done) {
  const struct treap_node *old = treap_find(l->elements, field.data, field.n);
  if (old && fate_of(old) == FATE_INCREMENTED) return track(&l->elements, field, FATE_SUM_ENDED, value_of(old));
  if (!old || fate_of(old) == FATE_KNOWN || fate_of(old) == FATE_SUM_ENDED) return DW_OK;
  if (!is_done && fate_of(old) != FATE_DELETED && fate_of(old) != FATE_NEW_TTL)
    return track(&l->elements, field, FATE_PUT_ENDED, value_of(old));
  skip(l, c);
  return untrack(&l->elements, field);
}

int lost_collection_leave_out(struct lost_collection *l, const struct change *c, bool is_done) {
  const struct collection *m = &c->metadata;
  struct changed_element e;
  int rc = DW_OK;
  if (is_done && (m->operation == DID_EXPIRE || m->operation == DID_PERSIST)) l->sets_expiry = false;
  if (l->type != m->type || (l->type != VALUE_HASH && l->type != VALUE_SET && l->type != VALUE_ZSET)) return DW_OK;
  /* The retry of a pop has taken another element. */
  is_done &= m->operation != DID_SPOP && m->operation != DID_ZPOPMIN && m->operation != DID_ZPOPMAX;
  struct treap_node *absent = c->whole && m->count < m->previous_count ? treap_ref(l->elements) : NULL;
  for (struct element_cursor at = {0}; rc == DW_OK && change_next_element(c, &at, &e);)
    if ((rc = untrack(&absent, e.field)) == DW_OK && e.state != ELEMENT_UNCHANGED)
      rc = leave_out_field(l, c, e.field, is_done);
  for (const struct treap_node *n = treap_first(absent); rc == DW_OK && n; n = treap_after(absent, n))
    if (fate_of(n) != FATE_DELETED) rc = leave_out_field(l, c, name_of(n), is_done);
  treap_unref(absent);
  return rc;
}

/* ---- lists ----------------------------------------------------------------------------------------- */

static struct slice position_name(int64_t position, uint8_t room[POSITION_BYTES]) {
  put_big_endian(room, (uint64_t)position ^ 1ull << 63, POSITION_BYTES);
  return (struct slice){room, POSITION_BYTES};
}

static int add_pushed(struct lost_collection *l, const struct change *c) {
  const enum fate fate = c->metadata.operation == DID_LPUSH ? FATE_PUSHED_LEFT : FATE_PUT;
  struct changed_element e;
  uint8_t room[POSITION_BYTES];
  int rc = DW_OK;
  for (struct element_cursor at = {0}; rc == DW_OK && change_next_element(c, &at, &e);)
    if (e.state == ELEMENT_PUT || (c->replaces && e.state == ELEMENT_UNCHANGED))
      rc = track(&l->elements, position_name(e.position, room), fate, e.value);
  return rc;
}

static int remove_popped(struct lost_collection *l, const struct collection *m) {
  int rc = DW_OK;
  while (rc == DW_OK && l->elements) {
    uint8_t name[POSITION_BYTES];
    memcpy(name, (m->operation == DID_LPOP ? treap_first : treap_last)(l->elements)->entry->data, sizeof name);
    if ((get_big_endian(name, sizeof name) ^ 1ull << 63) - (uint64_t)list_first_position(m) < m->count) break;
    rc = untrack(&l->elements, (struct slice){name, sizeof name});
  }
  return rc;
}

/* Adds a tracked element to *displaced, under the hash of its value followed by its position. */
static int displace(struct lost_collection *l, const struct treap_node *n, struct treap_node **displaced) {
  const struct hash128 hash = hash128(value_of(n).data, value_of(n).n);
  uint8_t name[sizeof hash + POSITION_BYTES];
  memcpy(name, &hash, sizeof hash);
  memcpy(name + sizeof hash, n->entry->data, POSITION_BYTES);
  const int rc = track(displaced, (struct slice){name, sizeof name}, fate_of(n), (struct slice){0});
  return rc ? rc : untrack(&l->elements, (struct slice){name + sizeof hash, POSITION_BYTES});
}

/* The command may have moved elements. Finds the tracked ones again by their values. */
static int follow_moved(struct lost_collection *l, const struct change *c) {
  struct treap_node *displaced = NULL;
  const struct treap_node *n;
  struct changed_element e;
  uint8_t room[POSITION_BYTES], name[sizeof(struct hash128) + POSITION_BYTES];
  int rc = DW_OK;
  while (rc == DW_OK && c->whole && l->elements) rc = displace(l, l->elements, &displaced);
  for (struct element_cursor at = {0}; rc == DW_OK && change_next_element(c, &at, &e);)
    if ((n = treap_find(l->elements, position_name(e.position, room).data, sizeof room)))
      rc = displace(l, n, &displaced);
  for (struct element_cursor at = {0}; rc == DW_OK && change_next_element(c, &at, &e);) {
    const struct hash128 hash = hash128(e.value.data, e.value.n);
    n = e.state == ELEMENT_DELETED ? NULL : treap_at_or_after(displaced, &hash, sizeof hash);
    if (!n || memcmp(n->entry->data, &hash, sizeof hash) != 0) continue;
    memcpy(name, n->entry->data, sizeof name);
    rc = track(&l->elements, position_name(e.position, room), fate_of(n), e.value);
    if (rc == DW_OK) rc = untrack(&displaced, (struct slice){name, sizeof name});
  }
  treap_unref(displaced);
  return rc;
}

static int add_list(struct lost_collection *l, const struct change *c) {
  const struct collection *m = &c->metadata;
  const bool pushes = m->operation == DID_LPUSH || m->operation == DID_RPUSH;
  const bool pops = m->operation == DID_LPOP || m->operation == DID_RPOP;
  const uint64_t tracked = treap_count(l->elements);
  if (c->replaces || (pushes && m->count > m->previous_count)) return add_pushed(l, c);
  const int rc = pops ? remove_popped(l, m) : follow_moved(l, c);
  if (m->count >= m->previous_count || m->previous_count - m->count > tracked - treap_count(l->elements)) skip(l, c);
  return rc;
}

/* ---- keys ------------------------------------------------------------------------------------------ */

static struct lost_collection *collection_at(const struct treap_node *n) {
  void *l = NULL;
  if (n) memcpy(&l, n->entry->data + n->entry->klen, sizeof l);
  return l;
}

struct lost_collection *lost_collections_find(const struct lost_collections *all, struct slice key) {
  return collection_at(treap_find(all->by_key, key.data, key.n));
}

static void free_collection(struct lost_collection *l) {
  if (l) treap_unref(l->elements);
  free(l);
}

int lost_collections_forget(struct lost_collections *all, struct slice key) {
  struct lost_collection *l = lost_collections_find(all, key);
  const int rc = l ? untrack(&all->by_key, key) : DW_OK;
  if (rc == DW_OK) free_collection(l);
  return rc;
}

void lost_collections_free(struct lost_collections *all) {
  for (const struct treap_node *n = treap_first(all->by_key); n; n = treap_after(all->by_key, n))
    free_collection(collection_at(n));
  treap_unref(all->by_key);
  all->by_key = NULL;
}

static int find_or_create(struct lost_collections *all, struct slice key, struct lost_collection **out) {
  if ((*out = lost_collections_find(all, key))) return DW_OK;
  void *l = calloc(1, sizeof **out);
  const int rc = l ? treap_put(&all->by_key, key.data, (uint32_t)key.n, &l, sizeof l) : dw_fail_nomem(sizeof **out);
  if (rc) free(l);
  *out = rc ? NULL : l;
  return rc;
}

/* A commit that renames a large collection shows no elements. Takes them from the old key if the file has them all. */
static bool take_renamed(const struct lost_collections *all, struct lost_collection *l, const struct change *c) {
  const struct lost_collection *old =
      c->old_ns ? lost_collections_find(all, (struct slice){c->old_key.data - 1, c->old_key.n + 1}) : NULL;
  uint64_t written, removed;
  if (!old) return false;
  lost_collection_count(&(struct lost_collection){.replaces = true, .elements = old->elements}, &written, &removed);
  if (written != c->metadata.count) return false;
  l->elements = treap_ref(old->elements);
  l->skipped = old->skipped;
  l->skipped_operations = old->skipped_operations;
  return true;
}

static bool counts_twice(const struct collection *m) {
  return m->type == VALUE_LIST || m->type == VALUE_STREAM || m->operation == DID_HINCRBY ||
         m->operation == DID_HINCRBYFLOAT || m->operation == DID_ZINCR;
}

int lost_collections_add(struct lost_collections *all, const struct change *c, uint64_t wall_ms, bool linked,
                         bool *renamed) {
  const struct collection *m = &c->metadata;
  struct lost_collection *l;
  const int rc = find_or_create(all, (struct slice){c->op.key, c->op.klen}, &l);
  *renamed = false;
  if (!l) return rc;
  if (c->replaces || l->type != m->type || (l->count && !m->previous_count)) { /* the last: it expired in between */
    treap_unref(l->elements);
    *l = (struct lost_collection){.type = m->type, .replaces = l->replaces};
  }
  l->count = m->count;
  l->deadline_ms = m->deadline_ms;
  if (m->operation == DID_EXPIRE || m->operation == DID_PERSIST) {
    l->sets_expiry = true;
    return DW_OK;
  }
  if (c->replaces ? !c->whole && !take_renamed(all, l, c) : linked && counts_twice(m)) {
    l->may_return |= linked;
    skip(l, c);
    return DW_OK;
  }
  l->replaces |= c->replaces;
  *renamed = c->old_ns != 0;
  if (l->type == VALUE_SPLIT) return add_pushed(l, c);
  return l->type == VALUE_LIST ? add_list(l, c) : add_named(l, c, wall_ms);
}

/* ---- commands -------------------------------------------------------------------------------------- */

static enum fate written_fate(const struct lost_collection *l, const struct treap_node *n) {
  if (fate_of(n) == FATE_PUT_ENDED) return FATE_PUT;
  if (fate_of(n) == FATE_SUM_ENDED) return FATE_INCREMENTED;
  return l->replaces && (fate_of(n) == FATE_KNOWN || fate_of(n) == FATE_NEW_TTL) ? FATE_PUT : fate_of(n);
}

void lost_collection_count(const struct lost_collection *l, uint64_t *written, uint64_t *removed) {
  *written = *removed = 0;
  for (const struct treap_node *n = treap_first(l->elements); n; n = treap_after(l->elements, n)) {
    *removed += fate_of(n) == FATE_DELETED;
    *written += fate_of(n) != FATE_DELETED && written_fate(l, n) != FATE_KNOWN;
  }
}

struct writer {
  struct load_command out; /* keeps the first error, after which nothing is sent */
  const char *name;        /* of the command that is being built */
  struct lost_command command;
  bool replaces, spares;
  struct slice key;
  lost_command_fn send;
  void *arg;
};

static int send_command(void *arg, const uint8_t *bytes, size_t n) {
  struct writer *w = arg;
  w->command.bytes = (struct slice){bytes, n};
  return w->send(w->arg, &w->command);
}

static void finish(struct writer *w) {
  if (w->out.argc) w->out.rc = load_command_send(&w->out);
  w->command = (struct lost_command){0};
  w->name = NULL;
}

/* Finishes a command that adds or increments an element. A replaced collection can be written again as a whole. */
static void finish_element(struct writer *w, struct slice name, bool may_fail) {
  w->command.may_fail = may_fail;
  if (!w->replaces) w->command.element = name;
  finish(w);
}

/* Continues the current command if it is the same and has room. */
static void begin(struct writer *w, const char *name) {
  if (w->name == name && w->out.argc < COMMAND_ARGS && w->out.bytes.len < COMMAND_BYTES) return;
  finish(w);
  w->name = name;
  load_command_word(&w->out, name);
  load_command_add(&w->out, w->key);
}

static void write_entry(struct writer *w, const struct treap_node *n) {
  struct slice strings = value_of(n), string;
  char id[48];
  snprintf(id, sizeof id, "%" PRIu64 "-%" PRIu64, get_big_endian(n->entry->data, 8),
           get_big_endian(n->entry->data + 8, 8));
  begin(w, "XADD");
  load_command_word(&w->out, fate_of(n) == FATE_NEW_ID ? "*" : id);
  while (stream_take_string(&strings, &string)) load_command_add(&w->out, string);
  finish_element(w, name_of(n), fate_of(n) != FATE_NEW_ID);
}

static void write_field(struct writer *w, uint8_t type, enum fate fate, struct slice field, struct slice value) {
  int64_t whole;
  const bool if_new = w->spares && fate != FATE_INCREMENTED && type != VALUE_SET;
  if (w->spares && fate == FATE_DELETED) return;
  if (fate == FATE_DELETED)
    begin(w, type == VALUE_HASH ? "HDEL" : type == VALUE_SET ? "SREM" : "ZREM");
  else if (fate != FATE_INCREMENTED)
    begin(w, type == VALUE_HASH ? (if_new ? "HSETNX" : "HSET") : type == VALUE_SET ? "SADD" : "ZADD");
  else if (type == VALUE_ZSET)
    begin(w, "ZINCRBY");
  else
    begin(w, counter_parse((const char *)value.data, value.n, &whole) ? "HINCRBY" : "HINCRBYFLOAT");
  if (if_new && type == VALUE_ZSET) load_command_word(&w->out, "NX");
  if (fate != FATE_DELETED && type == VALUE_ZSET) load_command_format(&w->out, "%.17g", zset_score_of(value));
  load_command_add(&w->out, field);
  if (fate != FATE_DELETED && type == VALUE_HASH) load_command_add(&w->out, value);
  if (fate == FATE_INCREMENTED) finish_element(w, field, true);
  w->command.if_new = if_new;
  if (if_new) finish(w);
}

static void name_field(struct writer *w, uint64_t deadline_ms, struct slice field) {
  if (deadline_ms) load_command_format(&w->out, "%" PRIu64, deadline_ms);
  load_command_word(&w->out, "FIELDS");
  load_command_word(&w->out, "1");
  load_command_add(&w->out, field);
}

static void write_hash_field(struct writer *w, enum fate fate, struct slice field, struct slice value) {
  const uint64_t deadline_ms = get_u64(value.data + (value.n -= 8));
  if (fate == FATE_INCREMENTED || (fate == FATE_PUT && !deadline_ms)) write_field(w, VALUE_HASH, fate, field, value);
  if (fate == FATE_NEW_TTL ? w->spares : !deadline_ms) return;
  begin(w, fate == FATE_PUT ? "HSETEX" : deadline_ms ? "HPEXPIREAT" : "HPERSIST");
  w->command.if_new = fate == FATE_PUT && w->spares;
  if (w->command.if_new) load_command_word(&w->out, "FNX");
  if (fate == FATE_PUT) load_command_word(&w->out, "PXAT");
  name_field(w, deadline_ms, field);
  if (fate == FATE_PUT) load_command_add(&w->out, value);
  finish(w);
}

static void write_push(struct writer *w, const char *command, const struct treap_node *n) {
  begin(w, command);
  load_command_add(&w->out, value_of(n));
  if (!w->replaces) finish_element(w, name_of(n), false);
}

/* Removals come last, so that the collection is not deleted in between and keeps its expiry time. */
static void write_elements(struct writer *w, const struct lost_collection *l) {
  const struct treap_node *all = l->elements, *n;
  for (n = treap_first(all); n; n = treap_after(all, n)) {
    const enum fate fate = written_fate(l, n);
    if (fate == FATE_KNOWN || fate == FATE_DELETED || fate == FATE_PUSHED_LEFT) continue;
    if (l->type == VALUE_STREAM) {
      write_entry(w, n);
    } else if (l->type == VALUE_LIST) {
      write_push(w, "RPUSH", n);
    } else if (l->type == VALUE_HASH) {
      write_hash_field(w, fate, name_of(n), value_of(n));
    } else {
      write_field(w, l->type, fate, name_of(n), value_of(n));
    }
  }
  for (n = treap_last(all); n; n = treap_before(all, n->entry->data, n->entry->klen)) {
    if (fate_of(n) == FATE_DELETED) write_field(w, l->type, FATE_DELETED, name_of(n), value_of(n));
    if (fate_of(n) == FATE_PUSHED_LEFT) write_push(w, "LPUSH", n);
  }
}

/* One command writes all bytes, so that no reader sees a part of them, and no other append comes in between. */
static void write_string(struct writer *w, const struct lost_collection *l) {
  struct buf bytes = {0};
  for (const struct treap_node *n = treap_first(l->elements); n && !w->out.rc; n = treap_after(l->elements, n))
    w->out.rc = append_slice(&bytes, value_of(n));
  begin(w, l->replaces ? "SET" : "APPEND");
  load_command_add(&w->out, buf_slice(&bytes));
  buf_free(&bytes);
  if (l->replaces && w->spares) load_command_word(&w->out, "NX");
  if (l->replaces && l->deadline_ms) {
    load_command_word(&w->out, "PXAT");
    load_command_format(&w->out, "%" PRIu64, l->deadline_ms);
  }
  finish_element(w, name_of(treap_first(l->elements)), false);
}

int lost_collection_write(const struct lost_collection *l, struct slice key, enum target_key target,
                          lost_command_fn send, void *arg) {
  const bool spares = target == KEY_MUST_BE_SPARED;
  struct writer w = {.replaces = l->replaces && !spares, .spares = spares, .key = key, .send = send, .arg = arg};
  w.out = (struct load_command){.send = send_command, .arg = &w};
  if (l->type == VALUE_SPLIT && l->elements) {
    write_string(&w, l);
  } else {
    if (w.replaces) begin(&w, "DEL");
    write_elements(&w, l);
  }
  if (l->deadline_ms && (l->sets_expiry || l->replaces || target != KEY_EXISTS)) {
    begin(&w, "PEXPIREAT");
    load_command_format(&w.out, "%" PRIu64, l->deadline_ms);
  } else if (l->sets_expiry && l->count) {
    begin(&w, "PERSIST");
  }
  finish(&w);
  buf_free(&w.out.bytes);
  return w.out.rc;
}
