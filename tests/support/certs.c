/* See certs.h. */
#include "tests/support/certs.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#define DAY_S 86400L

struct test_authority {
  struct test_authority *parent;
  char cluster[CERT_CLUSTER_BYTES];
  EVP_PKEY *key;
  X509 *cert;
};

static long serials;

static void must(bool ok) {
  if (ok) return;
  perror("making certificates");
  ERR_print_errors_fp(stderr);
  exit(2);
}

static void extend(X509 *cert, X509 *issuer, int nid, const char *value) {
  X509V3_CTX ctx;
  X509V3_set_ctx(&ctx, issuer, cert, NULL, NULL, 0);
  X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &ctx, nid, value);
  must(extension && X509_add_ext(cert, extension, -1));
  X509_EXTENSION_free(extension);
}

static X509 *begin_cert(const char *name, EVP_PKEY *key, X509 *issuer, int days) {
  X509 *cert = X509_new();
  must(cert && key && X509_set_version(cert, X509_VERSION_3) && X509_set_pubkey(cert, key));
  ASN1_INTEGER_set(X509_get_serialNumber(cert), ++serials);
  X509_gmtime_adj(X509_getm_notBefore(cert), -400 * DAY_S);
  X509_gmtime_adj(X509_getm_notAfter(cert), days * DAY_S + DAY_S / 2);
  must(X509_NAME_add_entry_by_txt(X509_get_subject_name(cert), "CN", MBSTRING_UTF8, (const unsigned char *)name, -1, -1,
                                  0));
  must(X509_set_issuer_name(cert, X509_get_subject_name(issuer ? issuer : cert)));
  return cert;
}

struct test_authority *certs_authority(const char *cluster, struct test_authority *parent) {
  struct test_authority *a = malloc(sizeof *a);
  char name[40];
  if (!a) exit(2);
  *a = (struct test_authority){.parent = parent, .key = EVP_EC_gen("P-256")};
  snprintf(a->cluster, sizeof a->cluster, "%s", cluster);
  snprintf(name, sizeof name, "authority %ld", serials);
  a->cert = begin_cert(name, a->key, parent ? parent->cert : NULL, 3650);
  extend(a->cert, a->cert, NID_basic_constraints, "critical,CA:TRUE");
  extend(a->cert, a->cert, NID_key_usage, "critical,keyCertSign,cRLSign");
  must(X509_sign(a->cert, parent ? parent->key : a->key, EVP_sha256()));
  return a;
}

void certs_free(struct test_authority *a) {
  if (!a) return;
  EVP_PKEY_free(a->key);
  X509_free(a->cert);
  free(a);
}

static FILE *open_in(const char *dir, const char *name, const char *mode) {
  char path[600];
  (void)mkdir(dir, 0700);
  snprintf(path, sizeof path, "%s/%s", dir, name);
  FILE *f = fopen(path, mode);
  must(f);
  return f;
}

static void write_root(struct test_authority *a, const char *dir, const char *mode) {
  while (a->parent) a = a->parent;
  FILE *f = open_in(dir, "ca.crt", mode);
  must(PEM_write_X509(f, a->cert) && fclose(f) == 0);
}

void certs_trust_too(struct test_authority *a, const char *dir) {
  write_root(a, dir, "a");
}

long certs_issue(struct test_authority *a, const struct test_cert *c, const char *dir) {
  static const char *const usages[] = {[CERT_CLIENT] = "clientAuth", [CERT_NODE] = "serverAuth,clientAuth"};
  const char *hosts = c->names ? c->names : c->kind == CERT_CLIENT ? "" : "DNS:localhost,IP:127.0.0.1";
  const char *usage = c->usage ? c->usage : usages[c->kind];
  char names[1000];
  if (c->kind == CERT_NONE)
    snprintf(names, sizeof names, "%s", hosts);
  else
    snprintf(names, sizeof names, "URI:dabbawal:%s/%s/%s%s%s", c->cluster ? c->cluster : a->cluster,
             c->kind == CERT_NODE ? "node" : "client", c->name, *hosts ? "," : "", hosts);
  EVP_PKEY *key = EVP_EC_gen("P-256");
  X509 *cert = begin_cert(c->name, key, a->cert, c->days ? c->days : 365);
  if (*names) extend(cert, a->cert, NID_subject_alt_name, names);
  if (usage) extend(cert, a->cert, NID_ext_key_usage, usage);
  must(X509_sign(cert, a->key, EVP_sha256()));
  write_root(a, dir, "w");
  FILE *f = open_in(dir, "tls.key", "w");
  must(PEM_write_PrivateKey(f, key, NULL, NULL, 0, NULL, NULL) && fclose(f) == 0);
  f = open_in(dir, "tls.crt", "w");
  must(PEM_write_X509(f, cert));
  for (; a->parent; a = a->parent) must(PEM_write_X509(f, a->cert));
  must(fclose(f) == 0);
  X509_free(cert);
  EVP_PKEY_free(key);
  return serials;
}

void certs_revoke(struct test_authority *a, long serial, int days, const char *dir) {
  X509_CRL *list = X509_CRL_new();
  X509_REVOKED *entry = X509_REVOKED_new();
  ASN1_INTEGER *number = ASN1_INTEGER_new();
  ASN1_TIME *from = X509_gmtime_adj(NULL, -400 * DAY_S), *to = X509_gmtime_adj(NULL, days * DAY_S);
  must(list && entry && number && from && to && ASN1_INTEGER_set(number, serial));
  must(X509_REVOKED_set_serialNumber(entry, number) && X509_REVOKED_set_revocationDate(entry, from));
  must(X509_CRL_set_version(list, X509_CRL_VERSION_2) && X509_CRL_add0_revoked(list, entry));
  must(X509_CRL_set_issuer_name(list, X509_get_subject_name(a->cert)));
  must(X509_CRL_set1_lastUpdate(list, from) && X509_CRL_set1_nextUpdate(list, to));
  must(X509_CRL_sign(list, a->key, EVP_sha256()));
  FILE *f = open_in(dir, "ca.crl", "w");
  must(PEM_write_X509_CRL(f, list) && fclose(f) == 0);
  ASN1_TIME_free(from), ASN1_TIME_free(to), ASN1_INTEGER_free(number), X509_CRL_free(list);
}
