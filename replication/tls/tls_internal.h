/* Internal declarations of the TLS layer. tls_openssl.c loads OpenSSL, tls_context.c reads the files, tls_chain.c
 * verifies chains, tls_verify.c checks peers, tls_self_check.c checks this node's certificate, and tls.c runs
 * connections. */
#ifndef DW_TLS_TLS_INTERNAL_H
#define DW_TLS_TLS_INTERNAL_H

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "replication/tls/tls.h"
#include "replication/util/address.h"
#include "wal/base/process/dynlib.h"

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
  F(SSL_ctrl) F(SSL_do_handshake) F(SSL_free) F(SSL_get0_peer_certificate) F(SSL_get_peer_cert_chain) F(SSL_get_error) \
  F(SSL_get_ex_data) F(SSL_get_ex_data_X509_STORE_CTX_idx) F(SSL_key_update) F(SSL_new) F(SSL_peek_ex) F(SSL_pending) \
  F(SSL_read_ex) F(SSL_set_accept_state) \
  F(SSL_set_bio) F(SSL_set_connect_state) F(SSL_set_ex_data) F(SSL_set_verify) F(SSL_shutdown) F(SSL_version) F(SSL_write_ex) \
  F(TLS_method) F(X509_CRL_free) F(X509_NAME_ENTRY_get_data) F(X509_NAME_get_entry) F(X509_NAME_get_index_by_NID) \
  F(X509_STORE_CTX_free) F(X509_STORE_CTX_get0_cert) F(X509_STORE_CTX_get0_chain) F(X509_STORE_CTX_get_current_cert) \
  F(X509_STORE_CTX_get_error) F(X509_STORE_CTX_get_error_depth) F(X509_STORE_CTX_get_ex_data) F(X509_STORE_CTX_init) \
  F(X509_STORE_CTX_new) F(X509_STORE_CTX_set_error) F(X509_STORE_CTX_set_flags) F(X509_STORE_CTX_set_verify_cb) \
  F(X509_STORE_add_cert) F(X509_STORE_add_crl) F(X509_check_host) F(X509_check_ip_asc) F(X509_check_purpose) F(X509_free) \
  F(X509_get0_notAfter) F(X509_get0_notBefore) F(X509_get0_serialNumber) F(X509_get_ext_d2i) F(X509_get_issuer_name) \
  F(X509_get_subject_name) F(X509_verify_cert) F(X509_verify_cert_error_string) \
  F(OPENSSL_sk_free) F(OPENSSL_sk_pop) F(SSL_CTX_get0_privatekey) F(SSL_CTX_set1_cert_store) F(SSL_CTX_use_cert_and_key) \
  F(X509_CRL_verify) F(X509_get0_pubkey) \
  F(X509_CRL_get0_by_cert) F(X509_STORE_CTX_get0_param) F(X509_STORE_CTX_get1_certs) F(X509_STORE_CTX_get1_crls) \
  F(X509_STORE_CTX_set_error_depth) F(X509_STORE_CTX_set_purpose) F(X509_STORE_CTX_set_time) F(X509_VERIFY_PARAM_set_auth_level) \
  F(X509_cmp) F(X509_self_signed)
/* clang-format on */

extern struct openssl { OPENSSL_FUNCTIONS(DYNLIB_POINTER) } openssl;

int openssl_load(void);
const char *openssl_reason(void); /* static text of this thread's first error; clears the error queue */

/* ---- tls.c ---------------------------------------------------------------------------------- */

int tls_begin(void);                                  /* called once, after OpenSSL is loaded */
int tls_on_certificate(X509_STORE_CTX *, void *none); /* OpenSSL's certificate verification callback */

/* ---- tls_context.c -------------------------------------------------------------------------- */

/* A snapshot of the loaded files. */
struct tls_loaded {
  SSL_CTX *ssl;
  struct cert_name own;
  const char *nodes; /* owned by the context */
  uint64_t trust;
};
void tls_context_now(struct tls_context *, struct tls_loaded *); /* the caller frees `ssl` */

/* ---- tls_chain.c ---------------------------------------------------------------------------- */

#define TLS_SECURITY_LEVEL 2 /* OpenSSL's: RSA keys of at least 2048 bits, no SHA-1 */
#define TLS_DATE_BYTES 32

/* For a handshake. DW_INVALID with a message that names `peer`; the error in `chain` chooses the alert. */
int tls_chain_verify(X509_STORE_CTX *chain, const char *peer);

/* Everything is borrowed. Times are seconds since the Unix epoch. */
struct tls_chain_query {
  SSL_CTX *trust; /* holds the CAs and CRLs */
  X509 *cert;
  STACK_OF(X509) * others; /* untrusted intermediates; may be NULL */
  const char *holder;      /* for messages */
  int purpose;             /* X509_PURPOSE_*; 0: any */
  int64_t at_s;            /* CAs and CRLs that are valid at this time are preferred; 0: now */
};
struct tls_chain_result {
  int64_t starts_s, ends_s; /* when the whole chain is valid; after an error, when `cert` is */
  bool revoked;
};
/* Verifies as a handshake does, but reports the validity period instead of enforcing it. DW_INVALID, DW_NO_MEMORY. */
int tls_chain_check(const struct tls_chain_query *, struct tls_chain_result *);
const char *tls_date_text(int64_t seconds, char text[TLS_DATE_BYTES]);

/* ---- tls_verify.c --------------------------------------------------------------------------- */

struct tls_verify_params {
  enum tls_role role;
  const char *cluster, *nodes; /* this side's settings */
  const char *peer, *host;
};

/* Verifies the certificate in `chain`. On failure returns DW_INVALID and sets the error in `chain`, which selects
 * the alert. Fills *who in either case. */
int tls_verify(X509_STORE_CTX *chain, const struct tls_verify_params *, struct tls_peer *who);
/* Verifies an accepted peer again, against new CAs and CRLs. */
int tls_verify_again(SSL_CTX *, SSL *, const char *peer);
/* Sets `name` to the CN, or to "" unless there is exactly one CN and it is valid text that fits. */
void tls_common_name(const X509_NAME *, char name[CERT_NAME_BYTES]);
bool tls_read_holder(X509 *, const char *nodes, struct tls_peer *); /* false if the identity URI is not valid */
int tls_check_node(const struct tls_verify_params *,
                   const struct cert_name *); /* DW_INVALID: the holder is not a node */
bool tls_names_host(X509 *, const char *host);

/* ---- tls_self_check.c ------------------------------------------------------------------------------ */

/* What this node's certificate is used for. */
struct tls_cert_usage {
  char *nodes;                   /* as in tls_settings */
  bool listens, dials;           /* for other nodes; to other nodes */
  bool has_peers;                /* as in tls_settings */
  char host[ADDRESS_HOST_BYTES]; /* the host in --listen; "" for any */
};

/* Times are seconds since the Unix epoch; INT64_MAX means never. */
struct tls_own {
  struct cert_name who;
  int64_t ends_s;    /* the last second in which the certificate has a valid chain */
  int64_t changes_s; /* from then on the same files may give another result */
  bool revoked;
  char problem[256]; /* why peers will refuse it, other than that it has expired; "": they will accept it */
};

void tls_own_check(SSL_CTX *, const struct tls_cert_usage *, int64_t now_s, struct tls_own *);
/* DW_INVALID with the reason if peers would refuse the certificate of `renewed`, and that of `in_use` has to stay. */
int tls_own_check_renewal(SSL_CTX *in_use, const struct tls_own *before, SSL_CTX *renewed, const struct tls_own *after,
                          const struct tls_cert_usage *, int64_t now_s);
bool tls_own_copy(SSL_CTX *to,
                  SSL_CTX *from); /* the certificate, its intermediates and its key. False: see openssl_reason */

#endif
