/* TLS on byte buffers, without sockets. Used for links between nodes, Redis clients, HTTP and the CLI. The first
 * tls_context_open loads OpenSSL 3.
 *
 *   socket --bytes--> tls_input --+--> plain: for the caller
 *                                 +--> wire: for the socket (handshake, alerts)
 *   caller --bytes--> tls_encrypt ---> wire
 *
 * The caller must send everything that any call appends to `wire`, in order.
 *
 * CERTIFICATES. The identity URI, or else the common name, identifies the holder: see replication/tls/cert_name.h.
 * `dabbawal certs` issues these certificates:
 *
 *           subject                         alternative names                          extended key usage
 *   CA      O=CLUSTER, CN=(unique)          -                                          - (CA:TRUE;
 *                                                                                         keyCertSign, cRLSign)
 *   node    O=CLUSTER, OU=node, CN=NAME     URI dabbawal:CLUSTER/node/NAME, each HOST  serverAuth, clientAuth
 *   client  O=CLUSTER, OU=client, CN=USER   URI dabbawal:CLUSTER/client/USER           clientAuth
 *
 * Keys are P-256, and certificates and revocation lists (CRLs) carry key identifiers. A holder's directory contains
 * these PEM files, like a Kubernetes secret:
 *
 *   ca.crt   one or more trusted CAs     tls.crt  the holder's certificate, then any intermediates
 *   ca.crl   their CRLs; optional        tls.key  the holder's key, without a password
 *
 * The CA's directory contains ca.crt, ca.key, ca.crl, and a directory for each holder: node-NAME/ or client-USER/.
 *
 * A peer is accepted if and only if its chain leads to a trusted CA, no certificate in the chain is expired or
 * revoked (tls_chain.c has the rules), its certificate belongs to the same cluster as ours (see tls_role), and, on
 * an outgoing connection, its certificate names the host that was dialled.
 *
 * ERRORS. A connection fails with DW_INVALID and a message that names the peer, DW_CLOSED if the peer sent
 * close_notify, or DW_NO_MEMORY. `wire` may then hold an alert that tells the peer why. After an error only
 * tls_peer, tls_failure and tls_free may be called. After DW_CLOSED tls_encrypt still works, because the peer may
 * await replies.
 */
#ifndef DW_TLS_TLS_H
#define DW_TLS_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "dabbawal.h"
#include "replication/tls/cert_name.h"
#include "wal/base/bytes.h"

#define TLS_FILE_CA "ca.crt"
#define TLS_FILE_CRL "ca.crl"
#define TLS_FILE_CERT "tls.crt"
#define TLS_FILE_KEY "tls.key"

#define TLS_RECORD_BYTES 16384u    /* maximum plaintext per record; also the limit for the first message */
#define TLS_HANDSHAKE_BYTES 65536u /* maximum input before the peer is verified; half of it for certificates */

/* ---- state shared by all connections; any thread ------------------------------------------- */

struct tls_context;

struct tls_settings {                /* strings are copied; NULL and "" are the same */
  const char *dir;                   /* directory of the files that are not named below */
  const char *cert, *key, *ca, *crl; /* `ca` is required; so are `cert` and `key` unless `anonymous` */
  const char *nodes;                 /* "NAME[,NAME...]": the only nodes. NULL: all with a node identity URI */
  const char *listen;                /* "host:port" on which other nodes connect to this one; NULL: none do */
  bool dials;                        /* this node connects to other nodes */
  bool has_peers;                    /* this node votes in promotions, so it needs a node's certificate */
  bool anonymous;                    /* a client, which may run without a certificate */
  bool watch;                        /* start a thread that reloads changed files once they are stable for 0.25 s */
  void (*told)(void *arg, bool trouble, const char *line); /* that thread reports each reload here; may be NULL */
  void *arg;
};

struct tls_info {
  struct cert_name own;
  int64_t days_left; /* whole days until our chain expires; negative if it has; INT64_MAX without a certificate */
  uint64_t reloads;
  char problem[256]; /* why the files cannot be loaded, or why peers will refuse our certificate; "" if all is well */
};

/* Loads the files. Returns DW_INVALID, DW_NOT_FOUND or DW_IO with the file name, or DW_UNSUPPORTED if OpenSSL 3 is
 * not installed. */
int tls_context_open(const struct tls_settings *, struct tls_context **);
/* Opens the context of a node, which watches its files. Sets the result to NULL if the options do not enable TLS.
 * Once enabled, TLS is required unless `tls` is DW_TLS_OPTIONAL. `told` is as in tls_settings. */
int tls_context_of(const dw_options *, void (*told)(void *arg, bool trouble, const char *line), void *arg,
                   struct tls_context **);
bool tls_is_enabled(const dw_options *);
struct tls_settings tls_settings_of(const dw_options *); /* borrows the options' strings */
void tls_context_close(struct tls_context *);            /* call after its last connection is freed; accepts NULL */
/* Reloads the files if one has changed. Existing connections continue, and new ones use the new files. After an
 * error all four old files stay in use, with one exception: if only the new certificate is rejected, because peers
 * would refuse it, the new CAs and CRLs still apply, provided that they trust or revoke the old certificate. Reads
 * files, so do not call it from an event loop. */
int tls_context_refresh(struct tls_context *);
void tls_context_info(struct tls_context *, struct tls_info *);
/* Returns a counter that increases when the CAs or CRLs change; call tls_recheck then. Costs one atomic load. */
uint64_t tls_context_trust(const struct tls_context *);

/* ---- the first bytes ------------------------------------------------------------------------ */

enum tls_sniffed { TLS_UNDECIDED, TLS_IS_TLS, TLS_IS_PLAIN };
/* Detects TLS from a peer's first bytes. Three bytes always suffice; for RESP and HTTP one does. */
enum tls_sniffed tls_sniff(const void *, size_t n);
/* A port without TLS sends this alert to a TLS client, so that the client reports a failed handshake. */
#define TLS_NOT_HERE "\x15\x03\x03\x00\x02\x02\x28"
#define TLS_NOT_HERE_BYTES 7u

/* ---- one connection; any thread, but one at a time ------------------------------------------ */

struct tls;

enum tls_role {
  TLS_FROM_NODE,     /* incoming; TLS 1.3; the peer must be a node of our cluster */
  TLS_TO_NODE,       /* outgoing; same rules */
  TLS_FROM_FOLLOWER, /* like TLS_FROM_NODE, but also accepts a client certificate; the caller checks the kind */
  /* incoming; TLS 1.2 or 1.3; a certificate is optional, but must not be for another cluster; node certificates are
   * checked as above */
  TLS_FROM_CLIENT,
  TLS_TO_SERVER /* outgoing; TLS 1.2 or 1.3; clusters are compared if both certificates have an identity URI */
};

enum tls_failure {
  TLS_NO_FAILURE,
  TLS_PEER_IS_PLAIN, /* the peer's first bytes were not TLS, or it answered TLS_NOT_HERE */
  TLS_WE_REFUSE,     /* the peer's certificate is missing or was refused */
  TLS_PEER_REFUSES,  /* the peer sent an alert */
  TLS_BROKEN,        /* any other error */
  TLS_PEER_CLOSED
};

struct tls_peer {
  struct cert_name who;
  char serial[44]; /* hexadecimal, as `openssl x509 -serial` shows it */
};

/* Creates a connection. `peer` names the peer in messages. `host` is the name or address that was dialled, without
 * port and brackets, or NULL for an incoming connection. Both are copied. An incoming connection uses 600 bytes plus
 * its input until the first record is complete, about 60 KiB during the handshake, and about 20 KiB after it. May
 * return DW_NO_MEMORY. */
int tls_new(struct tls_context *, enum tls_role, const char *peer, const char *host, struct tls **);
void tls_free(struct tls *); /* accepts NULL */

/* Consumes all n bytes. Appends decrypted data to `plain`, even if the call then fails: at most n +
 * TLS_RECORD_BYTES, and nothing before tls_ready. Appends bytes to send to `wire`. Start an outgoing connection with
 * n = 0. During the handshake a call may use a millisecond of CPU time, or several with large RSA keys, so a
 * latency-sensitive loop should make it on another thread. */
int tls_input(struct tls *, const void *, size_t n, struct buf *plain, struct buf *wire);
bool tls_ready(const struct tls *); /* true once the handshake has finished and the peer is accepted */
/* Encrypts up to `most` bytes of iov into records that are as large as possible, and appends them to `wire`. Each
 * record adds 22 to 29 bytes. Sets *taken to the number of bytes consumed. Requires tls_ready. */
int tls_encrypt(struct tls *, const struct iovec *, int n, size_t most, struct buf *wire, size_t *taken);
void tls_shutdown(struct tls *, struct buf *wire); /* appends close_notify if the connection still allows it */

/* Fails if the peer's certificate has been revoked, or its CA is no longer trusted. Expiry after the handshake does
 * not end a connection. Costs one atomic load, or about 0.1 ms if tls_context_trust has changed. */
int tls_recheck(struct tls *);

/* Returns the verified identity after tls_ready, or the claimed one after TLS_WE_REFUSE. The connection owns it. */
const struct tls_peer *tls_peer(const struct tls *);
enum tls_failure tls_failure(const struct tls *);

#endif
