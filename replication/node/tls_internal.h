/* What the files of the TLS layer share: tls_openssl.c loads OpenSSL, tls_context.c reads the files, tls_verify.c judges
 * certificates, tls.c moves bytes. */
#ifndef DW_REPLICATION_NODE_TLS_INTERNAL_H
#define DW_REPLICATION_NODE_TLS_INTERNAL_H

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "replication/node/tls.h"
#include "wal/base/late_library.h"

/* clang-format off */
#define OPENSSL_FUNCTIONS(F) \
  F(ASN1_STRING_get0_data) F(ASN1_STRING_length) F(ASN1_STRING_to_UTF8) F(ASN1_TIME_to_tm) \
  F(BIO_clear_flags) F(BIO_free) F(BIO_get_data) F(BIO_get_new_index) F(BIO_meth_new) F(BIO_meth_set_ctrl) \
  F(BIO_meth_set_read_ex) F(BIO_meth_set_write_ex) F(BIO_new) F(BIO_new_mem_buf) F(BIO_set_data) F(BIO_set_flags) F(BIO_set_init) \
  F(CRYPTO_free) F(ERR_clear_error) F(ERR_peek_error) F(ERR_peek_last_error) F(ERR_reason_error_string) F(EVP_PKEY_free) \
  F(GENERAL_NAMES_free) F(OPENSSL_cleanse) F(OPENSSL_init_ssl) F(OPENSSL_sk_num) F(OPENSSL_sk_value) \
  F(PEM_read_bio_PrivateKey) F(PEM_read_bio_X509) F(PEM_read_bio_X509_CRL) \
  F(SSL_CTX_check_private_key) F(SSL_CTX_ctrl) F(SSL_CTX_free) F(SSL_CTX_get0_certificate) F(SSL_CTX_get_cert_store) F(SSL_CTX_new) \
  F(SSL_CTX_set_cert_verify_callback) F(SSL_CTX_set_cipher_list) F(SSL_CTX_set_ciphersuites) F(SSL_CTX_set_num_tickets) \
  F(SSL_CTX_set_options) F(SSL_CTX_set_security_level) F(SSL_CTX_up_ref) F(SSL_CTX_use_PrivateKey) F(SSL_CTX_use_certificate) \
  F(SSL_ctrl) F(SSL_do_handshake) F(SSL_free) F(SSL_get0_peer_certificate) F(SSL_get0_verified_chain) F(SSL_get_error) \
  F(SSL_get_ex_data) F(SSL_get_ex_data_X509_STORE_CTX_idx) F(SSL_key_update) F(SSL_new) F(SSL_peek_ex) F(SSL_pending) \
  F(SSL_read_ex) F(SSL_set_accept_state) \
  F(SSL_set_bio) F(SSL_set_connect_state) F(SSL_set_ex_data) F(SSL_set_verify) F(SSL_shutdown) F(SSL_version) F(SSL_write_ex) \
  F(TLS_method) F(X509_CRL_free) F(X509_NAME_ENTRY_get_data) F(X509_NAME_get_entry) F(X509_NAME_get_index_by_NID) \
  F(X509_STORE_CTX_free) F(X509_STORE_CTX_get0_cert) F(X509_STORE_CTX_get0_chain) F(X509_STORE_CTX_get_current_cert) \
  F(X509_STORE_CTX_get_error) F(X509_STORE_CTX_get_error_depth) F(X509_STORE_CTX_get_ex_data) F(X509_STORE_CTX_init) \
  F(X509_STORE_CTX_new) F(X509_STORE_CTX_set_error) F(X509_STORE_CTX_set_flags) F(X509_STORE_CTX_set_verify_cb) \
  F(X509_STORE_add_cert) F(X509_STORE_add_crl) F(X509_check_host) F(X509_check_ip_asc) F(X509_check_purpose) F(X509_free) \
  F(X509_get0_notAfter) F(X509_get0_notBefore) F(X509_get0_serialNumber) F(X509_get_ext_d2i) F(X509_get_issuer_name) \
  F(X509_get_subject_name) F(X509_verify_cert) F(X509_verify_cert_error_string)
/* clang-format on */

extern struct openssl {
  OPENSSL_FUNCTIONS(LATE_POINTER)
} openssl;

int openssl_load(void);
const char *openssl_reason(void); /* of this thread's first error, which it forgets with all others. Static */

/* ---- tls.c ---------------------------------------------------------------------------------- */

int tls_begin(void);                                  /* once, when OpenSSL is loaded */
int tls_on_certificate(X509_STORE_CTX *, void *none); /* OpenSSL asks whether a peer's will do */

/* ---- tls_context.c -------------------------------------------------------------------------- */

/* What the files held at one time. */
struct tls_loaded {
  SSL_CTX *ssl;
  struct cert_name own;
  const char *nodes; /* the context's */
  uint64_t trust;
};
void tls_context_now(struct tls_context *, struct tls_loaded *); /* the caller frees `ssl` */

/* ---- tls_verify.c --------------------------------------------------------------------------- */

struct tls_question {
  enum tls_role role;
  const char *cluster, *nodes; /* ours */
  const char *peer, *host;
};

/* Judges the certificate that `chain` was set up with. DW_INVALID with the sentence, and the error in `chain` that chooses the alert.
 * *who is filled in either case. */
int tls_verify(X509_STORE_CTX *chain, const struct tls_question *, struct tls_peer *who);
/* A peer that was accepted, by other authorities and revocation lists. */
int tls_verify_again(SSL_CTX *, SSL *, const char *peer);
/* Our own: who, and when the first of its chain ends (seconds since the Unix epoch). An error says why others will refuse it, dates
 * aside. */
int tls_verify_own(SSL_CTX *, const char *nodes, struct cert_name *who, int64_t *ends_s);

#endif
