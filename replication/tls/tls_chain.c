/* Verifies a certificate chain and its CRLs as `openssl verify -crl_check_all` does, with three exceptions:
 *
 * - A CA does not need a CRL that OpenSSL can use. One that it skips still revokes what it lists.
 * - A CRL outside its validity period still applies. Otherwise a forgotten CRL would stop a cluster.
 * - If ca.crt does not lead to a root, the chain may end at an intermediate CA or at the peer's own certificate in
 * ca.crt.
 *
 * X509_V_FLAG_PARTIAL_CHAIN cannot provide the third exception. It ends the chain at the first certificate found in
 * ca.crt, so the CRLs of the CAs above that one are never applied.
 */
#include <time.h>

#include "replication/tls/tls_internal.h"
#include "wal/base/status.h"

static int64_t seconds_of(const ASN1_TIME *t) {
  struct tm tm;
  return openssl.ASN1_TIME_to_tm(t, &tm) ? timegm(&tm) : 0;
}

const char *tls_date_text(int64_t seconds, char text[TLS_DATE_BYTES]) {
  struct tm tm;
  const time_t t = seconds;
  return gmtime_r(&t, &tm) && strftime(text, TLS_DATE_BYTES, "%Y-%m-%d %H:%M UTC", &tm) ? text : "an unknown date";
}

static int chain_length(X509_STORE_CTX *chain) {
  return openssl.OPENSSL_sk_num((OPENSSL_STACK *)openssl.X509_STORE_CTX_get0_chain(chain));
}

/* Depth 0 is the peer's certificate. */
static X509 *chain_at(X509_STORE_CTX *chain, int depth) {
  return openssl.OPENSSL_sk_value((OPENSSL_STACK *)openssl.X509_STORE_CTX_get0_chain(chain), depth);
}

/* ---- chains that end below a root ----------------------------------------------------------- */

static bool is_in_ca_file(X509_STORE_CTX *chain, X509 *cert) {
  OPENSSL_STACK *named = (OPENSSL_STACK *)openssl.X509_STORE_CTX_get1_certs(chain, openssl.X509_get_subject_name(cert));
  bool found = false;
  for (X509 *one; (one = openssl.OPENSSL_sk_pop(named)); openssl.X509_free(one))
    found |= openssl.X509_cmp(one, cert) == 0;
  openssl.OPENSSL_sk_free(named);
  return found;
}

/* OpenSSL has built the longest chain that it can, and has not reached a trusted root. */
static bool accept_partial_chain(X509_STORE_CTX *chain) {
  if (!is_in_ca_file(chain, chain_at(chain, chain_length(chain) - 1)) && !is_in_ca_file(chain, chain_at(chain, 0)))
    return false;
  openssl.X509_STORE_CTX_set_flags(chain, X509_V_FLAG_PARTIAL_CHAIN); /* so that the top's dates are checked too */
  return true;
}

static bool issuer_is_missing(X509_STORE_CTX *chain, int depth) {
  return depth == chain_length(chain) - 1 && openssl.X509_self_signed(chain_at(chain, depth), 0) == 0;
}

/* Searches all CRLs that have the name of the certificate's issuer, and sets the chain's error if one lists it. The
 * signature of a CRL cannot be verified if the issuer's certificate is missing. The operator has installed the CRL, so
 * it is then trusted. */
static bool any_crl_revokes(X509_STORE_CTX *chain, int depth) {
  X509 *cert = chain_at(chain, depth), *issuer = chain_at(chain, depth + 1 < chain_length(chain) ? depth + 1 : depth);
  const bool unverifiable = issuer_is_missing(chain, depth);
  OPENSSL_STACK *crls = (OPENSSL_STACK *)openssl.X509_STORE_CTX_get1_crls(chain, openssl.X509_get_issuer_name(cert));
  bool revoked = false;
  for (X509_CRL *crl; (crl = openssl.OPENSSL_sk_pop(crls)); openssl.X509_CRL_free(crl))
    revoked |= openssl.X509_CRL_get0_by_cert(crl, NULL, cert) == 1 &&
               (unverifiable || openssl.X509_CRL_verify(crl, openssl.X509_get0_pubkey(issuer)) == 1);
  openssl.OPENSSL_sk_free(crls);
  if (revoked) {
    openssl.X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REVOKED);
    openssl.X509_STORE_CTX_set_error_depth(chain, depth);
  }
  return revoked;
}

static bool top_is_revoked(X509_STORE_CTX *chain) {
  const int depth = chain_length(chain) - 1;
  return issuer_is_missing(chain, depth) && any_crl_revokes(chain, depth);
}

/* ---- verification --------------------------------------------------------------------------- */

static bool is_tolerated(X509_STORE_CTX *chain) {
  switch (openssl.X509_STORE_CTX_get_error(chain)) {
  case X509_V_ERR_UNABLE_TO_GET_CRL:
    /* OpenSSL also reports this if it has skipped the CA's CRL: one that names the serial number of an earlier
     * certificate of the CA, an indirect one, or one that covers only some reasons. */
    return !any_crl_revokes(chain, openssl.X509_STORE_CTX_get_error_depth(chain));
  case X509_V_ERR_CRL_HAS_EXPIRED:
  case X509_V_ERR_CRL_NOT_YET_VALID: return true;
  case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
  case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
  case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN: return accept_partial_chain(chain);
  case X509_V_ERR_CRL_SIGNATURE_FAILURE:
  case X509_V_ERR_KEYUSAGE_NO_CRL_SIGN:
  case X509_V_ERR_DIFFERENT_CRL_SCOPE:
    /* OpenSSL has taken the top certificate for the signer of a CRL that has no key identifier. */
    return issuer_is_missing(chain, openssl.X509_STORE_CTX_get_error_depth(chain));
  default: return false;
  }
}

static int clear_error(X509_STORE_CTX *chain) {
  openssl.X509_STORE_CTX_set_error(chain, X509_V_OK);
  return 1;
}

static int apply_exceptions(int ok, X509_STORE_CTX *chain) {
  return ok || (is_tolerated(chain) && clear_error(chain));
}

/* X509_V_FLAG_NO_CHECK_TIME would also stop OpenSSL from preferring a valid CA or CRL to an expired one of the same
 * name, and the result would differ from that of a handshake. */
static int apply_exceptions_ignoring_dates(int ok, X509_STORE_CTX *chain) {
  const int error = openssl.X509_STORE_CTX_get_error(chain);
  if (error == X509_V_ERR_CERT_HAS_EXPIRED || error == X509_V_ERR_CERT_NOT_YET_VALID) return clear_error(chain);
  return apply_exceptions(ok, chain);
}

static int explain_error(X509_STORE_CTX *chain, const char *peer) {
  const int error = openssl.X509_STORE_CTX_get_error(chain);
  X509 *leaf = openssl.X509_STORE_CTX_get0_cert(chain), *at = openssl.X509_STORE_CTX_get_current_cert(chain);
  const char *whose =
      openssl.X509_STORE_CTX_get_error_depth(chain) ? "a CA in the certificate chain" : "the certificate";
  char text[CERT_NAME_BYTES];
  if (!at) at = leaf;
  switch (error) {
  case X509_V_ERR_CERT_HAS_EXPIRED:
    return dw_fail(DW_INVALID, "%s of %s expired on %s", whose, peer,
                   tls_date_text(seconds_of(openssl.X509_get0_notAfter(at)), text));
  case X509_V_ERR_CERT_NOT_YET_VALID:
    return dw_fail(DW_INVALID, "%s of %s is not valid before %s: check the system clocks", whose, peer,
                   tls_date_text(seconds_of(openssl.X509_get0_notBefore(at)), text));
  case X509_V_ERR_CERT_REVOKED: return dw_fail(DW_INVALID, "%s of %s is revoked", whose, peer);
  case X509_V_ERR_INVALID_PURPOSE:
    return dw_fail(DW_INVALID, "the key usage of %s of %s does not allow this TLS role (client or server)", whose,
                   peer);
  case X509_V_ERR_CRL_SIGNATURE_FAILURE:
    tls_common_name(openssl.X509_get_issuer_name(at), text);
    return dw_fail(
        DW_INVALID,
        "the certificate of %s is refused: the CRL of \"%s\" is not signed by that CA's key. Replace the CRL in ca.crl",
        peer, text);
  case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
  case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
  case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
  case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
  case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
  case X509_V_ERR_CERT_SIGNATURE_FAILURE:
    tls_common_name(openssl.X509_get_issuer_name(leaf), text);
    return dw_fail(DW_INVALID, "the certificate of %s is signed by a CA that is not trusted here (\"%s\")", peer, text);
  default:
    return dw_fail(DW_INVALID, "%s of %s is refused: %s", whose, peer, openssl.X509_verify_cert_error_string(error));
  }
}

static int verify(X509_STORE_CTX *chain, X509_STORE_CTX_verify_cb callback, const char *peer) {
  openssl.X509_STORE_CTX_set_flags(chain, X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL);
  openssl.X509_STORE_CTX_set_verify_cb(chain, callback);
  return openssl.X509_verify_cert(chain) == 1 && !top_is_revoked(chain) ? DW_OK : explain_error(chain, peer);
}

int tls_chain_verify(X509_STORE_CTX *chain, const char *peer) {
  return verify(chain, apply_exceptions, peer);
}

static void narrow_validity(struct tls_chain_result *result, X509 *cert) {
  const int64_t starts_s = seconds_of(openssl.X509_get0_notBefore(cert)),
                ends_s = seconds_of(openssl.X509_get0_notAfter(cert));
  if (starts_s > result->starts_s) result->starts_s = starts_s;
  if (ends_s < result->ends_s) result->ends_s = ends_s;
}

int tls_chain_check(const struct tls_chain_query *q, struct tls_chain_result *result) {
  X509_STORE_CTX *chain = openssl.X509_STORE_CTX_new();
  int rc;
  *result = (struct tls_chain_result){.starts_s = INT64_MIN, .ends_s = INT64_MAX};
  narrow_validity(result, q->cert);
  if (chain && openssl.X509_STORE_CTX_init(chain, openssl.SSL_CTX_get_cert_store(q->trust), q->cert, q->others)) {
    openssl.X509_VERIFY_PARAM_set_auth_level(openssl.X509_STORE_CTX_get0_param(chain), TLS_SECURITY_LEVEL);
    if (q->purpose) openssl.X509_STORE_CTX_set_purpose(chain, q->purpose);
    if (q->at_s) openssl.X509_STORE_CTX_set_time(chain, 0, q->at_s);
    rc = verify(chain, apply_exceptions_ignoring_dates, q->holder);
    result->revoked = openssl.X509_STORE_CTX_get_error(chain) == X509_V_ERR_CERT_REVOKED;
    for (int depth = 1; !rc && depth < chain_length(chain); depth++) narrow_validity(result, chain_at(chain, depth));
  } else {
    rc = dw_fail(DW_NO_MEMORY, "out of memory while checking the certificate of %s", q->holder);
  }
  openssl.X509_STORE_CTX_free(chain);
  openssl.ERR_clear_error();
  return rc;
}
