/* The identity of a certificate's holder. No I/O and no OpenSSL.
 *
 * An *identity URI* is a subject alternative name that begins with "dabbawal:":
 *
 *   dabbawal:CLUSTER/node/NAME        dabbawal:CLUSTER/client/USER
 *
 * It is valid if and only if it has one of these two forms; after decoding, CLUSTER has 1 to 63 bytes and NAME or
 * USER 1 to 64; both are UTF-8 without control characters; and every byte other than A-Z a-z 0-9 - . _ ~ @ is
 * written as %XX. A certificate with an invalid identity URI, or with two, is refused. If a certificate has one, its
 * other fields do not affect its identity.
 *
 * A certificate without an identity URI, such as one from an existing company CA, belongs to no cluster and is
 * identified by its common name (CN). It is a node certificate only if that name is listed in --tls-nodes and the
 * certificate allows both server and client use. So a company CA can sign for anyone without making them a node.
 */
#ifndef DW_TLS_CERT_NAME_H
#define DW_TLS_CERT_NAME_H

#include <stdbool.h>
#include <stddef.h>

#define CERT_CLUSTER_BYTES 64 /* all three sizes include the terminator */
#define CERT_NAME_BYTES 65
#define CERT_URI_BYTES 400
#define CERT_WARN_DAYS 30 /* warn when this many days of validity remain */
#define CERT_URI_SCHEME "dabbawal:"

/* A second URI, "dabbawal-region:REGION", certifies the holder's region for residency rules. A certificate with an
 * invalid one, or with two, has no region. */
#define CERT_REGION_SCHEME "dabbawal-region:"
#define CERT_REGION_BYTES 32

enum cert_kind { CERT_NONE, CERT_CLIENT, CERT_NODE };

struct cert_name {
  enum cert_kind kind;              /* CERT_NONE: there is no certificate */
  char cluster[CERT_CLUSTER_BYTES]; /* "" if the certificate has no identity URI */
  char name[CERT_NAME_BYTES];       /* node or user name; "" if the certificate has no valid one */
  char region[CERT_REGION_BYTES];   /* "" if the certificate names none */
};

/* Formats an identity URI. Returns DW_INVALID if the cluster name or the holder's name is not valid. */
int cert_uri_format(const char *cluster, enum cert_kind, const char *name, char mark[CERT_URI_BYTES]);
bool cert_uri_parse(const char *mark, size_t n, struct cert_name *); /* false if the URI is not valid */

/* Formats a region URI. Returns DW_INVALID if the region is not valid. */
int cert_region_format(const char *region, char uri[CERT_URI_BYTES]);
/* Returns false if this is not a region URI. Otherwise sets `region`, to "" if the URI is not valid. */
bool cert_region_parse(const char *uri, size_t n, char region[CERT_REGION_BYTES]);

/* Returns true if `name` is in the comma-separated list. NULL is the empty list. */
bool cert_name_listed(const char *list, const char *name);

#endif
