/* See elements.h. */
#include "engine/feed/elements.h"

#include "engine/collections/list.h"
#include "engine/collections/zset.h"
#include "engine/core/engine.h"

static dw_stream_id id_of(struct stream_id id) {
  return (dw_stream_id){id.ms, id.seq};
}

void describe_collection(dw_change *out, const struct collection *c) {
  out->kind = DW_CHANGE_COLLECTION;
  if (c->type == VALUE_LIST) out->list_position = list_first_position(c);
  if (c->type != VALUE_STREAM) return;
  const struct stream_state state = stream_get_state(c);
  out->id = id_of(state.last_id);
  out->max_deleted_id = id_of(state.max_deleted_id);
  out->entries_added = state.entries_added;
}

static int describe_entry(dw_change *out, const struct stream_entry *entry, struct buf *fields) {
  struct slice rest = entry->strings, name, value;
  int rc = DW_OK;
  fields->len = 0;
  while (rc == DW_OK && stream_take_string(&rest, &name) && stream_take_string(&rest, &value))
    rc = buf_append(fields, &(dw_field){bytes_of(name), bytes_of(value)}, sizeof(dw_field));
  out->id = id_of(entry->id);
  out->field_count = fields->len / sizeof(dw_field);
  out->fields = out->field_count ? (const dw_field *)fields->data : NULL;
  return rc;
}

int describe_element(dw_change *out, const struct changed_element *e, struct buf *fields) {
  out->kind = DW_CHANGE_ELEMENT;
  if (e->state == ELEMENT_UNCHANGED) out->flags |= DW_CHANGE_UNCHANGED;
  if (e->state == ELEMENT_DELETED) out->flags |= DW_CHANGE_REMOVED;
  if (out->type == DW_TYPE_STREAM) return describe_entry(out, &e->entry, fields);
  out->field = bytes_of(e->field);
  out->list_position = e->position;
  if (e->state == ELEMENT_DELETED || out->type == DW_TYPE_SET) return DW_OK;
  out->field_deadline_ms = e->deadline_ms;
  if (out->type == DW_TYPE_ZSET)
    out->score = zset_score_of(e->value);
  else
    out->value = bytes_of(e->value);
  return DW_OK;
}

void describe_group_record(dw_change *out, const struct stream_record *r, bool removed) {
  if (removed) out->flags |= DW_CHANGE_REMOVED;
  out->group = bytes_of(r->group.name);
  if (r->kind == STREAM_GROUP) {
    out->kind = DW_CHANGE_STREAM_GROUP;
    out->id = id_of(r->group.last_id);
    out->entries_read = r->group.entries_read;
  } else if (r->kind == STREAM_CONSUMER) {
    out->kind = DW_CHANGE_STREAM_CONSUMER;
    out->consumer = bytes_of(r->consumer.name);
    out->seen_ms = r->consumer.seen_ms;
  } else {
    out->kind = DW_CHANGE_STREAM_PENDING;
    out->id = id_of(r->pending.id);
    out->consumer = bytes_of(r->pending.consumer);
    out->seen_ms = r->pending.delivered_ms;
    out->deliveries = r->pending.deliveries;
  }
}

/* ---- listing --------------------------------------------------------------------------------------- */

int lister_begin(struct element_lister *l, dw_snapshot *snapshot, uint8_t ns, const dw_iter *it) {
  const struct value_head head = engine_iter_head(it);
  struct slice key, value;
  key.data = (const uint8_t *)dw_iter_key(it, &key.n);
  value.data = (const uint8_t *)dw_iter_value(it, &value.n);
  lister_free(l);
  collection_init(&l->collection, &(struct keyspace){.snapshot = snapshot}, ns, key, VALUE_BYTES);
  return collection_load(&l->collection, &head, value);
}

void lister_free(struct element_lister *l) {
  stream_cursor_free(&l->items);
  stream_cursor_free(&l->groups);
  stream_cursor_free(&l->consumers);
  collection_close(&l->collection);
  buf_free(&l->fields);
  *l = (struct element_lister){0};
}

/* Each of these returns DW_NOT_FOUND after the last item of its kind. */

static int next_entry(struct element_lister *l, dw_change *out) {
  struct changed_element e = {.state = ELEMENT_PUT};
  const int rc = stream_next_entry(&l->items, &e.entry);
  return rc ? rc : describe_element(out, &e, &l->fields);
}

static int next_group(struct element_lister *l, dw_change *out) {
  struct stream_record r = {.kind = STREAM_GROUP};
  const int rc = stream_next_group(&l->groups, &r.group);
  if (rc) return rc;
  describe_group_record(out, &r, false);
  l->group = r.group.name;
  l->stage = LISTING_CONSUMERS;
  return stream_seek_consumers(&l->consumers, &l->collection, l->group);
}

static int next_consumer(struct element_lister *l, dw_change *out) {
  struct stream_record r = {.kind = STREAM_CONSUMER, .group.name = l->group};
  const int rc = stream_next_consumer(&l->consumers, &r.consumer);
  if (rc) return rc;
  describe_group_record(out, &r, false);
  l->stage = LISTING_PENDING;
  return stream_seek_pending(&l->items, &l->collection, l->group, &r.consumer.name, STREAM_MIN_ID, STREAM_MAX_ID,
                             false);
}

static int next_pending(struct element_lister *l, dw_change *out) {
  struct stream_record r = {.kind = STREAM_PENDING, .group.name = l->group};
  const int rc = stream_next_pending(&l->items, &r.pending);
  if (rc == DW_OK) describe_group_record(out, &r, false);
  return rc;
}

static int next_in_stream(struct element_lister *l, dw_change *out) {
  int rc = DW_NOT_FOUND;
  if (l->stage == LISTING_START) {
    l->stage = LISTING_ENTRIES;
    if ((rc = stream_seek_entries(&l->items, &l->collection, STREAM_MIN_ID, STREAM_MAX_ID, false))) return rc;
  }
  if (l->stage == LISTING_ENTRIES) {
    if ((rc = next_entry(l, out)) != DW_NOT_FOUND) return rc;
    l->stage = LISTING_GROUPS;
    if ((rc = stream_seek_groups(&l->groups, &l->collection))) return rc;
  }
  if (l->stage == LISTING_PENDING && (rc = next_pending(l, out)) != DW_NOT_FOUND) return rc;
  if (l->stage != LISTING_GROUPS && (rc = next_consumer(l, out)) != DW_NOT_FOUND) return rc;
  return next_group(l, out);
}

int lister_next(struct element_lister *l, dw_change *out) {
  struct collection *c = &l->collection;
  struct changed_element e = {.state = ELEMENT_PUT};
  int rc;
  if (c->type == VALUE_STREAM) return next_in_stream(l, out);
  if (l->index == c->count) return DW_NOT_FOUND;
  if (c->type == VALUE_LIST) {
    rc = list_get(c, l->index, &e.value);
    e.position = (int64_t)((uint64_t)list_first_position(c) + l->index);
  } else {
    rc = map_at(c, l->index, &l->entry);
    e.field = l->entry.field;
    e.value = l->entry.value;
    e.deadline_ms = l->entry.deadline_ms;
  }
  l->index++;
  return rc ? rc : describe_element(out, &e, &l->fields);
}
