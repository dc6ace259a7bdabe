/* When does this node archive, and from where? Pure: archiver_run.c carries it out.
 *
 * Nodes do not agree on an archiver: the archive tells. Each one waits until a commit has been waiting for as long as its
 * patience, looks whether somebody has archived it, and does so itself if nobody has. So the least patient one does all
 * the work, and the next one takes over when it goes. In intervals (5 s):
 *
 *   1      the node that wrote the last object. It does not wait either once an object's worth is there
 *   1.2+   other followers, each with a delay that it draws
 *   1.5    the primary; also for each twelfth object of its own, so that a follower that has come gets its turn
 *   1.7    a delayed follower, which could make no base of the present
 *
 * Two at once write objects that overlap, and whoever sees the other's first stands back. Nobody takes over from a
 * node that is working off a backlog, and a node whose log does not reach back to the archive's end gives the others
 * two intervals before it leaves a gap.
 */
#ifndef DW_ARCHIVE_ARCHIVER_H
#define DW_ARCHIVE_ARCHIVER_H

#include "engine/maintenance/archive_hooks.h"
#include "replication/archive/log/object.h"

#define ARCHIVER_SAMPLES 128u
#define ARCHIVER_TICKS 25u /* in an interval: so often it sees what has been committed */

struct archiver_config {
  uint64_t interval_ns;
  size_t object_bytes;
  uint32_t draw; /* random */
  bool delayed;
};

struct archiver_action {
  enum { ARCHIVER_WAIT, ARCHIVER_LOOK, ARCHIVER_PUT } kind;
  uint64_t until_ns; /* WAIT: ask again then */
  /* LOOK: at this object, the last known one of its history, and at all behind it. to.lsn 0: at everything. */
  struct object_header last;
  /* PUT: an object of what is committed behind `from`. */
  struct wal_pos from;
  bool skip_first; /* `from` is behind an epoch's record, where no object may begin: leave out one block of commits */
  bool leaves_gap;
};

/* Commits up to `lsn`, above those of the sample before, were first seen at at_ns. */
struct archiver_sample {
  dw_lsn lsn;
  uint64_t at_ns, end_bytes;
};

struct archiver {
  struct archiver_config config;
  struct buf tips; /* struct object_header: of each epoch the one that reaches farthest, rising */
  struct archiver_sample waiting[ARCHIVER_SAMPLES];
  size_t waiting_count;
  struct wal_pos skipped; /* nothing before it can be archived from here; zeros: the log's beginning says that */
  struct archived archived;
  bool others_busy;       /* the last look has found a large object of another node */
  bool hurry;             /* nothing waits for its time any more */
  bool fresh;             /* it has looked, or put, since it was last asked */
  uint64_t puts;          /* in a row */
  uint64_t looked_ns, looked_bytes;
  uint64_t not_before_ns; /* after a failure, or while somebody works off a backlog */
  uint64_t back_off_ns;
  uint64_t gap_since_ns; /* since when looks find that it can't go on where the archive ends; 0: it can */
  uint64_t others_ns;    /* when it last saw the work of another node, or began */
};

void archiver_init(struct archiver *, const struct archiver_config *, uint64_t now_ns);
void archiver_free(struct archiver *);

/* What is to be done now? Each LOOK and PUT is answered by the calls below before it is asked again. */
struct archiver_action archiver_next(struct archiver *, const struct committed_log *, uint64_t now_ns);

/* A look has found these objects (any number, in any order), and then it has ended. A whole look begins with
 * archiver_forget: what it does not find is not there. DW_NO_MEMORY. */
bool archiver_knows(const struct archiver *, const struct wal_pos *to); /* an object that ends there is no news */
struct object_header archiver_tip(const struct archiver *);             /* the newest known object; zeros: none */
void archiver_forget(struct archiver *);
int archiver_found(struct archiver *, const struct object_header *, uint64_t now_ns);
void archiver_looked(struct archiver *, uint64_t now_ns);
/* The object is there. DW_NO_MEMORY. */
int archiver_put(struct archiver *, const struct object_header *);
/* Behind the block that was left out nothing is committed yet. */
void archiver_skipped(struct archiver *, const struct wal_pos *);
void archiver_failed(struct archiver *, const char *why, uint64_t now_ns);

/* The engine is about to close: a primary, and the node that archives, do so with what is left at once. */
void archiver_hurry(struct archiver *);

/* Is it this node's turn to merge, to write indexes and to make a base? The archiver's, or the primary's while nobody
 * has archived for long. */
bool archiver_tends(const struct archiver *, const struct committed_log *, uint64_t now_ns);

#endif
