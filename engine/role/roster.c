/* See roster.h. */
#include "engine/role/roster.h"

#include <stdio.h>
#include <string.h>

#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define HEAD_BYTES 8u
#define CHECKSUM_BYTES 8u
#define ADDRESS_AT 40u
#define ENTRY_BYTES (ADDRESS_AT + KNOWN_ADDRESS_BYTES) /* a later release may write more, which is ignored */
_Static_assert(HEAD_BYTES + ENTRY_BYTES + CHECKSUM_BYTES == ROSTER_PART_MIN_BYTES, "a part must hold a node");

const struct roster_node *roster_find(const struct roster *r, uint64_t id) {
  for (uint32_t i = 0; i < r->count; i++)
    if (r->node[i].id == id) return &r->node[i];
  return NULL;
}

static struct roster_node *free_entry(struct roster *r, const struct roster_node *n) {
  struct roster_node *oldest = NULL;
  if (r->count < ROSTER_MAX) return &r->node[r->count++];
  for (struct roster_node *o = r->node; o < r->node + r->count; o++)
    if (o->forgotten && (!oldest || o->wall_ns < oldest->wall_ns)) oldest = o;
  return oldest && (!n->forgotten || oldest->wall_ns < n->wall_ns) ? oldest : NULL;
}

bool roster_add(struct roster *r, const struct roster_node *n) {
  const struct roster_node *listed = roster_find(r, n->id);
  if (listed && (listed->wall_ns >= n->wall_ns || (listed->forgotten && n->forgotten))) return false;
  const bool changed = !listed || listed->forgotten != n->forgotten;
  struct roster_node *entry = listed ? &r->node[listed - r->node] : free_entry(r, n);
  if (!entry) return false;
  struct roster_node next = *n;
  if (listed && !n->address[0]) memcpy(next.address, listed->address, sizeof next.address);
  /* An erasure keeps naming a node that it has not waited for, because another machine may have taken the id. */
  if (listed && (listed->forgotten || !n->forgotten || listed->purged_lsn < listed->returned_lsn))
    next.purged_lsn = listed->purged_lsn;
  if (!changed) next.returned_lsn = listed->returned_lsn;
  *entry = next;
  return changed;
}

bool roster_merge(struct roster *into, const struct roster *from) {
  bool changed = false;
  for (uint32_t i = 0; i < from->count; i++) changed |= roster_add(into, &from->node[i]);
  return changed;
}

bool roster_set(struct roster *r, uint64_t id, const char *address, bool forgotten, uint64_t wall_ns) {
  const struct roster_node *listed = roster_find(r, id);
  struct roster_node n = {
      .id = id, .wall_ns = listed ? greatest(wall_ns, listed->wall_ns + 1) : wall_ns, .forgotten = forgotten};
  snprintf(n.address, sizeof n.address, "%s", address ? address : "");
  return roster_add(r, &n);
}

static int encode(const struct roster_node *nodes, uint32_t count, struct buf *out) {
  uint8_t head[HEAD_BYTES], checksum[CHECKSUM_BYTES];
  const size_t start = out->len;
  put_u32(head, count);
  put_u32(head + 4, ENTRY_BYTES);
  int rc = buf_append(out, head, sizeof head);
  for (const struct roster_node *n = nodes; rc == DW_OK && n < nodes + count; n++) {
    uint8_t entry[ENTRY_BYTES] = {0};
    put_u64(entry, n->id);
    put_u64(entry + 8, n->wall_ns);
    put_u64(entry + 16, n->purged_lsn);
    put_u64(entry + 24, n->returned_lsn);
    entry[32] = n->forgotten;
    memcpy(entry + ADDRESS_AT, n->address, strnlen(n->address, sizeof n->address - 1));
    rc = buf_append(out, entry, sizeof entry);
  }
  if (rc) return rc;
  put_u64(checksum, hash64(out->data + start, out->len - start));
  return buf_append(out, checksum, sizeof checksum);
}

int roster_encode(const struct roster *r, struct buf *out) {
  return encode(r->node, r->count, out);
}

int roster_encode_part(const struct roster *r, uint32_t *next, size_t max_bytes, struct buf *out) {
  const size_t fit = (max_bytes - HEAD_BYTES - CHECKSUM_BYTES) / ENTRY_BYTES;
  const uint32_t first = *next, count = (uint32_t)least(fit, (size_t)(r->count - first));
  *next += count;
  return encode(r->node + first, count, out);
}

int roster_decode(const void *bytes, size_t size, struct roster *r) {
  const uint8_t *in = bytes;
  const bool has_head = size >= HEAD_BYTES + CHECKSUM_BYTES;
  const uint64_t count = has_head ? get_u32(in) : 0, entry_bytes = has_head ? get_u32(in + 4) : 0;
  r->count = 0;
  if (count > ROSTER_MAX || entry_bytes < ENTRY_BYTES || size != HEAD_BYTES + count * entry_bytes + CHECKSUM_BYTES ||
      get_u64(in + size - CHECKSUM_BYTES) != hash64(in, size - CHECKSUM_BYTES))
    return dw_fail(DW_CORRUPT, "the roster of the nodes is damaged");
  for (const uint8_t *p = in + HEAD_BYTES; r->count < count; p += entry_bytes) {
    struct roster_node *n = &r->node[r->count++];
    *n = (struct roster_node){.id = get_u64(p),
                              .wall_ns = get_u64(p + 8),
                              .purged_lsn = get_u64(p + 16),
                              .returned_lsn = get_u64(p + 24),
                              .forgotten = p[32] & 1};
    memcpy(n->address, p + ADDRESS_AT, sizeof n->address - 1);
  }
  return DW_OK;
}
