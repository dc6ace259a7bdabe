/* What this node's readers see, noted where somebody may look who opens the directory beside it (read_only.c). The
 * log says only with the next block that a commit has the acknowledgements it waited for, and that may be long in
 * coming. */
#ifndef DW_APPLIED_NOTE_H
#define DW_APPLIED_NOTE_H

#include "wal/base/env.h"
#include "wal/format.h"

#define APPLIED_NOTE_NS 50000000u /* it is as old at most, while the disk answers */

/* In DIR/LOCK, which is there and open: nothing else stands there that anybody reads. */
int applied_note_write(struct env *, struct env_file *lock, const struct wal_pos *);
/* False: there is none, or it is being written. */
bool applied_note_read(struct env *, const char *dir, struct wal_pos *);

#endif
