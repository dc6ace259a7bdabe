/* See format_key.h. */
#include "engine/format/format_key.h"

#include <stdlib.h>

#include "engine/lifecycle/identity.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

#define FORMAT 2u
#define TAG_AT 8

static const uint8_t key[] = {NS_CLUSTER, 'f', 'o', 'r', 'm', 'a', 't'};
_Static_assert(sizeof key == sizeof CLUSTER_FORMAT_KEY, "the key must match CLUSTER_FORMAT_KEY in wal/format.h");

bool format_key_is(const struct wal_op *op) {
  return op->type == OP_PUT && op->klen == sizeof key && memcmp(op->key, key, sizeof key) == 0;
}

int format_key_read(const void *val, size_t n, uint64_t *tag) {
  const uint8_t *p = val;
  const uint32_t format = n >= sizeof format ? get_u32(p) : 0;
  *tag = 0;
  if (n == CLUSTER_FORMAT_BYTES && format == FORMAT && get_u32(p + 4) == 0) memcpy(tag, p + TAG_AT, sizeof *tag);
  return *tag ? DW_OK
              : dw_fail(DW_UNSUPPORTED,
                        "the cluster has been upgraded to data format %u, but this release supports only formats up to "
                        "%u; install a newer release",
                        format, FORMAT);
}

static int see(void *tag, const char *val, size_t n) {
  return format_key_read(val, n, tag);
}

int format_key_find(struct store *s) {
  uint64_t tag = 0;
  int rc = s->ops->look(s, key, sizeof key, see, &tag);
  if (rc && rc != DW_NOT_FOUND) return rc;
  atomic_store_explicit(&s->value_tag, tag, memory_order_relaxed);
  return DW_OK;
}

uint64_t format_key_of(struct env *env, const char *dir) {
  const struct store_options so = {.env = env, .read_only = true, .beside = true, .must_exist = true};
  struct node_file node;
  struct store *s;
  char *path = NULL;
  uint64_t tag = 0;
  int rc = node_file_load(env, dir, &node);
  if (rc == DW_OK) rc = store_dir_present(env, dir, node.generation, &path);
  if (rc == DW_OK) rc = store_rocksdb()->open(path, &so, &s);
  free(path);
  if (rc) return 0;
  if (format_key_find(s) == DW_OK) tag = store_value_tag(s);
  s->ops->close(s);
  return tag;
}
