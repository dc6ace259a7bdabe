/* See sized_struct.h. */
#include "replication/util/sized_struct.h"

#include <string.h>

#include "dabbawal.h"
#include "wal/base/status.h"

int sized_check(const struct sized_struct *s, size_t given_size) {
  if (given_size >= s->first) return DW_OK;
  return dw_fail(DW_INVALID, "the struct size passed for %s is %zu bytes, but must be at least %zu", s->name,
                 given_size, s->first);
}

int sized_read(const struct sized_struct *s, void *whole, const void *given, size_t given_size) {
  const int rc = given ? sized_check(s, given_size) : DW_OK;
  if (rc || !given) return rc;
  for (size_t i = s->size; i < given_size; i++)
    if (((const char *)given)[i])
      return dw_fail(DW_UNSUPPORTED, "%s sets an option that this version of the library (%s) does not support",
                     s->name, dw_version());
  memcpy(whole, given, given_size < s->size ? given_size : s->size);
  return DW_OK;
}

void sized_write(const struct sized_struct *s, const void *whole, void *out, size_t out_size) {
  if (!out) return;
  memset(out, 0, out_size);
  memcpy(out, whole, out_size < s->size ? out_size : s->size);
}
