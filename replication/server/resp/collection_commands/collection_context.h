/* What a data command (command_context.h) needs in order to work on collections (engine/collections/collection.h). */
#ifndef DW_RESP_COLLECTION_COMMANDS_COLLECTION_CONTEXT_H
#define DW_RESP_COLLECTION_COMMANDS_COLLECTION_CONTEXT_H

#include "engine/collections/collection.h"
#include "replication/server/resp/exec/command_context.h"

/* The flags of a command that may change a collection. */
#define CMD_CHANGES (CMD_WRITES | CMD_FORMAT_2)

static inline struct slice cmd_arg(const struct cmd *cmd, size_t i) {
  return (struct slice){cmd->argv[i], cmd->argl[i]};
}

/* Like collection_open, in the current database and including the job's own writes. */
int key_open(struct key_command *, struct slice key, uint8_t type, struct collection *);
/* Starts an empty collection without a TTL that replaces the key's value, whatever its type, when it is saved. Close it
 * whatever the result. */
int key_replace(struct key_command *, struct slice key, uint8_t type, struct collection *);
/* Like collection_save and collection_rename. The key to write must be in the current database. */
int key_save(struct key_command *, struct collection *, enum collection_operation);
int key_rename_collection(struct key_command *, struct collection *, struct slice key, enum collection_operation);
/* For the collection or split string that was read last. */
int key_set_collection_expiry(struct key_command *, struct slice key, uint64_t deadline_ms);

/* Opens argument 1 as a collection of the type, calls `run` unless that fails, and closes it. */
typedef int (*collection_command_fn)(struct key_command *, const struct cmd *, struct collection *);
int key_with_collection(struct key_command *, const struct cmd *, uint8_t type, collection_command_fn run);

/* The same for a command that only adds elements, and that run_mergeable_write may merge with the commands after it.
 * Merged commands share the open collection, and their calls of key_save take effect together. */
int key_add_elements(struct key_command *, const struct cmd *, uint8_t type, collection_command_fn run);
/* The same for a pop. It first checks the optional count in argument 2. */
int key_pop_elements(struct key_command *, const struct cmd *, uint8_t type, collection_command_fn run);
/* For the executor: closes that shared collection, and saves it first if `save` is true. */
int key_close_shared(struct key_command *, bool save);

/* These define the key_command_fn `name`, whose body follows and sees `e`, `cmd` and the open collection `c`. Call the
 * functions above directly if Redis checks the arguments before the type. */
#define COLLECTION_COMMAND(name, type) COMMAND_WITH(key_with_collection, name, type)
#define ADDING_COMMAND(name, type) COMMAND_WITH(key_add_elements, name, type)
#define COMMAND_WITH(opener, name, type)                                                                               \
  static int name##_body(struct key_command *, const struct cmd *, struct collection *);                               \
  static int name(struct key_command *e, const struct cmd *cmd) {                                                      \
    return opener(e, cmd, type, name##_body);                                                                          \
  }                                                                                                                    \
  static int name##_body(struct key_command *e, const struct cmd *cmd __attribute__((unused)), struct collection *c)

/* Appends an element to the reply as a bulk string, within the limits on memory and reply size. */
int key_reply_element(struct key_command *, struct slice);
/* For a read-only command that knows a lower bound of its reply's size. Fails at once if the reply would be too large.
 * If *fits is false, return DW_OK without replying: the command will run again with more memory. */
int key_reply_expect(struct key_command *, uint64_t elements, uint64_t bytes, bool *fits);
/* Call in each round of a long loop that may read nothing from the store, and pass an error on. This moves the command
 * from the event loop to a worker, and checks a script's time limit. */
int key_count_work(struct key_command *);
/* Inserts an array header at offset `at` of the reply, for elements whose number was not known in advance. */
int key_reply_array_at(struct key_command *, size_t at, size_t count);
/* Returns a random number below `limit`, which must not be 0. */
uint64_t random_below(uint64_t limit);

#endif
