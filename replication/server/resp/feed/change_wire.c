/* See change_wire.h. One table describes the entries for both directions.
 *
 * The client's reader flattens nested arrays. So "kind" marks the start of a change, "field_count" must come before
 * "fields", and any entry that is added later must have a single value. */
#include "replication/server/resp/feed/change_wire.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/txn/counter.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

#define COUNT_OF(array) (sizeof(array) / sizeof *(array))
#define TEXT_BYTES DW_POSITION_BYTES /* enough for any value that is not a user's data */

static const char *const kinds[] = {[DW_CHANGE_STRING] = "string",
                                    [DW_CHANGE_DELETE] = "delete",
                                    [DW_CHANGE_DELETE_RANGE] = "delete-range",
                                    [DW_CHANGE_COLLECTION] = "collection",
                                    [DW_CHANGE_RENAME] = "rename",
                                    [DW_CHANGE_ELEMENT] = "element",
                                    [DW_CHANGE_STREAM_GROUP] = "stream-group",
                                    [DW_CHANGE_STREAM_CONSUMER] = "stream-consumer",
                                    [DW_CHANGE_STREAM_PENDING] = "stream-pending",
                                    [DW_CHANGE_COMMIT] = "commit",
                                    [DW_CHANGE_PROGRESS] = "progress",
                                    [DW_CHANGE_SNAPSHOT_BEGIN] = "snapshot-begin",
                                    [DW_CHANGE_SNAPSHOT_END] = "snapshot-end",
                                    [DW_CHANGE_FAILOVER] = "failover",
                                    [DW_CHANGE_SKIPPED] = "skipped"};
static const char *const types[] = {"string", "hash", "list", "set", "zset", "stream"};

/* What a change carries. An entry is sent if it is not zero or empty, or if the change has one of its traits. */
enum trait {
  HAS_LSN = 1 << 0,
  HAS_KEY = 1 << 1,
  HAS_VALUE = 1 << 2,
  HAS_COUNT = 1 << 3,
  HAS_LIST_POSITION = 1 << 4,
  HAS_FIELD = 1 << 5,
  HAS_SCORE = 1 << 6,
  HAS_OLD_KEY = 1 << 7,
  HAS_ID = 1 << 8,
  HAS_STREAM_STATE = 1 << 9,
  HAS_GROUP = 1 << 10,
  HAS_ENTRIES_READ = 1 << 11,
  HAS_CONSUMER = 1 << 12
};

static unsigned element_traits(const dw_change *c) {
  switch (c->type) {
  case DW_TYPE_HASH: return HAS_FIELD | HAS_VALUE;
  case DW_TYPE_LIST: return HAS_LIST_POSITION | HAS_VALUE;
  case DW_TYPE_ZSET: return HAS_FIELD | HAS_SCORE;
  case DW_TYPE_STREAM: return HAS_ID;
  default: return HAS_FIELD;
  }
}

static unsigned key_traits(const dw_change *c) {
  switch (c->kind) {
  case DW_CHANGE_STRING:
  case DW_CHANGE_DELETE_RANGE: return HAS_KEY | HAS_VALUE;
  case DW_CHANGE_DELETE: return HAS_KEY;
  case DW_CHANGE_RENAME: return HAS_KEY | HAS_OLD_KEY;
  case DW_CHANGE_COLLECTION:
    if (c->type == DW_TYPE_STREAM) return HAS_KEY | HAS_COUNT | HAS_ID | HAS_STREAM_STATE;
    return HAS_KEY | HAS_COUNT | (c->type == DW_TYPE_LIST ? HAS_LIST_POSITION : 0u);
  case DW_CHANGE_ELEMENT: return HAS_KEY | element_traits(c);
  case DW_CHANGE_STREAM_GROUP: return HAS_KEY | HAS_GROUP | HAS_ID | HAS_ENTRIES_READ;
  case DW_CHANGE_STREAM_CONSUMER: return HAS_KEY | HAS_GROUP | HAS_CONSUMER;
  case DW_CHANGE_STREAM_PENDING: return HAS_KEY | HAS_GROUP | HAS_ID | HAS_CONSUMER;
  default: return 0;
  }
}

static unsigned traits_of(const dw_change *c) {
  const unsigned content = HAS_VALUE | HAS_SCORE | HAS_ENTRIES_READ;
  return (HAS_LSN | key_traits(c)) & ~(c->flags & DW_CHANGE_REMOVED ? content : 0u);
}

enum form { INT32, INT64, NODE_ID, BYTES, FLAG, STREAM_ID, SCORE, TYPE, OPERATION, POSITION, FIELD_COUNT, FIELDS };

#define AT(member) offsetof(dw_change, member)
static const struct entry {
  const char *name;
  enum form form;
  unsigned traits;
  size_t at; /* the offset in dw_change, or the bit of a FLAG */
} entries[] = {
    {"op", OPERATION, 0, 0},
    {"lsn", INT64, HAS_LSN, AT(lsn)},
    {"time_ms", INT64, 0, AT(time_ms)},
    {"node", NODE_ID, 0, AT(node_id)},
    {"user", INT32, 0, AT(user_id)},
    {"position", POSITION, 0, 0},
    {"db", INT32, HAS_KEY, AT(database)},
    {"key", BYTES, HAS_KEY, AT(key)},
    {"type", TYPE, 0, 0},
    {"expires_ms", INT64, 0, AT(deadline_ms)},
    {"reset", FLAG, 0, DW_CHANGE_RESET},
    {"removed", FLAG, 0, DW_CHANGE_REMOVED},
    {"unchanged", FLAG, 0, DW_CHANGE_UNCHANGED},
    {"ahead", FLAG, 0, DW_CHANGE_AHEAD},
    {"snapshot", FLAG, 0, DW_CHANGE_IN_SNAPSHOT},
    {"count", INT64, HAS_COUNT, AT(count)},
    {"list_position", INT64, HAS_LIST_POSITION, AT(list_position)},
    {"field", BYTES, HAS_FIELD, AT(field)},
    {"value", BYTES, HAS_VALUE, AT(value)},
    {"score", SCORE, HAS_SCORE, AT(score)},
    {"exact_at", INT64, 0, AT(exact_at)},
    {"old_db", INT32, HAS_OLD_KEY, AT(old_database)},
    {"old_key", BYTES, HAS_OLD_KEY, AT(old_key)},
    {"id", STREAM_ID, HAS_ID, AT(id)},
    {"max_deleted_id", STREAM_ID, HAS_STREAM_STATE, AT(max_deleted_id)},
    {"entries_added", INT64, HAS_STREAM_STATE, AT(entries_added)},
    {"field_count", FIELD_COUNT, 0, 0},
    {"fields", FIELDS, 0, 0},
    {"group", BYTES, HAS_GROUP, AT(group)},
    {"consumer", BYTES, HAS_CONSUMER, AT(consumer)},
    {"entries_read", INT64, HAS_ENTRIES_READ, AT(entries_read)},
    {"seen_ms", INT64, 0, AT(seen_ms)},
    {"deliveries", INT64, 0, AT(deliveries)},
    {"field_expires_ms", INT64, 0, AT(field_deadline_ms)},
};

/* ---- encoding -------------------------------------------------------------------------------------- */

static const void *member_of(const dw_change *c, const struct entry *e) {
  return (const char *)c + e->at;
}

static bool is_set(const dw_change *c, const struct entry *e) {
  switch (e->form) {
  case INT32: return get_u32(member_of(c, e)) != 0;
  case INT64:
  case NODE_ID:
  case SCORE: return get_u64(member_of(c, e)) != 0;
  case BYTES: return ((const dw_bytes *)member_of(c, e))->size != 0;
  case FLAG: return (c->flags & e->at) != 0;
  case STREAM_ID: return memcmp(member_of(c, e), &(dw_stream_id){0}, sizeof(dw_stream_id)) != 0;
  case TYPE: return c->type != DW_TYPE_STRING || c->kind == DW_CHANGE_STRING;
  case OPERATION: return c->operation && *c->operation;
  case POSITION: return c->position != NULL;
  default: return c->field_count != 0;
  }
}

static void encode_bytes(struct buf *out, dw_bytes b) {
  resp_bulk(out, b.size ? b.data : "", b.size);
}

static void encode_value(struct buf *out, enum resp_proto proto, const dw_change *c, const struct entry *e) {
  char text[TEXT_BYTES];
  const void *member = member_of(c, e);
  switch (e->form) {
  case INT32: resp_int(out, *(const uint32_t *)member); break;
  case INT64: resp_int(out, *(const int64_t *)member); break;
  case NODE_ID: resp_bulk(out, text, (size_t)snprintf(text, sizeof text, "%" PRIu64, c->node_id)); break;
  case BYTES: encode_bytes(out, *(const dw_bytes *)member); break;
  case FLAG: resp_int(out, 1); break;
  case STREAM_ID: {
    const dw_stream_id *id = member;
    resp_bulk(out, text, (size_t)snprintf(text, sizeof text, "%" PRIu64 "-%" PRIu64, id->ms, id->seq));
    break;
  }
  case SCORE: resp_double(out, proto, c->score); break;
  case TYPE: resp_bulk_str(out, types[c->type]); break;
  case OPERATION: resp_bulk_str(out, c->operation); break;
  case POSITION: resp_bulk_str(out, dw_position_format(c->position, text)); break;
  case FIELD_COUNT: resp_int(out, (long long)c->field_count); break;
  case FIELDS:
    resp_array(out, 2 * c->field_count);
    for (size_t i = 0; i < c->field_count; i++) {
      encode_bytes(out, c->fields[i].name);
      encode_bytes(out, c->fields[i].value);
    }
  }
}

size_t change_wire_bound(const dw_change *c) {
  size_t n = 2048 + c->key.size + c->value.size + c->field.size + c->old_key.size + c->group.size + c->consumer.size;
  for (size_t i = 0; i < c->field_count; i++) n += 32 + c->fields[i].name.size + c->fields[i].value.size;
  return n;
}

int change_encode(struct buf *out, enum resp_proto proto, const dw_change *c) {
  const int rc = buf_reserve(out, change_wire_bound(c)); /* so that nothing below can fail */
  if (rc) return rc;
  const unsigned traits = traits_of(c);
  const struct entry *sent[COUNT_OF(entries)];
  size_t count = 0;
  for (const struct entry *e = entries; e < entries + COUNT_OF(entries); e++)
    if (e->traits & traits || is_set(c, e)) sent[count++] = e;
  resp_map(out, proto, 1 + count);
  resp_bulk_str(out, "kind");
  resp_bulk_str(out, kinds[c->kind]);
  for (size_t i = 0; i < count; i++) {
    resp_bulk_str(out, sent[i]->name);
    encode_value(out, proto, c, sent[i]);
  }
  return DW_OK;
}

/* ---- decoding -------------------------------------------------------------------------------------- */

static dw_bytes element_at(const struct resp_reader *reply, size_t i) {
  dw_bytes b;
  b.data = resp_reader_element(reply, i, &b.size);
  return b;
}

static bool equals(dw_bytes b, const char *text) {
  return b.size && *(const char *)b.data == *text && b.size == strlen(text) && memcmp(b.data, text, b.size) == 0;
}

/* Returns `count` if the name is unknown. */
static size_t index_of(dw_bytes name, const char *const *names, size_t count) {
  size_t i = 0;
  while (i < count && !equals(name, names[i])) i++;
  return i;
}

static bool copy_text(dw_bytes b, char *text, size_t cap) {
  if (b.size >= cap) return false;
  memcpy(text, b.data, b.size);
  text[b.size] = 0;
  return true;
}

static bool decode_stream_id(char *text, dw_stream_id *id) {
  char *hyphen = strchr(text, '-');
  if (!hyphen) return false;
  *hyphen = 0;
  return parse_number(text, 0, UINT64_MAX, &id->ms) && parse_number(hyphen + 1, 0, UINT64_MAX, &id->seq);
}

static bool decode_value(struct decoded_change *d, const struct entry *e, dw_bytes value) {
  dw_change *c = &d->change;
  void *member = (char *)c + e->at;
  char text[TEXT_BYTES], *end;
  int64_t n;
  switch (e->form) {
  case INT32:
    if (!counter_parse(value.data, value.size, &n) || n < 0 || n > UINT32_MAX) return false;
    *(uint32_t *)member = (uint32_t)n;
    return true;
  case INT64: return counter_parse(value.data, value.size, member);
  case NODE_ID: return copy_text(value, text, sizeof text) && parse_number(text, 0, UINT64_MAX, &c->node_id);
  case BYTES: *(dw_bytes *)member = value; return true;
  case FLAG: c->flags |= (uint32_t)e->at; return true;
  case STREAM_ID: return copy_text(value, text, sizeof text) && decode_stream_id(text, member);
  case SCORE:
    if (!copy_text(value, text, sizeof text)) return false;
    c->score = strtod(text, &end);
    return end != text && !*end && !isnan(c->score);
  case TYPE: c->type = (dw_type)index_of(value, types, COUNT_OF(types)); return (size_t)c->type < COUNT_OF(types);
  case OPERATION: return copy_text(value, d->operation, sizeof d->operation);
  case POSITION: c->position = &d->position; return dw_position_parse(value.data, value.size, &d->position) == DW_OK;
  default: return false;
  }
}

static int malformed(const char *name) {
  return dw_fail(DW_CORRUPT, "the reply to DW.FEED READ has a change with an invalid '%s'", name);
}

/* *at is the index of the value of "field_count". */
static int decode_fields(const struct resp_reader *reply, size_t *at, struct decoded_change *d) {
  const dw_bytes number = element_at(reply, (*at)++);
  const size_t left = resp_reader_elements(reply) - *at;
  int64_t count;
  if (!counter_parse(number.data, number.size, &count) || !left || (uint64_t)count > (left - 1) / 2 ||
      !equals(element_at(reply, (*at)++), "fields"))
    return malformed("field_count");
  int rc = DW_OK;
  d->fields.len = 0;
  for (int64_t i = 0; i < count && rc == DW_OK; i++, *at += 2) {
    const dw_field field = {element_at(reply, *at), element_at(reply, *at + 1)};
    rc = buf_append(&d->fields, &field, sizeof field);
  }
  d->change.fields = (const void *)d->fields.data;
  d->change.field_count = d->fields.len / sizeof(dw_field);
  return rc;
}

/* The search begins after the previous entry, because entries arrive in the order of the table. */
static const struct entry *find_entry(dw_bytes name, size_t *next) {
  for (size_t tried = 0; tried < COUNT_OF(entries); tried++) {
    const struct entry *e = &entries[(*next)++ % COUNT_OF(entries)];
    if (equals(name, e->name)) return e;
  }
  return NULL;
}

static int decode_entries(const struct resp_reader *reply, size_t *at, struct decoded_change *d) {
  const size_t end = resp_reader_elements(reply);
  for (size_t next = 0; *at < end && !equals(element_at(reply, *at), "kind");) {
    const struct entry *e = find_entry(element_at(reply, (*at)++), &next);
    if (*at == end) return malformed("length");
    if (e && e->form == FIELD_COUNT) {
      const int rc = decode_fields(reply, at, d);
      if (rc) return rc;
      continue;
    }
    if (e && !decode_value(d, e, element_at(reply, *at))) return malformed(e->name);
    ++*at;
  }
  return DW_OK;
}

int change_decode(const struct resp_reader *reply, size_t *at, struct decoded_change *d) {
  for (const size_t end = resp_reader_elements(reply); *at < end;) {
    if (end - *at < 2 || !equals(element_at(reply, *at), "kind")) return malformed("kind");
    const size_t kind = index_of(element_at(reply, *at + 1), kinds, COUNT_OF(kinds));
    *at += 2;
    d->operation[0] = 0;
    d->change = (dw_change){.operation = d->operation};
    const int rc = decode_entries(reply, at, d);
    if (rc) return rc;
    if (kind == COUNT_OF(kinds)) continue;
    d->change.kind = (dw_change_kind)kind;
    if (d->change.database > 15 || d->change.old_database > 15) return malformed("db");
    if ((kind == DW_CHANGE_COMMIT || kind == DW_CHANGE_SNAPSHOT_END) && !d->change.position)
      return malformed("position");
    return DW_OK;
  }
  return DW_NOT_FOUND;
}
