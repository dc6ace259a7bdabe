/* Shared by the files of `dabbawal drill`. docs/operations/drills.md describes the command, and
 * replication/server/drill/drill_machine.h the part of the nodes. */
#ifndef DW_CLI_DRILL_H
#define DW_CLI_DRILL_H

#include <cjson/cJSON.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "dabbawal_members.h"
#include "replication/server/drill/drill_machine.h"
#include "replication/util/address.h"

#define DRILL_NODES (DW_MAX_MEMBERS + 1)
#define DRILL_CALL_MS 5000u /* the time limit for one request to a node */
#define DRILL_TAG_BYTES 16u
#define DRILL_LINES 24u
#define DRILL_LINE_BYTES 600u

/* A list of printable sentences. Those that do not fit are dropped. */
struct drill_lines {
  size_t count;
  char line[DRILL_LINES][DRILL_LINE_BYTES];
};

struct drill_node {
  char id[24], name[DW_ADDRESS_BYTES], region[DW_REGION_BYTES];
  char address[ADDRESS_BYTES]; /* for clients; "" if unknown */
  bool target;                 /* the drill isolates this node */
  cJSON *status;               /* the latest one, or NULL if the node did not answer */
  char error[300];             /* why it did not */
};

struct drill_cluster {
  size_t count;
  struct drill_node node[DRILL_NODES]; /* the first is the original primary */
};

/* A probe write that was acknowledged. Times are monotonic. */
struct drill_probe {
  uint64_t number, sent_ms, acked_ms;
  size_t node;
  bool found; /* when it was read back */
};

struct drill_figures {
  uint64_t acknowledged, lost;
  uint64_t rto_ms, rpo_ms, restore_pause_ms;
};

enum drill_result { DRILL_FAILED, DRILL_PASSED, DRILL_REFUSED, DRILL_INTERRUPTED, DRILL_DRY_RUN };

/* One run of the command. */
struct drill_run {
  const char *command; /* "drill region" */
  const char *region;  /* NULL for `drill failover` */
  bool switchover;     /* the drill isolates no node */
  uint64_t max_rto_ms, max_rpo_ms, hold_ms, deadline_ms, timeout_ms;

  char id[DRILL_ID_BYTES];
  char key_tag[DRILL_TAG_BYTES]; /* a hash tag that puts the probes into a slot of this shard, or "" */
  uint64_t began_ms, began_wall_ms;
  struct drill_cluster cluster;
  const struct drill_node *successor; /* of a switchover */

  enum drill_result result;
  struct drill_lines reasons, notes, steps, events;
  const struct drill_node *served_by; /* acknowledged writes during the fault; NULL if no node did */
  bool disturbed, restored;           /* the fault was started; the original state is back */
  bool rto_known, rpo_known;
  struct drill_figures figures;
};

/* drill_check.c; no I/O. Each check adds its objections to `reasons`. */
const char *drill_lines_add(struct drill_lines *, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Is the original primary in charge, with all members in good health? Used before and after the drill. */
void drill_check_health(const struct drill_cluster *, struct drill_lines *reasons);
void drill_check_idle(const struct drill_cluster *, struct drill_lines *reasons); /* can the nodes start a drill? */
/* Has a node's --on-role-change command failed? `before` has the nodes' earlier counts of failures, or is NULL. */
void drill_check_hooks(const struct drill_cluster *, const double *before, struct drill_lines *reasons);
/* Can a healthy cluster continue without the targets, and without losing a write? */
void drill_check_isolation(const struct drill_cluster *, struct drill_lines *reasons);

/* drill_cluster.c. Functions that return an error code set dw_last_error. */
/* Finds the members, starting at any node, and fetches their statuses. Sets *successor to the follower that a
 * switchover would promote, if there is one. */
int drill_cluster_find(struct drill_cluster *, const char *node, const struct drill_node **successor);
/* Only lists the members as this node knows them, with the node itself first. It needs no primary. */
int drill_cluster_list(struct drill_cluster *, const char *node);
void drill_node_refresh(struct drill_node *);
void drill_cluster_refresh(struct drill_cluster *);
void drill_cluster_free(struct drill_cluster *);
int drill_node_send(const struct drill_node *, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* drill_steps.c. Runs a drill that was found safe, and fills in the results. */
void drill_carry_out(struct drill_run *);

/* drill_report.c */
/* Computes the figures from the probes, which are in order of acknowledgement. The fault lasted from fault_ms to
 * restore_ms. */
struct drill_figures drill_measure(const struct drill_probe *, size_t count, uint64_t fault_ms, uint64_t restore_ms);
void drill_judge(struct drill_run *); /* compares the figures with the limits, and sets the result */
const char *drill_result_name(enum drill_result);
void drill_describe_steps(struct drill_run *);
void drill_print_text(FILE *, const struct drill_run *);
bool drill_print_json(FILE *, const struct drill_run *); /* false if out of memory */

#endif
