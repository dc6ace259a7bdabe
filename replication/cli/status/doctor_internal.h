/* Helpers shared by the files that implement doctor_checks.h. */
#ifndef DW_CLI_STATUS_DOCTOR_INTERNAL_H
#define DW_CLI_STATUS_DOCTOR_INTERNAL_H

#include "replication/cli/status/doctor_checks.h"
#include "replication/server/status/status_fields.h"

/* NOLINTNEXTLINE(bugprone-macro-parentheses): the first argument is declared */
#define EACH_NODE(n, d) for (const struct doctor_node *n = (d)->node; (n) < (d)->node + (d)->count; (n)++)

void doctor_find_nodes(struct diagnosis *, const struct asked *, size_t count);
void doctor_check_stops(struct diagnosis *);
void doctor_check_topics(struct diagnosis *);

const struct doctor_node *doctor_node_by_id(const struct diagnosis *, const char *id); /* NULL if not found */
bool doctor_leads(const struct doctor_node *);
bool doctor_follows(const struct doctor_node *);                   /* the node reports that it receives the log */
bool doctor_has_problem(const struct doctor_node *, const char *); /* takes a problem name from health.h */
/* Returns the follower that relays the log to this node, or NULL if no responding follower does. */
const struct doctor_node *doctor_relay_of(const struct diagnosis *, const struct doctor_node *);
/* Returns a follower that is connected to a primary that did not respond to the doctor, or NULL. */
const struct doctor_node *doctor_find_connected_follower(const struct diagnosis *);
const char *doctor_listen_address(const struct diagnosis *, const struct doctor_node *); /* "" if unknown */
const char *doctor_setting(const struct doctor_node *, const char *name);                /* "" if unknown */

/* What replacing a node's data with the primary's would cost. */
struct rejoin_risk {
  double shared_lsn;    /* the last one that both logs share, or FIELD_UNKNOWN */
  double last_lost_lsn; /* the last of the later commits that the node's log no longer has, or 0 */
  /* These are signs that the primary was rolled back. They say what only the node may have. */
  bool has_erasure;     /* the primary has suspended its keys, and the node has not */
  bool has_slots;       /* the keys of a finished move */
  bool has_sync_writes; /* commits in sync mode, although the primary's promotion was not forced */
};
struct rejoin_risk doctor_rejoin_risk(const cJSON *status, const cJSON *primary); /* `primary` may be NULL */

/* Returns the text that identifies the node in a suggested --restart or --remove: its name if that is unique and
 * shorter than its id, and otherwise its id. */
const char *doctor_node_argument(const struct diagnosis *, const struct doctor_node *);

/* Appends a name to a comma-separated list in a buffer of SENTENCES_BYTES. */
void doctor_list_add(char *list, const char *name);
const char *doctor_noun(const char *list); /* "node" or "nodes" */

#endif
