/* See write_user.h. */
#include "engine/commit/submit/write_user.h"

#include <string.h>

#include "wal/base/bytes.h"
#include "wal/base/status.h"

_Thread_local uint32_t write_user_of_thread;

uint8_t *write_user_put_extension(uint8_t *p, const uint8_t *items, uint32_t n, uint32_t user) {
  const struct wal_commit c = {.ext = items, .ext_bytes = n};
  uint8_t item[WRITE_USER_ITEM_BYTES] = {EXT_USER};
  struct wal_ext x;
  size_t before = 0, next = 0;
  while (next < n && commit_next_ext(&c, &next, &x) == DW_OK && x.type < EXT_USER) before = next;
  item[1] = (uint8_t)varint32_put(item + 2, user);
  p += varint32_put(p, n + 2 + item[1]);
  p = mempcpy(p, items, before);
  p = mempcpy(p, item, 2 + (size_t)item[1]);
  return mempcpy(p, items + before, n - before);
}

uint32_t write_user_of_commit(const struct wal_commit *c) {
  struct wal_ext x;
  uint32_t user = 0;
  for (size_t at = 0; commit_next_ext(c, &at, &x) == DW_OK;)
    if (x.type == EXT_USER) return x.n && varint32_get(x.val, x.n, &user) ? user : 0;
  return 0;
}
