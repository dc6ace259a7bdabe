/* Detects that a data directory is a copy of another one. docs/operations/backup/copying.md describes the
 * consequences, and engine/FILES.md has the byte layout of DIR/PLACE.
 *
 * DIR/PLACE records the directory's location and the inode numbers of that file and of the directory. A copy has
 * other inode numbers. A file system snapshot has the same ones, and is detected if the original is still at the
 * recorded path.
 *
 * A directory that was moved to another file system looks like a copy. So a detected copy causes a warning and makes
 * the node unverified (engine/role/history.h), but never prevents opening. The exception is a follower whose original
 * is running on the same machine: two nodes would certainly share one identity, so the follower takes a new one. */
#ifndef DW_ENGINE_LIFECYCLE_COPY_DETECT_H
#define DW_ENGINE_LIFECYCLE_COPY_DETECT_H

#include "dabbawal.h"
#include "engine/lifecycle/identity.h"

#define PLACE_MAX_BYTES (72u + 2 * ENV_WHERE_BYTES)

struct place_file {
  struct hash128 incarnation; /* from NODE; the record is ignored once NODE has another incarnation */
  struct env_place here;
  char copy_of[ENV_WHERE_BYTES]; /* "HOST:PATH" of the original; "" if this is not a copy */
};
size_t place_encode(const struct place_file *, uint8_t out[PLACE_MAX_BYTES]);
bool place_decode(const uint8_t *in, size_t n, struct place_file *); /* false if invalid; treat the file as missing */

/* Call at open, after NODE is loaded. Updates DIR/PLACE without syncing it, logs what it finds, and takes a new
 * identity if necessary. Fails only if DIR/UNVERIFIED cannot be looked up, or NODE cannot be written. */
int copy_detect_open(dw_engine *);

#endif
