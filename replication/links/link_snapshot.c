/* See link_snapshot.h. */
#include "replication/links/link_snapshot.h"

#include "engine/store/store.h"
#include "replication/links/link_digest.h"

#define RANGES_IN_FLIGHT 256u

int link_snapshot_ask(struct link_snapshot *s, struct link_message *m) {
  struct link_entry entry;
  if (s->asked_all || s->unanswered == RANGES_IN_FLIGHT) return DW_NOT_FOUND;
  int rc = s->asking.it ? DW_OK : link_walk_seek(&s->asking, s->local, s->prefixes, (dw_bytes){0});
  if (rc || (rc = link_bytes_keep(&s->asked_to, link_bytes_of(&s->next_to)))) return rc;
  *m = (struct link_message){.type = LINK_COMPARE, .from = link_bytes_of(&s->asked_to)};
  for (size_t n = 0; (rc = link_walk_peek(&s->asking, (dw_bytes){0}, &entry)) == DW_OK && n < LINK_RANGE_RECORDS; n++) {
    link_digest_add(&m->digest, &entry);
    link_walk_next(&s->asking);
  }
  if (rc && rc != DW_NOT_FOUND) return rc;
  s->asked_all = rc == DW_NOT_FOUND;
  s->unanswered++;
  rc = link_bytes_keep(&s->next_to, s->asked_all ? (dw_bytes){0} : entry.key);
  m->to = link_bytes_of(&s->next_to);
  return rc;
}

/* Walks through the source's entries and the local records of the same range, both in the order of their keys. */
static int list_differences(struct link_snapshot *s, const struct link_message *m, struct buf *out, uint64_t *count) {
  struct link_walk *walk = &s->comparing;
  dw_bytes rest = m->entries;
  struct link_entry ours, theirs;
  for (bool has_theirs = link_entry_next(&rest, &theirs);;) {
    int rc = link_walk_peek(walk, m->to, &ours);
    if (rc && (rc != DW_NOT_FOUND || !has_theirs)) return rc == DW_NOT_FOUND ? DW_OK : rc;
    const int order = rc            ? 1
                      : !has_theirs ? -1
                                    : key_cmp(ours.key.data, ours.key.size, theirs.key.data, theirs.key.size);
    if (order < 0 ? !s->is_partial : order || s->has_pieces || !link_bytes_equal(ours.record, theirs.record)) {
      if ((rc = link_entry_append(out, order < 0 ? &(struct link_entry){.key = ours.key} : &theirs))) return rc;
      *count += order >= 0;
      s->has_pieces = false;
    }
    if (order <= 0) link_walk_next(walk);
    if (order >= 0) has_theirs = link_entry_next(&rest, &theirs);
  }
}

int link_snapshot_take(struct link_snapshot *s, const struct link_message *m, struct buf *entries, uint64_t *count) {
  int rc = s->unanswered ? DW_OK : dw_fail(DW_CORRUPT, "the source sent records that were not asked for");
  if (rc == DW_OK && link_entries_begin_with(m->entries, LINK_PIECE_KEY)) {
    s->has_pieces = true;
    rc = buf_append(entries, m->entries.data, m->entries.size);
  } else if (rc == DW_OK && !(m->flags & LINK_SAME)) {
    rc = link_walk_seek(&s->comparing, s->local, s->prefixes, link_bytes_of(&s->answered_to));
    if (rc == DW_OK) rc = list_differences(s, m, entries, count);
  }
  if (rc) return rc;
  if (m->flags & LINK_LAST) s->unanswered--;
  return link_bytes_keep(&s->answered_to, m->to);
}

bool link_snapshot_is_complete(const struct link_snapshot *s) {
  return s->asked_all && !s->unanswered;
}

void link_snapshot_free(struct link_snapshot *s) {
  link_walk_end(&s->asking);
  link_walk_end(&s->comparing);
  buf_free(&s->asked_to);
  buf_free(&s->next_to);
  buf_free(&s->answered_to);
  *s = (struct link_snapshot){0};
}
