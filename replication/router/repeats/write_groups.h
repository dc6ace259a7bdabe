/* Sends a run of small pipelined writes as one transaction with one token, because storing a token costs the nodes more
 * than such a write. The client cannot tell: the writes have the same command and different keys, so each has its own
 * change and event, and the node accepts a group (DW.GROUP) only if whatever fails its commit would fail each write.
 *
 * The first request of a group holds its token and its attempts. The others hold none while they are in the group. */
#ifndef DW_ROUTER_WRITE_GROUPS_H
#define DW_ROUTER_WRITE_GROUPS_H

#include "replication/server/resp/command.h"

struct group_member {
  const struct cmd_spec *command; /* NULL: the request cannot be in a group */
  uint64_t key_hash;
  unsigned size; /* in the first request of a group, the number of its requests; otherwise 0 */
};

struct client;
struct link;

bool write_groups_take(const struct cmd_spec *); /* true if groups may consist of this command */
/* For such a command when it gets the router's token, outside a transaction. */
struct group_member write_groups_classify(const struct cmd *, const struct cmd_spec *);
/* Call before the next request is sent. Decides whether it begins a group, and returns the group's size or 0. */
unsigned write_groups_form(struct client *);
/* Appends the group's commands, but not its EXEC, to the link. Returns their size in the client's input. */
size_t write_groups_put(struct client *, struct link *);
/* Answers each request of the first group, from the reply to its EXEC or from an error. */
void write_groups_finish(struct client *, const uint8_t *reply, size_t n, bool from_node);

#endif
