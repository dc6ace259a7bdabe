/* Decides whether a cluster may upgrade to a format, or enable a feature, that only newer releases can read. The module
 * does no I/O: the caller supplies the known-nodes list and the time.
 *
 * The upgrade is allowed once every node that may have to read the log has reported support for the format. That
 * includes every expected follower, connected or not, and every node in `peers`, even one that has never answered. If
 * the directory's earlier followers are unknown, one of them may still exist, which also blocks the upgrade. An
 * operator can skip these checks with `finish`. */
#ifndef DW_ENGINE_FORMAT_FORMAT_UPGRADE_POLICY_H
#define DW_ENGINE_FORMAT_FORMAT_UPGRADE_POLICY_H

#include "engine/role/known_nodes.h"

#define UPGRADE_FORMAT 2 /* where the format upgrade ends; only enabling a feature leads to format 3 */

struct upgrade_input {
  uint8_t format;     /* the target format */
  uint32_t feature;   /* the feature to enable, with format 3; otherwise 0 */
  bool finish;        /* no node can block the upgrade */
  bool unsure;        /* there may be followers that this node does not know */
  const char *peers;  /* dw_options.peers, or NULL */
  const char *listen; /* this node's own address, which may occur in `peers`; or NULL */
  const struct known_nodes *known;
  uint64_t wall_ns, retain_ms; /* arguments for known_node_expected */
};

struct upgrade_node {
  uint64_t node_id;                  /* 0 if the node has never answered */
  char address[KNOWN_ADDRESS_BYTES]; /* empty if unknown */
  uint8_t reads;                     /* the newest format that the node itself supports; 0 if not reported */
  uint32_t features;                 /* the features that the node itself supports */
  bool holds;                        /* the node blocks the upgrade */
  bool behind;                       /* it blocks only because one of its own followers lacks support */
};

#define UPGRADE_NODES_MAX 130u
struct upgrade_decision {
  bool may;
  uint32_t feature;  /* from the input */
  bool unsure;       /* possible unknown followers block the upgrade */
  uint32_t blockers; /* number of nodes that block the upgrade */
  uint32_t readers;  /* number of nodes that have reported support for the format */
  uint32_t count;    /* entries in `node`; blocking nodes come first */
  struct upgrade_node node[UPGRADE_NODES_MAX];
};

void upgrade_evaluate(const struct upgrade_input *, struct upgrade_decision *);

/* Describes what blocks the upgrade, such as "the node at db3:7400, which has never responded". The text is empty if
 * the upgrade is allowed. Returns `out`. */
#define UPGRADE_TEXT_BYTES 240u
const char *upgrade_describe_blockers(const struct upgrade_decision *, char out[UPGRADE_TEXT_BYTES]);

#endif
