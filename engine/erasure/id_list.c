/* See id_list.h. */
#include "engine/erasure/id_list.h"

#include <stdlib.h>
#include <string.h>

static int by_id(const void *a, const void *b) {
  return strcmp(a, b);
}

void id_list_sort(struct buf *list, size_t size) {
  if (list->len) qsort(list->data, list->len / size, size, by_id);
}

const void *id_list_find(const struct buf *sorted, size_t size, const char *id) {
  return sorted->len ? bsearch(id, sorted->data, sorted->len / size, size, by_id) : NULL;
}
