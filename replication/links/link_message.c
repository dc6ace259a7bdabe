/* See link_message.h. One table describes the fields for both directions. */
#include "replication/links/link_message.h"

#include "wal/base/status.h"

struct field {
  enum { FIELD_END, FIELD_NUMBER, FIELD_HASH, FIELD_BYTES } kind;
  size_t offset;
};

/* clang-format off */
#define NUMBER(name) {FIELD_NUMBER, offsetof(struct link_message, name)}
#define HASH(name) {FIELD_HASH, offsetof(struct link_message, name)}
#define BYTES(name) {FIELD_BYTES, offsetof(struct link_message, name)}
#define POSITION NUMBER(position.lsn), NUMBER(position.epoch), NUMBER(position.history[0]), \
  NUMBER(position.history[1]), NUMBER(position.history[2]), NUMBER(position.history[3])
#define TIME NUMBER(time.ms), NUMBER(time.hops), NUMBER(time.own_ms)

static const struct field layouts[LINK_COMPRESSED + 1][21] = {
    [LINK_HELLO] = {NUMBER(version), NUMBER(flags), HASH(cluster), BYTES(name), BYTES(origin), BYTES(prefixes),
                    BYTES(rules), BYTES(progress), POSITION, NUMBER(bytes_per_s), BYTES(residency), BYTES(wanted), BYTES(direct),
                    NUMBER(time.own_ms), NUMBER(incarnation)},
    [LINK_COMPARE] = {BYTES(from), BYTES(to), HASH(digest)},
    [LINK_WELCOME] = {NUMBER(flags), HASH(cluster), BYTES(name), BYTES(origin), BYTES(progress), POSITION,
                      BYTES(history), TIME, BYTES(disagreement), NUMBER(incarnation), NUMBER(latest_token_ms)},
    [LINK_REFUSAL] = {NUMBER(flags), BYTES(text)},
    [LINK_RECORDS] = {NUMBER(flags), BYTES(to), BYTES(entries)},
    [LINK_CHANGES] = {POSITION, NUMBER(end_lsn), NUMBER(clock_ms), BYTES(progress), BYTES(entries), TIME,
                      NUMBER(latest_token_ms)},
    [LINK_COMPRESSED] = {BYTES(frame)},
};
/* clang-format on */

/* A message of an older release may end before this field. */
static bool is_optional(const struct field *f) {
  return f->offset == offsetof(struct link_message, history) || f->offset == offsetof(struct link_message, time) ||
         f->offset == offsetof(struct link_message, time.own_ms) ||
         f->offset == offsetof(struct link_message, disagreement) ||
         f->offset == offsetof(struct link_message, wanted) ||
         f->offset == offsetof(struct link_message, incarnation) ||
         f->offset == offsetof(struct link_message, latest_token_ms);
}

static bool ends_before(const struct link_message *m, const struct field *f) {
  if (m->latest_token_ms) return false;
  if (f->offset == offsetof(struct link_message, latest_token_ms)) return true;
  if (f->offset == offsetof(struct link_message, wanted)) return !m->wanted.size && !m->direct.size && !m->time.own_ms;
  if (f->offset == offsetof(struct link_message, incarnation)) return !m->incarnation;
  if (m->disagreement.size || m->incarnation) return false;
  if (f->offset == offsetof(struct link_message, disagreement)) return true;
  if (f->offset == offsetof(struct link_message, time.own_ms)) return !m->time.own_ms;
  return is_optional(f) && !m->time.ms && (f->kind == FIELD_NUMBER || !m->history.size);
}

static int append_bytes(struct buf *out, dw_bytes bytes) {
  return bytes.size ? buf_append(out, bytes.data, bytes.size) : DW_OK;
}

int link_bytes_keep(struct buf *b, dw_bytes bytes) {
  b->len = 0;
  return append_bytes(b, bytes);
}

static int encode_field(const struct field *f, const void *value, struct buf *out) {
  uint8_t number[8];
  if (f->kind == FIELD_HASH) return buf_append(out, value, sizeof(struct hash128));
  if (f->kind == FIELD_NUMBER) {
    put_u64(number, *(const uint64_t *)value);
    return buf_append(out, number, 8);
  }
  const dw_bytes *bytes = value;
  put_u32(number, (uint32_t)bytes->size);
  const int rc = buf_append(out, number, 4);
  return rc ? rc : append_bytes(out, *bytes);
}

int link_message_encode(const struct link_message *m, struct buf *out) {
  int rc = buf_append(out, &(uint8_t){(uint8_t)m->type}, 1);
  for (const struct field *f = layouts[m->type]; rc == DW_OK && f->kind && !ends_before(m, f); f++)
    rc = encode_field(f, (const char *)m + f->offset, out);
  return rc;
}

/* Returns NULL if fewer than n bytes are left. */
static const uint8_t *take(dw_bytes *rest, size_t n) {
  const uint8_t *at = rest->data;
  if (rest->size < n) return NULL;
  *rest = (dw_bytes){at + n, rest->size - n};
  return at;
}

static bool decode_field(const struct field *f, dw_bytes *rest, void *value) {
  const uint8_t *at = take(rest, f->kind == FIELD_HASH ? sizeof(struct hash128) : f->kind == FIELD_NUMBER ? 8 : 4);
  if (!at) return false;
  if (f->kind == FIELD_HASH) memcpy(value, at, sizeof(struct hash128));
  if (f->kind == FIELD_NUMBER) *(uint64_t *)value = get_u64(at);
  if (f->kind != FIELD_BYTES) return true;
  dw_bytes *bytes = value;
  bytes->size = get_u32(at);
  return (bytes->data = take(rest, bytes->size)) != NULL;
}

static int damaged(void) {
  return dw_fail(DW_CORRUPT, "a link message is damaged");
}

int link_message_decode(const void *bytes, size_t n, struct link_message *m) {
  dw_bytes rest = {bytes, n};
  const uint8_t *type = take(&rest, 1);
  if (!type) return damaged();
  if (*type < LINK_HELLO || *type > LINK_COMPRESSED)
    return dw_fail(DW_UNSUPPORTED, "a link message has the unknown type %u; upgrade this cluster", *type);
  *m = (struct link_message){.type = (enum link_message_type) * type};
  for (const struct field *f = layouts[m->type]; f->kind; f++) {
    if (is_optional(f) && !rest.size) break;
    if (!decode_field(f, &rest, (char *)m + f->offset)) return damaged();
    if (m->type == LINK_HELLO && m->version != LINK_PROTOCOL)
      return dw_fail(DW_UNSUPPORTED, "the clusters use different versions of the link protocol; upgrade the older one");
  }
  struct link_entry entry;
  for (rest = m->entries; rest.size;)
    if (!link_entry_next(&rest, &entry) || !entry.key.size || !entry.record.size) return damaged();
  return DW_OK;
}

/* ---- entries --------------------------------------------------------------------------------------- */

static void put_sized(struct buf *out, dw_bytes bytes) {
  out->len += varint32_put(out->data + out->len, (uint32_t)bytes.size);
  if (bytes.size) memcpy(out->data + out->len, bytes.data, bytes.size);
  out->len += bytes.size;
}

int link_entry_append(struct buf *entries, const struct link_entry *entry) {
  const int rc = buf_reserve(entries, entry->key.size + entry->record.size + 10);
  if (rc) return rc;
  put_sized(entries, entry->key);
  put_sized(entries, entry->record);
  return DW_OK;
}

int link_piece_append(void *entries, dw_bytes piece) {
  return link_entry_append(entries, &(struct link_entry){{&(uint8_t){LINK_PIECE_KEY}, 1}, piece});
}

bool link_entries_begin_with(dw_bytes entries, uint8_t key) {
  struct link_entry first;
  return link_entry_next(&entries, &first) && link_entry_is(&first, key);
}

static bool take_sized(dw_bytes *rest, dw_bytes *bytes) {
  uint32_t n = 0;
  const size_t used = rest->size ? varint32_get(rest->data, rest->size, &n) : 0;
  bytes->size = n;
  return used && take(rest, used) && (bytes->data = take(rest, n)) != NULL;
}

bool link_entry_next(dw_bytes *entries, struct link_entry *entry) {
  return take_sized(entries, &entry->key) && take_sized(entries, &entry->record);
}
