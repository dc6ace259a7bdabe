/* The read policies that apply to one client, and the read level that they give a command. Does no I/O. */
#ifndef DW_ROUTER_READ_POLICY_H
#define DW_ROUTER_READ_POLICY_H

#include "engine/settings/prefix_table.h"
#include "replication/router/balance.h"
#include "replication/server/resp/command.h"

/* All zero means no policies. */
struct read_policies {
  struct prefix_table prefixes; /* of struct read_level */
  struct read_level user;
  struct read_level strictest; /* of all prefixes */
  bool has_user;
  size_t bytes; /* the memory in use, approximately */
};

/* Replaces the policies with those in a reply to DW.POLICY READS. An error reply from a node that does not know the
 * command means that there are none. After any other error, every read is strong. */
void read_policies_load(struct read_policies *, const uint8_t *reply, size_t n);
void read_policies_free(struct read_policies *);
/* `chosen` is the level that the client set with DW.READ, or NULL. A client can only make a policy stricter. */
struct read_level read_policies_level(const struct read_policies *, const struct cmd *, const struct cmd_spec *,
                                      const struct read_level *chosen);

#endif
