/* Shared by the files of `dabbawal member` and `dabbawal cluster`. Functions that return an exit code have printed
 * their errors. */
#ifndef DW_CLI_MEMBER_H
#define DW_CLI_MEMBER_H

#include <cjson/cJSON.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "replication/protocol/message.h"
#include "replication/util/address.h"

/* One run of a command that changes the membership. */
struct member_session {
  const char *command; /* "member add" */
  const char *node;    /* the node that the user named */
  const char *label;   /* printed before the reply to a change; may be NULL */
  bool force;
  unsigned timeout_ms;         /* --timeout; 0 if it was not given */
  uint64_t began_ms;           /* monotonic */
  char primary[ADDRESS_BYTES]; /* the primary's client address; "" until it is found */
  cJSON *status;               /* the primary's latest status, or NULL; the session owns it */
};

#define MEMBER_TIMEOUT_MS 30000u /* the default of --timeout */

/* For the help of a command that finds the primary with a session. */
#define MEMBER_NODE " NODE is the --resp port or data directory of any node; the command finds the primary."

/* member_primary.c */
uint64_t member_elapsed_ms(const struct member_session *);
/* Finds the primary and renews `primary` and `status`. After a failure, `status` is NULL and dw_last_error is set. */
int member_find_primary(struct member_session *);
/* Like member_find_primary, but waits briefly for a failover to end. Returns an exit code. */
int member_begin(struct member_session *);
/* Copies a client address that the node at `from` has reported. Returns false if it is not one to connect to. */
bool member_reachable_address(const char *reported, const char *from, char out[MSG_ADDRESS_BYTES]);
/* Returns the member in `status` that should replace the primary, and its client address. Returns NULL if there is
 * none. */
const cJSON *member_choose_successor(const struct member_session *, char address[MSG_ADDRESS_BYTES]);
/* Sends a DW.MEMBER or DW.CLUSTER command, given as up to 5 words and a NULL, and adds the session's options. If the
 * command removes the primary, this switches over first. Returns an exit code. */
int member_send(struct member_session *, const char *const *words);

/* member_add.c. Both return an exit code. */
int member_check_address(const struct member_session *, const char *address); /* refuses a known client address */
int member_add(struct member_session *, const char *address, bool wait);

/* member.c. `membership` is the JSON object of that name. */
void member_summary_print(FILE *, const cJSON *membership); /* one line */

#endif
