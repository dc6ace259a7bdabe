/* An anchor: how far a node's audit log had come, and its hash there (docs/operations/security/audit.md). Followers tell theirs upwards in
 * heartbeats, and the primary's daemon writes them into the log. Pure.
 *
 *   node id 8   directory 8   run 8   file 4   line 4   SHA-256 32
 *
 * It is valid if and only if node id, file and line are not 0. */
#ifndef DW_REPLICATION_ANCHOR_H
#define DW_REPLICATION_ANCHOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ANCHOR_BYTES 64u
#define ANCHORS_MAX 63u /* so many fit one heartbeat */

struct anchor {
  uint64_t node_id;
  uint64_t directory; /* the first bytes of its incarnation: a wiped directory has another audit log */
  uint64_t run;       /* drawn when the daemon starts: what it says takes the place of nothing that an earlier one said */
  uint32_t file, line;
  uint8_t sha[32];
};
void anchor_encode(const struct anchor *, uint8_t out[ANCHOR_BYTES]);
bool anchor_decode(const uint8_t in[ANCHOR_BYTES], struct anchor *);
static inline uint64_t anchor_place(const struct anchor *a) {
  return (uint64_t)a->file << 32 | a->line;
}

struct anchors {
  uint32_t count;
  struct anchor at[ANCHORS_MAX];
};
/* Of each run the furthest is kept. What finds no room is left out: nodes say theirs again every second. */
void anchors_add(struct anchors *, const struct anchor *);

#endif
