/* The key stream of one store file. Each file has its own AES-256-CTR key, derived from a data key and the file's
 * random nonce, so the counter is simply the offset. A byte must therefore never be overwritten in place. */
#ifndef DW_ENGINE_STORE_ROCKSDB_FILE_CIPHER_H
#define DW_ENGINE_STORE_ROCKSDB_FILE_CIPHER_H

#ifdef __cplusplus
extern "C" {
#endif

#include "engine/store/store_files.h"

struct file_cipher;
struct key_ring;

/* These two set *out to NULL for a plain file. The ring must outlive the result. */

/* Starts a new file with the ring's current key, if it has one, and fills `header`. */
int file_cipher_create(const struct key_ring *, uint8_t header[STORE_HEADER_BYTES], struct file_cipher **out);
/* Opens a file, given its first n bytes. A NULL ring means any ring that is open in this process. */
int file_cipher_open(const struct key_ring *, const void *header, size_t n, struct file_cipher **out);
void file_cipher_free(struct file_cipher *); /* accepts NULL */

/* Encrypts or decrypts n bytes at `offset`, which does not count the header. `out` may equal `in`. Thread-safe. */
int file_cipher_apply(struct file_cipher *, uint64_t offset, const char *in, size_t n, char *out);

#ifdef __cplusplus
}
#endif

#endif
