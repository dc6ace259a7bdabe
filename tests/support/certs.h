/* Creates certificates for tests, including ones that `dabbawal certs` would never create. The functions do not depend
 * on Check, and end the process if they fail. */
#ifndef DW_TEST_CERTS_H
#define DW_TEST_CERTS_H

#include <stdbool.h>

#include "replication/tls/cert_name.h"

struct test_authority;

struct test_cert {
  const char *name;
  enum cert_kind kind; /* CERT_NONE: not marked, and good for any use */
  const char *cluster; /* NULL: the authority's */
  const char
      *names; /* alternative ones, as OpenSSL writes them; NULL: "DNS:localhost,IP:127.0.0.1", for a client none */
  const char *usage; /* extended; NULL: by its kind */
  int days;          /* left, and half a day; 0: 365; negative: it has expired */
};

/* One below `parent`, or a root if that is NULL. Holders trust the root, and show the way to it. */
struct test_authority *certs_authority(const char *cluster, struct test_authority *parent);
void certs_free(struct test_authority *);
/* Makes `dir` if it is missing, and puts ca.crt, tls.crt and tls.key there. Returns the serial number. */
long certs_issue(struct test_authority *, const struct test_cert *, const char *dir);
/* Writes dir/ca.crl with that one serial number in it. `days`: until the list is out of date; may be negative. */
void certs_revoke(struct test_authority *, long serial, int days, const char *dir);
void certs_trust_too(struct test_authority *, const char *dir); /* adds its root to dir/ca.crt */

#endif
