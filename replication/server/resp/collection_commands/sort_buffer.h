/* Elements that a command holds in memory in order to sort them. The memory is limited. Zero-initialize the struct. */
#ifndef DW_RESP_COLLECTION_COMMANDS_SORT_BUFFER_H
#define DW_RESP_COLLECTION_COMMANDS_SORT_BUFFER_H

#include "engine/collections/collection.h"

struct sort_item {
  double score;
  uint32_t at, n;  /* the element's place in `bytes` */
  uint32_t text_n; /* the length of the text that follows the element there */
  uint32_t index;  /* the number of items that were added before this one */
};

struct sort_buffer {
  struct buf items, bytes;
};

/* Returns DW_INVALID if that many elements with that total size exceed the limit. */
int sort_buffer_check(uint64_t count, uint64_t bytes);
/* Copies the element and a text to sort by. Returns DW_OK, DW_INVALID at the limit, or DW_NO_MEMORY. */
int sort_buffer_add(struct sort_buffer *, struct slice element, double score, struct slice text);
void sort_buffer_free(struct sort_buffer *);

enum sort_order {
  SCORE_THEN_ELEMENT,
  SCORE_THEN_TEXT,
  ELEMENT_ONLY,
  SCORE_ONLY,
};
/* Compares elements and texts bytewise. Items that compare equal stay in the order in which they were added. */
void sort_buffer_sort(struct sort_buffer *, enum sort_order, bool descending);

static inline size_t sort_buffer_count(const struct sort_buffer *b) {
  return b->items.len / sizeof(struct sort_item);
}
/* The results of these two are valid until the next sort_buffer_add. */
static inline struct sort_item *sort_buffer_item(const struct sort_buffer *b, size_t i) {
  return (struct sort_item *)(void *)b->items.data + i;
}
static inline struct slice sort_buffer_element(const struct sort_buffer *b, size_t i) {
  return (struct slice){b->bytes.data + sort_buffer_item(b, i)->at, sort_buffer_item(b, i)->n};
}

#endif
