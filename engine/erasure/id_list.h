/* A list that is searched by the id of an erasure. Each entry has `size` bytes, and begins with the id as text. */
#ifndef DW_ENGINE_ERASURE_ID_LIST_H
#define DW_ENGINE_ERASURE_ID_LIST_H

#include "wal/base/bytes.h"

void id_list_sort(struct buf *list, size_t size);
const void *id_list_find(const struct buf *sorted, size_t size, const char *id); /* NULL if it is not listed */

#endif
