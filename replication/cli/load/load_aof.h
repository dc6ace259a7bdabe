/* Reads Redis's append-only directory: a manifest that lists one base file and numbered incremental files, the last
 * of which grows.
 *
 * Redis may be running. During a rewrite it finishes the last incremental file, lists a new one, and later deletes
 * all earlier files. Files are therefore opened as soon as they are listed. An incremental file is complete once its
 * end has been read after a later one was listed. Not thread-safe. */
#ifndef DW_CLI_LOAD_LOAD_AOF_H
#define DW_CLI_LOAD_LOAD_AOF_H

#include "wal/base/bytes.h"

struct aof_dir;

/* Opens the directory or manifest at `path`. Returns DW_NOT_FOUND if it is neither, and DW_INVALID if the directory
 * has several manifests. Can also fail with DW_CORRUPT, DW_IO or DW_NO_MEMORY. */
int aof_dir_open(const char *path, struct aof_dir **);
void aof_dir_close(struct aof_dir *); /* accepts NULL */

enum aof_read { AOF_BYTES, AOF_FILE_END /* another file follows */, AOF_END /* no more data for now */ };
/* Reads the next chunk. The bytes are valid until the next call. Fails with DW_CORRUPT if an incremental file was
 * deleted before it could be opened. */
int aof_dir_next(struct aof_dir *, const uint8_t **bytes, size_t *n, enum aof_read *);
uint64_t aof_dir_read_bytes(const struct aof_dir *);

/* One manifest line: `file NAME seq NUMBER type b|h|i`. The pairs may come in any order, and unknown ones are
 * ignored. */
struct aof_entry {
  char name[256]; /* contains no '/' */
  uint64_t seq;
  char type; /* b: base, h: history (replaced by the base), i: incremental; 0 for an empty line or a comment */
};
/* Parses the line at offset *at and advances *at past it. Fails with DW_CORRUPT. */
int aof_manifest_line(const uint8_t *text, size_t n, size_t *at, struct aof_entry *);

#endif
