/* Which certificate may speak for which node id. Pure; replication/node/link/trust.c keeps it in DIR/BOUND.
 *
 * Node ids are drawn after certificates are made, so a certificate has a name, and the first one that claims an id has it from then on:
 *
 *   the id is          claimed by a node's certificate                claimed by a client's
 *   our own            only by our own name                           refused
 *   free               bound                                          bound, unless half of the places are taken
 *   a node's           only by that name                              refused
 *   a client's         bound anew: no client keeps a node out         only by that name
 *
 * A name may have several ids: a node that was wiped draws another. Beyond BOUND_IDS_OF_A_NAME it loses its own oldest, so nobody can
 * push out what is bound to another name. Only bound_ids_forget does that.
 *
 * The file is valid if and only if it is as docs/operations/security/tls.md has it: magic, version, count, entries of which each has an id that is not 0
 * and stands once, a kind, and a name of UTF-8 text with zeros behind it; and the checksum.
 */
#ifndef DW_REPLICATION_BOUND_IDS_H
#define DW_REPLICATION_BOUND_IDS_H

#include <stdint.h>

#include "replication/tls/cert_name.h"
#include "wal/base/bytes.h"

#define BOUND_IDS_MAX 4096u
#define BOUND_IDS_OF_A_NAME 128u
#define BOUND_IDS_FILE_BYTES (24u + 80u * BOUND_IDS_MAX) /* at most */

struct bound_id {
  uint64_t node_id;
  enum cert_kind kind;
  char name[CERT_NAME_BYTES];
};

struct bound_ids {    /* zero-initialise */
  struct buf entries; /* the oldest first */
  uint64_t changes;
};

void bound_ids_free(struct bound_ids *);
/* DW_OK: the claim stands; `changes` has grown if it is new. DW_LOCKED, DW_NO_SPACE, DW_INVALID, with a sentence that says what to do;
 * DW_NO_MEMORY. Then nothing has changed. */
int bound_ids_claim(struct bound_ids *, const struct bound_id *self, const struct bound_id *claim);
bool bound_ids_forget(struct bound_ids *, uint64_t node_id); /* false: it was free */

int bound_ids_encode(const struct bound_ids *, struct buf *);          /* appends. DW_NO_MEMORY */
int bound_ids_decode(const uint8_t *, size_t n, struct bound_ids *out); /* DW_CORRUPT, DW_UNSUPPORTED, DW_NO_MEMORY */

#endif
