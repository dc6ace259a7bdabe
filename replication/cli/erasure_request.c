/* See erasure_request.h. */
#include "replication/cli/erasure_request.h"

#include <stdlib.h>
#include <string.h>

#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/status.h"

#define ERASE_MS 3600000u /* a prefix may have many keys */
#define ASK_MS 120000u    /* the node may have to list its archive */

/* The caller deletes *out. If the reply is "INDOUBT lsn=N id=ID", the id goes to in_doubt, which may be NULL. */
static int ask(const char *node, unsigned timeout_ms, const char *const *words, cJSON **out,
               char in_doubt[DW_ERASURE_ID_BYTES]) {
  size_t lengths[5], count = 0;
  struct buf reply = {0};
  char kind;
  for (; words[count]; count++) lengths[count] = strlen(words[count]);
  int rc = resp_call_argv(node, timeout_ms, count, (const void *const *)words, lengths, &kind, &reply);
  if (rc == DW_INVALID && reply.len && in_doubt)
    (void)sscanf((const char *)reply.data, "INDOUBT lsn=%*[0-9] id=%32[0-9a-f]", in_doubt);
  *out = rc ? NULL : cJSON_ParseWithLength((const char *)reply.data, reply.len);
  if (rc == DW_OK && !*out) rc = dw_fail(DW_CORRUPT, "the reply of %s is not JSON", node);
  buf_free(&reply);
  return rc;
}

int erasure_ask(const char *node, const char *const *words, cJSON **out) {
  return ask(node, ASK_MS, words, out, NULL);
}

int erasure_begin(const char *node, const char *const *words, struct begun_erasure *out) {
  cJSON *reply;
  *out = (struct begun_erasure){};
  const int rc = ask(node, ERASE_MS, words, &reply, out->id);
  if (rc) {
    out->lsn = dw_error()->lsn;
    return rc;
  }
  snprintf(out->id, sizeof out->id, "%.32s", field_text(reply, "id"));
  out->lsn = strtoull(field_id(reply, "lsn"), NULL, 10);
  out->has_no_keys = !(field_number(reply, "keys") > 0);
  cJSON_Delete(reply);
  return DW_OK;
}
