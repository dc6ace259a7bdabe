/* A candidate's side of one connection: puts a FENCE, takes its FENCED (peer_request.h). Pure, like fetcher.h. */
#ifndef DW_REPLICATION_FENCER_H
#define DW_REPLICATION_FENCER_H

#include "replication/protocol/peer_request.h"

struct fencer {
  struct peer_request q;
  struct msg_sender me;
  struct msg_fenced answer;
};

void fencer_init(struct fencer *, const struct msg_sender *, const struct hash128 *cluster_id);
void fencer_free(struct fencer *);
/* Only when IDLE. */
void fencer_ask(struct fencer *,
                const struct msg_fence *); /* what, epoch, address, durable, force, formats; the rest is filled in */
void fencer_input(struct fencer *, const void *, size_t n);
void fencer_eof(struct fencer *, const char *why);
/* Only when ANSWERED; IDLE again. */
const struct msg_fenced *fencer_take(struct fencer *);

#endif
