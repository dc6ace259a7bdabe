/* The slots that a command uses, and the commands that a shard refuses whatever it serves. The functions are pure, and
 * require that the command's arity fits. */
#ifndef DW_RESP_SHARDS_COMMAND_SLOTS_H
#define DW_RESP_SHARDS_COMMAND_SLOTS_H

#include "replication/server/resp/command.h"

#define CROSSSLOT "CROSSSLOT Keys in request don't hash to the same slot"

/* All zero means that no slot is used. */
struct used_slots {
  bool any, several;
  uint16_t slot; /* one of them */
};

static inline void used_slots_add(struct used_slots *used, uint16_t slot) {
  used->several |= used->any && used->slot != slot;
  if (!used->any) used->slot = slot;
  used->any = true;
}

/* Returns the arguments that decide which shard runs the command: its keys, or its sharded channels. */
struct key_range command_routing_keys(const struct cmd *, const struct cmd_spec *);
/* Adds the slots of those arguments. A pattern of SORT that can name a key of another slot counts as several slots. */
void command_add_slots(const struct cmd *, const struct cmd_spec *, struct used_slots *);
/* Returns the error for a command that needs a database other than 0, or else NULL. */
const char *command_database_error(const struct cmd *, const struct cmd_spec *);

#endif
