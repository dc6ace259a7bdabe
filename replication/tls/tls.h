/* TLS without sockets: bytes in, bytes out. For links between nodes, Redis clients, HTTP and the command line. OpenSSL 3 does the
 * work, and is loaded by the first tls_context_open.
 *
 *   socket --bytes--> tls_input --+--> plain: for the owner
 *                                 +--> wire: for the socket (handshake, alerts)
 *   owner ---bytes--> tls_seal ------> wire
 *
 * What is appended to `wire` has to reach the socket whole and in that order, whichever call made it.
 *
 * CERTIFICATES. Who holds one is said by its mark, or else its common name: replication/tls/cert_name.h. `dabbawal certs` makes them so:
 *
 *                 subject                             alternative names                             extended key usage
 *   authority     O=CLUSTER, CN=(unique)              -                                             - (CA:TRUE; keyCertSign, cRLSign)
 *   node          O=CLUSTER, OU=node, CN=NAME         URI dabbawal:CLUSTER/node/NAME, each HOST     serverAuth, clientAuth
 *   client        O=CLUSTER, OU=client, CN=USER       URI dabbawal:CLUSTER/client/USER              clientAuth
 *
 * with keys of P-256, and key identifiers in certificates and revocation lists. A holder's directory has, all PEM,
 *
 *   ca.crt   the authorities that are trusted, one or more     tls.crt  its own certificate, then any that lead to an authority
 *   ca.crl   their revocation lists; need not be there         tls.key  its key, without a password
 *
 * as a secret of Kubernetes has. The authority's own directory has ca.crt, ca.key, ca.crl, and one such for each holder: node-NAME/,
 * client-USER/.
 *
 * A peer is accepted if and only if its chain leads to an authority, with no certificate in it expired or revoked (tls_chain.c has
 * the rules), and its certificate is of the cluster that our own is of (see tls_role), and names the host that was dialled, if one was.
 *
 * Errors of a connection are DW_INVALID with a sentence that names the peer, DW_CLOSED if the peer has said goodbye, or DW_NO_MEMORY.
 * After one the connection is good for tls_peer, tls_failure and tls_free alone; `wire` may have got an alert that tells the peer why.
 * After a goodbye it can still seal: the peer may wait for answers.
 */
#ifndef DW_REPLICATION_NODE_TLS_H
#define DW_REPLICATION_NODE_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "dabbawal.h"
#include "replication/tls/cert_name.h"
#include "wal/base/bytes.h"

#define TLS_FILE_AUTHORITY "ca.crt"
#define TLS_FILE_REVOKED "ca.crl"
#define TLS_FILE_CERT "tls.crt"
#define TLS_FILE_KEY "tls.key"

#define TLS_RECORD_BYTES 16384u    /* of plain bytes in one record; also the most that a first message may have */
#define TLS_HANDSHAKE_BYTES 65536u /* that a peer may send before it is known; its certificates: half of that */

/* ---- what all connections share. Any thread. ------------------------------------------------ */

struct tls_context;

struct tls_settings {                 /* strings are copied; NULL and "" are the same */
  const char *dir;                    /* where the files lie that are not named */
  const char *cert, *key, *ca, *crl;  /* `ca` is needed; `cert` and `key`, too, unless `anonymous` */
  const char *nodes;                  /* "NAME[,NAME...]": only these are nodes. NULL: all that are marked so */
  const char *listen;                 /* "host:port" on which other nodes connect to this one; NULL: none do */
  bool dials;                         /* this node connects to other nodes */
  bool has_peers;                     /* this node votes in promotions, so it needs a node's certificate */
  bool anonymous;                     /* a client: it may have no certificate */
  bool watch;                         /* a thread calls tls_context_refresh for files that have changed and rested for 0.25 s */
  void (*told)(void *arg, bool trouble, const char *line); /* from that thread: files were taken, or could not be. May be NULL */
  void *arg;
};

struct tls_facts {
  struct cert_name own;
  int64_t days_left; /* whole days until our certificate, or one that it rests on, ends; negative: it has. INT64_MAX: we have none */
  uint64_t reloads;
  char problem[256]; /* files that can't be taken, or why others will refuse our certificate; "": none */
};

/* DW_INVALID, DW_NOT_FOUND, DW_IO: with the file's name. DW_UNSUPPORTED: there is no OpenSSL 3. */
int tls_context_open(const struct tls_settings *, struct tls_context **);
/* That of a node with these options, which watches its files; NULL if they ask for no TLS. It is then required unless `tls` is
 * DW_TLS_OPTIONAL. `told` as above. */
int tls_context_of(const dw_options *, void (*told)(void *arg, bool trouble, const char *line), void *arg, struct tls_context **);
bool tls_is_asked_for(const dw_options *);
struct tls_settings tls_settings_of(const dw_options *); /* borrows its strings */
void tls_context_close(struct tls_context *); /* after its last connection; NULL is fine */
/* Reads the files again if one has changed. Connections that stand go on; new ones get what is new. An error: the old ones stay
 * in use, all four. One exception: if only the new certificate is rejected, because peers would refuse it, the new CAs and CRLs
 * still apply, provided that they trust or revoke the old certificate. Reads files: not for event loops. */
int tls_context_refresh(struct tls_context *);
void tls_context_facts(struct tls_context *, struct tls_facts *);
/* Grows when authorities or revocation lists have changed: time for tls_recheck. One atomic load. */
uint64_t tls_context_trust(const struct tls_context *);

/* ---- the first bytes ------------------------------------------------------------------------ */

enum tls_sniffed { TLS_UNDECIDED, TLS_IS_TLS, TLS_IS_PLAIN };
/* What a peer speaks that began with these bytes. Three decide; for RESP and HTTP one does. */
enum tls_sniffed tls_sniff(const void *, size_t n);
/* For a port without TLS that has sniffed TLS: the alert that makes a client say that its handshake failed. */
#define TLS_NOT_HERE "\x15\x03\x03\x00\x02\x02\x28"
#define TLS_NOT_HERE_BYTES 7u

/* ---- one connection. One thread at a time, any. --------------------------------------------- */

struct tls;

enum tls_role {
  TLS_FROM_NODE,   /* accepted; TLS 1.3; the peer must be a node of our cluster */
  TLS_TO_NODE,     /* dialled; likewise */
  TLS_FROM_FOLLOWER, /* as TLS_FROM_NODE, but a client's certificate passes as that: the caller looks at the kind */
  TLS_FROM_CLIENT, /* accepted; TLS 1.2 or 1.3; no certificate, or one that is not marked for another cluster; a node's as above */
  TLS_TO_SERVER    /* dialled; likewise; clusters are compared if both certificates are marked */
};

enum tls_failure {
  TLS_FINE,
  TLS_PEER_IS_PLAIN, /* its first bytes were no TLS, or it answered TLS_NOT_HERE */
  TLS_WE_REFUSE,     /* its certificate, or that it has none */
  TLS_PEER_REFUSES,  /* it sent an alert */
  TLS_BROKEN,        /* anything else that is wrong */
  TLS_GOODBYE
};

struct tls_peer {
  struct cert_name who;
  char serial[44]; /* hexadecimal, as `openssl x509 -serial` shows it */
};

/* `peer`: what sentences call it. `host`: name or address that was dialled, without port and brackets; NULL for one that was
 * accepted. Both are copied. An accepted one takes 600 bytes and what it was sent until the first record is whole, then about
 * 60 KiB until the handshake is over, then about 20 KiB. DW_NO_MEMORY. */
int tls_new(struct tls_context *, enum tls_role, const char *peer, const char *host, struct tls **);
void tls_free(struct tls *); /* NULL is fine */

/* Takes all n bytes. Appends what they complete to `plain` (at most n + TLS_RECORD_BYTES; nothing before tls_ready; also where it
 * ends with an error), and what has to be sent to `wire`. Who has dialled begins with n = 0. Until tls_ready a call may compute
 * for a millisecond, with large RSA keys for several: a loop that must not wait makes it on another thread. */
int tls_input(struct tls *, const void *, size_t n, struct buf *plain, struct buf *wire);
bool tls_ready(const struct tls *); /* the handshake is over, and the peer accepted */
/* After tls_ready. Seals the first `most` bytes of iov, or all if there are fewer, in records as large as may be, and appends them
 * to `wire`: 22 to 29 bytes more for each. *taken: how many that were. */
int tls_seal(struct tls *, const struct iovec *, int n, size_t most, struct buf *wire, size_t *taken);
void tls_goodbye(struct tls *, struct buf *wire); /* close_notify, if that can still be said */

/* After tls_ready: is the peer's certificate revoked by now, or its authority no longer trusted? That it has expired since ends
 * no connection. One atomic load unless tls_context_trust has grown; then a tenth of a millisecond. */
int tls_recheck(struct tls *);

/* After tls_ready: who it is. After TLS_WE_REFUSE: who it claimed to be. Lives as long as the connection. */
const struct tls_peer *tls_peer(const struct tls *);
enum tls_failure tls_failure(const struct tls *);

#endif
