/* Worlds in which some voters cannot be promoted, so that a candidate has to fetch commits from them. */
#ifndef DW_SIM_FETCH_H
#define DW_SIM_FETCH_H

#include "tests/sim/sim.h"

bool fetch_world(const struct world *);
void fetch_plan_nodes(struct world *); /* call it before anything that depends on the number of nodes is drawn */
void fetch_plan(struct world *);       /* call it last */
uint32_t fetch_priority(const struct sim_node *);
/* Starts the final losses of the primary in a cluster that has converged. Returns true. */
bool fetch_begin(struct world *);
/* Returns the node from which `n` is fetching, or NULL. */
struct sim_node *fetch_source(const struct sim_node *n);

#endif
