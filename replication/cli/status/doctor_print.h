/* A diagnosis for people, and as JSON: docs/monitoring/doctor.md. */
#ifndef DW_CLI_DOCTOR_SAY_H
#define DW_CLI_DOCTOR_SAY_H

#include "replication/cli/status/doctor_checks.h"
#include "replication/cli/status/verdict.h"

/* --restart NODE or --remove NODE. */
struct stop_question {
  bool removing;
  char node[DOCTOR_ADDRESS_BYTES]; /* its id, or else as it was named */
  char name[DOCTOR_ADDRESS_BYTES]; /* the same node, for people */
  struct stop_answer answer;
};
/* text and address: as for diagnosis_node. */
void doctor_answer(const struct diagnosis *, bool removing, const char *text, const char *address, struct stop_question *);

void doctor_say(FILE *, const struct style *, const struct diagnosis *);
void doctor_say_answer(FILE *, const struct style *, const struct stop_question *);
/* One line, the caller's to cJSON_free; NULL: no memory. The question may be NULL. */
char *doctor_json(const struct diagnosis *, const struct stop_question *);

#endif
