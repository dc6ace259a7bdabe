/* Keeps a change from crossing a mesh twice. A puller tells its source which origins it pulls directly. The source
 * leaves out the commits in which it has merged only their writes, and names those writes instead. The puller takes the
 * rest of the stream once its other links have merged them, so it gets all changes in the same order as without this.
 *
 *   direct := origin*                 as in struct merge_origin_bytes
 *   needs  := (origin lsn:u64)* */
#ifndef DW_LINKS_LINK_MESH_H
#define DW_LINKS_LINK_MESH_H

#include <pthread.h>

#include "engine/merge/exchange.h"
#include "replication/links/link_prefixes.h"

/* How far one link has got. */
struct link_reach {
  const void *link; /* identifies it; NULL if the slot is free */
  uint64_t epoch;   /* of this node */
  struct merge_origin_bytes origin;
  dw_lsn merged_lsn;
  uint64_t current_ns; /* as in struct link_report */
  size_t prefixes_n;
  uint8_t prefixes[LINK_PREFIXES_BYTES];
};

/* The links of one node share it. Initialize `mu`, and zero the rest. Any thread may call the functions. */
struct link_mesh {
  pthread_mutex_t mu;
  struct link_reach links[DW_MAX_LINKS];
};

/* `prefixes` are in encoded form. */
void link_mesh_update(struct link_mesh *, const void *link, uint64_t epoch, struct merge_origin_bytes,
                      dw_bytes prefixes, dw_lsn merged_lsn, uint64_t current_ns);
/* Replaces `direct` with the origins of the other links that are up to date and include all of the prefixes. */
int link_mesh_direct(struct link_mesh *, const void *link, uint64_t epoch, const struct link_prefixes *,
                     uint64_t now_ns, struct buf *direct);
bool link_mesh_has(struct link_mesh *, uint64_t epoch, const struct link_prefixes *, dw_bytes needs);

/* For the source. Raises the origin's LSN in `needs`, and returns true, if the origin is direct. */
bool link_mesh_need(dw_bytes direct, struct merge_origin_bytes, dw_lsn, struct buf *needs);

#endif
