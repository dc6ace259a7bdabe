/* See backup_manifest.h. The file list has the wire format of a checkpoint manifest, whose decoder rejects names
 * that lead outside the directory. */
#include "replication/archive/backup/backup_manifest.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MAGIC "DWBASE\r\n"
#define VERSION 1u
#define HEAD_BYTES 88u
#define SUM_BYTES 8u

typedef unsigned long long ull;

void base_free(struct base *b) {
  ckpt_manifest_free(&b->copy);
  free(b->hashes);
  *b = (struct base){0};
}

bool base_next_chunk(const struct base *b, struct base_chunk *p) {
  p->number += p->bytes != 0;
  p->offset += p->bytes;
  while (p->file < b->copy.count && p->offset >= b->copy.files[p->file].bytes) p->file++, p->offset = 0;
  const uint64_t left = p->file < b->copy.count ? b->copy.files[p->file].bytes - p->offset : 0;
  p->bytes = left < BASE_CHUNK_BYTES ? (uint32_t)left : BASE_CHUNK_BYTES;
  return p->bytes != 0;
}

int base_encode(const struct base *b, struct buf *out) {
  const size_t start = out->len;
  uint8_t head[HEAD_BYTES] = MAGIC, sum[SUM_BYTES];
  put_u32(head + 8, VERSION);
  memcpy(head + 16, b->cluster.b, 16);
  put_u64(head + 32, b->set.begun_ns);
  put_u64(head + 40, b->set.node_id);
  put_u64(head + 48, b->time_ns);
  put_u64(head + 56, b->records);
  memcpy(head + 64, b->checksum.b, 16);
  put_u32(head + 80, BASE_CHUNK_BYTES);
  put_u32(head + 84, b->chunks);
  int rc = buf_append(out, head, sizeof head);
  if (rc == DW_OK) rc = ckpt_manifest_encode(out, &b->copy);
  if (rc == DW_OK) put_u32(out->data + start + 12, (uint32_t)(out->len - start - HEAD_BYTES));
  if (rc == DW_OK && b->chunks) rc = buf_append(out, b->hashes, b->chunks * sizeof *b->hashes);
  if (rc == DW_OK) {
    put_u64(sum, hash64(out->data + start, out->len - start));
    rc = buf_append(out, sum, sizeof sum);
  }
  if (rc) out->len = start;
  return rc;
}

static int check_frame(const uint8_t *p, size_t n) {
  if (n < 12 + SUM_BYTES || memcmp(p, MAGIC, 8) != 0)
    return dw_fail(DW_CORRUPT, "the data is not a base backup manifest");
  if (get_u64(p + n - SUM_BYTES) != hash64(p, n - SUM_BYTES))
    return dw_fail(DW_CORRUPT, "the base backup manifest is damaged: its checksum does not match");
  if (get_u32(p + 8) > VERSION)
    return dw_fail(DW_UNSUPPORTED,
                   "the base backup manifest has format version %u, but this release reads only up to version %u",
                   get_u32(p + 8), VERSION);
  if (n < HEAD_BYTES + SUM_BYTES || get_u32(p + 8) != VERSION || get_u32(p + 80) != BASE_CHUNK_BYTES ||
      get_u32(p + 84) > BASE_MAX_CHUNKS ||
      n != (uint64_t)HEAD_BYTES + get_u32(p + 12) + 16ull * get_u32(p + 84) + SUM_BYTES)
    return dw_fail(DW_CORRUPT, "the base backup manifest is damaged: its sizes are inconsistent");
  return DW_OK;
}

int base_decode(const void *bytes, size_t n, struct base *out) {
  const uint8_t *p = bytes;
  int rc = check_frame(p, n);
  if (rc) return rc;
  struct base b = {.set = {get_u64(p + 32), get_u64(p + 40)},
                   .time_ns = get_u64(p + 48),
                   .records = get_u64(p + 56),
                   .chunks = get_u32(p + 84)};
  memcpy(b.cluster.b, p + 16, 16);
  memcpy(b.checksum.b, p + 64, 16);
  if ((rc = ckpt_manifest_decode(p + HEAD_BYTES, get_u32(p + 12), &b.copy))) return rc;
  uint64_t chunks = 0;
  for (uint32_t i = 0; i < b.copy.count; i++) chunks += base_chunks_of(b.copy.files[i].bytes);
  const size_t hash_bytes = b.chunks * sizeof *b.hashes;
  if (chunks != b.chunks)
    rc = dw_fail(DW_CORRUPT, "the base backup manifest is damaged: its files need %llu chunks, but it lists %u",
                 (ull)chunks, b.chunks);
  else if ((b.hashes = malloc(hash_bytes + 1)))
    memcpy(b.hashes, p + n - SUM_BYTES - hash_bytes, hash_bytes);
  else
    rc = dw_fail_nomem(hash_bytes);
  if (rc)
    base_free(&b);
  else
    *out = b;
  return rc;
}

/* ---- names ------------------------------------------------------------------------------------ */

struct base_name base_folder(const struct hash128 *cluster, const char *folder) {
  struct base_name name;
  hash128_hex(cluster, name.text);
  snprintf(name.text + 32, sizeof name.text - 32, "/%.10s/", folder);
  return name;
}

struct base_name base_manifest_name(const struct base *b) {
  struct base_name name = base_folder(&b->cluster, "base");
  const size_t n = strlen(name.text);
  char id[33];
  hash128_hex(&b->copy.id, id);
  snprintf(name.text + n, sizeof name.text - n, "%020llu-%s", (ull)b->copy.pos.lsn, id);
  return name;
}

static struct base_name set_name(const struct hash128 *cluster, const char *folder, const struct base_set *set) {
  struct base_name name = base_folder(cluster, folder);
  const size_t n = strlen(name.text);
  snprintf(name.text + n, sizeof name.text - n, "%016llx%016llx", (ull)set->begun_ns, (ull)set->node_id);
  return name;
}

struct base_name base_unfinished_name(const struct hash128 *cluster, const struct base_set *set) {
  return set_name(cluster, "unfinished", set);
}

struct base_name base_chunk_name(const struct hash128 *cluster, const struct base_set *set,
                                 const struct hash128 *hash) {
  struct base_name name = set_name(cluster, "pieces", set);
  const size_t n = strlen(name.text);
  char hex[33] = "";
  if (hash) hash128_hex(hash, hex);
  snprintf(name.text + n, sizeof name.text - n, "/%s", hex);
  return name;
}

const char *base_set_parse(const char *text, struct base_set *set) {
  if (strspn(text, "0123456789abcdef") != 32) return NULL;
  char begun[17] = "", node[17] = "";
  set->begun_ns = strtoull(memcpy(begun, text, 16), NULL, 16);
  set->node_id = strtoull(memcpy(node, text + 16, 16), NULL, 16);
  return text + 32;
}
