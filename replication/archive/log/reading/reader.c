/* See reader.h. */
#include "replication/archive/log/reading/reader.h"

#include <inttypes.h>
#include <stdlib.h>

#define RELOADS 8 /* for one commit; each reload means that its object was merged again */

struct archive_reader {
  struct catalog *catalog;
  const struct timeline *timeline;
  size_t span;
  struct wal_pos pos;
  struct buf object;
  size_t at; /* the offset in `object` of the block after `pos`; object.len if the next object is needed */
};

int archive_fail_lacking(const struct catalog *c, uint64_t epoch, dw_lsn lsn) {
  for (size_t i = 0; i < c->fault_count; i++) {
    const struct catalog_fault *fault = &c->faults[i];
    struct object_header h;
    if (object_name_parse(fault->name, &h) && h.to.epoch == epoch && h.from.lsn < lsn && lsn <= h.to.lsn)
      return dw_fail(DW_CORRUPT, "%s/%s is %s: %s; no other object holds LSN %" PRIu64, c->bucket->url, fault->name,
                     catalog_fault_word(fault), fault->why, lsn);
  }
  return dw_fail(DW_CORRUPT, "%s: LSN %" PRIu64 " of epoch %" PRIu64 " %s", c->bucket->url, lsn, epoch,
                 catalog_removed_in(c, epoch, lsn, lsn) ? "was removed from the archive while the log was being read"
                                                        : "is not in any readable log object");
}

int archive_fetch(struct catalog *c, uint64_t epoch, dw_lsn lsn, struct buf *out) {
  struct archive_name gone = {""};
  for (int reloads = 0; reloads < RELOADS;) {
    const size_t i = catalog_find(c, epoch, lsn);
    if (i == CATALOG_NONE) break;
    int rc = catalog_get(c, i, out);
    if (rc == DW_CORRUPT) continue;
    if (rc != DW_NOT_FOUND) return rc;
    gone = object_name(&c->objects[i].h);
    const struct hash128 cluster = c->cluster;
    if ((rc = catalog_load(c, c->bucket, &cluster, c->from_lsn < lsn ? c->from_lsn : lsn - 1))) return rc;
    reloads++;
  }
  if (gone.text[0] && catalog_run_of(c, epoch, lsn) == CATALOG_NONE && !catalog_removed_in(c, epoch, lsn, lsn))
    catalog_add_fault(c, CATALOG_MISSING, gone.text, "the object was listed, but no longer exists");
  return archive_fail_lacking(c, epoch, lsn);
}

int archive_reader_open(struct catalog *c, const struct timeline *h, const struct wal_pos *from,
                        struct archive_reader **out) {
  if (!timeline_has(h, from))
    return dw_fail(DW_DIVERGED,
                   "%s: the archived log that leads to LSN %" PRIu64 " does not continue from LSN %" PRIu64
                   " of epoch %" PRIu64 ": that position is on another timeline or outside the archived range",
                   c->bucket->url, h->stop_lsn, from->lsn, from->epoch);
  if (!(*out = malloc(sizeof **out))) return dw_fail_nomem(sizeof **out);
  **out = (struct archive_reader){.catalog = c, .timeline = h, .pos = *from};
  return DW_OK;
}

/* Finds the reader's position in the downloaded object. */
static int seek(struct archive_reader *r) {
  struct object_header h;
  struct block_header b;
  int rc = object_header_decode(r->object.data, r->object.len, &h);
  if (rc) return rc;
  struct hash128 chain = h.from.chain;
  for (r->at = OBJECT_HEADER_BYTES; r->at < r->object.len; r->at += block_total_bytes(&b), chain = b.chain) {
    if ((rc = block_header_decode(r->object.data + r->at, &b))) return rc;
    if (b.first_lsn == r->pos.lsn + 1 && hash128_eq(&chain, &r->pos.chain)) return DW_OK;
  }
  return dw_fail(DW_DIVERGED,
                 "%s/%s belongs to another timeline: it does not continue from the chain hash at LSN %" PRIu64,
                 r->catalog->bucket->url, object_name(&h).text, r->pos.lsn);
}

int archive_reader_next(struct archive_reader *r, struct wal_block **out) {
  const struct timeline *h = r->timeline;
  for (; r->span < h->span_count && r->pos.lsn >= h->spans[r->span].last; r->span++)
    r->at = r->object.len; /* the rest of the object is on another timeline */
  if (r->span == h->span_count)
    return dw_fail(DW_NOT_FOUND,
                   "the archived log has already been read up to LSN %" PRIu64 ", the end of the requested range",
                   h->stop_lsn);
  int rc = DW_OK;
  if (r->at == r->object.len) {
    rc = archive_fetch(r->catalog, h->spans[r->span].epoch, r->pos.lsn + 1, &r->object);
    if (rc == DW_OK) rc = seek(r);
    if (rc) r->at = r->object.len = 0;
  }
  struct block_header b;
  if (rc == DW_OK) rc = block_header_decode(r->object.data + r->at, &b);
  if (rc == DW_OK) rc = wal_block_parse(r->object.data + r->at, block_total_bytes(&b), out);
  if (rc) return rc;
  r->at += block_total_bytes(&b);
  r->pos = (struct wal_pos){block_last_lsn(&b), b.epoch, b.chain};
  return DW_OK;
}

struct wal_pos archive_reader_pos(const struct archive_reader *r) {
  return r->pos;
}

void archive_reader_close(struct archive_reader *r) {
  if (r) buf_free(&r->object);
  free(r);
}
