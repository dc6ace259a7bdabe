/* The manifest and object names of a base backup. A base backup consists of the files of a checkpoint, split into
 * chunks, and a manifest. No I/O. See replication/archive/FORMAT.md for the byte layout.
 *
 *   CLUSTER/base/LSN-ID          the manifest, written last
 *   CLUSTER/pieces/SET/HASH      a chunk, named by its XXH3-128 hash
 *   CLUSTER/unfinished/SET       an empty marker: a backup is uploading this chunk set, or was interrupted
 *
 * A chunk set belongs to one backup and to the runs that resume it. Backups share no other chunks, so removing one
 * cannot
 * affect a backup that is in progress. */
#ifndef DW_ARCHIVE_BACKUP_BACKUP_MANIFEST_H
#define DW_ARCHIVE_BACKUP_BACKUP_MANIFEST_H

#include "replication/protocol/checkpoint_manifest.h"

#define BASE_CHUNK_BYTES (8u << 20)
#define BASE_MAX_CHUNKS (1u << 22)
#define BASE_MAX_BYTES (80u << 20) /* maximum size of a manifest */

struct base_set {
  uint64_t begun_ns; /* wall-clock time of the process that started the set */
  uint64_t node_id;  /* the node that made the checkpoint */
};
static inline bool base_set_eq(const struct base_set *a, const struct base_set *b) {
  return a->begun_ns == b->begun_ns && a->node_id == b->node_id;
}

struct base {
  struct hash128 cluster;
  struct base_set set;
  uint64_t time_ns; /* upper bound on the times of the commits in the backup */
  uint64_t records; /* the checkpoint's record count and checksum, as `dabbawal checksum` prints them */
  struct hash128 checksum;
  struct ckpt_manifest copy; /* owned; the checkpoint's id, log position and files */
  uint32_t chunks;
  struct hash128 *hashes; /* owned; one for each chunk, in file order */
};
void base_free(struct base *); /* leaves it zeroed */

static inline uint64_t base_chunks_of(uint64_t file_bytes) {
  return file_bytes / BASE_CHUNK_BYTES + (file_bytes % BASE_CHUNK_BYTES != 0);
}
/* An iterator over the chunks. Zero-initialize it, and call base_next_chunk until it returns false. An empty file
 * has no chunks. */
struct base_chunk {
  uint32_t number, file;
  uint64_t offset;
  uint32_t bytes;
};
bool base_next_chunk(const struct base *, struct base_chunk *);

int base_encode(const struct base *, struct buf *out); /* appends to `out` */
/* On DW_OK the caller frees the result. Returns DW_CORRUPT, DW_UNSUPPORTED (written by a newer release) or
 * DW_NO_MEMORY. */
int base_decode(const void *, size_t n, struct base *);

struct base_name {
  char text[128];
};
struct base_name base_folder(const struct hash128 *cluster, const char *folder); /* "CLUSTER/folder/" */
struct base_name base_manifest_name(const struct base *);
struct base_name base_unfinished_name(const struct hash128 *cluster, const struct base_set *);
/* If `hash` is NULL, returns the prefix that all chunks of the set share. */
struct base_name base_chunk_name(const struct hash128 *cluster, const struct base_set *, const struct hash128 *hash);
/* Parses the set name at the start of `text`, which follows "unfinished/" or "pieces/". Returns the rest of the
 * text, or NULL if it does not start with a set name. */
const char *base_set_parse(const char *text, struct base_set *);

#endif
