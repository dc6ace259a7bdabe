/* A queue of transactions in a temporary file, between the thread that reads Redis and the one that writes to the
 * cluster. The first never waits for the second, so Redis need not buffer. The latest committed transactions are kept
 * too, so that they can be sent again after a failover. Errors: DW_IO, DW_NO_SPACE, DW_NO_MEMORY, and
 * DW_UNSUPPORTED without OpenSSL. */
#ifndef DW_CLI_MIGRATE_SPOOL_H
#define DW_CLI_MIGRATE_SPOOL_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/collections/collection.h"
#include "replication/cli/migrate/migration_state.h"
#include "wal/crypto/cipher.h"

#define SPOOL_OWN_COMMANDS 4u

/* It precedes the transaction's commands. */
struct spool_entry {
  struct migration_state state; /* after the transaction */
  uint64_t bytes;
  uint64_t writes; /* the commands that came from Redis; the transaction has SPOOL_OWN_COMMANDS more */
};

struct spool {
  int fd, wake_fd;          /* wake_fd becomes readable with each spool_append or spool_wake */
  atomic_uint_fast64_t end; /* the offset after the last entry */
  uint64_t first;           /* the offset of the first entry that is kept; the reading thread's */
  uint64_t freed;
  struct cipher *encrypts, *decrypts; /* one for each thread */
};

int spool_open(struct spool *); /* call spool_close even after an error */
void spool_close(struct spool *);

/* For the writing thread. */
int spool_append(struct spool *, const struct spool_entry *, uint8_t *commands); /* encrypts them in place */
void spool_wake(struct spool *);

/* For the reading thread. spool_read reads the entry at *at, which must be before `end`, and advances *at. It appends
 * the commands to `commands`, unless that is NULL. */
int spool_read(const struct spool *, uint64_t *at, struct spool_entry *, struct buf *commands);
int spool_find(const struct spool *, uint64_t step, uint64_t *at); /* DW_NOT_FOUND: the entry is no longer kept */
int spool_release(struct spool *, uint64_t committed); /* frees the space of entries well before this offset */
/* Waits until there may be a new entry, until `other_fd` is readable, or for the time. Returns false in the last case.
 */
bool spool_wait(const struct spool *, int other_fd, int timeout_ms);

#endif
