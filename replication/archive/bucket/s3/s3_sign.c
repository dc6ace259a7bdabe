/* See s3_sign.h. The signing key is derived from the secret, the day and the region. The signature is an HMAC of the
 * time and of a digest of the canonical request, which has one line each for the method, path, query, headers,
 * header names and payload digest. */
#include "replication/archive/bucket/s3/s3_sign.h"

#include <assert.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <stdlib.h>

#include "wal/base/process/dynlib.h"
#include "wal/base/status.h"

#define SHA256_BYTES 32

#define CRYPTO_FUNCTIONS(F) F(OPENSSL_init_crypto) F(HMAC) F(EVP_Digest) F(EVP_sha256) F(EVP_md5) F(EVP_EncodeBlock)
static struct { CRYPTO_FUNCTIONS(DYNLIB_POINTER) } crypto;

static int no_digest(void) {
  return dw_fail(DW_UNSUPPORTED, "s3:// needs SHA-256, but OpenSSL on this system cannot compute it");
}

/* Disables OpenSSL's cleanup at exit, because one of our threads may still be using it. */
static int begin(void) {
  return crypto.OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL) ? DW_OK : no_digest();
}

#define ROW(name) DYNLIB_FUNCTION(crypto, name)
static const struct dynlib_function functions[] = {CRYPTO_FUNCTIONS(ROW){0}};
static struct dynlib library = {
    .file = "libcrypto.so.3", .package = "libssl3", .needed_by = "s3://", .functions = functions, .begin = begin};

static void to_hex(const uint8_t bytes[SHA256_BYTES], char hex[65]) {
  for (size_t i = 0; i < SHA256_BYTES; i++) snprintf(hex + 2 * i, 3, "%02x", bytes[i]);
}

static int sha256_hex(const void *data, size_t n, char hex[65]) {
  uint8_t digest[SHA256_BYTES];
  if (!crypto.EVP_Digest(data, n, digest, NULL, crypto.EVP_sha256(), NULL)) return no_digest();
  to_hex(digest, hex);
  return DW_OK;
}

int s3_digests(const void *payload, size_t n, struct s3_digests *out) {
  uint8_t md5[16];
  int rc = dynlib_load(&library);
  if (rc) return rc;
  out->md5[0] = 0;
  if (crypto.EVP_Digest(payload, n, md5, NULL, crypto.EVP_md5(), NULL))
    crypto.EVP_EncodeBlock((uint8_t *)out->md5, md5, sizeof md5);
  return sha256_hex(payload, n, out->sha256);
}

/* A buffer that remembers its first failure, so that a text is put together without a check after each piece. */
struct writer {
  struct buf *to;
  int rc;
};

static void add_bytes(struct writer *w, const void *bytes, size_t n) {
  if (w->rc == DW_OK) w->rc = buf_append(w->to, bytes, n);
}

static void add_all(struct writer *w, const char *const *pieces) {
  for (; *pieces; pieces++) add_bytes(w, *pieces, strlen(*pieces));
}
#define ADD(w, ...) add_all(w, (const char *const[]){__VA_ARGS__, NULL})

static void add_encoded(struct writer *w, const char *text, bool keep_slashes) {
  for (; *text; text++) {
    char escape[4];
    if (strchr("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.~", *text) ||
        (keep_slashes && *text == '/'))
      add_bytes(w, text, 1);
    else
      add_bytes(w, escape, (size_t)snprintf(escape, sizeof escape, "%%%02X", (uint8_t)*text));
  }
}

struct pairs {
  struct s3_pair at[S3_PAIRS_MAX];
  size_t count;
};

static int by_name(const void *a, const void *b) {
  return strcmp(((const struct s3_pair *)a)->name, ((const struct s3_pair *)b)->name);
}

static void sort_in(struct pairs *all, const struct s3_pair *more) {
  for (; more && more->name; more++) {
    assert(all->count < S3_PAIRS_MAX);
    if (more->value) all->at[all->count++] = *more;
  }
  qsort(all->at, all->count, sizeof *all->at, by_name);
}

static void add_query(struct writer *w, const struct pairs *query) {
  for (size_t i = 0; i < query->count; i++) {
    ADD(w, i ? "&" : "", query->at[i].name, "=");
    add_encoded(w, query->at[i].value, false);
  }
}

static void add_names(struct writer *w, const struct pairs *headers) {
  for (size_t i = 0; i < headers->count; i++) ADD(w, i ? ";" : "", headers->at[i].name);
}

static int digest_request(const struct s3_unsigned *r, const struct pairs *query, const struct pairs *headers,
                          char hex[65]) {
  struct buf text = {0};
  struct writer w = {&text, DW_OK};
  ADD(&w, r->method, "\n");
  add_encoded(&w, r->path, true);
  ADD(&w, "\n");
  add_query(&w, query);
  ADD(&w, "\n");
  for (size_t i = 0; i < headers->count; i++) ADD(&w, headers->at[i].name, ":", headers->at[i].value, "\n");
  ADD(&w, "\n");
  add_names(&w, headers);
  ADD(&w, "\n", r->payload_sha256);
  int rc = w.rc ? w.rc : sha256_hex(text.data, text.len, hex);
  buf_free(&text);
  return rc;
}

static int signature(const struct s3_unsigned *r, const char *day, const char *to_sign, char hex[65]) {
  const char *const steps[] = {day, r->region, "s3", "aws4_request", to_sign};
  uint8_t key[sizeof r->keys->secret + 4], next[SHA256_BYTES];
  int key_bytes = snprintf((char *)key, sizeof key, "AWS4%s", r->keys->secret);
  bool done = true;
  for (size_t i = 0; done && i < sizeof steps / sizeof *steps; i++, key_bytes = SHA256_BYTES) {
    done = crypto.HMAC(crypto.EVP_sha256(), key, key_bytes, (const uint8_t *)steps[i], strlen(steps[i]), next, NULL);
    if (done) memcpy(key, next, sizeof next);
  }
  if (done) to_hex(next, hex);
  explicit_bzero(key, sizeof key);
  return done ? DW_OK : no_digest();
}

int s3_sign(const struct s3_unsigned *r, struct buf *target, struct buf *headers_out) {
  char day[16], moment[32], scope[128], digest[65], to_sign[320], signed_hex[65];
  struct tm tm;
  int rc = dynlib_load(&library);
  if (rc) return rc;
  gmtime_r(&(time_t){r->unix_s}, &tm);
  strftime(day, sizeof day, "%Y%m%d", &tm);
  strftime(moment, sizeof moment, "%Y%m%dT%H%M%SZ", &tm);
  snprintf(scope, sizeof scope, "%s/%s/s3/aws4_request", day, r->region);

  struct pairs query = {0}, headers = {0};
  sort_in(&query, r->query);
  sort_in(&headers, r->headers);
  sort_in(&headers, (const struct s3_pair[]){{"host", r->host},
                                             {"x-amz-content-sha256", r->payload_sha256},
                                             {"x-amz-date", moment},
                                             {"x-amz-security-token", r->keys->token[0] ? r->keys->token : NULL},
                                             {0}});
  if ((rc = digest_request(r, &query, &headers, digest))) return rc;
  snprintf(to_sign, sizeof to_sign, "AWS4-HMAC-SHA256\n%s\n%s\n%s", moment, scope, digest);
  if ((rc = signature(r, day, to_sign, signed_hex))) return rc;

  struct writer w = {target, DW_OK};
  add_encoded(&w, r->path, true);
  ADD(&w, query.count ? "?" : "");
  add_query(&w, &query);
  add_bytes(&w, "", 1);
  w.to = headers_out;
  for (size_t i = 0; i < headers.count; i++) {
    ADD(&w, headers.at[i].name, ": ", headers.at[i].value);
    add_bytes(&w, "", 1);
  }
  ADD(&w, "authorization: AWS4-HMAC-SHA256 Credential=", r->keys->id, "/", scope, ", SignedHeaders=");
  add_names(&w, &headers);
  ADD(&w, ", Signature=", signed_hex);
  add_bytes(&w, "", 1);
  return w.rc;
}
