/* The simulator's archive. sim_archive.c contains the object store and the archivers, and sim_archive_read.c compares
 * the archive with the model. */
#ifndef DW_SIM_ARCHIVE_H
#define DW_SIM_ARCHIVE_H

#include "replication/archive/log/archiver_run.h"
#include "replication/archive/log/catalog.h"
#include "tests/sim/sim.h"

/* Stays in the table when it is deleted. */
struct sim_object {
  struct archive_name name;
  struct buf bytes;
  bool there;
};

struct sim_archive {
  struct bucket bucket; /* the handle of all archivers and readings */
  struct world *w;
  struct rng r;
  struct archiver_config config;
  uint32_t fail_pct, meddle_pct;
  uint64_t away_until_ns;
  unsigned depth; /* of calls that others run in */
  bool reliable;  /* no call fails just now */

  struct sim_object **objects; /* by name */
  size_t object_count;
  struct sim_late *late; /* calls that will arrive, or arrive again */
  struct rec **recs;     /* blocks of commits, in the order in which they were first archived */
  size_t rec_count;
  struct hash128 cluster;

  struct sim_archiver {
    struct archiver_runner drive;
    struct catalog recent;
    uint32_t life;
    bool begun, busy;
  } node[SIM_NODES];
};

/* Loads a catalogue and reads to so many points. */
void archive_read_points(struct sim_archive *, unsigned points);

#endif
