/* Who a certificate says that its holder is. Pure: no OpenSSL here.
 *
 * A certificate is *marked* if one of its subject alternative names is a URI that begins with "dabbawal:":
 *
 *   dabbawal:CLUSTER/node/NAME        dabbawal:CLUSTER/client/USER
 *
 * A mark is valid if and only if it has one of these two forms, CLUSTER has 1 to 63 bytes and NAME or USER 1 to 64 when decoded,
 * both are UTF-8 without control characters, and every byte other than A-Z a-z 0-9 - . _ ~ @ stands as %XX. A certificate with a
 * mark that is not valid, or with two, is refused. Nothing else in a marked certificate says who it is.
 *
 * One that is not marked, as those of an existing authority may be, is of no cluster. Its name is its common name (CN). It is a
 * client's, unless that name is in the list of nodes (--tls-nodes) and it is good for servers as well as for clients: so a
 * company's authority may sign for anybody without making them nodes.
 */
#ifndef DW_REPLICATION_CERT_NAME_H
#define DW_REPLICATION_CERT_NAME_H

#include <stdbool.h>
#include <stddef.h>

#define CERT_CLUSTER_BYTES 64 /* all three with the terminator */
#define CERT_NAME_BYTES 65
#define CERT_MARK_BYTES 400
#define CERT_WARN_DAYS 30 /* from so few days left on people are warned */
#define CERT_MARK_SCHEME "dabbawal:"

enum cert_kind { CERT_NONE, CERT_CLIENT, CERT_NODE };

struct cert_name {
  enum cert_kind kind;              /* CERT_NONE: there is no certificate */
  char cluster[CERT_CLUSTER_BYTES]; /* "": it is not marked */
  char name[CERT_NAME_BYTES];       /* of the node or the user; "": it has none that is valid */
};

/* Writes the mark. DW_INVALID, with a sentence: these names make no valid one. */
int cert_mark_format(const char *cluster, enum cert_kind, const char *name, char mark[CERT_MARK_BYTES]);
bool cert_mark_parse(const char *mark, size_t n, struct cert_name *); /* false: it is not valid */

/* Is `name` one of "NAME[,NAME...]"? NULL is the empty list. */
bool cert_name_listed(const char *list, const char *name);

#endif
