/* Decides whom to ask next in a search for the primary. It begins with the nodes that the caller knows, the seeds, and
 * may follow what a node says about the primary. It does no I/O itself. node_info_standing judges a node's answer. */
#ifndef DW_CLIENT_PRIMARY_SEARCH_H
#define DW_CLIENT_PRIMARY_SEARCH_H

#include "replication/util/address.h"

/* Set the first part and zero the rest. */
struct primary_search {
  size_t seeds; /* how many; the caller keeps their addresses */
  size_t first; /* the seed to begin with, modulo `seeds`; the others follow in turn */
  /* How many hints are followed from one seed. Leave it 0 if credentials may go only to the seeds. */
  unsigned max_hops;

  /* Whom to ask now: the seed if `hops` is 0, and otherwise `address`. */
  size_t seed;
  unsigned hops;
  char address[ADDRESS_BYTES];

  /* Set by the function that asks. */
  char hint[ADDRESS_BYTES]; /* the primary according to the node that was asked, or "" */
  bool give_up;
};

/* Returns DW_OK only if the node is the primary. */
typedef int primary_ask_fn(void *arg, struct primary_search *);
/* Asks until a node is the primary, and otherwise returns the last node's error. Each seed is asked once at most. */
int primary_search_run(struct primary_search *, primary_ask_fn *, void *arg);

#endif
