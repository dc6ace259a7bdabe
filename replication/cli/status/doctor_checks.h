/* From what the nodes of a cluster have answered to what an operator wants to know. Pure. docs/monitoring/doctor.md has the rules.
 *
 *   doctor_nodes.c   who is there, who is missed, who leads
 *   doctor_checks.c   findings: each node's own, and what only all answers together show
 *   doctor_safe_to_stop.c    may this node be restarted, or removed?
 *   doctor_topics.c  writes in doubt, what fills up, clocks, versions, settings
 *
 * The answers may be of any release, of several clusters, or nonsense; and they are of slightly different moments.
 * "Safe" is said only of what they show: whatever is missing makes it "not known".
 */
#ifndef DW_CLI_DOCTOR_JUDGE_H
#define DW_CLI_DOCTOR_JUDGE_H

#include "replication/server/status/findings.h"
#include "replication/server/status/status_fields.h"

#define DOCTOR_NODES_MAX 128u
#define DOCTOR_ADDRESS_BYTES 300u

/* What came of asking at one address. No text is NULL. */
struct asked {
  const char *address;
  const char *expected;         /* the id of the node that others say is there; "": a person has named the address */
  const cJSON *status, *config; /* DW.STATUS, DW.CONFIG SHOW; NULL: none came */
  const char *error;            /* why there is no status */
  bool by_http;
  bool password_kept;      /* it wants a log-in, and the password was not sent there */
  double sent_ms, came_ms; /* by the asker's wall clock */
};

enum safety { SAFETY_YES, SAFETY_UNKNOWN, SAFETY_NO }; /* the higher one wins */

struct stop_answer {
  enum safety safety;
  char why[SENTENCES_BYTES];
  struct commands commands; /* that lead on from here */
};

struct doctor_node {
  char id[NODE_ID_BYTES];             /* "": an address where nobody answers, and that no other node knows */
  char name[NODE_LABEL_BYTES];        /* for people: see field_node_label. "" if id is "" */
  char address[DOCTOR_ADDRESS_BYTES]; /* where it was asked, or would be; or "" */
  char resp[DOCTOR_ADDRESS_BYTES];    /* for commands; or "" */
  const struct asked *asked;          /* NULL: it was not */
  const cJSON *status, *config;       /* NULL: it does not answer, or not this */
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
  struct doctor_node node[DOCTOR_NODES_MAX]; /* those that answer first */
  const struct doctor_node *leader; /* the one primary that is to be written to; NULL: none answers, or several */
  size_t leaders;
  bool twins; /* two processes have one id */
  char topic[TOPICS][SENTENCES_BYTES];
  size_t doubts;
  struct doubt doubt[DOCTOR_NODES_MAX];
  struct {
    const struct doctor_node *node; /* NULL: nothing is known to */
    const char *what;               /* "disk", "archive-backlog" */
    double in_ms;
  } fills_first;
};

/* Borrows what was asked, and `options` (findings_new), for the life of the result. NULL: no memory. */
struct diagnosis *doctor_judge(const struct asked *, size_t count, const char *options);
void diagnosis_free(struct diagnosis *);

/* The node that a person means by `text`: an id, a name, or else `address`, which is the same as HOST:PORT (or NULL). NULL: none,
 * or two. */
const struct doctor_node *diagnosis_node(const struct diagnosis *, const char *text, const char *address);

#endif
