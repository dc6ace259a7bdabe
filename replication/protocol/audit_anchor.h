/* An anchor is a checkpoint of a node's audit log: a position and the hash at that position
 * (docs/operations/security/audit.md). Followers send anchors upstream in heartbeats, and the primary's daemon
 * writes them to the log. No I/O.
 *
 *   node id 8   directory 8   run 8   file 4   line 4   SHA-256 32
 *
 * An anchor is valid if and only if the node id, file and line are nonzero. */
#ifndef DW_PROTOCOL_AUDIT_ANCHOR_H
#define DW_PROTOCOL_AUDIT_ANCHOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ANCHOR_BYTES 64u
#define ANCHORS_MAX 63u /* The number that fit in one heartbeat. */

struct anchor {
  uint64_t node_id;
  uint64_t directory; /* The first bytes of the node's incarnation, because a wiped directory starts a new audit log. */
  uint64_t run; /* Random for each start of the daemon, so that an anchor never replaces one from an earlier run. */
  uint32_t file, line;
  uint8_t sha[32];
};
void anchor_encode(const struct anchor *, uint8_t out[ANCHOR_BYTES]);
bool anchor_decode(const uint8_t in[ANCHOR_BYTES], struct anchor *);
static inline uint64_t anchor_position(const struct anchor *a) {
  return (uint64_t)a->file << 32 | a->line;
}

struct anchors {
  uint32_t count;
  struct anchor at[ANCHORS_MAX];
};
/* Adds an anchor, keeping only the latest position of each run. If the set is full, the anchor is dropped; nodes
 * resend theirs every second. */
void anchors_add(struct anchors *, const struct anchor *);

#endif
