/* See segment_list.h. */
#include "wal/segment_list.h"

#include <stdlib.h>

#include "wal/base/status.h"

int segment_list_add(void *list, const char *name, bool is_dir) {
  struct segment_list *l = list;
  struct listed_segment s;
  if (is_dir || !segment_name_parse(name, &s.first_lsn, &s.seq)) return 0;
  if (l->count == l->cap) {
    const size_t cap = l->cap ? 2 * l->cap : 64;
    struct listed_segment *grown = realloc(l->at, cap * sizeof *grown);
    if (!grown) {
      l->rc = dw_fail_nomem(cap * sizeof *grown);
      return 1;
    }
    l->at = grown;
    l->cap = cap;
  }
  l->at[l->count++] = s;
  return 0;
}

static int by_seq(const void *a, const void *b) {
  const struct listed_segment *x = a, *y = b;
  return x->seq < y->seq ? -1 : x->seq > y->seq;
}

void segment_list_sort(struct segment_list *l) {
  if (l->count) qsort(l->at, l->count, sizeof *l->at, by_seq);
}

int segment_list_read(struct env *env, const char *dir, struct segment_list *l) {
  const int rc = env->ops->list(env, dir, segment_list_add, l);
  segment_list_sort(l);
  return rc ? rc : l->rc;
}

size_t segment_list_log_start(const struct segment_list *l) {
  size_t i = l->count ? l->count - 1 : 0;
  while (i > 0 && l->at[i - 1].seq + 1 == l->at[i].seq && l->at[i - 1].first_lsn <= l->at[i].first_lsn) i--;
  return i;
}
