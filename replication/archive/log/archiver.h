/* Decides when this node uploads log, and from which position. No I/O; archiver_run.c performs the actions.
 *
 * The nodes do not elect an archiver. Each node waits until a commit has reached a certain age, lists the archive,
 * and uploads
 * the commit if no other node has. So the node with the shortest delay does all the work, and the next one takes
 * over if it
 * fails. The delays, in archive intervals (5 s by default), are:
 *
 *   1      the node that uploaded the last object; it also uploads as soon as it has enough log for a full object
 *   1.2+   other followers, each with a random extra delay
 *   1.5    the primary; also for every twelfth upload of its own, so that a new follower can take over
 *   1.7    a delayed follower, which cannot make a base backup of the current state
 *
 * If two nodes upload at once, their objects overlap, and the first to see the other's object stops. No node takes
 * over from
 * one that is working through a backlog. A node whose log does not reach back to the end of the archive waits two
 * intervals
 * for the others before it leaves a gap. */
#ifndef DW_ARCHIVE_LOG_ARCHIVER_H
#define DW_ARCHIVE_LOG_ARCHIVER_H

#include "engine/maintenance/archive_hooks.h"
#include "replication/archive/log/object.h"
#include "wal/base/service/backoff.h"

#define ARCHIVER_SAMPLES 128u
#define ARCHIVER_TICKS 25u /* how often per interval the archiver checks for new commits */

struct archiver_config {
  uint64_t interval_ns;
  size_t object_bytes;
  uint32_t draw; /* a random number that sets this node's extra delay */
  bool delayed;
};

struct archiver_action {
  enum { ARCHIVER_WAIT, ARCHIVER_LOOK, ARCHIVER_PUT } kind;
  uint64_t until_ns; /* WAIT: when to call archiver_next again */
  /* LOOK: list from this object, the last known one of the node's timeline. If to.lsn is 0, list everything. */
  struct object_header last;
  /* PUT: upload an object with the commits after `from`. */
  struct wal_pos from;
  bool skip_first; /* `from` follows an epoch record, where no object may start, so skip one block of commits */
  bool leaves_gap;
};

/* The commits after the previous sample, up to `lsn`, were first seen at at_ns. */
struct archiver_sample {
  dw_lsn lsn;
  uint64_t at_ns, end_bytes;
};

struct archiver {
  struct archiver_config config;
  struct buf tips; /* array of object_header: the last object of each epoch, by ascending epoch */
  struct archiver_sample waiting[ARCHIVER_SAMPLES];
  size_t waiting_count;
  struct wal_pos
      skipped; /* this node cannot archive anything before this position; if zero, the start of its log is the limit */
  struct archived archived;
  bool others_busy; /* the last listing found a large object from another node */
  bool hurry;       /* upload without the usual delay */
  bool fresh;       /* a listing or an upload has finished since the last archiver_next */
  uint64_t puts;    /* consecutive uploads by this node */
  uint64_t looked_ns, looked_bytes;
  uint64_t not_before_ns; /* set after a failure, or while another node works through a backlog */
  struct backoff backoff;
  uint64_t gap_since_ns; /* since when this node cannot continue from the end of the archive; 0 if it can */
  uint64_t others_ns;    /* when this node last saw an upload by another node, or when it started */
};

void archiver_init(struct archiver *, const struct archiver_config *, uint64_t now_ns);
void archiver_free(struct archiver *);

/* Returns the next action. Report the result of a LOOK or PUT with the functions below before calling it again. */
struct archiver_action archiver_next(struct archiver *, const struct committed_log *, uint64_t now_ns);

/* To report a LOOK, call archiver_found for each object, in any order, and then archiver_looked. For a full listing,
 * call archiver_forget first. archiver_found may return DW_NO_MEMORY. */
bool archiver_knows(const struct archiver *, const struct wal_pos *to); /* whether the archive is known to reach `to` */
struct object_header archiver_tip(const struct archiver *);             /* the newest known object, or zeros */
void archiver_forget(struct archiver *);
int archiver_found(struct archiver *, const struct object_header *, uint64_t now_ns);
void archiver_looked(struct archiver *, uint64_t now_ns);
/* Reports a successful upload. May return DW_NO_MEMORY. */
int archiver_put(struct archiver *, const struct object_header *);
/* Reports that a PUT skipped a block and found no commit after it. */
void archiver_skipped(struct archiver *, const struct wal_pos *);
void archiver_failed(struct archiver *, const char *why, uint64_t now_ns);

/* Call it when the engine is about to close. A primary, and the node that is currently archiving, then upload the
 * remaining log at once. */
void archiver_hurry(struct archiver *);

/* Whether this node should merge objects, write indexes and make base backups. That is the job of the node that is
 * archiving, or of the primary if no node has archived for a long time. */
bool archiver_should_maintain(const struct archiver *, const struct committed_log *, uint64_t now_ns);

#endif
