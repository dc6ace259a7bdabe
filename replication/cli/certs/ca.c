/* See ca.h. */
#include "replication/cli/certs/ca.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/cli/certs/ca_files.h"
#include "replication/tls/tls.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

#define KEY_FILE "ca.key"
#define EARLY_S 3600 /* certificates are backdated by this much to tolerate clock skew */

struct authority {
  const char *dir;
  int lock;
  X509 *cert;
  EVP_PKEY *key;
  X509_CRL *revoked; /* NULL if there is no revocation list yet */
  BIO *other_lists;  /* the lists of other CAs in ca.crl, as PEM */
};

X509 *ca_certificate(const struct authority *a) {
  return a->cert;
}

/* ---- certificates --------------------------------------------------------------------------------------- */

/* Returns NULL for key types that have a built-in digest. */
static const EVP_MD *digest_for(const EVP_PKEY *key) {
  return EVP_PKEY_is_a(key, "ED25519") || EVP_PKEY_is_a(key, "ED448") ? NULL : EVP_sha256();
}

static bool add_name(X509 *cert, int nid, const char *text) {
  return X509_NAME_add_entry_by_NID(X509_get_subject_name(cert), nid, MBSTRING_UTF8, (const unsigned char *)text, -1,
                                    -1, 0);
}

/* `value` uses OpenSSL's configuration syntax, so it must never come from user input. */
static bool add_extension(X509 *cert, X509 *issuer, int nid, const char *value) {
  X509V3_CTX context;
  X509V3_set_ctx(&context, issuer, cert, NULL, NULL, 0);
  X509_EXTENSION *e = X509V3_EXT_conf_nid(NULL, &context, nid, value);
  const bool added = e && X509_add_ext(cert, e, -1);
  X509_EXTENSION_free(e);
  return added;
}

/* Creates an unsigned certificate with a random serial number, the validity period, the key and the cluster name.
 * Returns NULL on failure, with the reason in OpenSSL's error queue. */
static X509 *begin_cert(EVP_PKEY *key, const char *cluster, int days) {
  X509 *cert = key ? X509_new() : NULL;
  BIGNUM *serial = BN_new();
  const bool made = cert && serial && X509_set_version(cert, X509_VERSION_3) &&
                    BN_rand(serial, 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
                    BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(cert)) &&
                    X509_time_adj_ex(X509_getm_notBefore(cert), days < 0 ? days : 0, -EARLY_S, NULL) &&
                    X509_time_adj_ex(X509_getm_notAfter(cert), days, 0, NULL) && X509_set_pubkey(cert, key) &&
                    add_name(cert, NID_organizationName, cluster);
  BN_free(serial);
  if (made) return cert;
  X509_free(cert);
  return NULL;
}

static bool sign_cert(X509 *cert, X509 *issuer, EVP_PKEY *key) {
  return X509_set_issuer_name(cert, X509_get_subject_name(issuer)) &&
         add_extension(cert, issuer, NID_subject_key_identifier, "hash") &&
         add_extension(cert, issuer, NID_authority_key_identifier, "keyid,issuer") &&
         X509_sign(cert, key, digest_for(key)) > 0;
}

int ca_serial(X509 *cert, char out[CA_SERIAL_BYTES]) {
  char *serial = NULL;
  BIGNUM *number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(cert), NULL);
  if (number && (serial = BN_bn2hex(number))) snprintf(out, CA_SERIAL_BYTES, "%s", serial);
  BN_free(number);
  OPENSSL_free(serial);
  return serial ? DW_OK : dw_fail_nomem(0);
}

static bool is_host_name(const char *host) {
  static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
  if (strncmp(host, "*.", 2) == 0) host += 2;
  const size_t n = strlen(host);
  return n && n <= 253 && strspn(host, letters) == n && strspn(host, "0123456789.") < n && host[0] != '.' &&
         host[n - 1] != '.' && !strstr(host, "..");
}

static int add_alternative(GENERAL_NAMES *names, int type, const char *text) {
  GENERAL_NAME *name = a2i_GENERAL_NAME(NULL, NULL, NULL, type, text, 0);
  if (name && sk_GENERAL_NAME_push(names, name) > 0) return DW_OK;
  GENERAL_NAME_free(name);
  return pem_fail(DW_INVALID, text);
}

static int add_host(GENERAL_NAMES *names, const char *host) {
  static const uint8_t any[16];
  char bare[INET6_ADDRSTRLEN + 1];
  uint8_t ip[16] = {0};
  const size_t n = strlen(host), bracket = n > 2 && host[0] == '[' && host[n - 1] == ']';
  snprintf(bare, sizeof bare, "%.*s", (int)(n - 2 * bracket), host + bracket);
  if (inet_pton(AF_INET, bare, ip) == 1 || inet_pton(AF_INET6, bare, ip) == 1)
    return memcmp(ip, any, sizeof ip) != 0 ? add_alternative(names, GEN_IPADD, bare)
                                           : dw_fail(DW_INVALID,
                                                     "%s is a wildcard address that clients cannot connect to; give "
                                                     "the host names and addresses by which others reach the node",
                                                     host);
  if (is_host_name(host)) return add_alternative(names, GEN_DNS, host);
  return dw_fail(DW_INVALID, "'%.100s' is not a host name or IP address; give it without a port", host);
}

static int add_alternatives(X509 *cert, const char *mark, const struct holder *h) {
  GENERAL_NAMES *names = GENERAL_NAMES_new();
  int rc = names ? add_alternative(names, GEN_URI, mark) : dw_fail_nomem(0);
  char region[CERT_URI_BYTES];
  if (rc == DW_OK && h->region) rc = cert_region_format(h->region, region);
  if (rc == DW_OK && h->region) rc = add_alternative(names, GEN_URI, region);
  for (size_t i = 0; rc == DW_OK && i < h->host_count; i++) rc = add_host(names, h->hosts[i]);
  if (rc == DW_OK && X509_add1_ext_i2d(cert, NID_subject_alt_name, names, 0, X509V3_ADD_DEFAULT) != 1)
    rc = pem_fail(DW_IO, "cannot add the host names to the certificate");
  GENERAL_NAMES_free(names);
  return rc;
}

static const char *kind_word(enum cert_kind kind) {
  return kind == CERT_NODE ? "node" : "client";
}

static int cluster_of(const struct authority *a, char out[CERT_CLUSTER_BYTES]) {
  const X509_NAME *subject = X509_get_subject_name(a->cert);
  const int at = X509_NAME_get_index_by_NID(subject, NID_organizationName, -1);
  unsigned char *text = NULL;
  const int n = at < 0 ? 0 : ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
  const bool fits = n > 0 && n < CERT_CLUSTER_BYTES;
  if (fits) snprintf(out, CERT_CLUSTER_BYTES, "%.*s", n, text);
  OPENSSL_free(text);
  return fits ? DW_OK
              : dw_fail(DW_INVALID, "the CA certificate in %s has no cluster name; give --cluster-name", a->dir);
}

static int make_holder(const struct authority *a, const struct holder *h, EVP_PKEY *key, X509 **out) {
  char own[CERT_CLUSTER_BYTES], mark[CERT_URI_BYTES];
  const char *cluster = h->cluster ? h->cluster : own;
  int rc = h->cluster ? DW_OK : cluster_of(a, own);
  if (rc == DW_OK) rc = cert_uri_format(cluster, h->kind, h->name, mark);
  if (rc) return rc;
  X509 *cert = *out = begin_cert(key, cluster, h->days);
  const ASN1_TIME *end = X509_get0_notAfter(a->cert);
  if (!cert) return pem_fail(DW_IO, "cannot create the certificate");
  if ((rc = add_alternatives(cert, mark, h))) return rc;
  const bool made =
      (ASN1_TIME_compare(X509_get0_notAfter(cert), end) <= 0 || X509_cmp_current_time(end) < 0 ||
       X509_set1_notAfter(cert, end)) &&
      add_name(cert, NID_organizationalUnitName, kind_word(h->kind)) && add_name(cert, NID_commonName, h->name) &&
      add_extension(cert, a->cert, NID_basic_constraints, "critical,CA:FALSE") &&
      add_extension(cert, a->cert, NID_key_usage, "critical,digitalSignature") &&
      add_extension(cert, a->cert, NID_ext_key_usage, h->kind == CERT_NODE ? "serverAuth,clientAuth" : "clientAuth") &&
      sign_cert(cert, a->cert, a->key);
  return made ? DW_OK : pem_fail(DW_IO, "cannot sign the certificate");
}

static int make_dir(const char *path, bool inherits_owner) {
  if (mkdir(path, 0700) != 0) return errno == EEXIST ? DW_OK : dw_fail_errno(errno, "create directory %s", path);
  const int rc = inherits_owner ? pem_adopt_directory(path) : DW_OK;
  return rc ? rc : env_sync_parent(env_posix(), path);
}

/* Writes the subject's files. The certificate is recorded in issued/ first, so that every certificate in use can be
 * revoked. */
static int write_subject_files(const struct authority *a, X509 *cert, EVP_PKEY *key, const char *path) {
  char issued[PATH_MAX], serial[CA_SERIAL_BYTES], name[80];
  int rc = pem_path(issued, a->dir, CA_ISSUED);
  if (rc == DW_OK) rc = make_dir(issued, true);
  if (rc == DW_OK) rc = ca_serial(cert, serial);
  if (rc) return rc;
  snprintf(name, sizeof name, "%s.crt", serial);
  rc = pem_write_cert(issued, name, cert);
  if (rc == DW_OK) rc = make_dir(path, true);
  if (rc == DW_OK) rc = pem_copy(a->dir, path, TLS_FILE_CA);
  if (rc == DW_OK && pem_exists(a->dir, TLS_FILE_CRL)) rc = pem_copy(a->dir, path, TLS_FILE_CRL);
  if (rc == DW_OK) rc = pem_write_key(path, TLS_FILE_KEY, key);
  return rc ? rc : pem_write_cert(path, TLS_FILE_CERT, cert);
}

int ca_issue(struct authority *a, const struct holder *h, char path[PATH_MAX]) {
  char name[CERT_NAME_BYTES + 8];
  X509 *cert = NULL;
  if (strchr(h->name, '/'))
    return dw_fail(DW_INVALID,
                   "the node or user name must not contain '/', because the certificate's directory is named after it");
  snprintf(name, sizeof name, "%s-%s", kind_word(h->kind), h->name);
  int rc = pem_path(path, a->dir, name);
  if (rc) return rc;
  if (!h->renew && (pem_exists(path, TLS_FILE_KEY) || pem_exists(path, TLS_FILE_CERT)))
    return dw_fail(DW_INVALID, "%s already exists and was not changed; use --renew to replace its key and certificate",
                   path);
  EVP_PKEY *key = EVP_EC_gen("P-256");
  rc = make_holder(a, h, key, &cert);
  if (rc == DW_OK) rc = write_subject_files(a, cert, key, path);
  X509_free(cert);
  EVP_PKEY_free(key);
  return rc;
}

/* ---- the revocation list -------------------------------------------------------------------------------- */

bool ca_has_revoked(const struct authority *a, X509 *cert) {
  X509_REVOKED *entry;
  return a->revoked && X509_CRL_get0_by_cert(a->revoked, &entry, cert) == 1;
}

static bool have_list(struct authority *a) {
  return a->revoked || ((a->revoked = X509_CRL_new()) && X509_CRL_set_version(a->revoked, X509_CRL_VERSION_2) &&
                        X509_CRL_set_issuer_name(a->revoked, X509_get_subject_name(a->cert)));
}

int ca_revoke(struct authority *a, X509 *cert) {
  if (X509_verify(cert, a->key) != 1)
    return dw_fail(DW_INVALID, "the certificate was not signed by the CA in %s", a->dir);
  X509_REVOKED *entry = X509_REVOKED_new();
  ASN1_TIME *now = X509_time_adj_ex(NULL, 0, 0, NULL);
  const bool added = entry && now && have_list(a) &&
                     X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(cert)) &&
                     X509_REVOKED_set_revocationDate(entry, now) && X509_CRL_add0_revoked(a->revoked, entry);
  ASN1_TIME_free(now);
  if (!added) X509_REVOKED_free(entry);
  return added ? DW_OK : pem_fail(DW_IO, "cannot add the certificate to the revocation list");
}

static bool name_signer(X509_CRL *list, X509 *signer) {
  X509V3_CTX context;
  X509V3_set_ctx(&context, signer, NULL, NULL, list, 0);
  X509_EXTENSION *e = X509V3_EXT_conf_nid(NULL, &context, NID_authority_key_identifier, "keyid,issuer");
  const bool added = e && X509_CRL_add_ext(list, e, -1);
  X509_EXTENSION_free(e);
  return added;
}

/* The list is valid as long as the CA, so that a cluster keeps running without periodic re-signing. */
static bool sign_list(struct authority *a) {
  X509_CRL *list = a->revoked;
  ASN1_TIME *from = X509_time_adj_ex(NULL, 0, -EARLY_S, NULL);
  ASN1_INTEGER *number = X509_CRL_get_ext_d2i(list, NID_crl_number, NULL, NULL);
  uint64_t last = 0;
  if (number) (void)ASN1_INTEGER_get_uint64(&last, number);
  if (!number) number = ASN1_INTEGER_new();
  const bool done =
      from && number && ASN1_INTEGER_set_uint64(number, last + 1) &&
      X509_CRL_add1_ext_i2d(list, NID_crl_number, number, 0, X509V3_ADD_REPLACE) == 1 &&
      (X509_CRL_get_ext_by_NID(list, NID_authority_key_identifier, -1) >= 0 || name_signer(list, a->cert)) &&
      X509_CRL_set1_lastUpdate(list, from) && X509_CRL_set1_nextUpdate(list, X509_get0_notAfter(a->cert)) &&
      X509_CRL_sort(list) && X509_CRL_sign(list, a->key, digest_for(a->key)) > 0;
  ASN1_TIME_free(from);
  ASN1_INTEGER_free(number);
  return done;
}

int ca_publish(struct authority *a) {
  char path[PATH_MAX];
  if (!have_list(a) || !sign_list(a) || !PEM_write_bio_X509_CRL(a->other_lists, a->revoked))
    return pem_fail(DW_IO, "cannot sign the revocation list");
  int rc = pem_write(a->dir, TLS_FILE_CRL, a->other_lists, 0644);
  DIR *dir = rc ? NULL : opendir(a->dir);
  if (!dir) return rc ? rc : dw_fail_errno(errno, "list %s", a->dir);
  for (const struct dirent *e; rc == DW_OK && (e = readdir(dir));)
    if ((strncmp(e->d_name, "node-", 5) == 0 || strncmp(e->d_name, "client-", 7) == 0) &&
        pem_path(path, a->dir, e->d_name) == DW_OK && pem_exists(path, TLS_FILE_CA))
      rc = pem_write(path, TLS_FILE_CRL, a->other_lists, 0644);
  closedir(dir);
  return rc;
}

/* ---- the authority -------------------------------------------------------------------------------------- */

void ca_close(struct authority *a) {
  if (!a) return;
  if (a->lock >= 0) close(a->lock);
  X509_free(a->cert);
  EVP_PKEY_free(a->key);
  X509_CRL_free(a->revoked);
  BIO_free(a->other_lists);
  free(a);
}

/* Opens the CA's directory and, if `signs`, locks it. Returns NULL on failure and sets dw_last_error(). */
static struct authority *enter(const char *dir, bool signs) {
  struct authority *a = calloc(1, sizeof *a);
  if (!a) return dw_fail_nomem(sizeof *a), NULL;
  a->dir = dir;
  a->lock = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (a->lock < 0)
    dw_fail_errno(errno, "open %s", dir);
  else if (!(a->other_lists = BIO_new(BIO_s_mem())))
    dw_fail_nomem(0);
  if (!a->other_lists) return ca_close(a), NULL;
  if (signs) (void)flock(a->lock, LOCK_EX);
  return a;
}

static int make_authority(struct authority *a, const char *cluster, int days) {
  char name[64] = "dabbawal ";
  a->key = EVP_EC_gen("P-256");
  X509 *cert = a->cert = begin_cert(a->key, cluster, days);
  const bool made = cert && ca_serial(cert, name + strlen(name)) == DW_OK && add_name(cert, NID_commonName, name) &&
                    add_extension(cert, cert, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") &&
                    add_extension(cert, cert, NID_key_usage, "critical,keyCertSign,cRLSign") &&
                    sign_cert(cert, cert, a->key);
  int rc = made ? pem_write_key(a->dir, KEY_FILE, a->key) : pem_fail(DW_IO, "cannot create the CA certificate");
  if (rc == DW_OK) rc = pem_write_cert(a->dir, TLS_FILE_CA, cert);
  return rc ? rc : ca_publish(a);
}

int ca_create(const char *dir, const char *cluster, int days) {
  char mark[CERT_URI_BYTES];
  int rc = cert_uri_format(cluster, CERT_NODE, "any", mark);
  if (rc == DW_OK) rc = make_dir(dir, false); /* a new CA belongs to the user who creates it */
  if (rc) return rc;
  struct authority *a = enter(dir, true);
  if (!a) return DW_IO;
  if (pem_exists(dir, KEY_FILE) || pem_exists(dir, TLS_FILE_CA) || pem_exists(dir, TLS_FILE_CRL))
    rc = dw_fail(DW_INVALID, "%s already contains a CA and was not changed; use a different --dir to create another CA",
                 dir);
  else
    rc = make_authority(a, cluster, days);
  ca_close(a);
  return rc;
}

/* During CA rotation, ca.crt holds both certificates. Selects the one that matches ca.key. */
static int read_key_and_cert(struct authority *a) {
  BIO *in = NULL;
  int rc = pem_read(a->dir, KEY_FILE, &in);
  if (rc) return rc;
  a->key = PEM_read_bio_PrivateKey(in, NULL, NULL, NULL);
  BIO_free(in);
  if (!a->key) return pem_fail(DW_INVALID, KEY_FILE " cannot be read");
  if ((rc = pem_read(a->dir, TLS_FILE_CA, &in))) return rc;
  while ((a->cert = PEM_read_bio_X509(in, NULL, NULL, NULL)) && X509_check_private_key(a->cert, a->key) != 1)
    X509_free(a->cert);
  BIO_free(in);
  if (a->cert && X509_check_ca(a->cert)) return DW_OK;
  return dw_fail(DW_INVALID, "%s/" TLS_FILE_CA " contains no CA certificate that matches " KEY_FILE, a->dir);
}

/* A damaged revocation list is an error. Starting a new list would make revoked certificates valid again. */
static int read_lists(struct authority *a) {
  BIO *in = NULL;
  int rc = pem_read(a->dir, TLS_FILE_CRL, &in), lists = 0;
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  for (X509_CRL *list; rc == DW_OK && (ERR_clear_error(), list = PEM_read_bio_X509_CRL(in, NULL, NULL, NULL));
       lists++) {
    if (!a->revoked && X509_CRL_verify(list, X509_get0_pubkey(a->cert)) == 1) {
      a->revoked = list;
      continue;
    }
    if (!PEM_write_bio_X509_CRL(a->other_lists, list)) rc = dw_fail_nomem(0);
    X509_CRL_free(list);
  }
  BIO_free(in);
  if (rc || (lists && ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE)) return rc;
  return dw_fail(DW_INVALID, "%s/" TLS_FILE_CRL " is damaged; replace it with the copy from a node's --tls-dir",
                 a->dir);
}

int ca_open(const char *dir, bool signs, struct authority **out) {
  if (!pem_exists(dir, TLS_FILE_CA))
    return dw_fail(DW_NOT_FOUND,
                   "there is no CA in %s; create one with dabbawal certs init, or give its directory with --dir", dir);
  struct authority *a = enter(dir, signs);
  if (!a) return DW_IO;
  int rc = signs ? read_key_and_cert(a) : pem_read_cert(dir, TLS_FILE_CA, &a->cert);
  if (rc == DW_OK) rc = read_lists(a);
  if (rc)
    ca_close(a);
  else
    *out = a;
  return rc;
}
