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

static size_t count_of(const struct cert_bindings *b) {
  return b->entries.len / sizeof(struct cert_binding);
}

static struct cert_binding *entry(const struct cert_bindings *b, size_t i) {
  return (struct cert_binding *)(void *)b->entries.data + i;
}

static const struct cert_binding *find(const struct cert_bindings *b, uint64_t node_id) {
  for (size_t i = 0; i < count_of(b); i++)
    if (entry(b, i)->node_id == node_id) return entry(b, i);
  return NULL;
}

void cert_bindings_free(struct cert_bindings *b) {
  buf_free(&b->entries);
}

bool cert_bindings_forget(struct cert_bindings *b, uint64_t node_id) {
  struct cert_binding *at = (struct cert_binding *)find(b, node_id);
  if (!at) return false;
  b->entries.len -= sizeof *at;
  memmove(at, at + 1, (size_t)(entry(b, count_of(b)) - at) * sizeof *at);
  b->changes++;
  return true;
}

/* ---- the rule ------------------------------------------------------------------------------- */

static bool same_holder(const struct cert_binding *a, const struct cert_binding *b) {
  return a->kind == b->kind && strcmp(a->name, b->name) == 0;
}

/* Returns the oldest id of a holder that has reached its limit of ids, otherwise 0. */
static uint64_t one_too_many(const struct cert_bindings *b, const struct cert_binding *holder) {
  uint64_t oldest = 0;
  size_t held = 0;
  for (size_t i = 0; i < count_of(b); i++)
    if (same_holder(entry(b, i), holder) && held++ == 0) oldest = entry(b, i)->node_id;
  return held >= CERT_BINDINGS_PER_NAME ? oldest : 0;
}

int cert_bindings_claim(struct cert_bindings *b, const struct cert_binding *self, const struct cert_binding *claim) {
  const ull id = claim->node_id;
  if (!id || !claim->name[0])
    return dw_fail(DW_INVALID, "the node id must not be 0, and the node's certificate must contain a name");
  if (id == self->node_id) {
    if (claim->kind == CERT_NODE && same_holder(self, claim)) return DW_OK;
    return dw_fail(DW_LOCKED, "the certificate of \"%s\" claims node id %llu, but that is the id of this node, \"%s\"",
                   claim->name, id, self->name);
  }
  const struct cert_binding *had = find(b, id);
  if (had && same_holder(had, claim)) return DW_OK;
  if (had && (had->kind == CERT_NODE || claim->kind != CERT_NODE))
    return dw_fail(DW_LOCKED,
                   "node id %llu is bound to the certificate of \"%s\", but the certificate of \"%s\" claims it. If "
                   "the node was replaced, run: dabbawal forget HOST:PORT %llu",
                   id, had->name, claim->name, id);
  const uint64_t gives_up = one_too_many(b, claim);
  if (!had && !gives_up && count_of(b) >= (claim->kind == CERT_NODE ? CERT_BINDINGS_MAX : CERT_BINDINGS_MAX / 2))
    return dw_fail(DW_NO_SPACE,
                   "too many node ids (%zu) are bound to certificates: remove unused ones with dabbawal forget",
                   count_of(b));
  const int rc = buf_reserve(&b->entries, sizeof *claim);
  if (rc) return rc;
  cert_bindings_forget(b, id);
  cert_bindings_forget(b, gives_up);
  b->changes++;
  return buf_append(&b->entries, claim, sizeof *claim);
}

/* ---- the file ------------------------------------------------------------------------------- */

static void encode_entry(const struct cert_binding *id, uint8_t out[ENTRY_BYTES]) {
  memset(out, 0, ENTRY_BYTES);
  put_u64(out, id->node_id);
  out[8] = id->kind == CERT_NODE ? 1 : 2;
  memcpy(out + NAME_AT, id->name, strnlen(id->name, ENTRY_BYTES - NAME_AT));
}

int cert_bindings_encode(const struct cert_bindings *b, struct buf *out) {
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

static int decode_entry(const uint8_t *p, struct cert_bindings *b) {
  struct cert_binding id = {.node_id = get_u64(p), .kind = p[8] == 1 ? CERT_NODE : CERT_CLIENT};
  uint8_t again[ENTRY_BYTES];
  memcpy(id.name, p + NAME_AT, ENTRY_BYTES - NAME_AT);
  encode_entry(&id, again);
  if (memcmp(again, p, ENTRY_BYTES) != 0 || !id.node_id || find(b, id.node_id) || !id.name[0] ||
      !text_is_utf8(id.name, strlen(id.name)))
    return dw_fail(DW_CORRUPT, "entry %zu is not valid", count_of(b));
  return buf_append(&b->entries, &id, sizeof id);
}

int cert_bindings_decode(const uint8_t *in, size_t n, struct cert_bindings *out) {
  if (n < HEAD_BYTES + 8 || memcmp(in, magic, sizeof magic) != 0 || get_u64(in + n - 8) != hash64(in, n - 8))
    return dw_fail(DW_CORRUPT, "the file is damaged or of another type (wrong size, magic number or checksum)");
  if (get_u32(in + 8) != FILE_VERSION) return dw_fail(DW_UNSUPPORTED, "unsupported format version %u", get_u32(in + 8));
  const size_t count = get_u32(in + 12);
  if (count > CERT_BINDINGS_MAX || n != HEAD_BYTES + count * ENTRY_BYTES + 8)
    return dw_fail(DW_CORRUPT, "the entry count (%zu) does not match the file size", count);
  struct cert_bindings b = {0};
  int rc = DW_OK;
  for (size_t i = 0; !rc && i < count; i++) rc = decode_entry(in + HEAD_BYTES + i * ENTRY_BYTES, &b);
  if (rc)
    cert_bindings_free(&b);
  else
    *out = b;
  return rc;
}
