/* A cluster's own certificate authority: a directory. What its certificates hold: replication/tls/tls.h.
 *
 *   ca.crt, ca.key, ca.crl      the authority, and whom it has revoked
 *   issued/SERIAL.crt           all that it has signed, so that those can be revoked which were replaced
 *   node-NAME/, client-USER/    what a holder needs: ca.crt, ca.crl, tls.crt, tls.key
 *
 * Errors: DW_INVALID and DW_NOT_FOUND for what the user can mend, DW_IO, DW_NO_SPACE, DW_NO_MEMORY.
 */
#ifndef DW_CMD_AUTHORITY_H
#define DW_CMD_AUTHORITY_H

#include <limits.h>
#include <openssl/x509.h>

#include "replication/tls/cert_name.h"

#define AUTHORITY_ISSUED "issued"
#define AUTHORITY_SERIAL_BYTES 44

struct authority;

/* Makes the directory if need be. Refused where there is an authority. */
int authority_create(const char *dir, const char *cluster, int days);
/* `dir` is borrowed. One that `signs` reads the key, and waits for others that do. */
int authority_open(const char *dir, bool signs, struct authority **);
void authority_close(struct authority *); /* NULL is fine */
X509 *authority_cert(const struct authority *); /* the authority's own */
/* Of any certificate, as `openssl x509 -serial` shows it. */
int authority_serial(X509 *, char out[AUTHORITY_SERIAL_BYTES]);

struct holder {
  enum cert_kind kind;
  const char *name;
  const char *cluster; /* NULL: the authority's organization (O) */
  const char *const *hosts;
  size_t host_count;
  int days;   /* from now, but no longer than the authority; negative: it has ended so long ago */
  bool renew; /* the holder's directory may be there already */
};
/* A new key and its certificate, in `path`. */
int authority_issue(struct authority *, const struct holder *, char path[PATH_MAX]);

bool authority_has_revoked(const struct authority *, X509 *);
int authority_revoke(struct authority *, X509 *); /* in memory, until: */
/* Signs the list, and writes it to the authority's directory and all holders' in it. */
int authority_publish(struct authority *);

#endif
