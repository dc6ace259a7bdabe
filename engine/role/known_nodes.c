/* DIR/KNOWN; see known_nodes.h. Byte table: engine/FILES.md. */
#include "engine/role/known_nodes.h"

#include <stdlib.h>
#include <string.h>

#include "engine/lifecycle/identity.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

#define HEAD_BYTES 24u
#define ENTRY_BYTES 128u
#define ENTRY_BYTES_MAX 4096u /* a later version may write longer entries; the extra bytes are ignored */
#define FILE_VERSION 1u

enum { IS_FOLLOWER = 1, IS_PEER = 2, IS_MEMBER = 4 };

static const char known_magic[8] = {'D', 'W', 'K', 'N', 'O', 'W', 'N', '\n'};

static void encode_entry(const struct known_node *k, uint8_t *p) {
  put_u64(p, k->node_id);
  memcpy(p + 8, k->incarnation.b, 16);
  put_u32(p + 24, (k->follower ? IS_FOLLOWER : 0u) | (k->peer ? IS_PEER : 0u) | (k->member ? IS_MEMBER : 0u));
  put_u64(p + 32, k->seen_wall_ns);
  memcpy(p + 40, k->address, strnlen(k->address, KNOWN_ADDRESS_BYTES - 1));
  p[104] = k->settings.mode;
  p[105] = k->settings.acks;
  p[106] = k->settings.peers;
  p[107] = k->reads;
  p[108] = k->all_read;
  put_u64(p + 112, k->applied_lsn);
  put_u32(p + 120, k->features);
  put_u32(p + 124, k->shared_features);
}

static void decode_entry(const uint8_t *p, struct known_node *k) {
  *k = (struct known_node){.node_id = get_u64(p),
                           .follower = (get_u32(p + 24) & IS_FOLLOWER) != 0,
                           .peer = (get_u32(p + 24) & IS_PEER) != 0,
                           .member = (get_u32(p + 24) & IS_MEMBER) != 0,
                           .seen_wall_ns = get_u64(p + 32),
                           .applied_lsn = get_u64(p + 112),
                           .settings = {p[104], p[105], p[106]},
                           .reads = p[107],
                           .all_read = p[108],
                           .features = get_u32(p + 120),
                           .shared_features = get_u32(p + 124)};
  memcpy(k->incarnation.b, p + 8, 16);
  memcpy(k->address, p + 40, KNOWN_ADDRESS_BYTES - 1);
}

int known_nodes_save(struct env *env, const char *dir, const struct known_nodes *l) {
  size_t n = HEAD_BYTES + (size_t)l->count * ENTRY_BYTES + 8;
  uint8_t *bytes = calloc(1, n);
  if (!bytes) return dw_fail_nomem(n);
  memcpy(bytes, known_magic, 8);
  put_u32(bytes + 8, FILE_VERSION);
  put_u32(bytes + 12, l->count);
  put_u32(bytes + 16, ENTRY_BYTES);
  put_u32(bytes + 20, l->unsure);
  for (uint32_t i = 0; i < l->count; i++) encode_entry(&l->node[i], bytes + HEAD_BYTES + (size_t)i * ENTRY_BYTES);
  put_u64(bytes + n - 8, hash64(bytes, n - 8));
  int rc = env_write_file_atomic(env, dir, "KNOWN", bytes, n);
  free(bytes);
  return rc;
}

static int decode(const uint8_t *in, size_t n, struct known_nodes *l) {
  if (n < HEAD_BYTES + 8 || memcmp(in, known_magic, 8) != 0) return dw_fail(DW_CORRUPT, "not a KNOWN file");
  if (get_u64(in + n - 8) != hash64(in, n - 8)) return dw_fail(DW_CORRUPT, "checksum mismatch");
  if (get_u32(in + 8) > FILE_VERSION)
    return dw_fail(DW_UNSUPPORTED, "the file has format version %u, but this release reads only up to version %u",
                   get_u32(in + 8), FILE_VERSION);
  l->unsure = get_u32(in + 20) != 0;
  uint32_t count = get_u32(in + 12), entry = get_u32(in + 16);
  if (count > KNOWN_NODES_MAX || entry < ENTRY_BYTES || entry > ENTRY_BYTES_MAX ||
      n != HEAD_BYTES + (size_t)count * entry + 8)
    return dw_fail(
        DW_CORRUPT,
        "the file's header declares %u entries of %u bytes, which exceeds the limits or does not match the file size",
        count, entry);
  for (uint32_t i = 0; i < count; i++) {
    struct known_node k;
    decode_entry(in + HEAD_BYTES + (size_t)i * entry, &k);
    if (k.node_id == 0 || known_nodes_find(l, k.node_id))
      return dw_fail(DW_CORRUPT, "the file lists node id 0, or lists a node id twice");
    l->node[l->count++] = k;
  }
  return DW_OK;
}

int known_nodes_load(struct env *env, const char *dir, struct known_nodes *l) {
  bool there = false;
  uint8_t *bytes = NULL;
  size_t n = 0;
  l->count = 0;
  l->unsure = false;
  char *path = path_join(dir, "KNOWN");
  if (!path) return DW_NO_MEMORY;
  int rc = env->ops->exists(env, path, &there);
  if (rc == DW_OK && !there) rc = dw_fail(DW_NOT_FOUND, "%s does not exist", path);
  if (rc == DW_OK)
    rc = env_read_file(env, path, HEAD_BYTES + (size_t)KNOWN_NODES_MAX * ENTRY_BYTES_MAX + 8, &bytes, &n);
  if (rc == DW_OK && (rc = decode(bytes, n, l))) {
    l->count = 0;
    dw_fail_prefix(rc, "%s", path);
  }
  free(bytes);
  free(path);
  return rc;
}

struct known_node *known_nodes_find(struct known_nodes *l, uint64_t node_id) {
  for (uint32_t i = 0; i < l->count; i++)
    if (l->node[i].node_id == node_id) return &l->node[i];
  return NULL;
}

struct known_node *known_nodes_put(struct known_nodes *l, uint64_t node_id) {
  struct known_node *k = known_nodes_find(l, node_id);
  if (k) return k;
  if (l->count < KNOWN_NODES_MAX) {
    k = &l->node[l->count++];
  } else {
    k = &l->node[0];
    for (uint32_t i = 1; i < l->count; i++) {
      struct known_node *o = &l->node[i];
      if (o->peer != k->peer ? k->peer : o->seen_wall_ns < k->seen_wall_ns) k = o;
    }
  }
  *k = (struct known_node){.node_id = node_id};
  return k;
}

bool known_node_expected(const struct known_node *k, uint64_t wall_ns, uint64_t retain_ms, bool peers_named) {
  if (k->peer && peers_named) return true;
  return (k->follower || k->member) &&
         (wall_ns < k->seen_wall_ns || wall_ns - k->seen_wall_ns < retain_ms * 1000000ull);
}

void known_nodes_forget(struct known_nodes *l, uint64_t node_id) {
  struct known_node *k = known_nodes_find(l, node_id);
  if (k) *k = l->node[--l->count];
}
