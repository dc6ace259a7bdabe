/* The operations on streams and their consumer groups. See execute.h. */
#include "engine/collections/execute/execute.h"
#include "engine/collections/stream.h"
#include "wal/base/status.h"

static struct stream_id id_of(dw_stream_id id) {
  return (struct stream_id){id.ms, id.seq};
}

static int emit_fields(struct execution *x, struct stream_entry entry, uint64_t deliveries) {
  struct slice name, value;
  int rc = DW_OK;
  while (rc == DW_OK && stream_take_string(&entry.strings, &name) && stream_take_string(&entry.strings, &value))
    rc = execution_emit(x, (dw_element){bytes_of(name), bytes_of(value), 0, {entry.id.ms, entry.id.seq}, deliveries});
  return rc;
}

/* Frees the cursor. Its end is not an error. */
static int end_cursor(struct stream_cursor *cursor, int rc) {
  stream_cursor_free(cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* ---- entries --------------------------------------------------------------------------------------- */

int run_stream_range(struct execution *x, struct collection *c) {
  const bool reverse = x->op->reverse;
  struct stream_cursor cursor = {0};
  struct stream_entry entry;
  struct stream_id from = id_of(x->op->id);
  if (reverse)
    (void)stream_id_decrement(&from); /* 0-0 becomes the greatest ID */
  else if (!stream_id_increment(&from))
    return DW_OK;
  int rc = stream_seek_entries(&cursor, c, reverse ? STREAM_MIN_ID : from, reverse ? from : STREAM_MAX_ID, reverse);
  for (uint64_t n = 0; rc == DW_OK && n < x->op->limit && (rc = stream_next_entry(&cursor, &entry)) == DW_OK; n++)
    rc = emit_fields(x, entry, 0);
  return end_cursor(&cursor, rc);
}

int run_stream_add(struct execution *x, struct collection *c) {
  const struct stream_id last = stream_get_state(c).last_id;
  struct stream_id id = id_of(x->op->id);
  struct buf strings = {0};
  if (!id.ms && !id.seq) {
    id = x->now_ms > last.ms ? (struct stream_id){x->now_ms, 0} : last;
    if (x->now_ms <= last.ms) (void)stream_id_increment(&id);
  }
  if (stream_id_compare(id, last) <= 0)
    return dw_fail(DW_INVALID, "the ID of a new stream entry must be greater than the last one, which is %llu-%llu",
                   (unsigned long long)last.ms, (unsigned long long)last.seq);
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++) {
    rc = stream_append_string(&strings, slice_of(x->op->elements[i].name));
    if (rc == DW_OK) rc = stream_append_string(&strings, slice_of(x->op->elements[i].value));
  }
  if (rc == DW_OK) rc = collection_check_size("stream entry", strings.len, COLLECTION_VALUE_BYTES);
  x->changed = rc == DW_OK;
  if (rc == DW_OK) rc = stream_add(c, id, (struct slice){strings.data, strings.len});
  x->count = 1;
  x->id = (dw_stream_id){id.ms, id.seq};
  buf_free(&strings);
  return rc;
}

/* Counts the removal of an entry or a pending entry, which may have been missing. */
static int count_removal(struct execution *x, int rc) {
  if (rc == DW_NOT_FOUND) return DW_OK;
  x->changed = true;
  x->count++;
  return rc;
}

int run_stream_delete(struct execution *x, struct collection *c) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++)
    rc = count_removal(x, stream_delete(c, id_of(x->op->elements[i].id)));
  return rc;
}

int run_stream_trim(struct execution *x, struct collection *c) {
  x->changed = c->count > x->op->limit;
  return x->changed ? stream_trim(c, x->op->limit, STREAM_MIN_ID, UINT64_MAX, &x->count) : DW_OK;
}

/* ---- consumer groups ------------------------------------------------------------------------------- */

static int find_group(const struct execution *x, struct collection *c, struct stream_group *group) {
  const int rc = stream_find_group(c, slice_of(x->op->group), group);
  return rc == DW_NOT_FOUND ? dw_fail_text(rc, c->exists ? "no such consumer group" : "no such key") : rc;
}

int run_group_create(struct execution *x, struct collection *c) {
  struct stream_group group;
  const int rc = stream_find_group(c, slice_of(x->op->group), &group);
  if (rc != DW_NOT_FOUND) return rc;
  x->changed = true;
  x->count = 1;
  return stream_put_group(c, slice_of(x->op->group), id_of(x->op->id), STREAM_UNKNOWN);
}

/* As with XREADGROUP and XAUTOCLAIM, a consumer joins the group even if it gets no entry. */
static int join_group(struct execution *x, struct collection *c, struct stream_group *group) {
  const struct slice name = slice_of(x->op->group), consumer = slice_of(x->op->consumer);
  int rc = find_group(x, c, group);
  if (rc) return rc;
  rc = stream_find_consumer(c, name, consumer, &(struct stream_consumer){0});
  if (rc != DW_NOT_FOUND) return rc;
  x->changed = true;
  return stream_put_idle_consumer(c, name, consumer, x->now_ms);
}

/* Adds the entry to the result, and makes it a pending entry of the consumer. */
static int deliver(struct execution *x, struct collection *c, struct stream_entry entry, uint64_t deliveries) {
  const struct slice group = slice_of(x->op->group), consumer = slice_of(x->op->consumer);
  x->changed = true;
  int rc = emit_fields(x, entry, deliveries);
  if (rc == DW_OK && !x->count++) rc = stream_put_consumer(c, group, consumer, x->now_ms);
  return rc ? rc : stream_put_pending(c, group, &(struct stream_pending){entry.id, consumer, x->now_ms, deliveries});
}

int run_group_read(struct execution *x, struct collection *c) {
  struct stream_cursor cursor = {0};
  struct stream_group group;
  struct stream_entry entry;
  int rc = join_group(x, c, &group);
  if (rc) return rc;
  struct stream_id from = group.last_id;
  if (!stream_id_increment(&from)) return DW_OK;
  rc = stream_seek_entries(&cursor, c, from, STREAM_MAX_ID, false);
  while (rc == DW_OK && x->count < x->op->limit && (rc = stream_next_entry(&cursor, &entry)) == DW_OK)
    if ((rc = deliver(x, c, entry, 1)) == DW_OK) rc = stream_advance_group(c, &group, entry.id);
  rc = end_cursor(&cursor, rc);
  return rc || !x->count ? rc : stream_put_group(c, slice_of(x->op->group), group.last_id, group.entries_read);
}

/* As with XAUTOCLAIM, an entry that has been deleted stops being pending. */
static int claim(struct execution *x, struct collection *c, const struct stream_pending *pending) {
  struct stream_entry entry;
  const int rc = stream_find(c, pending->id, &entry);
  if (rc != DW_NOT_FOUND) return rc ? rc : deliver(x, c, entry, pending->deliveries + 1);
  x->changed = true;
  return stream_remove_pending(c, slice_of(x->op->group), pending->id);
}

int run_group_claim(struct execution *x, struct collection *c) {
  struct stream_cursor cursor = {0};
  struct stream_group group;
  struct stream_pending pending;
  int rc = join_group(x, c, &group);
  if (rc) return rc;
  rc = stream_seek_pending(&cursor, c, slice_of(x->op->group), NULL, STREAM_MIN_ID, STREAM_MAX_ID, false);
  while (rc == DW_OK && x->count < x->op->limit && (rc = stream_next_pending(&cursor, &pending)) == DW_OK) {
    const uint64_t idle_ms = x->now_ms > pending.delivered_ms ? x->now_ms - pending.delivered_ms : 0;
    if (idle_ms >= x->op->ms) rc = claim(x, c, &pending);
  }
  return end_cursor(&cursor, rc);
}

int run_group_ack(struct execution *x, struct collection *c) {
  struct stream_group group;
  int rc = find_group(x, c, &group);
  for (size_t i = 0; rc == DW_OK && i < x->op->element_count; i++)
    rc = count_removal(x, stream_remove_pending(c, slice_of(x->op->group), id_of(x->op->elements[i].id)));
  return rc;
}
