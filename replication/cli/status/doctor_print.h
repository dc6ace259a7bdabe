/* Formats a diagnosis as text or as JSON. docs/reference/status.md lists the fields. */
#ifndef DW_CLI_STATUS_DOCTOR_PRINT_H
#define DW_CLI_STATUS_DOCTOR_PRINT_H

#include "replication/cli/status/doctor_checks.h"
#include "replication/cli/status/verdict.h"

/* The check that --restart NODE or --remove NODE requests, and its result. */
struct stop_question {
  bool removing;
  char node[DOCTOR_ADDRESS_BYTES]; /* the node id, or the text from the command line if the node is unknown */
  char name[DOCTOR_ADDRESS_BYTES]; /* the node's display name */
  struct stop_answer answer;
};
/* Fills in the result of the check. `text` and `address` identify the node, as in diagnosis_node. */
void doctor_answer(const struct diagnosis *, bool removing, const char *text, const char *address,
                   struct stop_question *);

void doctor_print(FILE *, const struct style *, const struct diagnosis *);
void doctor_print_answer(FILE *, const struct style *, const struct stop_question *);
/* Returns one line of JSON, which the caller frees with cJSON_free, or NULL if out of memory. The question may be
 * NULL. */
char *doctor_json(const struct diagnosis *, const struct stop_question *);

#endif
