/* See cert_binding.h. */
#include "replication/tls/cert_binding.h"

#include "replication/util/text.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define HEAD_BYTES 16u
#define ENTRY_BYTES 80u
#define NAME_AT 16u
#define FILE_VERSION 1u

typedef unsigned long long ull;

static const char magic[8] = {'D', 'W', 'B', 'O', 'U', 'N', 'D', '\n'};

static size_t count_of(const struct bound_ids *b) {
  return b->entries.len / sizeof(struct bound_id);
}

static struct bound_id *entry(const struct bound_ids *b, size_t i) {
  return (struct bound_id *)(void *)b->entries.data + i;
}

static const struct bound_id *find(const struct bound_ids *b, uint64_t node_id) {
  for (size_t i = 0; i < count_of(b); i++)
    if (entry(b, i)->node_id == node_id) return entry(b, i);
  return NULL;
}

void bound_ids_free(struct bound_ids *b) {
  buf_free(&b->entries);
}

bool bound_ids_forget(struct bound_ids *b, uint64_t node_id) {
  struct bound_id *at = (struct bound_id *)find(b, node_id);
  if (!at) return false;
  b->entries.len -= sizeof *at;
  memmove(at, at + 1, (size_t)(entry(b, count_of(b)) - at) * sizeof *at);
  b->changes++;
  return true;
}

/* ---- the rule ------------------------------------------------------------------------------- */

static bool same_holder(const struct bound_id *a, const struct bound_id *b) {
  return a->kind == b->kind && strcmp(a->name, b->name) == 0;
}

/* Returns the oldest id of a holder that has reached its limit of ids, otherwise 0. */
static uint64_t one_too_many(const struct bound_ids *b, const struct bound_id *holder) {
  uint64_t oldest = 0;
  size_t held = 0;
  for (size_t i = 0; i < count_of(b); i++)
    if (same_holder(entry(b, i), holder) && held++ == 0) oldest = entry(b, i)->node_id;
  return held >= BOUND_IDS_OF_A_NAME ? oldest : 0;
}

int bound_ids_claim(struct bound_ids *b, const struct bound_id *self, const struct bound_id *claim) {
  const ull id = claim->node_id;
  if (!id || !claim->name[0])
    return dw_fail(DW_INVALID, "the node id must not be 0, and the node's certificate must contain a name");
  if (id == self->node_id) {
    if (claim->kind == CERT_NODE && same_holder(self, claim)) return DW_OK;
    return dw_fail(DW_LOCKED, "the certificate of \"%s\" claims node id %llu, but that is the id of this node, \"%s\"",
                   claim->name, id, self->name);
  }
  const struct bound_id *had = find(b, id);
  if (had && same_holder(had, claim)) return DW_OK;
  if (had && (had->kind == CERT_NODE || claim->kind != CERT_NODE))
    return dw_fail(DW_LOCKED,
                   "node id %llu is bound to the certificate of \"%s\", but the certificate of \"%s\" claims it. If "
                   "the node was replaced, run: dabbawal forget HOST:PORT %llu",
                   id, had->name, claim->name, id);
  const uint64_t gives_up = one_too_many(b, claim);
  if (!had && !gives_up && count_of(b) >= (claim->kind == CERT_NODE ? BOUND_IDS_MAX : BOUND_IDS_MAX / 2))
    return dw_fail(DW_NO_SPACE,
                   "too many node ids (%zu) are bound to certificates: remove unused ones with dabbawal forget",
                   count_of(b));
  const int rc = buf_reserve(&b->entries, sizeof *claim);
  if (rc) return rc;
  bound_ids_forget(b, id);
  bound_ids_forget(b, gives_up);
  b->changes++;
  return buf_append(&b->entries, claim, sizeof *claim);
}

/* ---- the file ------------------------------------------------------------------------------- */

static void encode_entry(const struct bound_id *id, uint8_t out[ENTRY_BYTES]) {
  memset(out, 0, ENTRY_BYTES);
  put_u64(out, id->node_id);
  out[8] = id->kind == CERT_NODE ? 1 : 2;
  memcpy(out + NAME_AT, id->name, strnlen(id->name, ENTRY_BYTES - NAME_AT));
}

int bound_ids_encode(const struct bound_ids *b, struct buf *out) {
  const size_t n = HEAD_BYTES + count_of(b) * ENTRY_BYTES;
  const int rc = buf_reserve(out, n + 8);
  if (rc) return rc;
  uint8_t *p = out->data + out->len;
  memcpy(p, magic, sizeof magic);
  put_u32(p + 8, FILE_VERSION);
  put_u32(p + 12, (uint32_t)count_of(b));
  for (size_t i = 0; i < count_of(b); i++) encode_entry(entry(b, i), p + HEAD_BYTES + i * ENTRY_BYTES);
  put_u64(p + n, hash64(p, n));
  out->len += n + 8;
  return DW_OK;
}

static int decode_entry(const uint8_t *p, struct bound_ids *b) {
  struct bound_id id = {.node_id = get_u64(p), .kind = p[8] == 1 ? CERT_NODE : CERT_CLIENT};
  uint8_t again[ENTRY_BYTES];
  memcpy(id.name, p + NAME_AT, ENTRY_BYTES - NAME_AT);
  encode_entry(&id, again);
  if (memcmp(again, p, ENTRY_BYTES) != 0 || !id.node_id || find(b, id.node_id) || !id.name[0] ||
      !text_is_utf8(id.name, strlen(id.name)))
    return dw_fail(DW_CORRUPT, "entry %zu is not valid", count_of(b));
  return buf_append(&b->entries, &id, sizeof id);
}

int bound_ids_decode(const uint8_t *in, size_t n, struct bound_ids *out) {
  if (n < HEAD_BYTES + 8 || memcmp(in, magic, sizeof magic) != 0 || get_u64(in + n - 8) != hash64(in, n - 8))
    return dw_fail(DW_CORRUPT, "not a BOUND file, or its checksum is wrong");
  if (get_u32(in + 8) != FILE_VERSION) return dw_fail(DW_UNSUPPORTED, "unsupported format version %u", get_u32(in + 8));
  const size_t count = get_u32(in + 12);
  if (count > BOUND_IDS_MAX || n != HEAD_BYTES + count * ENTRY_BYTES + 8)
    return dw_fail(DW_CORRUPT, "the entry count (%zu) does not match the file size", count);
  struct bound_ids b = {0};
  int rc = DW_OK;
  for (size_t i = 0; !rc && i < count; i++) rc = decode_entry(in + HEAD_BYTES + i * ENTRY_BYTES, &b);
  if (rc)
    bound_ids_free(&b);
  else
    *out = b;
  return rc;
}
