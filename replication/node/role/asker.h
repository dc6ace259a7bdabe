/* A connection to a peer that is asked with FENCE (fencer.h), for who promotes (promote.c) and who looks for the
 * primary (look.c).
 *
 *   asker_dial -> ASKER_BUSY -> ASKER_IDLE -- asker_ask --> ASKER_BUSY -> ASKER_ANSWERED -- asker_take --> ASKER_IDLE
 *                                                 anything may end in ASKER_FAILED: asker_why, then asker_drop
 *
 * Loop thread only. Events of the connection only note what came and ask for a pump of the node; asker_pump writes and
 * says where it stands.
 */
#ifndef DW_REPLICATION_NODE_ASKER_H
#define DW_REPLICATION_NODE_ASKER_H

#include "replication/election/fencer.h"
#include "replication/node/link/link.h"
#include "replication/util/address.h"

struct node;

enum asker_state { ASKER_NONE, ASKER_BUSY, ASKER_IDLE, ASKER_ANSWERED, ASKER_FAILED };

struct asker {
  struct node *n;
  char address[ADDRESS_BYTES];
  struct node_link *conn; /* NULL: none */
  bool dialled, connected;
  struct fencer f;
};

/* Prepares one asker for each other member, from the membership record or else from the `peers` option, which may
 * include this node. Returns their number. */
size_t asker_peers(struct node *, struct asker *, size_t cap);
size_t asker_count(const struct node *); /* the other nodes in the `peers` option */
void asker_dial(struct asker *);
void asker_ask(struct asker *, const struct msg_fence *); /* only when IDLE */
enum asker_state asker_pump(struct asker *);
const struct msg_fenced *asker_take(struct asker *); /* only when ANSWERED */
const char *asker_why(const struct asker *);
uint64_t asker_refuser(const struct asker *); /* the node that refused to answer, 0: none did */
bool asker_found_no_data(const struct asker *); /* the peer refused because it belongs to no cluster yet */
void asker_drop(struct asker *);

#endif
