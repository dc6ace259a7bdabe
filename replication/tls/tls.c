/* One TLS connection: see tls.h.
 *
 * OpenSSL reads and writes through a custom BIO. During a call the BIO points directly at the caller's input and
 * output buffers, so nothing is buffered in between. An accepted connection gets its SSL object only once its first
 * record is complete, so a silent or slow client uses no more memory than it has sent.
 */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/tls/tls_internal.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define HEAD_BYTES 5u              /* record header: type, version, length */
#define HELLO_HEAD_BYTES 4u        /* handshake message header: type, length */
#define RECORDS_PER_KEY (1u << 23) /* RFC 8446, 5.5 allows AES-GCM 2^24.5, and OpenSSL does not count */

struct tls {
  struct tls_context *context;
  SSL *ssl;
  enum tls_role role;
  enum tls_failure failure;
  bool ready, no_memory;
  uint8_t first[TLS_NOT_HERE_BYTES]; /* the peer's first bytes */
  size_t heard;                      /* bytes received before `ready` */
  uint32_t records;                  /* encrypted with the current key */
  uint64_t trust;                    /* tls_context_trust when the peer was verified */
  struct buf hello;                  /* buffered input until `ssl` exists */
  struct tls_peer peer;
  char cluster[CERT_CLUSTER_BYTES]; /* ours */
  const char *nodes;
  char name[80];
  const uint8_t *in; /* these three are valid only during a call */
  size_t in_left;
  struct buf *wire;
  char host[];
};

static bool dials(const struct tls *t) {
  return t->role == TLS_TO_NODE || t->role == TLS_TO_SERVER;
}

enum tls_sniffed tls_sniff(const void *bytes, size_t n) {
  const uint8_t *p = bytes;
  if (n > 0 && p[0] != SSL3_RT_HANDSHAKE && p[0] != SSL3_RT_ALERT) return TLS_IS_PLAIN;
  if (n > 1 && p[1] != SSL3_VERSION_MAJOR) return TLS_IS_PLAIN;
  return n < 3 ? TLS_UNDECIDED : p[2] <= 4 ? TLS_IS_TLS : TLS_IS_PLAIN;
}

/* ---- what OpenSSL calls --------------------------------------------------------------------- */

static BIO_METHOD *bio_method;

static int bio_read(BIO *bio, char *to, size_t cap, size_t *got) {
  struct tls *t = openssl.BIO_get_data(bio);
  *got = t->in_left < cap ? t->in_left : cap;
  if (!*got) {
    openssl.BIO_set_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY);
    return 0;
  }
  openssl.BIO_clear_flags(bio, BIO_FLAGS_RWS | BIO_FLAGS_SHOULD_RETRY);
  memcpy(to, t->in, *got);
  t->in += *got, t->in_left -= *got;
  return 1;
}

static int bio_write(BIO *bio, const char *from, size_t n, size_t *put) {
  struct tls *t = openssl.BIO_get_data(bio);
  openssl.BIO_clear_flags(bio, BIO_FLAGS_RWS | BIO_FLAGS_SHOULD_RETRY);
  t->no_memory |= buf_append(t->wire, from, n) != DW_OK;
  *put = t->no_memory ? 0 : n;
  return !t->no_memory;
}

static long bio_ctrl(BIO *bio, int what, long number, void *pointer) {
  (void)bio, (void)number, (void)pointer;
  return what == BIO_CTRL_FLUSH;
}

int tls_begin(void) {
  bio_method = openssl.BIO_meth_new(openssl.BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "dabbawal");
  if (!bio_method) return dw_fail(DW_NO_MEMORY, "cannot initialize OpenSSL: %s", openssl_reason());
  openssl.BIO_meth_set_read_ex(bio_method, bio_read);
  openssl.BIO_meth_set_write_ex(bio_method, bio_write);
  openssl.BIO_meth_set_ctrl(bio_method, bio_ctrl);
  return DW_OK;
}

int tls_on_certificate(X509_STORE_CTX *chain, void *none) {
  const SSL *ssl = openssl.X509_STORE_CTX_get_ex_data(chain, openssl.SSL_get_ex_data_X509_STORE_CTX_idx());
  struct tls *t = openssl.SSL_get_ex_data(ssl, 0);
  const struct tls_verify_params question = {
      .role = t->role, .cluster = t->cluster, .nodes = t->nodes, .peer = t->name, .host = dials(t) ? t->host : NULL};
  (void)none;
  if (tls_verify(chain, &question, &t->peer) != DW_OK) t->failure = TLS_WE_REFUSE;
  openssl.ERR_clear_error(); /* a tolerated error must not become the result of the current call */
  return t->failure == TLS_NO_FAILURE;
}

/* ---- error messages ------------------------------------------------------------------------- */

static int fail(struct tls *t, enum tls_failure how, const char *before, const char *after) {
  t->failure = how;
  return dw_fail(how == TLS_PEER_CLOSED ? DW_CLOSED : DW_INVALID, "%s%s%s", before, t->name, after);
}

static int fail_plain(struct tls *t) {
  return fail(t, TLS_PEER_IS_PLAIN, "",
              dials(t) ? " does not use TLS on this port" : " sent unencrypted data to a port that requires TLS");
}

static int fail_memory(struct tls *t) {
  t->failure = TLS_BROKEN;
  openssl.ERR_clear_error();
  return dw_fail(DW_NO_MEMORY, "out of memory for the TLS connection with %s", t->name);
}

static const char *alert_means(int alert) {
  switch (alert) {
  case SSL_AD_UNKNOWN_CA: return " refuses our certificate: it does not trust the CA that signed it";
  case SSL_AD_CERTIFICATE_EXPIRED: return " refuses our certificate: it has expired";
  case SSL_AD_CERTIFICATE_REVOKED: return " refuses our certificate: it is revoked";
  case SSL_AD_UNSUPPORTED_CERTIFICATE:
    return " refuses our certificate: its key usage does not allow this TLS role (client or server)";
  case SSL_AD_CERTIFICATE_UNKNOWN:
  case SSL_AD_BAD_CERTIFICATE:
    return " refuses our certificate, which may be for another cluster, host or role (node or client). The peer's log "
           "has the reason";
  case SSL_AD_CERTIFICATE_REQUIRED: return " requires a TLS certificate, but none is configured here";
  case SSL_AD_PROTOCOL_VERSION: return " supports none of our TLS versions";
  default: return NULL;
  }
}

/* Turns a failed OpenSSL call into an error. Returns DW_OK if OpenSSL only needs more input. */
static int explain(struct tls *t, int result) {
  const int kind = openssl.SSL_get_error(t->ssl, result);
  if (kind == SSL_ERROR_WANT_READ && t->failure == TLS_NO_FAILURE) return DW_OK;
  const unsigned long error = openssl.ERR_peek_error();
  const int reason = ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) : 0;
  const bool alert = reason >= SSL_AD_REASON_OFFSET && reason < SSL_AD_REASON_OFFSET + 256;
  char text[200];
  snprintf(text, sizeof text, " %s: %s", alert ? "aborted the TLS connection" : "violated the TLS protocol",
           openssl_reason());
  if (t->failure == TLS_WE_REFUSE) return DW_INVALID; /* tls_verify has set the message */
  if (t->no_memory) return fail_memory(t);
  if (kind == SSL_ERROR_ZERO_RETURN) return fail(t, TLS_PEER_CLOSED, "", " closed the connection");
  if (reason == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE)
    return fail(t, TLS_WE_REFUSE, "", " presented no TLS certificate");
  if (reason == SSL_R_UNSUPPORTED_PROTOCOL) return fail(t, TLS_BROKEN, "", " uses a TLS version that is too old");
  if (!alert) return fail(t, TLS_BROKEN, "", text);
  if (dials(t) && memcmp(t->first, TLS_NOT_HERE, TLS_NOT_HERE_BYTES) == 0)
    return fail(t, TLS_PEER_IS_PLAIN, "", " does not use TLS on this port, or supports none of our ciphers");
  const char *meaning = alert_means(reason - SSL_AD_REASON_OFFSET);
  return fail(t, TLS_PEER_REFUSES, "", meaning ? meaning : text);
}

/* ---- the handshake -------------------------------------------------------------------------- */

int tls_new(struct tls_context *context, enum tls_role role, const char *peer, const char *host, struct tls **out) {
  const size_t host_bytes = host ? strlen(host) + 1 : 1;
  struct tls *t = calloc(1, sizeof *t + host_bytes);
  if (!t) return dw_fail_nomem(sizeof *t);
  t->context = context, t->role = role;
  text_clean(t->name, sizeof t->name, peer);
  if (host) text_clean(t->host, host_bytes, host);
  *out = t;
  return DW_OK;
}

void tls_free(struct tls *t) {
  if (!t) return;
  openssl.SSL_free(t->ssl);
  buf_free(&t->hello);
  free(t);
}

static bool is_address(const char *host) {
  struct in_addr v4;
  return strchr(host, ':') || inet_pton(AF_INET, host, &v4) == 1;
}

static int make_ssl(struct tls *t) {
  struct tls_loaded now;
  tls_context_now(t->context, &now);
  t->ssl = openssl.SSL_new(now.ssl);
  openssl.SSL_CTX_free(now.ssl);
  t->trust = now.trust, t->nodes = now.nodes;
  memcpy(t->cluster, now.own.cluster, sizeof t->cluster);
  BIO *bio = t->ssl && openssl.SSL_set_ex_data(t->ssl, 0, t) ? openssl.BIO_new(bio_method) : NULL;
  if (!bio) return fail_memory(t);
  openssl.BIO_set_data(bio, t);
  openssl.BIO_set_init(bio, 1);
  openssl.SSL_set_bio(t->ssl, bio, bio);
  const bool node_port = t->role != TLS_FROM_CLIENT && t->role != TLS_TO_SERVER;
  openssl.SSL_set_verify(t->ssl, SSL_VERIFY_PEER | (node_port ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0), NULL);
  if (node_port) openssl.SSL_ctrl(t->ssl, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_3_VERSION, NULL);
  if (dials(t) && t->host[0] && !is_address(t->host))
    openssl.SSL_ctrl(t->ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, t->host);
  (dials(t) ? openssl.SSL_set_connect_state : openssl.SSL_set_accept_state)(t->ssl);
  return DW_OK;
}

/* Buffers an accepted peer's input until its first record is complete, then creates the SSL object with that input.
 * OpenSSL itself would allocate whatever length the first message claims, up to 128 KiB. */
static int await_hello(struct tls *t) {
  if (t->in_left && buf_append(&t->hello, t->in, t->in_left)) return fail_memory(t);
  const uint8_t *p = t->hello.data;
  if (t->hello.len < HEAD_BYTES) return DW_OK;
  const size_t record = (size_t)p[3] << 8 | p[4];
  if (p[0] != SSL3_RT_HANDSHAKE || record < HELLO_HEAD_BYTES)
    return fail(t, TLS_BROKEN, "", " violated the TLS protocol: its first message is not a ClientHello");
  if (t->hello.len < HEAD_BYTES + HELLO_HEAD_BYTES) return DW_OK;
  if (record > TLS_RECORD_BYTES || ((size_t)p[6] << 16 | (size_t)p[7] << 8 | p[8]) > TLS_RECORD_BYTES)
    return fail(t, TLS_BROKEN, "the first TLS message from ", " is longer than 16 KiB");
  if (t->hello.len < HEAD_BYTES + record) return DW_OK;
  t->in = p, t->in_left = t->hello.len;
  return make_ssl(t);
}

static int shake_hands(struct tls *t) {
  for (size_t i = 0; i < t->in_left && t->heard + i < sizeof t->first; i++) t->first[t->heard + i] = t->in[i];
  t->heard += t->in_left;
  if (tls_sniff(t->first, t->heard) == TLS_IS_PLAIN) return fail_plain(t);
  int rc = t->ssl ? DW_OK : dials(t) ? make_ssl(t) : await_hello(t);
  if (rc || !t->ssl) return rc;
  /* Input beyond the limit may be application data. OpenSSL gets it only after the handshake has finished. */
  const size_t over = t->heard > TLS_HANDSHAKE_BYTES ? t->heard - TLS_HANDSHAKE_BYTES : 0;
  t->in_left -= over;
  const int result = openssl.SSL_do_handshake(t->ssl);
  t->in_left += over;
  t->ready = result == 1;
  rc = t->ready ? DW_OK : explain(t, result);
  return !rc && !t->ready && over ? fail(t, TLS_BROKEN, "the TLS handshake of ", " is longer than 64 KiB") : rc;
}

/* ---- bytes ---------------------------------------------------------------------------------- */

/* Clears this thread's error queue, because OpenSSL would report a leftover error as the result of this call. */
static int begin_call(struct tls *t, const void *in, size_t n, struct buf *wire) {
  if (t->failure != TLS_NO_FAILURE && (t->failure != TLS_PEER_CLOSED || n))
    return dw_fail(DW_INVALID, "the TLS connection with %s has already ended", t->name);
  if (openssl.ERR_peek_error()) openssl.ERR_clear_error();
  t->in = in, t->in_left = n, t->wire = wire;
  return DW_OK;
}

/* OpenSSL does not read beyond the current record, so it holds no complete record once the input is consumed. It
 * decrypts into its own buffer. `plain` grows only when the size is known, so an idle connection's buffer stays
 * small. */
static int decrypt_records(struct tls *t, struct buf *plain) {
  while (t->in_left) {
    size_t got;
    uint8_t first;
    if (!openssl.SSL_peek_ex(t->ssl, &first, 1, &got)) return explain(t, 0);
    const size_t n = (size_t)openssl.SSL_pending(t->ssl);
    if (buf_reserve(plain, n)) return fail_memory(t);
    if (!openssl.SSL_read_ex(t->ssl, plain->data + plain->len, n, &got)) return explain(t, 0);
    plain->len += got;
  }
  return DW_OK;
}

int tls_input(struct tls *t, const void *in, size_t n, struct buf *plain, struct buf *wire) {
  int rc = begin_call(t, in, n, wire);
  if (!rc && !t->ready) rc = shake_hands(t);
  if (!rc && t->ready) rc = decrypt_records(t, plain);
  if (t->ssl && t->hello.data) buf_free(&t->hello);
  t->in_left = 0;
  return rc;
}

static int encrypt_record(struct tls *t, const void *bytes, size_t n) {
  size_t put;
  if (++t->records == RECORDS_PER_KEY && openssl.SSL_version(t->ssl) >= TLS1_3_VERSION) {
    openssl.SSL_key_update(t->ssl, SSL_KEY_UPDATE_NOT_REQUESTED);
    t->records = 0;
  }
  if (openssl.SSL_write_ex(t->ssl, bytes, n, &put)) return DW_OK;
  const int rc = explain(t, 0);
  return rc ? rc : fail(t, TLS_BROKEN, "", " violated the TLS protocol: it started a second handshake");
}

int tls_encrypt(struct tls *t, const struct iovec *iov, int n, size_t most, struct buf *wire, size_t *taken) {
  uint8_t gathered[TLS_RECORD_BYTES];
  size_t held = 0, left = most;
  int rc = t->ready ? begin_call(t, NULL, 0, wire)
                    : dw_fail(DW_INVALID, "the TLS handshake with %s has not finished", t->name);
  for (int i = 0; !rc && i < n && left; i++)
    for (size_t at = 0; !rc && at < iov[i].iov_len && left;) {
      const uint8_t *from = (const uint8_t *)iov[i].iov_base + at;
      size_t len = iov[i].iov_len - at < left ? iov[i].iov_len - at : left;
      if (len > sizeof gathered - held) len = sizeof gathered - held;
      at += len, left -= len;
      if (!held && (len == sizeof gathered || i == n - 1 || !left)) { /* a record by itself */
        rc = encrypt_record(t, from, len);
        continue;
      }
      memcpy(gathered + held, from, len);
      if ((held += len) == sizeof gathered) rc = encrypt_record(t, gathered, held), held = 0;
    }
  if (!rc && held) rc = encrypt_record(t, gathered, held);
  if (!rc) *taken = most - left;
  return rc;
}

void tls_shutdown(struct tls *t, struct buf *wire) {
  if (!t->ready || (t->failure != TLS_NO_FAILURE && t->failure != TLS_PEER_CLOSED)) return;
  t->wire = wire;
  openssl.SSL_shutdown(t->ssl);
  openssl.ERR_clear_error();
}

int tls_recheck(struct tls *t) {
  if (!t->ready || t->trust == tls_context_trust(t->context)) return DW_OK;
  struct tls_loaded now;
  tls_context_now(t->context, &now);
  const int rc = tls_verify_again(now.ssl, t->ssl, t->name);
  openssl.SSL_CTX_free(now.ssl);
  if (rc)
    t->failure = TLS_WE_REFUSE;
  else
    t->trust = now.trust;
  return rc;
}

bool tls_ready(const struct tls *t) {
  return t->ready;
}

const struct tls_peer *tls_peer(const struct tls *t) {
  return &t->peer;
}

enum tls_failure tls_failure(const struct tls *t) {
  return t->failure;
}
