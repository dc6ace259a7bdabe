/* Who stands behind the addresses in `peers`, and so: whose acknowledgements count? Pure.
 *
 * A promotion asks those addresses for promises, and finds an acknowledged write because one of the nodes that have
 * acknowledged it is among them. So the word of a follower counts if it is the node that answers at one of them: by
 * node id and incarnation, whatever address it connects from. An address stands for one node, the one that answered
 * there last; that is remembered over restarts (engine_known_peer), so nothing has to wait for the first answers.
 *
 *                  HELLO --> WORD_OPEN --(an address answers as this one)--------------------------> WORD_COUNTS
 *   known from before --> WORD_COUNTS   |                                                              |  another one
 *                                       +--(all answer as others, or the peer time-out is over)--+     v  answers there
 *                                                                                                +--> WORD_NAUGHT
 *
 * An open word does not count for a write, but a write is let in by it: it waits for a moment rather than being
 * refused. Each address is asked at opening, when somebody comes whose word is open, and now and then.
 */
#ifndef DW_REPLICATION_PEER_IDS_H
#define DW_REPLICATION_PEER_IDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dabbawal.h"
#include "wal/base/hash.h"

#define PEER_IDS_MAX 64u
#define PEER_IDS_GAP_NS 20000000ull     /* between two questions to one address, at least */
#define PEER_IDS_REST_NS 60000000000ull /* after an answer */

enum peer_word { WORD_COUNTS, WORD_OPEN, WORD_NAUGHT };

struct peer_id {
  char address[DW_ADDRESS_BYTES];
  bool known; /* who answers there: */
  uint64_t node_id;
  struct hash128 incarnation;
  bool asking, again; /* a question is on its way; and is to be put once more */
  uint64_t asked_ns;  /* the last one */
  uint64_t told_ns;   /* the last one that was answered with an id */
  bool relayed;       /* then it followed another one of these addresses */
  uint64_t next_ns, wait_ns;
};

struct peer_ids {
  bool named; /* false: no peers are named, and everybody's word counts */
  size_t count;
  uint64_t timeout_ns;
  struct peer_id at[PEER_IDS_MAX];
};

void peer_ids_init(struct peer_ids *, bool named, uint64_t timeout_ns, uint64_t now_ns);
void peer_ids_add(struct peer_ids *, const char *address);
/* Before this opening that node answered there. False: the address is not in the list any more. */
bool peer_ids_remember(struct peer_ids *, const char *address, uint64_t node_id, const struct hash128 *incarnation);

/* Somebody has come, or acknowledges for the first time, whose word is open: all are asked soon. */
void peer_ids_newcomer(struct peer_ids *, uint64_t now_ns);
bool peer_ids_wants(const struct peer_ids *, size_t i, uint64_t now_ns); /* ask i who it is; peer_ids_asked then */
void peer_ids_asked(struct peer_ids *, size_t i, uint64_t now_ns);
bool peer_ids_late(const struct peer_ids *, size_t i, uint64_t now_ns); /* give that question up: peer_ids_silent */
/* That question's answer. True: who it is was not known, or is another one now. */
bool peer_ids_answered(struct peer_ids *, size_t i, uint64_t node_id, const struct hash128 *incarnation,
                       uint64_t now_ns);
/* The same from an answer to somebody else's question: a promotion's. */
bool peer_ids_met(struct peer_ids *, size_t i, uint64_t node_id, const struct hash128 *incarnation);
/* No answer. refuser: a node of this id has refused to say more (this node itself does), 0: nobody. True: so the one
 * that was known there is gone. */
bool peer_ids_silent(struct peer_ids *, size_t i, uint64_t refuser, uint64_t now_ns);
uint64_t peer_ids_next(const struct peer_ids *); /* when the next question, or the end of one, is due */

/* came_ns: when it said HELLO. */
enum peer_word peer_ids_word(const struct peer_ids *, uint64_t node_id, const struct hash128 *incarnation,
                             uint64_t came_ns, uint64_t now_ns);
bool peer_ids_has(const struct peer_ids *, uint64_t node_id);   /* some address leads to it */
bool peer_ids_lacks(const struct peer_ids *, uint64_t node_id); /* every address is known to lead to somebody else */

#endif
