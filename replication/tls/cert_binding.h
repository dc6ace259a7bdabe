/* Records which certificate may use which node id. No I/O and no locking; replication/node/link/trust.c stores the
 * bindings in DIR/BOUND.
 *
 * Node ids are generated after certificates are issued, so a certificate contains only a name. The first certificate
 * that claims an id is bound to it:
 *
 *   the id is       claimed by a node certificate              claimed by a client certificate
 *   this node's     accepted only from this node's name        refused
 *   unbound         bound                                      bound, unless the table is half full
 *   a node's        accepted only from the same name           refused
 *   a client's      rebound: a client cannot lock a node out   accepted only from the same name
 *
 * A name may have several ids, because a wiped node generates a new one. A name that exceeds CERT_BINDINGS_PER_NAME
 * loses its own oldest id, so it cannot evict the bindings of another name. Only cert_bindings_forget removes those.
 *
 * The file is valid if and only if it matches docs/operations/security/tls.md: magic, version, count, entries and
 * checksum. Each entry has a unique nonzero id, a kind, and a UTF-8 name padded with zeros.
 */
#ifndef DW_TLS_CERT_BINDING_H
#define DW_TLS_CERT_BINDING_H

#include <stdint.h>

#include "replication/tls/cert_name.h"
#include "wal/base/bytes.h"

#define CERT_BINDINGS_MAX 4096u
#define CERT_BINDINGS_PER_NAME 128u
#define CERT_BINDINGS_FILE_BYTES (24u + 80u * CERT_BINDINGS_MAX) /* maximum file size */

struct cert_binding {
  uint64_t node_id;
  enum cert_kind kind;
  char name[CERT_NAME_BYTES];
};

struct cert_bindings { /* zero-initialise */
  struct buf entries;  /* oldest first */
  uint64_t changes;
};

void cert_bindings_free(struct cert_bindings *);
/* Returns DW_OK if the claim is accepted, and increments `changes` if the binding is new. Otherwise changes nothing
 * and returns DW_LOCKED, DW_NO_SPACE or DW_INVALID, with advice in the message, or DW_NO_MEMORY. */
int cert_bindings_claim(struct cert_bindings *, const struct cert_binding *self, const struct cert_binding *claim);
bool cert_bindings_forget(struct cert_bindings *, uint64_t node_id); /* false if the id was not bound */

int cert_bindings_encode(const struct cert_bindings *, struct buf *); /* appends; may return DW_NO_MEMORY */
int cert_bindings_decode(const uint8_t *, size_t n,
                         struct cert_bindings *out); /* DW_CORRUPT, DW_UNSUPPORTED, DW_NO_MEMORY */

#endif
