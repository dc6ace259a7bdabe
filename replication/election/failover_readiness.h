/* If the primary is lost now, can another node be promoted? Asked all the time, so that people hear of it before it is needed.
 *
 * A promotion needs so many promises (promotion_need), and those who are away give none, nor does the primary that is lost.
 * Whoever is promoted has what so many followers acknowledged that one of them is among those who promise. A single write may
 * have waited for fewer, whatever the nodes' settings are: the answer says so.
 * Pure.
 */
#ifndef DW_REPLICATION_TAKEOVER_H
#define DW_REPLICATION_TAKEOVER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dabbawal.h"

#define TAKEOVER_TEXT_BYTES 400u

/* One for each address in `peers`. */
struct takeover_peer {
  const char *address;
  uint64_t node_id; /* who answers there; 0: nobody ever has */
  bool self;        /* this node does, under a name that it does not know */
  bool primary;
  bool there; /* connected, and has data */
  const char *name; /* NULL: it has none, or it is not known */
};

struct takeover_in {
  const struct takeover_peer *peer;
  size_t peers;
  bool follower;      /* this node gives a promise itself */
  bool blind;         /* ... but hears from no primary who else is there */
  size_t need;        /* promises */
  uint32_t sync_acks; /* the most that writes wait for in mode sync, by the node's settings or by their own; 0: none does */
  uint32_t least_acks; /* that writes wait for, likewise; 0: some wait for nobody */
};

struct takeover {
  enum { TAKEOVER_UNNAMED, TAKEOVER_BLIND, TAKEOVER_NO, TAKEOVER_READY } state; /* UNNAMED: `peers` is not set */
  char text[TAKEOVER_TEXT_BYTES]; /* begins with "ready", or says what stands in the way */
};

void takeover_judge(const struct takeover_in *, struct takeover *);

#endif
