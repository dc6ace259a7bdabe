/* See write_once.h. */
#include "replication/archive/bucket/write_once.h"

#include <string.h>

#include "replication/archive/bucket/bucket_internal.h"
#include "wal/base/status.h"

int write_once_probe(struct bucket *b) {
  static const char scheme[] = "s3://";
  if (strncmp(b->url, scheme, strlen(scheme)) != 0) return DW_OK;
  int rc = bucket_check_cancelled(b);
  /* The first put succeeds if the marker's own lock has expired. bucket_put would hide the refusal. */
  for (int i = 0; rc == DW_OK && i < 2; i++)
    rc = b->ops->put(b, BUCKET_MARK, BUCKET_MARK_TEXT, strlen(BUCKET_MARK_TEXT));
  if (rc && rc != DW_LOCKED) return rc;
  b->write_once = rc == DW_LOCKED;
  return DW_OK;
}

int write_once_accept_same(struct bucket *b, const char *name, const void *data, size_t n) {
  const struct dw_message why = dw_error_keep();
  struct buf stored = {0};
  const bool same =
      bucket_get(b, name, n, &stored) == DW_OK && stored.len == n && (n == 0 || memcmp(stored.data, data, n) == 0);
  buf_free(&stored);
  return same ? DW_OK : dw_fail_again(DW_LOCKED, &why);
}

int write_once_try_delete(struct bucket *b, const char *name, bool *deleted) {
  const int rc = bucket_delete(b, name);
  if (deleted) *deleted = rc == DW_OK;
  if (rc != DW_LOCKED) return rc;
  b->locked_deletes++;
  return DW_OK;
}
