/* What the files behind doctor_checks.h share. */
#ifndef DW_CLI_DOCTOR_INSIDE_H
#define DW_CLI_DOCTOR_INSIDE_H

#include "replication/cli/status/doctor_checks.h"
#include "replication/server/status/status_fields.h"

#define EACH_NODE(n, d) for (const struct doctor_node *n = (d)->node; (n) < (d)->node + (d)->count; (n)++)

void doctor_find_nodes(struct diagnosis *, const struct asked *, size_t count);
void doctor_judge_stops(struct diagnosis *);
void doctor_judge_topics(struct diagnosis *);

const struct doctor_node *doctor_node_by_id(const struct diagnosis *, const char *id); /* NULL: none */
bool doctor_leads(const struct doctor_node *);
bool doctor_follows(const struct doctor_node *);                  /* it gets the log from somebody, by its own word */
bool doctor_has_problem(const struct doctor_node *, const char *); /* of health.h */
/* The follower that it gets the log through; NULL: none that answers. */
const struct doctor_node *doctor_relay_of(const struct diagnosis *, const struct doctor_node *);
/* A follower that is in touch with a primary which does not answer here; NULL: none is. */
const struct doctor_node *doctor_hears_primary(const struct diagnosis *);
const char *doctor_listen_address(const struct diagnosis *, const struct doctor_node *); /* or "" */
const char *doctor_setting(const struct doctor_node *, const char *name);                /* or "" */

/* Appends a name to a list of SENTENCES_BYTES, behind a comma. */
void doctor_list_add(char *list, const char *name);
const char *doctor_noun(const char *list); /* "node" or "nodes" */

#endif
