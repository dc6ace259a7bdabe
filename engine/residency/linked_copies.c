/* See linked_copies.h. */
#include "engine/residency/linked_copies.h"

#include <stdio.h>

#include "dabbawal_merge.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/engine.h"
#include "wal/base/status.h"

#define FIRST_KEY "link:"
#define END_KEY "link;"
#define NAME_AT (sizeof FIRST_KEY - 1)
#define KEY_BYTES (NAME_AT + DW_CLUSTER_NAME_BYTES + DW_MAX_PREFIX_BYTES)

/* Returns the length of the key up to the prefix. */
static size_t begin_key(char key[KEY_BYTES], const char *cluster) {
  return (size_t)snprintf(key, KEY_BYTES, FIRST_KEY "%.*s", (int)DW_CLUSTER_NAME_BYTES - 1, cluster) + 1;
}

static int expect_region(void *region, const char *val, size_t n) {
  const char *expected = *(const char **)region;
  return n == strlen(expected) && (!n || memcmp(val, expected, n) == 0) ? DW_OK : DW_NOT_FOUND;
}

static void ignore_result(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

void linked_copy_note(dw_engine *e, const char *cluster, dw_bytes prefix, const char *region) {
  char key[KEY_BYTES];
  dw_batch batch = {0};
  const size_t at = begin_key(key, cluster), klen = at + prefix.size;
  if (prefix.size) memcpy(key + at, prefix.data, prefix.size);
  if (engine_look(e, NULL, NS_RESIDENCY, key, klen, expect_region, &region) != DW_NOT_FOUND) return;
  if (batch_put_in(&batch, NS_RESIDENCY, key, klen, region, strlen(region)) == DW_OK)
    (void)dw_write_try(e, NULL, &batch, ignore_result, NULL);
  buf_free(&batch.body);
}

static bool decode_row(const dw_iter *it, dw_copy *out) {
  size_t klen, vlen;
  const char *key = dw_iter_key(it, &klen), *val = dw_iter_value(it, &vlen), *end = memchr(key, 0, klen);
  if (!end || (size_t)(end - key) < NAME_AT || (size_t)(key + klen - end - 1) > DW_MAX_PREFIX_BYTES) return false;
  *out = (dw_copy){.kind = DW_COPY_CLUSTER,
                   .prefix_len = (uint32_t)(key + klen - end - 1),
                   .sources = vlen ? DW_REGION_FROM_CERTIFICATE : 0};
  snprintf(out->name, sizeof out->name, "%s", key + NAME_AT);
  snprintf(out->regions, sizeof out->regions, "%.*s", (int)vlen, vlen ? val : "");
  memcpy(out->prefix, end + 1, out->prefix_len);
  return true;
}

int linked_copies_visit(dw_engine *e, int (*visit)(void *arg, dw_copy *), void *arg) {
  dw_iter *it = NULL;
  dw_copy copy;
  int rc = engine_iter(e, NULL, NS_RESIDENCY, &(dw_range){FIRST_KEY, NAME_AT, END_KEY, NAME_AT}, false, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it))
    rc = decode_row(it, &copy) ? visit(arg, &copy) : dw_fail(DW_CORRUPT, "the record of a linked cluster is damaged");
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

struct forgetting {
  const char *cluster;
  dw_batch batch;
};

static int delete_if_named(void *arg, dw_copy *copy) {
  struct forgetting *f = arg;
  char key[KEY_BYTES];
  if (strcmp(copy->name, f->cluster) != 0) return DW_OK;
  const size_t at = begin_key(key, copy->name);
  memcpy(key + at, copy->prefix, copy->prefix_len);
  return batch_delete_in(&f->batch, NS_RESIDENCY, key, at + copy->prefix_len);
}

int dw_residency_forget(dw_engine *e, const dw_write_options *wo, const char *cluster) {
  CANCEL_GUARD;
  struct forgetting f = {.cluster = cluster};
  if (!e || !cluster) return dw_fail_null("dw_residency_forget", e ? "the cluster's name" : "the engine");
  int rc = linked_copies_visit(e, delete_if_named, &f);
  if (rc == DW_OK && !f.batch.body.len)
    rc = dw_fail(DW_NOT_FOUND, "no cluster with this name has pulled from this one; see 'dabbawal residency list'");
  if (rc == DW_OK) rc = dw_write(e, wo, &f.batch, NULL);
  buf_free(&f.batch.body);
  return rc;
}
