/* Thin wrappers around OpenSSL's libcrypto, which is loaded at first use. Call cipher_load before the other functions.
 */
#ifndef DW_WAL_CRYPTO_CIPHER_H
#define DW_WAL_CRYPTO_CIPHER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CIPHER_KEY_BYTES 32u
#define GCM_NONCE_BYTES 12u
#define GCM_TAG_BYTES 16u

/* Returns DW_UNSUPPORTED if OpenSSL is not installed. Thread-safe. */
int cipher_load(void);

/* Returns zeroed memory that core dumps leave out, or NULL. secret_free erases it, and accepts NULL. */
void *secret_new(size_t n);
void secret_free(void *, size_t n);

/* Derives a key with HMAC-SHA256 over `purpose` and `salt` (each at most 64 bytes). Thread-safe. */
int cipher_derive(const uint8_t key[CIPHER_KEY_BYTES], const char *purpose, const void *salt, size_t salt_bytes,
                  uint8_t out[CIPHER_KEY_BYTES]);

/* AES-256 with its key schedule. One thread at a time may use it. Lengths must be below 2 GiB. */
struct cipher;
enum cipher_mode { CIPHER_GCM, CIPHER_CTR };
int cipher_new(enum cipher_mode, const uint8_t key[CIPHER_KEY_BYTES], struct cipher **);
void cipher_free(struct cipher *); /* accepts NULL */

/* Encrypts or decrypts n bytes, starting at byte `offset` of the key stream. `out` may equal `in`. */
int cipher_ctr(struct cipher *, uint64_t offset, const uint8_t *in, size_t n, uint8_t *out);
/* An encrypted message is a nonce, n bytes of ciphertext and a tag. The caller puts the nonce into `message` first. */
int cipher_encrypt(struct cipher *, const uint8_t *aad, size_t aad_bytes, const uint8_t *plain, size_t n,
                   uint8_t *message);
/* Returns false if the key is wrong or the message was changed. */
bool cipher_decrypt(struct cipher *, const uint8_t *aad, size_t aad_bytes, const uint8_t *message, size_t n,
                    uint8_t *plain);

#endif
