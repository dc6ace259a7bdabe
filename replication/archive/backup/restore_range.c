/* See restore_range.h. A run's parent precedes it in the catalog, so one pass finds all reachable runs. */
#include "replication/archive/backup/restore_range.h"

#include <stdlib.h>

#define COMMITS_PER_MS 500u
#define LOG_BYTES_PER_MS 50000u
#define BASE_BYTES_PER_MS 200000u

struct entered {
  bool is;
  dw_lsn from; /* the run's commits after this LSN are reachable, up to `end` */
  struct restore_range end;
};

struct probing {
  struct catalog *catalog;
  size_t left;
};

static int walk(const struct catalog *c, uint64_t until_ns, struct probing *probing, struct restore_range *r) {
  for (size_t k; (k = catalog_find(c, r->epoch, r->lsn + 1)) != CATALOG_NONE;) {
    const struct object_header *h = &c->objects[k].h;
    if (h->first_ns > until_ns) break;
    const int rc = probing ? catalog_probe(probing->catalog, k, &probing->left) : DW_OK;
    if (rc) return rc;
    if (!c->objects[k].usable) continue;
    r->lsn = h->to.lsn;
    r->bytes += h->bytes;
    if (h->last_ns > r->ns) r->ns = h->last_ns;
  }
  return DW_OK;
}

static struct entered enter(const struct catalog *c, size_t i, const struct wal_pos *base, const struct entered *all) {
  const struct catalog_run *run = &c->runs[i];
  struct entered e = {.from = run->from.lsn, .end = {.epoch = run->to.epoch}};
  if (run->to.epoch == base->epoch && run->from.lsn <= base->lsn && base->lsn <= run->to.lsn) {
    e.is = true;
    e.from = base->lsn;
  } else if (run->from.epoch == base->epoch && run->from.lsn == base->lsn) {
    e.is = true;
  } else if (run->parent < i) {
    const struct entered *parent = &all[run->parent];
    e.is = parent->is && parent->from <= run->from.lsn && run->from.lsn <= parent->end.lsn;
    e.end.bytes = parent->end.bytes;
  }
  e.end.lsn = e.from;
  return e;
}

static int follow(const struct catalog *c, const struct wal_pos *from, uint64_t until_ns, struct probing *probing,
                  struct restore_range *out) {
  struct entered *all = calloc(c->run_count + 1, sizeof *all);
  if (!all) return dw_fail_nomem(c->run_count * sizeof *all);
  *out = (struct restore_range){.epoch = from->epoch, .lsn = from->lsn};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < c->run_count; i++) {
    all[i] = enter(c, i, from, all);
    if (all[i].is) rc = walk(c, until_ns, probing, &all[i].end);
    if (all[i].end.lsn > all[i].from) *out = all[i].end;
  }
  free(all);
  return rc;
}

int restore_range_from(const struct catalog *c, const struct wal_pos *from, uint64_t until_ns,
                       struct restore_range *out) {
  return follow(c, from, until_ns, NULL, out);
}

int restore_range_readable(struct catalog *c, const struct wal_pos *from, uint64_t until_ns, size_t probes,
                           struct restore_range *out) {
  return follow(c, from, until_ns, &(struct probing){c, probes}, out);
}

bool restore_range_has_genesis(const struct catalog *c) {
  for (size_t i = 0; i < c->run_count; i++)
    if (c->runs[i].from.lsn == 0) return true;
  return false;
}

uint64_t restore_replay_ms(uint64_t commits, uint64_t log_bytes) {
  return commits ? 1 + commits / COMMITS_PER_MS + log_bytes / LOG_BYTES_PER_MS : 0;
}

uint64_t restore_fetch_ms(uint64_t base_bytes) {
  return base_bytes / BASE_BYTES_PER_MS;
}
