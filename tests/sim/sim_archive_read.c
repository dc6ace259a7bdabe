/* Reads the archive up to a random commit or time while the nodes archive and merge, and compares the result with the
 * model. The blocks must match one history byte for byte and reach back as far as the archive does. If two histories
 * fit the target, the reader must report the ambiguity. */
#include "replication/archive/log/reading/reader.h"
#include "tests/sim/sim_archive.h"

typedef unsigned long long ull;

struct reading {
  struct sim_archive *a;
  struct catalog catalog;
  struct timeline timeline;
  size_t known; /* so many blocks were archived before the catalogue was loaded */
};

static const struct rec *commit_before(const struct rec *r) {
  do r = r->parent;
  while (r->parent && !r->commits);
  return r;
}

static bool was_known(const struct reading *x, const struct rec *r) {
  for (size_t i = 0; r->archived && i < x->known; i++)
    if (x->a->recs[i] == r) return true;
  return false;
}

static int find(struct reading *x, const struct timeline_target *target) {
  timeline_free(&x->timeline);
  return timeline_find(&x->catalog, target, &x->timeline);
}

static const struct rec *stop_of(const struct reading *x) {
  const struct timeline *h = &x->timeline;
  for (size_t i = 0; i < x->a->rec_count; i++) {
    const struct rec *r = x->a->recs[i];
    if (r->epoch == h->stop_epoch && r->first_lsn <= h->stop_lsn && h->stop_lsn <= r->last_lsn) return r;
  }
  world_violation(x->a->w, NULL, "restore", "it stops at LSN %llu, which is not archived", (ull)h->stop_lsn);
}

/* From a boundary that is drawn, as a base's. */
static void read_to(struct reading *x, const struct rec *stop) {
  struct world *w = x->a->w;
  const struct rec *from = commit_before(stop);
  for (uint64_t back = rng_skewed(&x->a->r, 0, 300); back > 0 && was_known(x, stop) && was_known(x, from); back--)
    from = commit_before(from);
  const struct rec *at = from;
  struct archive_reader *reader = NULL;
  struct wal_block *b;
  int rc = archive_reader_open(&x->catalog, &x->timeline, &(struct wal_pos){from->last_lsn, from->epoch, from->chain},
                               &reader);
  while (rc == DW_OK && (rc = archive_reader_next(reader, &b)) == DW_OK) {
    const struct rec *r = model_find(w, &b->h.chain);
    if (!r || r->parent != at || !model_before(w, r, stop) ||
        r->bytes_hash != hash64(b->bytes, block_total_bytes(&b->h)))
      world_violation(w, NULL, "restore", "LSN %llu of epoch %llu is read on the way to LSN %llu of epoch %llu",
                      (ull)b->h.first_lsn, (ull)b->h.epoch, (ull)stop->last_lsn, (ull)stop->epoch);
    at = r;
    wal_block_unref(b);
  }
  if (rc != DW_NOT_FOUND || at != stop)
    world_violation(w, NULL, "restore", "from LSN %llu it comes to LSN %llu, not %llu: %s", (ull)from->last_lsn,
                    (ull)at->last_lsn, (ull)stop->last_lsn, dw_last_error());
  archive_reader_close(reader);
  w->st.restored++;
}

static void to_lsn(struct reading *x, const struct rec *goal) {
  struct world *w = x->a->w;
  struct timeline_target target = {TIMELINE_TO_LSN, rng_between(&x->a->r, goal->first_lsn, goal->last_lsn), 0};
  int rc = find(x, &target);
  for (size_t i = 0; rc == DW_OK && i < x->known; i++) {
    const struct rec *r = x->a->recs[i];
    if (r != goal && r->first_lsn <= target.value && target.value <= r->last_lsn)
      world_violation(w, NULL, "it asks", "epochs %llu and %llu have LSN %llu", (ull)r->epoch, (ull)goal->epoch,
                      (ull)target.value);
  }
  target.epoch = goal->epoch;
  w->st.two_histories += rc == DW_CONFLICT;
  if (rc == DW_CONFLICT) rc = find(x, &target);
  if (rc || stop_of(x) != goal || x->timeline.stop_lsn != target.value)
    world_violation(w, NULL, "restore", "LSN %llu is archived, and not found: %s", (ull)target.value, dw_last_error());
  read_to(x, goal);
}

static void to_time(struct reading *x, uint64_t ns) {
  struct world *w = x->a->w;
  struct timeline_target target = {TIMELINE_TO_TIME, ns, 0};
  int rc = find(x, &target);
  const bool chosen = rc == DW_CONFLICT;
  w->st.two_histories += chosen;
  if (chosen) {
    target.epoch = x->timeline.choices[rng_below(&x->a->r, x->timeline.choice_count)].epoch;
    rc = find(x, &target);
  }
  size_t roots = 0;
  for (size_t i = 0; i < x->catalog.run_count; i++) roots += x->catalog.runs[i].parent == CATALOG_NONE;
  if (rc == DW_NOT_FOUND && roots > 1) return; /* in a gap */
  if (rc) world_violation(w, NULL, "restore", "a time that is archived is not found: %s", dw_last_error());
  const struct rec *stop = stop_of(x);
  if (stop->wall_ns > ns || stop->wall_ns != x->timeline.stop_ns)
    world_violation(w, NULL, "restore", "LSN %llu is of a later time, or of another", (ull)stop->last_lsn);
  for (size_t i = 0; !chosen && i < x->known; i++) {
    const struct rec *r = x->a->recs[i];
    if (r->wall_ns <= ns && r->wall_ns > stop->wall_ns)
      world_violation(w, NULL, "it asks", "it stops at LSN %llu of epoch %llu, but LSN %llu of epoch %llu is in time",
                      (ull)stop->last_lsn, (ull)stop->epoch, (ull)r->last_lsn, (ull)r->epoch);
  }
  read_to(x, stop);
}

void archive_read_points(struct sim_archive *a, unsigned points) {
  struct reading x = {.a = a, .known = a->rec_count};
  if (x.known == 0) return;
  a->reliable = true;
  if (catalog_load(&x.catalog, &a->bucket, &a->cluster, 0) || x.catalog.fault_count)
    world_violation(a->w, NULL, "archive", "%s", x.catalog.fault_count ? x.catalog.faults[0].name : dw_last_error());
  a->w->st.archive_gaps += points > 1 ? x.catalog.gap_count : 0;
  for (; points > 0; points--) {
    const struct rec *goal = a->recs[rng_below(&a->r, x.known)];
    if (rng_percent(&a->r, 50))
      to_lsn(&x, goal);
    else
      to_time(&x, goal->wall_ns + rng_skewed(&a->r, 0, SEC));
  }
  a->reliable = false;
  timeline_free(&x.timeline);
  catalog_free(&x.catalog);
}
