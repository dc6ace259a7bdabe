/* See cipher.h. */
#include "wal/crypto/cipher.h"

#include <assert.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <string.h>
#include <sys/mman.h>

#include "wal/base/process/dynlib.h"
#include "wal/base/page_alloc.h"
#include "wal/base/status.h"

#define CRYPTO_FUNCTIONS(F)                                                                                            \
  F(EVP_CIPHER_CTX_new)                                                                                                \
  F(EVP_CIPHER_CTX_free)                                                                                               \
  F(EVP_CIPHER_CTX_ctrl)                                                                                               \
  F(EVP_CipherInit_ex)                                                                                                 \
  F(EVP_CipherUpdate)                                                                                                  \
  F(EVP_CipherFinal_ex) F(EVP_aes_256_gcm) F(EVP_aes_256_ctr) F(EVP_sha256) F(HMAC) F(OPENSSL_init_crypto)
static struct { CRYPTO_FUNCTIONS(DYNLIB_POINTER) } crypto;
#define ROW(name) DYNLIB_FUNCTION(crypto, name)
static const struct dynlib_function functions[] = {CRYPTO_FUNCTIONS(ROW){0}};

static int failed(const char *what) {
  return dw_fail(DW_NO_MEMORY, "OpenSSL could not %s; check the free memory and OpenSSL's configuration", what);
}

/* Disables OpenSSL's cleanup at exit, because RocksDB's threads and ours may still be encrypting. */
static int begin(void) {
  return crypto.OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL) ? DW_OK : failed("initialize itself");
}

static struct dynlib library = {.file = "libcrypto.so.3",
                                .package = "libssl3",
                                .needed_by = "encryption at rest",
                                .functions = functions,
                                .begin = begin};

int cipher_load(void) {
  return dynlib_load(&library);
}

void *secret_new(size_t n) {
  void *p = pages_new(n);
  if (p) (void)madvise(p, n, MADV_DONTDUMP);
  return p;
}

void secret_free(void *p, size_t n) {
  if (p) explicit_bzero(p, n);
  pages_free(p, n);
}

int cipher_derive(const uint8_t key[CIPHER_KEY_BYTES], const char *purpose, const void *salt, size_t salt_bytes,
                  uint8_t out[CIPHER_KEY_BYTES]) {
  uint8_t input[129];
  const size_t n = strlen(purpose) + 1;
  assert(n + salt_bytes <= sizeof input);
  memcpy(input, purpose, n);
  if (salt_bytes) memcpy(input + n, salt, salt_bytes);
  return crypto.HMAC(crypto.EVP_sha256(), key, CIPHER_KEY_BYTES, input, n + salt_bytes, out, NULL)
             ? DW_OK
             : failed("derive a key");
}

int cipher_new(enum cipher_mode mode, const uint8_t key[CIPHER_KEY_BYTES], struct cipher **out) {
  EVP_CIPHER_CTX *c = crypto.EVP_CIPHER_CTX_new();
  const EVP_CIPHER *type = mode == CIPHER_GCM ? crypto.EVP_aes_256_gcm() : crypto.EVP_aes_256_ctr();
  if (!c || !crypto.EVP_CipherInit_ex(c, type, NULL, key, NULL, 1)) {
    crypto.EVP_CIPHER_CTX_free(c);
    return failed("set up AES-256");
  }
  *out = (struct cipher *)c;
  return DW_OK;
}

void cipher_free(struct cipher *c) {
  if (c) crypto.EVP_CIPHER_CTX_free((EVP_CIPHER_CTX *)c);
}

static bool start(EVP_CIPHER_CTX *c, const uint8_t *iv, int encrypt) {
  return crypto.EVP_CipherInit_ex(c, NULL, NULL, NULL, iv, encrypt);
}

static bool update(EVP_CIPHER_CTX *c, const uint8_t *in, size_t n, uint8_t *out) {
  int written;
  return crypto.EVP_CipherUpdate(c, out, &written, in, (int)n);
}

int cipher_ctr(struct cipher *cipher, uint64_t offset, const uint8_t *in, size_t n, uint8_t *out) {
  enum { BLOCK_BYTES = 16 };
  EVP_CIPHER_CTX *c = (EVP_CIPHER_CTX *)cipher;
  uint8_t counter[BLOCK_BYTES] = {0}, skipped[BLOCK_BYTES] = {0};
  const size_t skip = offset % BLOCK_BYTES;
  for (unsigned i = 0; i < 8; i++) counter[BLOCK_BYTES - 1 - i] = (uint8_t)(offset / BLOCK_BYTES >> 8 * i);
  const bool ok = start(c, counter, 1) && (!skip || update(c, skipped, skip, skipped)) && update(c, in, n, out);
  return ok ? DW_OK : failed("encrypt data");
}

int cipher_encrypt(struct cipher *cipher, const uint8_t *aad, size_t aad_bytes, const uint8_t *plain, size_t n,
                   uint8_t *message) {
  EVP_CIPHER_CTX *c = (EVP_CIPHER_CTX *)cipher;
  uint8_t *tag = message + GCM_NONCE_BYTES + n;
  int written;
  const bool ok = start(c, message, 1) && update(c, aad, aad_bytes, NULL) &&
                  update(c, plain, n, message + GCM_NONCE_BYTES) && crypto.EVP_CipherFinal_ex(c, tag, &written) &&
                  crypto.EVP_CIPHER_CTX_ctrl(c, EVP_CTRL_GCM_GET_TAG, GCM_TAG_BYTES, tag);
  return ok ? DW_OK : failed("encrypt data");
}

bool cipher_decrypt(struct cipher *cipher, const uint8_t *aad, size_t aad_bytes, const uint8_t *message, size_t n,
                    uint8_t *plain) {
  EVP_CIPHER_CTX *c = (EVP_CIPHER_CTX *)cipher;
  uint8_t tag[GCM_TAG_BYTES];
  int written;
  memcpy(tag, message + GCM_NONCE_BYTES + n, sizeof tag);
  return start(c, message, 0) && update(c, aad, aad_bytes, NULL) && update(c, message + GCM_NONCE_BYTES, n, plain) &&
         crypto.EVP_CIPHER_CTX_ctrl(c, EVP_CTRL_GCM_SET_TAG, GCM_TAG_BYTES, tag) &&
         crypto.EVP_CipherFinal_ex(c, tag, &written);
}
