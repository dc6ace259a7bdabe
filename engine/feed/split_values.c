/* See split_values.h. */
#include "engine/feed/split_values.h"

#include "engine/collections/encoding.h"
#include "engine/core/engine.h"

#define KEPT_BYTES (32u << 20) /* besides the current value */

void split_values_free(struct split_values *s) {
  while (s->count) buf_free(&s->at[--s->count].bytes);
}

void split_values_begin_commit(struct split_values *s, dw_lsn lsn) {
  if (lsn <= s->lsn) split_values_free(s);
  s->lsn = lsn;
}

/* Makes the string the first entry, which is empty if it is new, and forgets the entries that no longer fit. */
static struct split_value *move_to_front(struct split_values *s, const struct collection *m) {
  size_t i = 0, kept = 1;
  while (i < s->count && memcmp(s->at[i].string.id, m->id, sizeof m->id) != 0) i++;
  if (i == SPLIT_VALUES_MAX) buf_free(&s->at[--i].bytes);
  if (i == s->count) s->at[s->count++].bytes = (struct buf){0};
  const struct buf bytes = s->at[i].bytes;
  memmove(&s->at[1], &s->at[0], i * sizeof *s->at);
  s->at[0] = (struct split_value){.string = {.id_n = m->id_n, .length = (size_t)m->bytes}, .bytes = bytes};
  memcpy(s->at[0].string.id, m->id, sizeof m->id);
  for (size_t total = 0; kept < s->count && (total += s->at[kept].bytes.cap) <= KEPT_BYTES;) kept++;
  while (s->count > kept) buf_free(&s->at[--s->count].bytes);
  return &s->at[0];
}

/* A commit has its pieces in order. */
int split_values_extend(struct split_values *s, const struct change *c, struct slice *value) {
  struct buf *bytes = &move_to_front(s, &c->metadata)->bytes;
  struct changed_element e;
  int rc = DW_OK;
  for (struct element_cursor at = {0}; rc == DW_OK && change_next_element(c, &at, &e);)
    if ((uint64_t)e.position == bytes->len) rc = append_slice(bytes, e.value);
  *value = buf_slice(bytes);
  return rc || bytes->len == c->metadata.bytes ? rc : DW_NOT_FOUND;
}

static int read_piece(void *snapshot, const uint8_t *key, size_t klen, store_see_fn see, void *arg) {
  return engine_snapshot_look(snapshot, key[0], key + 1, klen - 1, &(struct value_head){0}, see, arg);
}

int split_values_load(struct split_values *s, dw_snapshot *snapshot, struct slice *value) {
  const int rc = split_string_read(&s->at[0].string, read_piece, snapshot, &s->at[0].bytes);
  *value = buf_slice(&s->at[0].bytes);
  return rc;
}
