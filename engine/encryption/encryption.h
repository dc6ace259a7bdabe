/* The engine's side of encryption at rest. See engine/encryption/README.md.
 *
 * A key record is a commit that holds the wrapped key ring. The newest record in a node's history names the key for new
 * log blocks, so every block follows a record that has its key. */
#ifndef DW_ENGINE_ENCRYPTION_ENCRYPTION_H
#define DW_ENGINE_ENCRYPTION_ENCRYPTION_H

#include "dabbawal_encryption.h"
#include "engine/encryption/plain_log.h"
#include "engine/modules/modules.h"
#include "wal/base/status.h"
#include "wal/crypto/block_cipher.h"
#include "wal/wal.h"

struct encryption {
  struct key_ring *ring;            /* constant after open; NULL if this node has no master key */
  atomic_uint_fast64_t log_key;     /* the data key of the newest key record; 0: the log is not encrypted */
  atomic_bool locked_out;           /* this follower could not unwrap the last key record that it received */
  struct dw_message bad_checkpoint; /* the follower's: why it lacked the key for the last checkpoint, or empty */
  uint64_t received_master_id;      /* the follower's: of the last key record, until it has switched to that key */
  struct plain_log plain_log;
  struct block_encryptor encryptor; /* the log leader's */
  pthread_mutex_t change_mu;        /* allows one dw_keys_change at a time; taken without other locks */
};

static inline struct encryption *encryption_of(const dw_engine *e) {
  return MODULE_STATE(e, encryption);
}

/* Converts the public struct. Error: DW_INVALID. */
int key_source_of(const dw_master_key *, struct key_source *out);

/* Returns the id of the data key for new log blocks, or 0 if the log is not encrypted. Any thread. */
static inline uint64_t encryption_log_key(const dw_engine *e) {
  return atomic_load(&encryption_of(e)->log_key);
}

static inline bool encryption_locked_out(const dw_engine *e) {
  return atomic_load(&encryption_of(e)->locked_out);
}
/* Returns DW_BAD_KEY if this node must not become primary, because it lacks the master key. Any thread. */
int encryption_check_promotion(const dw_engine *);

/* Returns NODE_HAS_MASTER_KEY and NODE_LOG_ENCRYPTED, as far as they apply to this node. Any thread. */
uint32_t encryption_node_flags(const dw_engine *);

/* Opens the key ring, and writes nothing. The source may be NULL. */
int encryption_open_ring(dw_engine *, const struct key_source *, bool writable);
/* Returns DW_BAD_KEY if the ring lacks a key of the store. Call it before the open changes any file. */
int encryption_check_store(dw_engine *);

/* Returns the node's key ring, which is valid until the engine closes, or NULL if the node has no master key. */
static inline struct key_ring *encryption_ring(const dw_engine *e) {
  return encryption_of(e)->ring;
}

/* A checkpoint carries the wrapped key ring as a file, because its own key record is encrypted. The first function adds
 * that file if there are data keys. The second moves its keys into the node's ring, and may return DW_BAD_KEY. */
int encryption_add_to_checkpoint(dw_engine *, const char *dir);
int encryption_take_from_checkpoint(dw_engine *, const char *dir);

/* These two keep a follower from downloading checkpoints that it cannot read, and return DW_BAD_KEY then. Call the
 * first before each download. Call the second before each connection: after a checkpoint has failed, it reads the
 * master key again, and refuses until that has changed. Neither may run during an engine_replica_* call or
 * engine_install. */
int encryption_check_download(dw_engine *, uint32_t features);
int encryption_check_reconnect(dw_engine *);

/* For a reader of a log that has no engine: adds the keys of a key record to the ring, or checks that the ring has the
 * key of an encrypted block. Error: DW_BAD_KEY. */
int encryption_collect_keys(struct key_ring *, const struct wal_block *);

/* For the log leader of a node that has a ring: replaces the blocks with encrypted ones as needed. */
int encryption_encrypt_blocks(dw_engine *, struct wal_block **, size_t n);
/* Tells the log that it is encrypted, if the appended blocks show that. The first time, this deletes spare files, so
 * the appender calls it before it takes the commit mutex to install the key record. */
void encryption_appended(struct wal *, struct wal_block *const *, size_t n);
/* For a follower, after it has searched received blocks: switches to the master key of the last key record in them. */
void encryption_follow_master_key(dw_engine *);

/* ---- within this folder ---- */

#define KEY_RECORD_NAME "ring" /* in NS_KEYS */
/* Returns the data key that the block's key record names, or 0 if it has no such record. */
uint64_t encryption_record_key(const struct wal_block *);
/* Returns DW_BAD_KEY, with a message for a node that has no master key. */
int encryption_lacks_master_key(void);
/* Logs a warning if all users can read the key file. The node must have a ring. */
void encryption_check_key_file(dw_engine *);
/* At the end of open: encrypts a new cluster, or warns that the key is not used. */
int encryption_start(dw_engine *);

#endif
