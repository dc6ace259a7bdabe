/* Password hashing and digests, using OpenSSL. */
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "replication/server/users/internal.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

#define SCRYPT_R 8u
#define SCRYPT_P 1u

/* Clears the error queue, or this thread's next TLS call would report the error as its own. */
static int failed(size_t bytes) {
  ERR_clear_error();
  return dw_fail_nomem(bytes);
}

int secret_random(void *out, size_t n) {
  return env_posix()->ops->random(env_posix(), out, n);
}

static int salt(uint8_t out[SALT_BYTES]) {
  return secret_random(out, SALT_BYTES);
}

static int hash(const struct user_record *u, const void *password, size_t n, uint8_t out[PASSWORD_HASH_BYTES]) {
  const uint64_t rounds = 1ull << u->cost, memory = 128 * rounds * SCRYPT_R;
  if (EVP_PBE_scrypt(password, n, u->salt, SALT_BYTES, rounds, SCRYPT_R, SCRYPT_P, 2 * memory, out,
                     PASSWORD_HASH_BYTES) == 1)
    return DW_OK;
  return failed(memory);
}

const struct password_tools scrypt_tools = {salt, hash};

int keyed_digest(const uint8_t key[DIGEST_KEY_BYTES], const void *data, size_t n, uint8_t out[SECRET_DIGEST_BYTES]) {
  return HMAC(EVP_sha256(), key, DIGEST_KEY_BYTES, data, n, out, NULL) ? DW_OK : failed(n);
}

bool secrets_equal(const void *a, const void *b, size_t n) {
  return CRYPTO_memcmp(a, b, n) == 0;
}
