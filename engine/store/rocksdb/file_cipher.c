/* See file_cipher.h. */
#include "engine/store/rocksdb/file_cipher.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "wal/base/status.h"
#include "wal/crypto/key_ring.h"

#define STEP_BYTES (1u << 30) /* OpenSSL counts in int */
#define IDLE_CIPHERS 8        /* more concurrent readers of one file set up a cipher for each read */

struct file_cipher {
  const struct key_ring *ring;
  struct store_file_header header;
  struct cipher *_Atomic idle[IDLE_CIPHERS];
};

static int take_cipher(struct file_cipher *f, struct cipher **out) {
  for (int i = 0; i < IDLE_CIPHERS; i++)
    if (atomic_load(&f->idle[i]) && (*out = atomic_exchange(&f->idle[i], NULL))) return DW_OK;
  return key_ring_cipher(f->ring, f->header.key_id, "store file", f->header.nonce, sizeof f->header.nonce, CIPHER_CTR,
                         out);
}

static void return_cipher(struct file_cipher *f, struct cipher *c) {
  for (int i = 0; c && i < IDLE_CIPHERS; i++) c = atomic_exchange(&f->idle[i], c);
  cipher_free(c);
}

static int make(const struct key_ring *ring, const struct store_file_header *header, struct file_cipher **out) {
  struct cipher *c;
  struct file_cipher *f = calloc(1, sizeof *f);
  if (!f) return dw_fail_nomem(sizeof *f);
  f->ring = ring;
  f->header = *header;
  const int rc = take_cipher(f, &c);
  if (rc) {
    free(f);
    return rc;
  }
  return_cipher(f, c);
  *out = f;
  return DW_OK;
}

int file_cipher_create(const struct key_ring *ring, uint8_t bytes[STORE_HEADER_BYTES], struct file_cipher **out) {
  struct store_file_header header = {.key_id = key_ring_current(ring)};
  *out = NULL;
  if (!header.key_id) return DW_OK;
  const int rc = env_posix()->ops->random(env_posix(), header.nonce, sizeof header.nonce);
  if (rc) return rc;
  store_header_encode(&header, bytes);
  return make(ring, &header, out);
}

int file_cipher_open(const struct key_ring *ring, const void *bytes, size_t n, struct file_cipher **out) {
  struct store_file_header header;
  *out = NULL;
  return store_header_decode(bytes, n, &header) ? make(ring, &header, out) : DW_OK;
}

void file_cipher_free(struct file_cipher *f) {
  for (int i = 0; f && i < IDLE_CIPHERS; i++) cipher_free(f->idle[i]);
  free(f);
}

int file_cipher_apply(struct file_cipher *f, uint64_t offset, const char *in, size_t n, char *out) {
  struct cipher *c = NULL;
  int rc = take_cipher(f, &c);
  for (size_t done = 0; rc == DW_OK && done < n; done += STEP_BYTES)
    rc = cipher_ctr(c, offset + done, (const uint8_t *)in + done, n - done < STEP_BYTES ? n - done : STEP_BYTES,
                    (uint8_t *)out + done);
  return_cipher(f, c);
  return rc;
}
