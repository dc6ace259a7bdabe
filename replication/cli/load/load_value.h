/* Turns a value of any size into commands that recreate it on a node.
 *
 * A collection becomes DEL, commands that each add a piece, and PEXPIREAT. A hash field with a TTL ends its piece, and
 * HPEXPIREAT follows. Sending these again gives the same result. They are separate commits, so other clients can see
 * the collection while it is incomplete. */
#ifndef DW_CLI_LOAD_LOAD_VALUE_H
#define DW_CLI_LOAD_LOAD_VALUE_H

#include "replication/cli/load/load_command.h"
#include "replication/server/rdb/value_reader.h"

/* Zero-initialize the struct and set `command`. It can handle one value after another. */
struct load_value {
  struct load_command *command;
  bool begun, has_entries;
  uint64_t seen_ms; /* of the current consumer */
};

/* Handles the next item of the key's value. A deadline_ms of 0 means no expiry. If a collection is refused after some
 * of its items, the key is deleted. An RDB_FUNCTION item has no key, and becomes FUNCTION LOAD REPLACE. */
int load_value_item(struct load_value *, struct slice key, uint64_t deadline_ms, const struct rdb_item *);

/* Sends the commands for an open collection, including its expiry time. May return the errors of reading it. */
int load_collection(struct collection *, struct slice key, load_send_fn, void *arg);

#endif
