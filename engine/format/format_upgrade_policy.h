/* May this cluster's log begin to hold what only newer releases read? Pure: the list of whom this node has met, and the time, are
 * given.
 *
 * It may if everybody who may have to read it has said that he does: whoever is expected to follow the primary, there or not, and
 * every node that `peers` names, also one that has never answered. Where it is not known whom the directory's followers were, there
 * may be one. An operator who knows better says "finish"; then nobody is asked.
 */
#ifndef DW_UPGRADE_JUDGE_H
#define DW_UPGRADE_JUDGE_H

#include "engine/role/known_nodes.h"

struct upgrade_question {
  uint8_t format;                 /* that is to begin */
  bool finish;                    /* nobody is asked */
  bool unsure;                    /* there may be followers that this node does not know of */
  const char *peers;              /* dw_options.peers; NULL: none */
  const char *listen;             /* this node's own address, which may stand among them; NULL: none */
  const struct known_nodes *known;
  uint64_t wall_ns, retain_ms;    /* as known_node_expected has them */
};

struct upgrade_node {
  uint64_t node_id;                  /* 0: it has never answered */
  char address[KNOWN_ADDRESS_BYTES]; /* "": unknown */
  uint8_t reads;                     /* itself; 0: it has not said */
  bool holds;                        /* the step up */
  bool behind;                       /* likewise, but only because somebody who follows it does not read it */
};

#define UPGRADE_NODES_MAX 130u
struct upgrade_verdict {
  bool may;
  bool unsure;      /* likewise holds it up */
  uint32_t holders; /* nodes that do */
  uint32_t readers; /* nodes that have said that they read it */
  uint32_t count;   /* of those asked, at most so many: who holds it up comes first */
  struct upgrade_node node[UPGRADE_NODES_MAX];
};

void upgrade_judge(const struct upgrade_question *, struct upgrade_verdict *);

/* "node 8123 (db3:7400), which has not said what it reads, and 2 more"; "" if it may. Returns out. */
#define UPGRADE_TEXT_BYTES 240u
const char *upgrade_holders(const struct upgrade_verdict *, char out[UPGRADE_TEXT_BYTES]);

#endif
