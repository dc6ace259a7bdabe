/* See node_name.h. */
#include "replication/protocol/node_name.h"

#include <string.h>

#define DIGITS "0123456789"

/* Commands take a name where they take a node id, so a name must not look like an id or like an option. */
bool node_name_valid(const char *name) {
  const size_t n = strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz" DIGITS "._-:[]");
  return !name[n] && n < DW_NAME_BYTES && name[0] != '-' && strspn(name, DIGITS) < n;
}

void node_name_decode(const uint8_t in[DW_NAME_BYTES], char out[DW_NAME_BYTES]) {
  memset(out, 0, DW_NAME_BYTES);
  if (memchr(in, 0, DW_NAME_BYTES) && node_name_valid((const char *)in)) memcpy(out, in, strlen((const char *)in));
}
