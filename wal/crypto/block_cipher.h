/* Encrypts the payloads of log blocks with AES-256-GCM.
 *
 * A nonce is an 8-byte salt and a 4-byte counter, and both start at random values. The salt also selects a sub-key of
 * the data key. Each writer draws its own nonce and never stores it for reuse, so copied and restored directories do
 * not repeat one. engine/encryption/README.md has the bound on collisions. */
#ifndef DW_WAL_CRYPTO_BLOCK_CIPHER_H
#define DW_WAL_CRYPTO_BLOCK_CIPHER_H

#include "wal/crypto/key_ring.h"
#include "wal/format.h"

/* Zero-initialize it, and free `cipher` with cipher_free. One thread at a time may use it. */
struct block_encryptor {
  struct cipher *cipher;
  uint64_t key_id;
  uint8_t salt[8];
  uint32_t counter, blocks_left; /* until the writer draws a new nonce */
};

/* Prepares the encryptor for one block under `key_id`. It derives a sub-key only if it needs a new one. */
int block_encryptor_prepare(struct block_encryptor *, struct env *, const struct key_ring *, uint64_t key_id);
/* Writes h->stored_bytes to `out`. `h` describes the encrypted block, so `plain` is WAL_SEAL_BYTES shorter. */
int block_encrypt(struct block_encryptor *, const struct block_header *h, const uint8_t *plain, uint8_t *out);
/* The reverse, with a key from any open ring. Errors: DW_BAD_KEY, DW_CORRUPT, DW_NO_MEMORY. Thread-safe. */
int block_decrypt(const struct block_header *h, const uint8_t *stored, uint8_t *plain);

#endif
