/* Redis's append-only directory: a manifest that names one base file and numbered increments, of which the last one grows.
 *
 * Redis may run meanwhile. When it rewrites it finishes the last increment, lists the next one, and later removes all before that. So
 * files are opened as soon as they are listed, and an increment has ended once its end is read after a later one was listed. */
#ifndef DW_LOAD_AOF_H
#define DW_LOAD_AOF_H

#include "wal/base/bytes.h"

struct aof_dir;

/* path: the directory, or its manifest. DW_NOT_FOUND: it is neither. DW_CORRUPT, DW_INVALID (several manifests), DW_IO, DW_NO_MEMORY. */
int aof_dir_open(const char *path, struct aof_dir **);
void aof_dir_close(struct aof_dir *); /* NULL is fine */

enum aof_read { AOF_BYTES, AOF_FILE_END /* and another one follows */, AOF_END /* for now */ };
/* The bytes are good until the next call. DW_CORRUPT, too, if an increment was removed before it could be opened. */
int aof_dir_next(struct aof_dir *, const uint8_t **bytes, size_t *n, enum aof_read *);
uint64_t aof_dir_read_bytes(const struct aof_dir *);

/* A line of the manifest: `file NAME seq NUMBER type b|h|i`, in any order, perhaps with other pairs. */
struct aof_entry {
  char name[256]; /* has no slash */
  uint64_t seq;
  char type; /* base, history (replaced by the base), increment; 0: the line says nothing */
};
/* The line at *at, which moves behind it. DW_CORRUPT. */
int aof_manifest_line(const uint8_t *text, size_t n, size_t *at, struct aof_entry *);

#endif
