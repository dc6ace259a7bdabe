/* Compares what a node reports about its in-doubt writes (engine/maintenance/forecast.h) with the replies that its
 * writers receive. This check draws no random numbers. */
#include "tests/sim/sim.h"

#include "engine/maintenance/forecast.h"

typedef unsigned long long ull;

void outlook_doubted(struct world *w, struct sim_node *n, const struct wreq *q, dw_lsn lsn) {
  struct engine_positions p;
  struct in_doubt_report d;
  if (!node_up(n) || q->life != n->life || !q->rec) return;
  engine_positions(n->e, &p);
  if (p.role != DW_PRIMARY || q->rec->epoch != p.epoch || lsn <= p.commit_lsn) return;
  engine_in_doubt_report(n->e, &d);
  if (d.first_lsn != p.commit_lsn + 1 || d.last_lsn < lsn)
    world_violation(w, n, "doubt is said", "LSN %llu is answered in doubt above commit_lsn %llu, said are %llu to %llu",
                    (ull)lsn, (ull)p.commit_lsn, (ull)d.first_lsn, (ull)d.last_lsn);
}
