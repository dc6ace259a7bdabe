/* Encryption at rest. docs/operations/security/encryption.md says what is encrypted and how to manage keys. */
#ifndef DABBAWAL_ENCRYPTION_H
#define DABBAWAL_ENCRYPTION_H

#include "dabbawal.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Writes the master key to `text` as 64 hexadecimal digits, optionally followed by earlier master keys, one per line.
 * Sets *length, which must be less than `capacity`, and returns 0. The library erases the text. Any thread may call it,
 * at open and when keys change. It must not call the engine. */
typedef int (*dw_key_fn)(void *arg, char *text, size_t capacity, size_t *length);

/* Where the master key comes from. Set exactly one of file, command and fn. The strings are copied. `arg` must stay
 * valid until dw_close. */
typedef struct {
  const char *file;
  const char *command; /* runs with /bin/sh for at most 30 s, and prints what the file would hold */
  dw_key_fn fn;
  void *arg;
} dw_master_key;

/* As dw_open_sized, with a master key; pass sizeof(dw_options) as `size`. A primary with an empty log starts to encrypt
 * at once. Other clusters start with dw_keys_change. Additional error: DW_BAD_KEY. */
DW_API int dw_open_encrypted(const char *dir, const dw_options *, size_t size, const dw_master_key *, dw_engine **);
/* As dw_open_read_only, with a master key. Additional error: DW_BAD_KEY. */
DW_API int dw_open_read_only_encrypted(const char *dir, const dw_options *, const dw_master_key *, dw_engine **);

typedef enum {
  DW_KEYS_ENABLE,       /* starts to encrypt if necessary, and waits up to 30 s until all nodes confirm that */
  DW_KEYS_ROTATE_DATA,  /* encrypts new data with a new data key */
  DW_KEYS_ROTATE_MASTER /* reads the master key again and wraps the data keys; on a follower, only its own copy */
} dw_key_change;

/* Changes the keys on the primary, and blocks until the change has committed. Any thread. It is safe to repeat after an
 * error or a crash. Errors: DW_BAD_KEY, DW_INVALID (also for a rotation before encryption is enabled), DW_UNSUPPORTED
 * (a node runs an older release), DW_NOT_ENOUGH_FOLLOWERS (a follower is disconnected), DW_TIMEOUT (a node has not
 * confirmed), and dw_write's. */
DW_API int dw_keys_change(dw_engine *, dw_key_change);

typedef struct {
  uint64_t id;
  uint64_t created_ns; /* since 1970 */
  int current;         /* new log blocks are encrypted with this key */
} dw_data_key;

/* Copies up to `capacity` of this node's data keys to `keys`, and sets *count to the number that it has. *master_id
 * gets the fingerprint of the master key that wraps them, or 0 if none was given. Any thread. Error: DW_INVALID. */
DW_API int dw_keys_list(dw_engine *, uint64_t *master_id, dw_data_key *keys, size_t capacity, size_t *count);

#ifdef __cplusplus
}
#endif

#endif
