/* See format_key.h. */
#include "engine/format/format_key.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/lifecycle/beside_writer.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

#define TAG_AT 8

static const uint8_t key[] = {NS_CLUSTER, 'f', 'o', 'r', 'm', 'a', 't'};
_Static_assert(sizeof key == sizeof CLUSTER_FORMAT_KEY, "the key must match CLUSTER_FORMAT_KEY in wal/format.h");

struct feature_key {
  uint8_t ns;
  char prefix[sizeof CLUSTER_FEATURE_KEY - 1];
  uint8_t bit;
};

static struct feature_key feature_key(uint8_t bit) {
  struct feature_key k = {.ns = NS_CLUSTER, .bit = bit};
  memcpy(k.prefix, CLUSTER_FEATURE_KEY, sizeof k.prefix);
  return k;
}

bool format_key_is(const struct wal_op *op) {
  return op->type == OP_PUT && op->klen == sizeof key && memcmp(op->key, key, sizeof key) == 0;
}

int format_key_read(const void *val, size_t n, uint64_t *tag) {
  const uint8_t *p = val;
  const uint32_t format = n >= sizeof format ? get_u32(p) : 0;
  *tag = 0;
  const bool known = format == BATCH_NEWER_BLOCK || format == WAL_BLOCK_FEATURED;
  if (n == CLUSTER_FORMAT_BYTES && known && get_u32(p + 4) == 0) memcpy(tag, p + TAG_AT, sizeof *tag);
  return *tag ? DW_OK
              : dw_fail(DW_UNSUPPORTED,
                        "the cluster has been upgraded to data format %u, but this release supports only formats up to "
                        "%u; install a newer release",
                        format, WAL_BLOCK_FEATURED);
}

uint32_t format_key_feature(const struct wal_op *op) {
  if (op->type != OP_PUT || op->klen != sizeof(struct feature_key)) return 0;
  const struct feature_key k = feature_key(op->key[op->klen - 1]);
  return k.bit < 32 && memcmp(op->key, &k, sizeof k) == 0 ? 1u << k.bit & BLOCK_FEATURES : 0;
}

int format_key_put_features(dw_batch *b, uint64_t tag, uint32_t features) {
  uint8_t val[CLUSTER_FORMAT_BYTES] = {0};
  put_u32(val, WAL_BLOCK_FEATURED);
  memcpy(val + TAG_AT, &tag, sizeof tag);
  int rc = batch_put_in(b, NS_CLUSTER, key + 1, sizeof key - 1, val, sizeof val);
  for (uint8_t bit = 0; rc == DW_OK && bit < 32; bit++) {
    if (!(features & 1u << bit)) continue;
    const struct feature_key k = feature_key(bit);
    const struct feature_names name = block_feature_names(1u << bit);
    rc = batch_put_in(b, NS_CLUSTER, (const uint8_t *)&k + 1, sizeof k - 1, name.text, strlen(name.text));
  }
  return rc;
}

int feature_unsupported(const char *what, const char *name) {
  return dw_fail(DW_UNSUPPORTED,
                 "%s requires the feature '%s', which this release does not support; install a newer release", what,
                 name);
}

struct format_record {
  uint32_t format;
  uint64_t tag;
};

static int see_format(void *arg, const char *val, size_t n) {
  struct format_record *r = arg;
  const int rc = format_key_read(val, n, &r->tag);
  if (rc == DW_OK) r->format = get_u32((const uint8_t *)val);
  return rc;
}

/* The record holds the feature's name, so that a release can name a feature that it does not know. */
static int see_feature(void *supported, const char *val, size_t n) {
  char name[64];
  snprintf(name, sizeof name, "%.*s", (int)(n < sizeof name ? n : sizeof name), val);
  return *(bool *)supported ? DW_OK : feature_unsupported("the store", name);
}

static int find_features(struct store *s, uint32_t supported) {
  for (uint8_t bit = 0; bit < 32; bit++) {
    const struct feature_key k = feature_key(bit);
    bool is_supported = supported & 1u << bit;
    const int rc = s->ops->look(s, (const uint8_t *)&k, sizeof k, see_feature, &is_supported);
    if (rc == DW_OK) s->features |= 1u << bit;
    if (rc && rc != DW_NOT_FOUND) return rc;
  }
  return DW_OK;
}

int format_key_find(struct store *s, uint32_t supported) {
  struct format_record r = {0};
  const int rc = s->ops->look(s, key, sizeof key, see_format, &r);
  if (rc && rc != DW_NOT_FOUND) return rc;
  atomic_store_explicit(&s->value_tag, r.tag, memory_order_relaxed);
  s->features = 0;
  return r.format == WAL_BLOCK_FEATURED ? find_features(s, supported) : DW_OK;
}

uint64_t format_key_of(struct env *env, const char *dir) {
  struct store *s;
  uint64_t tag = 0;
  if (store_open_beside_writer(env, dir, &s)) return 0;
  if (format_key_find(s, BLOCK_FEATURES) == DW_OK) tag = store_value_tag(s);
  s->ops->close(s);
  return tag;
}
