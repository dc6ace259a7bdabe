/* A cluster's private certificate authority (CA), stored in a directory. replication/tls/tls.h describes the
 * contents of its certificates.
 *
 *  ca.crt, ca.key, ca.crl      the CA's certificate, key and revocation list
 *  issued/SERIAL.crt           every issued certificate, so that replaced ones can still be revoked
 *  node-NAME/, client-USER/    the files for one node or user: ca.crt, ca.crl, tls.crt, tls.key
 *
 * Functions return DW_INVALID or DW_NOT_FOUND for mistakes that the user can fix, and otherwise DW_IO, DW_NO_SPACE
 * or DW_NO_MEMORY. Not thread-safe. */
#ifndef DW_CLI_CERTS_CA_H
#define DW_CLI_CERTS_CA_H

#include <limits.h>
#include <openssl/x509.h>

#include "replication/tls/cert_name.h"

#define CA_ISSUED "issued"
#define CA_SERIAL_BYTES 44

struct authority;

/* Creates a CA in `dir`, creating the directory if needed. Fails if it already contains a CA. */
int ca_create(const char *dir, const char *cluster, int days);
/* Opens a CA. `dir` must outlive it. If `signs` is true, also reads the private key and locks the directory, waiting
 * for other signers. */
int ca_open(const char *dir, bool signs, struct authority **);
void ca_close(struct authority *);              /* accepts NULL */
X509 *ca_certificate(const struct authority *); /* the CA's certificate; owned by the CA */
/* Formats the serial number of any certificate as `openssl x509 -serial` does. */
int ca_serial(X509 *, char out[CA_SERIAL_BYTES]);

struct holder {
  enum cert_kind kind;
  const char *name;
  const char *cluster; /* NULL: use the CA's organization (O) */
  const char *region;  /* for residency rules; NULL: none */
  const char *const *hosts;
  size_t host_count;
  int days;   /* validity from now, capped at the CA's; negative: expired that many days ago */
  bool renew; /* replace an existing key and certificate */
};
/* Issues a new key and certificate, and stores the name of their directory in `path`. */
int ca_issue(struct authority *, const struct holder *, char path[PATH_MAX]);

bool ca_has_revoked(const struct authority *, X509 *);
int ca_revoke(struct authority *, X509 *); /* in memory only; call ca_publish to save it */
/* Signs the revocation list and writes it to the CA's directory and to each node and client directory in it. */
int ca_publish(struct authority *);

#endif
