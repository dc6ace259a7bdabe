/* Predicts whether peers will accept this node's own certificate, assuming that they have the same ca.crt and ca.crl.
 * The health report shows the result, and a reload uses it to reject a bad renewal. */
#include "replication/tls/tls_internal.h"
#include "wal/base/status.h"

static STACK_OF(X509) * intermediates_of(SSL_CTX *ssl) {
  STACK_OF(X509) *others = NULL;
  openssl.SSL_CTX_ctrl(ssl, SSL_CTRL_GET_CHAIN_CERTS, 0, (void *)&others);
  return others;
}

/* A client's certificate is right for a follower without a vote, and for a node that only serves Redis clients. */
static bool must_be_a_node(const struct tls_cert_usage *d, const struct cert_name *who) {
  if (d->has_peers) return true;
  if (who->cluster[0]) return who->kind == CERT_NODE || (d->listens && !d->dials);
  return cert_name_listed(d->nodes, who->name) || (d->nodes && d->listens && !d->dials);
}

static int check_purpose(struct tls_chain_query query, int purpose) {
  struct tls_chain_result unused;
  query.purpose = purpose;
  const int rc = tls_chain_check(&query, &unused);
  if (rc != DW_INVALID) return rc;
  return dw_fail(rc, "the key usage of this node's certificate, or of its CA, does not allow %s",
                 purpose == X509_PURPOSE_SSL_SERVER ? "serverAuth" : "clientAuth");
}

/* When a CA expires, its replacement in ca.crt may take over. */
static int64_t last_valid_second(struct tls_chain_query query, int64_t ends_s) {
  for (struct tls_chain_result next;; ends_s = next.ends_s) {
    query.at_s = ends_s + 1;
    if (tls_chain_check(&query, &next) || next.starts_s > query.at_s || next.ends_s <= ends_s) return ends_s;
  }
}

static int check_own(SSL_CTX *ssl, const struct tls_cert_usage *d, int64_t now_s, struct tls_own *own) {
  const struct tls_chain_query query = {.trust = ssl,
                                        .cert = openssl.SSL_CTX_get0_certificate(ssl),
                                        .others = intermediates_of(ssl),
                                        .holder = "this node",
                                        .at_s = now_s};
  struct tls_chain_result chain;
  struct tls_peer self;
  char date[TLS_DATE_BYTES];
  if (!query.cert) return DW_OK;
  int rc = tls_chain_check(&query, &chain);
  own->revoked = chain.revoked;
  own->ends_s = rc ? chain.ends_s : last_valid_second(query, chain.ends_s);
  if (chain.ends_s >= now_s) own->changes_s = chain.starts_s > now_s ? chain.starts_s : chain.ends_s + 1;
  if (!tls_read_holder(query.cert, d->nodes, &self))
    return dw_fail(DW_INVALID, "the certificate of this node has an invalid \"dabbawal:\" URI, or more than one");
  own->who = self.who;
  const bool node = must_be_a_node(d, &own->who);
  if (!rc && (node || d->dials)) rc = check_purpose(query, X509_PURPOSE_SSL_CLIENT);
  if (!rc && node) rc = check_purpose(query, X509_PURPOSE_SSL_SERVER);
  if (!rc && node) rc = tls_check_node(&(struct tls_verify_params){.nodes = d->nodes, .peer = query.holder}, &own->who);
  if (!rc && chain.starts_s > now_s)
    rc =
        dw_fail(DW_INVALID, "the certificate of this node is not valid before %s", tls_date_text(chain.starts_s, date));
  return rc;
}

void tls_own_check(SSL_CTX *ssl, const struct tls_cert_usage *d, int64_t now_s, struct tls_own *own) {
  *own = (struct tls_own){.ends_s = INT64_MAX, .changes_s = INT64_MAX};
  if (check_own(ssl, d, now_s, own)) dw_error_copy(own->problem, sizeof own->problem);
}

/* ---- renewal -------------------------------------------------------------------------------- */

static bool same_certificates(SSL_CTX *a, SSL_CTX *b) {
  const OPENSSL_STACK *x = (OPENSSL_STACK *)intermediates_of(a), *y = (OPENSSL_STACK *)intermediates_of(b);
  bool same = openssl.X509_cmp(openssl.SSL_CTX_get0_certificate(a), openssl.SSL_CTX_get0_certificate(b)) == 0 &&
              openssl.OPENSSL_sk_num(x) == openssl.OPENSSL_sk_num(y);
  for (int i = 0; same && i < openssl.OPENSSL_sk_num(x); i++)
    same = openssl.X509_cmp(openssl.OPENSSL_sk_value(x, i), openssl.OPENSSL_sk_value(y, i)) == 0;
  return same;
}

/* Peers have bound this node's id to the kind and the name in its certificate. */
static int check_same_identity(const struct cert_name *before, const struct cert_name *after) {
  if (before->cluster[0] && after->cluster[0] && strcmp(before->cluster, after->cluster) != 0)
    return dw_fail(DW_INVALID, "it is for cluster %s, not for %s. If that is intended, restart the node",
                   after->cluster, before->cluster);
  if (before->kind == after->kind && strcmp(before->name, after->name) == 0) return DW_OK;
  return dw_fail(DW_INVALID, "it is for the %s \"%s\", but peers know this node as the %s \"%s\"",
                 after->kind == CERT_NODE ? "node" : "client", after->name,
                 before->kind == CERT_NODE ? "node" : "client", before->name);
}

static bool allows_server(X509 *cert) {
  return openssl.X509_check_purpose(cert, X509_PURPOSE_SSL_SERVER, 0) == 1;
}

int tls_own_check_renewal(SSL_CTX *in_use, const struct tls_own *before, SSL_CTX *renewed, const struct tls_own *after,
                          const struct tls_cert_usage *d, int64_t now_s) {
  X509 *old_cert = openssl.SSL_CTX_get0_certificate(in_use), *new_cert = openssl.SSL_CTX_get0_certificate(renewed);
  char date[TLS_DATE_BYTES];
  /* A certificate that never worked must be replaceable by any other. */
  if (!old_cert || (before->problem[0] && !before->revoked) || same_certificates(in_use, renewed)) return DW_OK;
  if (!before->revoked && before->ends_s >= now_s) {
    if (after->problem[0]) return dw_fail(DW_INVALID, "%s", after->problem);
    if (after->ends_s < now_s)
      return dw_fail(DW_INVALID, "it, or its CA, expired on %s", tls_date_text(after->ends_s, date));
    if (!d->dials && allows_server(old_cert) && !allows_server(new_cert))
      return dw_fail(DW_INVALID, "its key usage does not allow serverAuth");
  }
  const bool dialled = d->listens && before->who.kind == CERT_NODE;
  if (after->problem[0] || !(dialled || d->dials)) return DW_OK;
  const int rc = check_same_identity(&before->who, &after->who);
  if (rc || !dialled || !tls_names_host(old_cert, d->host) || tls_names_host(new_cert, d->host)) return rc;
  return dw_fail(DW_INVALID,
                 "it does not name the host %s (--listen). If no peer connects to that host, restart the node",
                 d->host);
}

bool tls_own_copy(SSL_CTX *to, SSL_CTX *from) {
  return openssl.SSL_CTX_use_cert_and_key(to, openssl.SSL_CTX_get0_certificate(from),
                                          openssl.SSL_CTX_get0_privatekey(from), intermediates_of(from), 1) == 1;
}
