/* Decides whether to accept a peer's certificate. tls_chain.c verifies the chain; this file identifies the holder
 * and checks its cluster, kind and host. The rules are in tls.h and replication/tls/cert_name.h. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "replication/tls/tls_internal.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

/* ---- what a certificate says ---------------------------------------------------------------- */

void tls_common_name(const X509_NAME *of, char name[CERT_NAME_BYTES]) {
  unsigned char *text = NULL;
  name[0] = 0;
  const int at = openssl.X509_NAME_get_index_by_NID(of, NID_commonName, -1);
  if (at < 0 || openssl.X509_NAME_get_index_by_NID(of, NID_commonName, at) >= 0) return;
  const int n =
      openssl.ASN1_STRING_to_UTF8(&text, openssl.X509_NAME_ENTRY_get_data(openssl.X509_NAME_get_entry(of, at)));
  if (n > 0 && n < CERT_NAME_BYTES && text_is_utf8((char *)text, (size_t)n))
    snprintf(name, CERT_NAME_BYTES, "%.*s", n, (char *)text);
  openssl.CRYPTO_free(text, __FILE__, __LINE__);
}

/* Returns false if the certificate has an invalid identity URI, or more than one. */
static bool read_identity_uri(X509 *cert, struct cert_name *who) {
  GENERAL_NAMES *names = openssl.X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
  const size_t scheme = strlen(CERT_URI_SCHEME);
  bool valid = true;
  char region[CERT_REGION_BYTES] = "";
  unsigned regions = 0;
  for (int i = 0; valid && i < openssl.OPENSSL_sk_num((OPENSSL_STACK *)names); i++) {
    const GENERAL_NAME *name = openssl.OPENSSL_sk_value((OPENSSL_STACK *)names, i);
    if (name->type != GEN_URI) continue;
    const char *uri = (const char *)openssl.ASN1_STRING_get0_data(name->d.uniformResourceIdentifier);
    const size_t n = (size_t)openssl.ASN1_STRING_length(name->d.uniformResourceIdentifier);
    regions += cert_region_parse(uri, n, region);
    if (n >= scheme && strncasecmp(uri, CERT_URI_SCHEME, scheme) == 0)
      valid = who->kind == CERT_NONE && cert_uri_parse(uri, n, who);
  }
  openssl.GENERAL_NAMES_free(names);
  if (regions == 1) snprintf(who->region, sizeof who->region, "%s", region);
  return valid;
}

static bool good_for_both_ends(X509 *cert) {
  return openssl.X509_check_purpose(cert, X509_PURPOSE_SSL_SERVER, 0) == 1 &&
         openssl.X509_check_purpose(cert, X509_PURPOSE_SSL_CLIENT, 0) == 1;
}

bool tls_read_holder(X509 *cert, const char *nodes, struct tls_peer *peer) {
  *peer = (struct tls_peer){0};
  const ASN1_INTEGER *serial = openssl.X509_get0_serialNumber(cert);
  const unsigned char *digits = openssl.ASN1_STRING_get0_data(serial);
  for (size_t i = 0; i < (size_t)openssl.ASN1_STRING_length(serial) && 2 * i + 2 < sizeof peer->serial; i++)
    snprintf(peer->serial + 2 * i, 3, "%02X", digits[i]);
  if (!read_identity_uri(cert, &peer->who)) return false;
  if (peer->who.kind != CERT_NONE) return true;
  tls_common_name(openssl.X509_get_subject_name(cert), peer->who.name);
  peer->who.kind = cert_name_listed(nodes, peer->who.name) && good_for_both_ends(cert) ? CERT_NODE : CERT_CLIENT;
  return true;
}

/* ---- identity checks ------------------------------------------------------------------------ */

/* Node certificates are also checked on client ports, where a node may ask another one to take over. */
static bool has_to_be_a_node(const struct tls_verify_params *q, const struct cert_name *who) {
  return q->role == TLS_FROM_NODE || q->role == TLS_TO_NODE || (q->role != TLS_TO_SERVER && who->kind == CERT_NODE);
}

static int check_cluster(const struct tls_verify_params *q, const struct cert_name *who) {
  if (!who->cluster[0] || strcmp(who->cluster, q->cluster) == 0) return DW_OK;
  if (q->cluster[0])
    return dw_fail(DW_INVALID, "the certificate of %s is for cluster %s, not for %s", q->peer, who->cluster,
                   q->cluster);
  if (q->role == TLS_TO_SERVER || (who->kind == CERT_NODE && cert_name_listed(q->nodes, who->name))) return DW_OK;
  return dw_fail(DW_INVALID, "the certificate of %s is for cluster %s, but our certificate names no cluster", q->peer,
                 who->cluster);
}

int tls_check_node(const struct tls_verify_params *q, const struct cert_name *who) {
  const bool listed = cert_name_listed(q->nodes, who->name);
  if (who->kind == CERT_NODE && (listed || !q->nodes)) return DW_OK;
  if (who->kind == CERT_CLIENT && who->cluster[0])
    return dw_fail(DW_INVALID,
                   "the certificate of %s is a client certificate (\"%s\"), but a node certificate is required",
                   q->peer, who->name);
  if (listed)
    return dw_fail(
        DW_INVALID,
        "the certificate of %s cannot be used by a node: its key usage must allow both serverAuth and clientAuth",
        q->peer);
  return dw_fail(DW_INVALID, "the certificate of %s is for \"%s\", which is not listed in --tls-nodes", q->peer,
                 who->name);
}

bool tls_names_host(X509 *cert, const char *host) {
  const unsigned flags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
  int found = openssl.X509_check_ip_asc(cert, host, 0);
  /* -2 means that `host` is not an IP address. OpenSSL treats a name with a leading dot as a wildcard. */
  if (found == -2 && host[0] != '.') found = openssl.X509_check_host(cert, host, 0, flags, NULL);
  return found == 1;
}

static int check_host(const struct tls_verify_params *q, X509 *cert, const struct cert_name *who) {
  if (tls_names_host(cert, q->host)) return DW_OK;
  return dw_fail(DW_INVALID, "the certificate of %s (issued to \"%s\") is not valid for the host %s", q->peer,
                 who->name, q->host);
}

int tls_verify(X509_STORE_CTX *chain, const struct tls_verify_params *q, struct tls_peer *peer) {
  X509 *cert = openssl.X509_STORE_CTX_get0_cert(chain);
  const struct cert_name *who = &peer->who;
  const bool readable = tls_read_holder(cert, q->nodes, peer);
  int rc = tls_chain_verify(chain, q->peer);
  if (rc) { /* another cluster usually has another CA, and its name is the more useful hint */
    const struct dw_message why = dw_error_keep();
    if (!readable || !q->cluster[0] || check_cluster(q, who) == DW_OK) return dw_fail_again(rc, &why);
    return dw_fail(rc, "%s; it is for cluster %s, not for %s", why.text, who->cluster, q->cluster);
  }
  if (!readable)
    rc = dw_fail(DW_INVALID, "the certificate of %s has an invalid \"dabbawal:\" URI, or more than one", q->peer);
  if (!rc) rc = check_cluster(q, who);
  if (!rc && has_to_be_a_node(q, who)) rc = tls_check_node(q, who);
  if (!rc && q->host) rc = check_host(q, cert, who);
  if (rc) openssl.X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REJECTED);
  return rc;
}

int tls_verify_again(SSL_CTX *now, SSL *ssl, const char *peer) {
  const struct tls_chain_query query = {.trust = now,
                                        .cert = openssl.SSL_get0_peer_certificate(ssl),
                                        .others = openssl.SSL_get_peer_cert_chain(ssl),
                                        .holder = peer};
  struct tls_chain_result unused;
  return query.cert ? tls_chain_check(&query, &unused) : DW_OK;
}
