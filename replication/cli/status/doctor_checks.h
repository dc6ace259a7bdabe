/* Diagnoses a cluster from the responses of its nodes. Does no I/O. docs/reference/findings.md lists the rules.
 *
 *  doctor_nodes.c         lists the nodes, including absent ones, and finds the primary
 *  doctor_checks.c        collects the health issues of each node and of the whole cluster
 *  doctor_safe_to_stop.c  decides whether a node can be restarted or removed
 *  doctor_regions.c       counts voters by region, for those two
 *  doctor_topics.c        checks writes in doubt, disk space, clocks, versions and settings
 *
 * Responses may come from any release or from several clusters, may be malformed, and are taken at slightly
 * different times. An action is reported as safe only if the responses show it. Missing data gives "unknown". */
#ifndef DW_CLI_STATUS_DOCTOR_CHECKS_H
#define DW_CLI_STATUS_DOCTOR_CHECKS_H

#include "replication/server/status/findings/findings.h"
#include "replication/server/status/status_fields.h"

#define DOCTOR_NODES_MAX 128u
#define DOCTOR_ADDRESS_BYTES 300u

/* The result of querying one address. No string is NULL. */
struct asked {
  const char *address;
  const char *expected;         /* the node id that other nodes report here; "" for a command-line address */
  const cJSON *status, *config; /* replies to DW.STATUS and DW.CONFIG SHOW; NULL if not received */
  const char *error;            /* why there is no status */
  bool by_http;
  bool password_withheld;  /* the node requires a password, which was not sent */
  double sent_ms, came_ms; /* by the CLI's wall clock */
};

enum safety { SAFETY_YES, SAFETY_UNKNOWN, SAFETY_NO }; /* ordered by severity */

struct stop_answer {
  enum safety safety;
  char why[SENTENCES_BYTES];
  struct commands commands; /* suggested next steps */
};

struct doctor_node {
  char id[NODE_ID_BYTES];             /* "" if the address does not respond and no other node knows it */
  char name[NODE_LABEL_BYTES];        /* for display (see field_node_label); "" if id is "" */
  char address[DOCTOR_ADDRESS_BYTES]; /* where the node was or would be queried; may be "" */
  char resp[DOCTOR_ADDRESS_BYTES];    /* the address to use in suggested commands; may be "" */
  const struct asked *asked;          /* NULL if the node was not queried */
  const cJSON *status, *config;       /* NULL if the node did not return it */
  struct stop_answer restart, remove;
};

enum topic { TOPIC_IN_DOUBT, TOPIC_FILLS_UP, TOPIC_CLOCKS, TOPIC_VERSIONS, TOPIC_SETTINGS, TOPICS };

struct doubt {
  const struct doctor_node *node;
  double first_lsn, last_lsn;
};

struct diagnosis {
  struct verdict verdict;
  struct findings *findings;
  size_t count, answering;
  struct doctor_node node[DOCTOR_NODES_MAX]; /* nodes that responded come first */
  const struct doctor_node *leader;          /* the writable primary; NULL unless exactly one responded */
  size_t leaders;
  bool duplicate_id; /* two processes have the same node id */
  char topic[TOPICS][SENTENCES_BYTES];
  size_t doubts;
  struct doubt doubt[DOCTOR_NODES_MAX];
  struct {
    const struct doctor_node *node; /* NULL if nothing is forecast to fill up */
    const char *what;               /* "disk", "archive-backlog" */
    double in_ms;
  } fills_first;
  const char *shard;      /* in the diagnosis of another shard: its name, which may contain control characters */
  struct diagnosis *next; /* the diagnosis of the next other shard, which this one owns; may be NULL */
};

/* Evaluates the query results. They and `options` (see findings_new) must outlive the diagnosis, which the caller
 * frees with diagnosis_free. Returns NULL if out of memory. */
struct diagnosis *doctor_diagnose(const struct asked *, size_t count, const char *options);
void diagnosis_free(struct diagnosis *);
/* Takes over the diagnosis of another shard. Its verdict replaces a milder one, unless none of its nodes has responded.
 * `shard` must outlive the diagnosis. */
void diagnosis_add_shard(struct diagnosis *, const char *shard, struct diagnosis *other);

/* Finds the node whose id or name is `text`, or whose address is `address` (`text` parsed as HOST:PORT, or NULL).
 * Returns NULL unless exactly one node matches. */
const struct doctor_node *diagnosis_node(const struct diagnosis *, const char *text, const char *address);

#endif
