/* See scan_positions.h. The positions are a set-associative cache. */
#include "replication/router/scan_positions.h"

#include <stdlib.h>

#include "replication/router/router.h"
#include "replication/server/resp/protocol/codec.h"
#include "wal/base/hash.h"
#include "wal/base/minmax.h"

#define WAYS 16u

/* Returns the cursor's entry, or else the one that it would replace. */
static struct scan_position *entry_for(const struct scan_positions *s, uint64_t cursor) {
  struct scan_position *set = s->all + hash64(&cursor, sizeof cursor) % (SCAN_POSITIONS / WAYS) * WAYS, *victim = set;
  for (struct scan_position *p = set; p < set + WAYS; p++) {
    if (p->cursor == cursor) return p;
    if (p->rank < victim->rank || !p->cursor) victim = p;
  }
  return victim;
}

static struct scan_position *find(const struct scan_positions *s, uint64_t cursor) {
  struct scan_position *p = s->all && cursor ? entry_for(s, cursor) : NULL;
  return p && p->cursor == cursor ? p : NULL;
}

/* The reply is an array of the cursor and of an array of keys. `last_key` stays as it is if the page is empty. */
static bool read_page(const uint8_t *reply, size_t n, uint64_t *cursor, struct slice *last_key) {
  struct reply_header h;
  size_t values = 0;
  for (size_t at = 0; at < n; at += h.size + h.body, values++) {
    if (reply_header_parse(&node_replies, reply + at, n - at, &h) || h.body > n - at - h.size) return false;
    if (h.kind != (values == 0 || values == 2 ? '*' : '$')) return false;
    const struct slice text = {reply + at + h.size, h.body ? h.body - 2 : 0};
    for (size_t i = 0; values == 1 && i < text.n; i++) *cursor = *cursor * 10 + (text.data[i] & 15u);
    if (values > 2) *last_key = text;
  }
  return values > 2;
}

void scan_positions_note(struct scan_positions *s, uint64_t from, uint64_t term, const uint8_t *reply, size_t n) {
  struct scan_position *before = find(s, from), next = {.term = term, .rank = ++s->pages};
  struct slice key = before ? (struct slice){before->key, before->n} : (struct slice){0};
  if (!read_page(reply, n, &next.cursor, &key)) return;
  if (before) before->rank = 0;
  if (!next.cursor || (!s->all && !(s->all = calloc(SCAN_POSITIONS, sizeof *s->all)))) return;
  next.n = (uint16_t)least(key.n, SCAN_POSITION_BYTES);
  if (next.n) memcpy(next.key, key.data, next.n);
  *entry_for(s, next.cursor) = next;
}

int scan_positions_resume(const struct scan_positions *s, uint64_t cursor, uint64_t term, struct slice request,
                          struct buf *out) {
  const struct scan_position *p = find(s, cursor);
  if (!p || p->term == term) return DW_NOT_FOUND;
  const uint8_t *options = request.data, *end = request.data + request.n;
  for (int line = 0; line < 5; line++) /* the array's header, and two lines each for the name and the cursor */
    options = (const uint8_t *)memchr(options, '\n', (size_t)(end - options)) + 1;
  int rc = resp_array(out, strtoul((const char *)request.data + 1, NULL, 10) + 2);
  if (rc == DW_OK) rc = resp_bulk_str(out, "SCAN");
  if (rc == DW_OK) rc = resp_bulk_str(out, "0");
  if (rc == DW_OK && options < end) rc = buf_append(out, options, (size_t)(end - options));
  if (rc == DW_OK) rc = resp_bulk_str(out, "AFTER");
  return rc ? rc : resp_bulk(out, p->key, p->n);
}

bool scan_positions_has(const struct scan_positions *s, uint64_t cursor) {
  return find(s, cursor);
}

void scan_positions_free(struct scan_positions *s) {
  free(s->all);
  s->all = NULL;
}
