/* The read policies that apply to one client, and the read level that they give a command. Does no I/O. */
#ifndef DW_ROUTER_READ_POLICY_H
#define DW_ROUTER_READ_POLICY_H

#include "engine/settings/prefix_table.h"
#include "replication/router/balance.h"
#include "replication/server/resp/command.h"

struct policy_levels {
  struct read_level at[2]; /* indexed by whether the primary is overloaded */
};

/* All zero means no policies. */
struct read_policies {
  struct prefix_table prefixes; /* of struct policy_levels */
  struct policy_levels user;
  struct policy_levels strictest; /* of all prefixes */
  bool has_user;
  size_t bytes; /* the memory in use, approximately */
};

/* Replaces the policies with those in a reply to DW.POLICY READS. Returns false after an error; every read is
 * then strong. */
bool read_policies_load(struct read_policies *, const uint8_t *reply, size_t n);
void read_policies_free(struct read_policies *);
/* Sets *weakened if the level is weaker than it would be without overload. */
struct read_level read_policies_level(const struct read_policies *, const struct cmd *, const struct cmd_spec *,
                                      bool overloaded, bool *weakened);

#endif
