/* The key ring: all data keys that a node has ever seen. See engine/encryption/README.md.
 *
 * A ring only grows, so a file stays readable even if the commit that announced its key was lost in a failover. Key
 * ids are random. All functions are thread-safe, and lookups never wait for the disk or for the master key's source.
 * Problems with keys or with the ring's file are DW_BAD_KEY, never DW_CORRUPT. */
#ifndef DW_WAL_CRYPTO_KEY_RING_H
#define DW_WAL_CRYPTO_KEY_RING_H

#include "wal/base/bytes.h"
#include "wal/base/env.h"
#include "wal/crypto/master_key.h"

#define KEY_RING_FILE "KEYS"
#define KEY_RING_MAX_KEYS 1024u

struct key_ring;

/* Reads the master key, and DIR/KEYS if it exists. Writes nothing. `source` is copied, and may be NULL if there is no
 * such file. `dir` may be NULL. Changes are saved to DIR/KEYS only if `writable`. */
int key_ring_open(struct env *, const char *dir, bool writable, const struct key_source *, struct key_ring **);
void key_ring_close(struct key_ring *); /* accepts NULL */

/* Returns the id of the key for new files, or 0 if files are not encrypted. Accepts NULL; takes no lock. */
uint64_t key_ring_current(const struct key_ring *);
/* Returns the fingerprint of the master key that wraps the ring, or 0 if there is none. Accepts NULL. */
uint64_t key_ring_master_id(const struct key_ring *);
/* Returns when that master key first wrapped the data keys, in ns since 1970, or 0 if there are none. Accepts NULL. */
uint64_t key_ring_master_since_ns(const struct key_ring *);
/* Returns DW_OK if the ring has the key. Accepts NULL. */
int key_ring_check(const struct key_ring *, uint64_t id);
/* Gets the key at `index`, from 0. Returns false after the last one. Accepts NULL. */
bool key_ring_at(const struct key_ring *, size_t index, uint64_t *id, uint64_t *created_ns);

/* Derives a sub-key from data key `id`, as cipher_derive does. A NULL ring means any ring that is open in this process.
 * Erase `out` with explicit_bzero after use. */
int key_ring_derive(const struct key_ring *, uint64_t id, const char *purpose, const void *salt, size_t salt_bytes,
                    uint8_t out[CIPHER_KEY_BYTES]);
/* Likewise, but returns a cipher with that sub-key. */
int key_ring_cipher(const struct key_ring *, uint64_t id, const char *purpose, const void *salt, size_t salt_bytes,
                    enum cipher_mode, struct cipher **);

const struct key_source *key_ring_source(const struct key_ring *); /* valid until the ring is closed */
/* Reads the source again. Returns true if it now gives other master keys than it last did. */
bool key_ring_source_changed(struct key_ring *);

/* These three save the ring before a new key becomes visible. After an error, the ring has the same data keys. */

/* Creates a data key and makes it current. The master key stays the same, whatever the source would give now. The
 * first data key is refused if the source no longer gives that master key. */
int key_ring_generate(struct key_ring *);
/* Adds the keys of a serialized ring, and takes over its current key if that was unknown. Needs the master key that
 * wrapped them only if one is unknown, and reads the source again if it lacks that master key. */
int key_ring_merge(struct key_ring *, const void *wrapped, size_t n);
/* Reads the source again, and wraps the ring with its first master key. */
int key_ring_rewrap(struct key_ring *);

/* Appends the serialized ring, which has the format of the file and holds no plain key. */
int key_ring_export(struct key_ring *, struct buf *out);
/* Writes the serialized ring to DIR/KEYS, durably. */
int key_ring_write_file(struct key_ring *, const char *dir);
/* If DIR/KEYS exists, passes its contents to `take`, and deletes the file if that returns DW_OK. */
int key_ring_take_file(struct env *, const char *dir, int (*take)(void *arg, const void *wrapped, size_t n), void *arg);
/* Checks a serialized ring without a key, and gets the ids of its master key and its current data key. */
int key_ring_peek(const void *wrapped, size_t n, uint64_t *master_id, uint64_t *current);
/* Whether a serialized ring names this data key. Needs no key. */
bool key_ring_lists(const void *wrapped, size_t n, uint64_t id);

#endif
