/* See sort_buffer.h. */
#include "replication/server/resp/collection_commands/sort_buffer.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/store/store.h"
#include "wal/base/status.h"

#define LIMIT_BYTES (256u << 20)
#define ITEM_BYTES (2 * sizeof(struct sort_item)) /* qsort may make a copy */

int sort_buffer_check(uint64_t count, uint64_t bytes) {
  if (count <= LIMIT_BYTES / ITEM_BYTES && bytes <= LIMIT_BYTES - count * ITEM_BYTES) return DW_OK;
  return dw_fail(DW_INVALID, "the command would need more than %u bytes of memory to sort; use smaller collections",
                 LIMIT_BYTES);
}

int sort_buffer_add(struct sort_buffer *b, struct slice element, double score, struct slice text) {
  const size_t count = sort_buffer_count(b), at = b->bytes.len;
  const struct sort_item item = {score, (uint32_t)at, (uint32_t)element.n, (uint32_t)text.n, (uint32_t)count};
  int rc = sort_buffer_check(count + 1, at + element.n + text.n);
  if (rc == DW_OK) rc = buf_splice(&b->bytes, at, 0, (const struct slice[]){element, text}, 2);
  return rc ? rc : buf_append(&b->items, &item, sizeof item);
}

void sort_buffer_free(struct sort_buffer *b) {
  buf_free(&b->items);
  buf_free(&b->bytes);
}

struct sorting {
  const uint8_t *bytes;
  enum sort_order order;
  bool descending;
};

static int compare_items(const void *left, const void *right, void *arg) {
  const struct sort_item *a = left, *b = right;
  const struct sorting *s = arg;
  int order = s->order == ELEMENT_ONLY ? 0 : (a->score > b->score) - (a->score < b->score);
  if (!order && s->order != SCORE_ONLY)
    order = s->order == SCORE_THEN_TEXT
                ? key_cmp(s->bytes + a->at + a->n, a->text_n, s->bytes + b->at + b->n, b->text_n)
                : key_cmp(s->bytes + a->at, a->n, s->bytes + b->at, b->n);
  if (!order) return (a->index > b->index) - (a->index < b->index);
  return (order > 0) != s->descending ? 1 : -1;
}

void sort_buffer_sort(struct sort_buffer *b, enum sort_order order, bool descending) {
  struct sorting s = {b->bytes.data, order, descending};
  if (b->items.len) qsort_r(b->items.data, sort_buffer_count(b), sizeof(struct sort_item), compare_items, &s);
}
