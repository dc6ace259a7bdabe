/* Has the I/O threads load a command's cold keys, which are the keys that are not in memory. Call these functions on
 * the connection's loop.
 *
 * The first four functions return true if the connection now waits for the I/O threads. The handler must then return
 * HANDLE_LATER. A command waits only once, so it must be able to continue even if a key is still cold. */
#ifndef DW_RESP_IO_COLD_KEYS_H
#define DW_RESP_IO_COLD_KEYS_H

#include "engine/store/prefetch_set.h"
#include "replication/server/resp/command.h"

struct job;
struct resp_loop;

/* The keys that were loaded for a connection. Reference counted, because writes in flight use them too. */
struct loaded_keys;

struct conn_prefetch {
  struct loaded_keys *keys;       /* NULL: none */
  const struct prefetch_set *set; /* the content of `keys`, for memory_reads_begin; may be NULL */
  unsigned commands;              /* the number of commands, from the current one on, that `keys` is for */
  unsigned looked_ahead;          /* this many following commands have their keys in the CPU's cache */
  uint64_t begun_ns;              /* when the current command began, if it has waited; otherwise 0 */
  size_t bytes;                   /* the memory of all loaded_keys of the connection */
};

/* Call before a command goes to the log leader, or does something that it must not repeat. */
bool cold_keys_before(struct conn *, const struct cmd *);
bool cold_keys_before_job(struct conn *, const struct job *);
/* Call after a read has returned DW_WOULD_BLOCK. The keys of the first are the arguments 1 to `count`. */
bool cold_keys_missed(struct conn *, const struct cmd *, size_t count);
bool cold_keys_missed_job(struct conn *, const struct job *);

void cold_keys_command_ended(struct conn *); /* needed only if the connection has loaded keys */
void cold_keys_discard(struct conn *);
void cold_keys_submit(struct resp_loop *); /* hands the requests of this loop iteration to the I/O threads */

/* Returns a new reference to the connection's loaded keys, or NULL. */
struct loaded_keys *loaded_keys_ref(struct conn *);
void loaded_keys_unref(struct loaded_keys *); /* accepts NULL */
/* Returns their content. Any thread may call this while the reference is held. */
const struct prefetch_set *loaded_keys_set(const struct loaded_keys *);

#endif
