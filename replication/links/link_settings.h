/* The stored form of links. The records are in NS_CLUSTER, so every node has them:
 *
 *   "link:" name    -> flags:u8 priority:u8 bytes_per_s:u64 (length:u16 bytes){4}: remotes, user, credentials, prefixes
 *   "link-at:" name -> generation:u64 sequence:u64 has_position:u8 origin:16 lsn:u64 epoch:u64 history:u64{4}
 *                      stored_ms:u64 since_ms:u64 start_lsn:u64 incarnation:u64
 *   "link-count"    -> count:u8
 *
 * Later releases may append fields to them. */
#ifndef DW_LINKS_LINK_SETTINGS_H
#define DW_LINKS_LINK_SETTINGS_H

#include "dabbawal_feed.h"
#include "engine/erasure/links.h"
#include "replication/links/link_prefixes.h"

/* How far a link has got. Each commit of its puller writes this record. */
struct link_place {
  /* The LSN of the last change of the link's settings, and a number that identifies the puller's last commit. A commit
   * is refused unless it follows these, so none is logged after one that failed, or after the link was paused. */
  uint64_t generation, sequence;
  struct merge_origin_bytes origin; /* of the source when it sent the commit's records; zero until the first commit */
  bool has_position;                /* false until the first snapshot is complete */
  dw_position position;             /* in the source's log */
  uint64_t stored_ms;               /* when the position was stored, since the Unix epoch */
  struct link_age age;
  uint64_t incarnation; /* of the source, like `origin`; 0 if either release was older */
};

/* Gets the LSN at which a link was last added or removed, or 0. Unlike link_settings_list, it does not sort the write
 * buffer. */
int link_settings_changed_at(dw_engine *, dw_lsn *);

/* These read this node's store. They leave the state and the counters of a dw_link zero. link_settings_list is like
 * dw_link_list. The others return DW_NOT_FOUND if there is no such link. */
int link_settings_list(dw_engine *, const dw_read_options *, dw_link *out, size_t cap, size_t *count);
int link_settings_find(dw_engine *, const char *name, dw_link *, struct link_place *);
int link_place_find(dw_engine *, const char *name, struct link_place *);

/* Returns true if a puller wrote the commit, with records that came from a source with this origin. */
bool link_commit_came_from(const struct wal_commit *, uint64_t tag, dw_bytes origin);
/* Returns true for the operation that marks a commit as a link's own, and not a client's. */
bool link_op_stores_place(const struct wal_op *);

/* For decide functions */
int link_place_get(struct write_view *, const char *name, struct link_place *);
int link_place_put(dw_batch *out, const char *name, const struct link_place *);

/* Returns the prefixes in encoded form, which is written to `room`. */
dw_bytes link_settings_prefixes(const dw_link *, uint8_t room[LINK_PREFIXES_BYTES]);

/* A write_decide_fn for dw_merge_unlink. It returns DW_INVALID if one of these links includes such keys, and
 * DW_STALE if the links have changed since they were listed. */
struct link_unlinking {
  struct merge_unlinking unlinking;
  dw_lsn changed_at; /* link_settings_changed_at, before the listing */
  const dw_link *links;
  size_t count;
};
int link_decide_unlink(void *link_unlinking, struct write_view *, dw_batch *out);

/* A change of the settings: the argument of link_change_decide, which is a write_decide_fn. */
struct link_change {
  enum link_action { LINK_ADD, LINK_PAUSE, LINK_RESUME, LINK_REMOVE } action;
  dw_link link;
};
/* Checks and copies the arguments. Only LINK_ADD has options. Errors: DW_INVALID. */
int link_change_init(struct link_change *, enum link_action, const char *name, const dw_link_options *);
int link_change_decide(void *change, struct write_view *, dw_batch *out);

#endif
