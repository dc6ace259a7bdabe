/* Copies a value into memory that the caller owns and that may outlive the store. See engine/store/store.h. */
#include <stdlib.h>
#include <string.h>

#include "engine/store/store.h"
#include "wal/base/status.h"

int store_copy_value(void *arg, const char *val, size_t n) {
  struct store_copy *c = arg;
  c->val = malloc(n ? n : 1);
  if (!c->val) return dw_fail_nomem(n);
  if (n) memcpy(c->val, val, n);
  c->n = n;
  return DW_OK;
}

void store_free_copy(char *val) {
  free(val);
}
