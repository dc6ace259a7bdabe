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
#ifndef DW_REPLICATION_BOUND_IDS_H
#define DW_REPLICATION_BOUND_IDS_H

#include <stdint.h>

#include "replication/tls/cert_name.h"
#include "wal/base/bytes.h"

#define BOUND_IDS_MAX 4096u
#define BOUND_IDS_OF_A_NAME 128u
#define BOUND_IDS_FILE_BYTES (24u + 80u * BOUND_IDS_MAX) /* maximum file size */

struct bound_id {
  uint64_t node_id;
  enum cert_kind kind;
  char name[CERT_NAME_BYTES];
};

struct bound_ids {    /* zero-initialise */
  struct buf entries; /* oldest first */
  uint64_t changes;
};

void bound_ids_free(struct bound_ids *);
/* Returns DW_OK if the claim is accepted, and increments `changes` if the binding is new. Otherwise changes nothing
 * and returns DW_LOCKED, DW_NO_SPACE or DW_INVALID, with advice in the message, or DW_NO_MEMORY. */
int bound_ids_claim(struct bound_ids *, const struct bound_id *self, const struct bound_id *claim);
bool bound_ids_forget(struct bound_ids *, uint64_t node_id); /* false if the id was not bound */

int bound_ids_encode(const struct bound_ids *, struct buf *);          /* appends; may return DW_NO_MEMORY */
int bound_ids_decode(const uint8_t *, size_t n, struct bound_ids *out); /* DW_CORRUPT, DW_UNSUPPORTED, DW_NO_MEMORY */

#endif
