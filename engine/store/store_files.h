/* The header of an encrypted store file, and the list of which files need which key. See engine/encryption/README.md.
 *
 *   | magic 8 | data key id 8 | random nonce 16 | checksum 8 | the file's contents, encrypted with AES-256-CTR |
 *
 * A file without a valid header is plain. These functions need no key and are thread-safe. */
#ifndef DW_ENGINE_STORE_STORE_FILES_H
#define DW_ENGINE_STORE_STORE_FILES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define STORE_HEADER_BYTES 40u

struct store_file_header {
  uint64_t key_id;
  uint8_t nonce[16];
};
void store_header_encode(const struct store_file_header *, uint8_t out[STORE_HEADER_BYTES]);
/* Decodes the first n bytes of a file. Returns false, and sets key_id to 0, if the file is plain. */
bool store_header_decode(const void *in, size_t n, struct store_file_header *);

/* Returns false for the files that never hold keys or values, and are therefore never encrypted. */
bool store_file_has_user_data(const char *path);

struct store_file_key {
  const char *name; /* valid until the visitor returns */
  uint64_t bytes;   /* including the header; 0 if the file was just created, or has just been removed or renamed */
  uint64_t key_id;  /* 0: the file is plain */
};
/* Sets `bytes` and `key_id`. A missing file is reported as empty. */
int store_file_key_of(const char *path, struct store_file_key *);
/* Visits the files with user data in a store or checkpoint, which may be in use. Reads the header of each. Stops at the
 * first result of `visit` that is not DW_OK, and returns it. */
int store_files_by_key(const char *dir, int (*visit)(void *arg, const struct store_file_key *), void *arg);

#endif
