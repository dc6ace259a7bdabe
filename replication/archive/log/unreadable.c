/* See unreadable.h. */
#include "replication/archive/log/unreadable.h"

#include <string.h>

#include "wal/base/status.h"

static bool file_access_denied(const struct bucket *b) {
  return strncmp(b->url, "file:", 5) == 0 && dw_error_reason() == REASON_PERMISSION_DENIED;
}

static bool store_access_denied(const char *code) {
  return strcmp(code, "AccessDenied") == 0 || strcmp(code, "KMS.DisabledException") == 0 ||
         strcmp(code, "KMS.NotFoundException") == 0 || strcmp(code, "KMS.KMSInvalidStateException") == 0;
}

bool unreadable_explain(const struct bucket *b, int rc) {
  if (rc != DW_IO) return false;
  if (strcmp(b->refusal, "InvalidObjectState") == 0)
    dw_fail(rc, "the object is in a cold storage class. Request a readable copy with `aws s3api restore-object` and "
                "wait until the copy is ready");
  else if (store_access_denied(b->refusal))
    dw_fail(rc, "the store answers %s. Check the read permission and the object's encryption key", b->refusal);
  else if (file_access_denied(b))
    dw_fail(rc, "Permission denied. Check the file's owner and mode");
  else
    return false;
  return true;
}

int unreadable_probe(struct bucket *b, const char *name) {
  struct buf byte = {0};
  const int rc = bucket_get_range(b, name, 0, 1, &byte);
  buf_free(&byte);
  return unreadable_explain(b, rc) ? DW_CORRUPT : rc == DW_NOT_FOUND ? DW_OK : rc;
}
