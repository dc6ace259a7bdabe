/* What an archive holds of one cluster's log, at about one moment: objects, what is wrong with them, and gaps.
 *
 *   CLUSTER/log/...        object.h
 *   CLUSTER/index/...      day_index.h
 *   CLUSTER/removed/FIRST-LAST-EPOCH    empty: the log of these LSNs, up to that epoch, was given up on purpose (removal.h)
 *
 * It costs a listing, a request for each day, and one for each object that no index names yet; no block is read. Objects
 * may overlap, for two nodes may archive at once and merging removes what it has merged only afterwards. Both may go
 * on while it is loaded and used: what was archived before is covered, and reader.h finds where it has gone.
 *
 * Plain data, for one thread at a time. Zero-initialise it.
 */
#ifndef DW_ARCHIVE_CATALOGUE_H
#define DW_ARCHIVE_CATALOGUE_H

#include "replication/archive/bucket/bucket.h"
#include "replication/archive/log/object.h"

#define CATALOGUE_NONE SIZE_MAX
#define CATALOGUE_RECENT UINT64_MAX
#define CATALOGUE_FAULTS_NAMED 1000u

struct catalogue_object {
  struct object_header h;
  bool usable;  /* false: gone, or damaged and among the faults */
  bool gone;    /* only an index names it: it has been merged, unless ... */
  bool missing; /* ... no others have its commits */
  bool cold;    /* listed in a cold storage class, and not yet probed: it counts as usable until then */
  bool indexed; /* the index of its day names it */
  dw_lsn reach; /* the last LSN that it and those before it in its run hold */
};

/* Commits of one epoch that objects, usable or not, cover without a hole. */
struct catalogue_run {
  struct wal_pos from, to; /* as of an object */
  uint64_t first_ns, last_ns;
  size_t first, end; /* its objects */
  size_t parent;     /* the run that holds the commit before it. CATALOGUE_NONE: none does */
};

enum catalogue_fault_kind {
  CATALOGUE_DAMAGED, /* an object or an index */
  CATALOGUE_MISSING, /* an index names it, and no other objects have its commits */
  CATALOGUE_FOREIGN  /* no node of this cluster gives such a name or writes such a header, or only a newer release does */
};
struct catalogue_fault {
  enum catalogue_fault_kind kind;
  bool unreadable; /* unreadable.h. The kind is CATALOGUE_FOREIGN then, because the object may be intact */
  char name[160]; /* printable, cut if need be */
  char why[200];
};
const char *catalogue_fault_word(const struct catalogue_fault *); /* "damaged", "missing", "foreign" or "unreadable" */

/* Commits that no object holds, with archived ones behind them. */
struct catalogue_gap {
  dw_lsn after, last; /* after + 1 to last; more, if a history that was left lies before it */
  uint64_t after_ns, before_ns; /* the times of the archived commits around it */
  bool removed;                 /* on purpose */
};

struct catalogue_range {
  dw_lsn first, last;
};

/* A later epoch may have the same LSNs again: a node that was far behind has been promoted. */
struct catalogue_mark {
  dw_lsn first, last;
  uint64_t epoch; /* the highest one that is meant */
};

struct catalogue {
  struct bucket *bucket; /* borrowed */
  struct hash128 cluster;
  dw_lsn from_lsn;
  uint32_t from_day; /* it knows all objects of this day and later ones */

  struct catalogue_object *objects; /* in the order of their names */
  size_t object_count;
  struct catalogue_run *runs; /* by epoch, then LSN: the last one is the newest */
  size_t run_count;
  struct catalogue_gap *gaps; /* oldest first. What lies before the first run is none */
  size_t gap_count;
  struct catalogue_mark *removed; /* rising, as their names say */
  size_t removed_count;
  uint32_t *days; /* of all indexes there are, rising */
  size_t day_count;
  struct catalogue_fault *faults; /* the first CATALOGUE_FAULTS_NAMED */
  size_t fault_count;
  uint64_t faults_unnamed; /* the others */
  uint64_t amiss;          /* stands for the holes that were found, which need no second look next time */
};

/* The clusters that have objects in the archive: copies up to cap, *count is how many there are. Errors of the bucket. */
int catalogue_clusters(struct bucket *, struct hash128 *out, size_t cap, size_t *count);

/* Loads it, or loads it anew without asking again for headers that it has. from_lsn: 0 for everything; else at least
 * the commits behind that LSN and the last two days that have an index, which is all that CATALOGUE_RECENT asks for.
 * What is wrong with objects is no error, but a fault. Errors of the bucket, DW_NO_MEMORY: it is as before. */
int catalogue_load(struct catalogue *, struct bucket *, const struct hash128 *cluster, dw_lsn from_lsn);
void catalogue_free(struct catalogue *); /* leaves it zeroed */

/* The usable object that holds this commit and reaches farthest, of several the largest; CATALOGUE_NONE. */
size_t catalogue_find(const struct catalogue *, uint64_t epoch, dw_lsn lsn);
/* The run that holds it; CATALOGUE_NONE. */
size_t catalogue_run_of(const struct catalogue *, uint64_t epoch, dw_lsn lsn);
/* Were all these commits given up on purpose: those of this epoch; those of any? */
bool catalogue_removed_in(const struct catalogue *, uint64_t epoch, dw_lsn first, dw_lsn last);
bool catalogue_removed(const struct catalogue *, dw_lsn first, dw_lsn last);

/* Replaces `out` with object i, checked in full. DW_CORRUPT, DW_UNSUPPORTED: the message names it, and it is a fault
 * and not usable from now on. DW_NOT_FOUND: it has gone; load the catalogue anew. Other errors of the bucket. */
int catalogue_get(struct catalogue *, size_t i, struct buf *out);
/* If object i is listed as cold and *probes is not 0, spends one probe on whether it can be read. If it cannot, it is a
 * fault and not usable from now on; that is not an error. Errors of the bucket. */
int catalogue_probe(struct catalogue *, size_t i, size_t *probes);

/* ---- between the catalogue's own files ------------------------------------------------------- */

void catalogue_add_fault(struct catalogue *, enum catalogue_fault_kind, const char *name, const char *why);
void catalogue_add_unreadable(struct catalogue *, const char *name); /* with this thread's error message */
int catalogue_make_runs(struct catalogue *); /* and gaps, of its objects. DW_NO_MEMORY */
struct archive_name catalogue_removed_name(const struct hash128 *cluster, const struct catalogue_mark *);

#endif
