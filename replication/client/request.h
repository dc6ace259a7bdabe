/* Encodes commands as RESP arrays. Each function appends to `out`, or returns DW_NO_MEMORY and leaves it as it was. */
#ifndef DW_CLIENT_REQUEST_H
#define DW_CLIENT_REQUEST_H

#include "dabbawal_collections.h"
#include "wal/base/bytes.h"

int resp_request_append(struct buf *out, const dw_bytes *words, size_t count);
int resp_command_append(struct buf *out, size_t argc, const void *const *argv, const size_t *argl);

#endif
