/* See backlog.h. */
#include "replication/archive/log/backlog.h"

#include <inttypes.h>

#include "replication/archive/log/chain.h"

static int prove_span(struct backlog *b, const struct timeline_span *span, struct buf *scratch) {
  struct catalog *c = &b->catalog;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && b->end.lsn < span->last;) {
    if ((rc = chain_continues(c, span->epoch, &b->end, &i, scratch))) break;
    b->bytes += c->objects[i].h.bytes;
    b->end = c->objects[i].h.to;
    if (b->end.lsn > span->last)
      rc = chain_end_inside(c, i, span->last, &b->end, scratch); /* the rest of the object is on another timeline */
    if (rc == DW_OK) rc = buf_append(&b->stops, &b->end, sizeof b->end);
  }
  return rc;
}

int backlog_open(struct backlog *b, struct bucket *bucket, const struct hash128 *cluster, const struct wal_pos *from,
                 uint64_t epoch) {
  struct catalog *c = &b->catalog;
  struct buf scratch = {0};
  *b = (struct backlog){.end = *from};
  int rc = catalog_load(c, bucket, cluster, from->lsn);
  if (rc) return rc;
  size_t runs = c->run_count;
  if (runs) b->newest_ns = c->runs[runs - 1].last_ns;
  while (runs && c->runs[runs - 1].to.epoch > epoch) runs--;
  if (!runs || c->runs[runs - 1].to.lsn <= from->lsn)
    return dw_fail(DW_NOT_FOUND, "%s has no log after LSN %" PRIu64, bucket->url, from->lsn);
  rc = timeline_find(c, &(struct timeline_target){.kind = TIMELINE_TO_END, .epoch = c->runs[runs - 1].to.epoch},
                     &b->timeline);
  if (rc == DW_OK) rc = archive_reader_open(c, &b->timeline, from, &b->reader);
  for (size_t i = 0; rc == DW_OK && i < b->timeline.span_count; i++)
    rc = prove_span(b, &b->timeline.spans[i], &scratch);
  buf_free(&scratch);
  return rc == DW_NOT_FOUND ? DW_STALE : rc;
}

static void drop_blocks(struct backlog *b) {
  b->blocks = (struct wal_block **)b->held.data;
  for (size_t i = 0; i < b->held.len / sizeof(struct wal_block *); i++) wal_block_unref(b->blocks[i]);
  b->held.len = b->count = 0;
}

static int read_up_to(struct backlog *b, const struct wal_pos *stop) {
  while (archive_reader_pos(b->reader).lsn < stop->lsn) {
    struct wal_block *block;
    int rc = buf_reserve(&b->held, sizeof(struct wal_block *));
    if (rc == DW_OK) rc = archive_reader_next(b->reader, &block);
    if (rc == DW_OK) rc = buf_append(&b->held, &block, sizeof(struct wal_block *));
    if (rc) return rc;
  }
  const struct wal_pos at = archive_reader_pos(b->reader);
  if (hash128_eq(&at.chain, &stop->chain)) return DW_OK;
  return dw_fail(DW_DIVERGED,
                 "the log in %s was replaced by another timeline while it was being read, before LSN %" PRIu64,
                 b->catalog.bucket->url, stop->lsn);
}

int backlog_read(struct backlog *b) {
  const struct wal_pos *stops = (const struct wal_pos *)b->stops.data;
  drop_blocks(b);
  if (b->next_stop == b->stops.len / sizeof *stops) return DW_OK;
  const int rc = read_up_to(b, &stops[b->next_stop++]);
  if (rc) {
    drop_blocks(b);
    b->next_stop = b->stops.len / sizeof *stops;
  }
  b->blocks = (struct wal_block **)b->held.data;
  b->count = b->held.len / sizeof(struct wal_block *);
  return rc;
}

void backlog_close(struct backlog *b) {
  drop_blocks(b);
  buf_free(&b->held);
  buf_free(&b->stops);
  archive_reader_close(b->reader);
  timeline_free(&b->timeline);
  catalog_free(&b->catalog);
  *b = (struct backlog){0};
}
