/* A copy of a data directory knows that it is one. docs/operations/backup/copying.md has what follows from it, and the bytes.
 *
 * DIR/PLACE says where it was written, and by which numbers the file system knows that very file and its folder. A copy
 * has other numbers. A snapshot has the same, and is known where the original still stands at the noted path.
 *
 * A directory that was moved to another file system looks just like a copy. So to be one is only said, and never keeps
 * a directory from opening. Something is done only where the original is running beside it, and two nodes of one
 * identity are certain: a follower takes one of its own. */
#ifndef DW_PLACE_H
#define DW_PLACE_H

#include "dabbawal.h"
#include "engine/lifecycle/identity.h"

#define PLACE_MAX_BYTES (72u + 2 * ENV_WHERE_BYTES)

struct place_note {
  struct hash128 incarnation; /* of NODE: once that has another one, the note says nothing */
  struct env_place here;
  char copy_of[ENV_WHERE_BYTES]; /* "HOST:PATH"; "": it is none */
};
size_t place_encode(const struct place_note *, uint8_t out[PLACE_MAX_BYTES]);
bool place_decode(const uint8_t *in, size_t n, struct place_note *); /* false: it counts as not there */

/* At open, once NODE is known: brings DIR/PLACE up to date, without waiting for the disk; says what it has found, and takes a new
 * identity where that is due. Fails only where NODE can't be written then. */
int place_open(dw_engine *);

#endif
