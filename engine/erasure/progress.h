/* Decides what an erasure does next, and what it waits for. Pure.
 *
 *   RECEIVED --delete older values--> DELETED --all clusters have deleted; clean up--> CLEANED
 *            --all nodes have purged their files; archived--> PURGED --all clusters have purged--> closed
 *
 * Cleaning waits for the linked clusters, because their earlier writes of the keys may still be on the way. It
 * does not wait for a cluster that cannot get the erasure, and the status names that one instead. */
#ifndef DW_ENGINE_ERASURE_PROGRESS_H
#define DW_ENGINE_ERASURE_PROGRESS_H

#include "dabbawal_merge.h"
#include "engine/erasure/record.h"
#include "engine/role/roster.h"

struct erasure_reason {
  char text[320]; /* completes "waiting for" */
};

struct erasure_cluster {
  uint64_t id;
  char name[DW_CLUSTER_NAME_BYTES];
  bool unreachable; /* nothing shows that it gets this cluster's changes */
};

/* Another node of this cluster. */
struct erasure_node {
  uint64_t id;
  char address[64];
  dw_lsn purged_lsn;  /* it has reported that it, and its own followers, have purged everything before this commit */
  dw_lsn applied_lsn; /* when it was last seen */
  bool expected;      /* the log is still kept for it */
};

struct erasure_facts {
  uint64_t now_ms;
  const struct erasure_cluster *clusters; /* the other ones */
  const struct erasure_node *nodes;
  size_t cluster_count, node_count;
  char unknown_peer[KNOWN_ADDRESS_BYTES]; /* a peer whose id is not known, or "" */
  dw_lsn purged_lsn;                      /* of this node */
  dw_lsn archived_lsn; /* the archive has the erasures that were recorded up to here; UINT64_MAX without an archive */
  struct erasure_reason cleaning, purging; /* what delays this node's own work */
};

enum erasure_action { ERASURE_WAIT, ERASURE_DELETE, ERASURE_CLEAN, ERASURE_MARK_PURGED, ERASURE_CLOSE };
/* Sets *reason to what is left to do. */
enum erasure_action erasure_next(const struct erasure *, const struct erasure_facts *, struct erasure_reason *);

/* Returns true if the node was removed or forgotten before it had confirmed this erasure. */
bool erasure_lacks_node(const struct erasure *, const struct roster_node *);

/* How a follower is in contact with another node. */
enum node_contact {
  CONTACT_NONE,
  CONTACT_FOLLOWS, /* the other node is connected to this one */
  CONTACT_UPSTREAM /* it is the primary, or is connected to a node on the way there */
};
/* Returns true if a follower's report must wait for a node of its own roster. `followed` says that the node has
 * followed this one and is no peer. `logged` is the primary's roster, which is empty if that runs an older release. */
bool erasure_answers_for(const struct roster_node *, enum node_contact, bool followed, const struct roster *logged,
                         uint64_t wall_ns);

/* Who may still read a node's log. */
struct log_readers {
  const struct erasure_node *followers;
  size_t follower_count;
  const char *consumer; /* the named consumer that is furthest behind, or NULL */
  dw_lsn consumer_lsn;
  dw_lsn feed_lsn;    /* of the feed or link that is furthest behind; UINT64_MAX if there is none */
  uint64_t open_ms;   /* the age of the oldest erasure that the purge serves */
  uint64_t waited_ms; /* since this node was ready to trim its log */
  uint64_t retain_ms; /* the option */
};
/* Returns true, and sets *reason, if a reader needs the log up to end_lsn, which a purge for cleaned_lsn would trim.
 * Consumers, feeds and links count only for a limited time. */
bool erasure_log_is_needed(const struct log_readers *, dw_lsn cleaned_lsn, dw_lsn end_lsn, struct erasure_reason *);

void erasure_set_reason(struct erasure_reason *, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* The writes of links that were checked against too few erasures. Zero it at first. */
struct unchecked_writes {
  uint64_t epoch;
  struct unchecked_group {
    dw_lsn last_lsn;    /* 0 if the group is empty */
    dw_lsn checked_lsn; /* all its writes were checked against the erasures that were recorded up to here */
  } earlier, recent;    /* before and after the end of the last cleaning pass */
};
void unchecked_writes_add(struct unchecked_writes *, uint64_t epoch, dw_lsn, dw_lsn checked_lsn);
/* Ends a cleaning pass that has seen the commits up to seen_lsn. It must be repeated for the erasures that were
 * recorded after the returned LSN. The others go on, so a steady stream of new erasures cannot delay them for ever. */
dw_lsn unchecked_writes_end_pass(struct unchecked_writes *, uint64_t epoch, dw_lsn seen_lsn);

#endif
