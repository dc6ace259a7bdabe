/* An in-memory view of one cluster's archived log: its objects, their faults, and the gaps. See
 * replication/archive/FORMAT.md.
 *
 *   CLUSTER/log/...                     log objects (object.h)
 *   CLUSTER/index/...                   daily indexes (day_index.h)
 *   CLUSTER/removed/FIRST-LAST-EPOCH    an empty marker: these LSNs, up to that epoch, were removed on purpose
 * (removal.h)
 *
 * Loading costs a listing, one request per day, and one request per object that is not yet indexed. No block is
 * read.
 *
 * Objects may overlap, because two nodes may archive at once and because merging deletes its inputs only afterwards.
 * Both may
 * happen while a catalog is loaded or used. It still covers everything that was archived before, and reader.h finds
 * commits
 * that have moved to another object.
 *
 * Zero-initialize it. Use it from one thread at a time. */
#ifndef DW_ARCHIVE_LOG_CATALOG_H
#define DW_ARCHIVE_LOG_CATALOG_H

#include "replication/archive/bucket/bucket.h"
#include "replication/archive/log/object.h"

#define CATALOG_NONE SIZE_MAX
#define CATALOG_RECENT UINT64_MAX
#define CATALOG_FAULTS_NAMED 1000u
#define CATALOG_MAX_CLUSTERS 256u

struct catalog_object {
  struct object_header h;
  bool usable;    /* false if it is gone, or is damaged and listed in `faults` */
  bool gone;      /* it is in an index but not in the listing; it was merged, unless `missing` is set */
  bool missing;   /* it is gone, and no other objects hold its commits */
  bool cold;      /* listed in a cold storage class, and not yet probed: it counts as usable until then */
  bool indexed;   /* it is in the index of its day */
  dw_lsn max_lsn; /* the highest LSN in this object and the earlier objects of its run */
};

/* A run is a contiguous range of commits of one epoch that is covered by objects, whether usable or not. */
struct catalog_run {
  struct wal_pos from, to; /* as in object_header */
  uint64_t first_ns, last_ns;
  size_t first, end; /* its objects are those in [first, end) */
  size_t parent;     /* the run that holds the preceding commit, or CATALOG_NONE */
};

enum catalog_fault_kind {
  CATALOG_DAMAGED, /* an object or an index */
  CATALOG_MISSING, /* it is in an index, but no object holds its commits */
  CATALOG_FOREIGN  /* this release would not write such a name or header for this cluster */
};
struct catalog_fault {
  enum catalog_fault_kind kind;
  bool unreadable; /* see unreadable.h. The kind is CATALOG_FOREIGN then, because the object may be intact */
  char name[160];  /* printable; may be truncated */
  char why[200];
};
const char *catalog_fault_word(const struct catalog_fault *); /* "damaged", "missing", "foreign" or "unreadable" */

/* Commits that are in no object, although later commits are archived. */
struct catalog_gap {
  dw_lsn after, last;           /* LSN after + 1 to last; the gap may be larger if an abandoned timeline precedes it */
  uint64_t after_ns, before_ns; /* the times of the archived commits on both sides */
  bool removed;                 /* removed on purpose */
};

struct catalog_range {
  dw_lsn first, last;
};

/* A removal marker. It has an epoch because a later epoch may reuse the LSNs, if a node that was far behind is
 * promoted. */
struct catalog_removal {
  dw_lsn first, last;
  uint64_t epoch; /* the highest epoch that it covers */
};

struct catalog {
  struct bucket *bucket; /* borrowed */
  struct hash128 cluster;
  dw_lsn from_lsn;
  uint32_t from_day; /* the catalog has all objects from this day on */

  struct catalog_object *objects; /* sorted by name */
  size_t object_count;
  struct catalog_run *runs; /* sorted by epoch, then LSN, so the last one is the newest */
  size_t run_count;
  struct catalog_gap *gaps; /* oldest first; the range before the first run is not a gap */
  size_t gap_count;
  struct catalog_removal *removed; /* sorted by name */
  size_t removed_count;
  uint32_t *days; /* the days that have an index, ascending */
  size_t day_count;
  struct catalog_fault *faults; /* the first CATALOG_FAULTS_NAMED */
  size_t fault_count;
  uint64_t faults_unnamed; /* the number of further faults */
  uint64_t holes_hash;     /* a hash of the holes that were found, so that the next load need not confirm them again */
};

/* Lists the clusters that have objects in the archive. Copies at most `cap` ids, and sets *count to the total.
 * Returns the bucket's errors. */
int catalog_clusters(struct bucket *, struct hash128 *out, size_t cap, size_t *count);
/* Visits the clusters other than `own`. Returns the first error of `visit` or of the bucket, or DW_UNSUPPORTED after
 * the first CATALOG_MAX_CLUSTERS. */
int catalog_other_clusters(struct bucket *, const struct hash128 *own, int (*visit)(void *arg, const struct hash128 *),
                           void *arg);

/* Loads or reloads the catalog, reusing the headers that it already has. If from_lsn is 0, it loads everything.
 * Otherwise it loads at least the commits after that LSN and the last two indexed days; CATALOG_RECENT asks only for
 * those days. A bad object is recorded as a fault and is not an error. After DW_NO_MEMORY or an error of the bucket,
 * the catalog is unchanged. */
int catalog_load(struct catalog *, struct bucket *, const struct hash128 *cluster, dw_lsn from_lsn);
void catalog_free(struct catalog *); /* leaves it zeroed */

/* Returns the usable object that holds this commit and reaches farthest (the largest one in a tie), or CATALOG_NONE. */
size_t catalog_find(const struct catalog *, uint64_t epoch, dw_lsn lsn);
/* Returns the run that holds this commit, or CATALOG_NONE. */
size_t catalog_run_of(const struct catalog *, uint64_t epoch, dw_lsn lsn);
/* Whether all these commits were removed on purpose: in the given epoch, or in any epoch. */
bool catalog_removed_in(const struct catalog *, uint64_t epoch, dw_lsn first, dw_lsn last);
bool catalog_removed(const struct catalog *, dw_lsn first, dw_lsn last);

/* Downloads object i into `out` and checks all of it. After DW_CORRUPT or DW_UNSUPPORTED, the message names the
 * object, which becomes a fault and is no longer usable. After DW_NOT_FOUND, reload the catalog. Also returns the
 * bucket's errors. */
int catalog_get(struct catalog *, size_t i, struct buf *out);
/* If object i is listed as cold and *probes is not 0, spends one probe on whether it can be read. If it cannot, it is a
 * fault and not usable from now on; that is not an error. Errors of the bucket. */
int catalog_probe(struct catalog *, size_t i, size_t *probes);

/* ---- internal to the catalog and its reader ---- */

void catalog_add_fault(struct catalog *, enum catalog_fault_kind, const char *name, const char *why);
void catalog_add_unreadable(struct catalog *, const char *name); /* with this thread's error message */
int catalog_make_runs(struct catalog *);                         /* computes runs and gaps; may return DW_NO_MEMORY */
struct archive_name catalog_removed_name(const struct hash128 *cluster, const struct catalog_removal *);

#endif
