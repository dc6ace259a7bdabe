/* See chain.h. */
#include "replication/archive/log/chain.h"

#include <inttypes.h>

#include "replication/archive/log/reading/reader.h"

/* Finds the block of a valid object that ends at `lsn` and, unless `chain` is NULL, has that chain hash. */
static bool find_end(const struct buf *object, dw_lsn lsn, const struct hash128 *chain, struct wal_pos *out) {
  struct block_header b;
  for (size_t at = OBJECT_HEADER_BYTES; at < object->len && block_header_decode(object->data + at, &b) == DW_OK;
       at += block_total_bytes(&b)) {
    *out = (struct wal_pos){block_last_lsn(&b), b.epoch, b.chain};
    if (out->lsn == lsn && (!chain || hash128_eq(&b.chain, chain))) return true;
  }
  return false;
}

static int fail_other_timeline(const struct catalog *c, size_t i, dw_lsn lsn) {
  return dw_fail(DW_DIVERGED,
                 "%s/%s belongs to another timeline: its chain hash at LSN %" PRIu64 " does not match the adjacent log",
                 c->bucket->url, object_name(&c->objects[i].h).text, lsn);
}

int chain_continues(struct catalog *c, uint64_t epoch, const struct wal_pos *pos, size_t *object, struct buf *scratch) {
  struct wal_pos found;
  for (size_t i; (i = catalog_find(c, epoch, pos->lsn + 1)) != CATALOG_NONE;) {
    const struct wal_pos *from = &c->objects[ *object = i].h.from;
    if (from->lsn == pos->lsn && from->epoch == pos->epoch)
      return hash128_eq(&from->chain, &pos->chain) ? DW_OK : fail_other_timeline(c, i, pos->lsn);
    const int rc = catalog_get(c, i, scratch);
    if (rc == DW_OK)
      return find_end(scratch, pos->lsn, &pos->chain, &found) ? DW_OK : fail_other_timeline(c, i, pos->lsn);
    if (c->objects[i].usable) return rc;
  }
  return archive_fail_lacking(c, epoch, pos->lsn + 1);
}

int chain_end_inside(struct catalog *c, size_t i, dw_lsn lsn, struct wal_pos *out, struct buf *scratch) {
  *out = c->objects[i].h.to;
  if (out->lsn == lsn) return DW_OK;
  const int rc = catalog_get(c, i, scratch);
  return rc || find_end(scratch, lsn, NULL, out) ? rc : fail_other_timeline(c, i, lsn);
}
