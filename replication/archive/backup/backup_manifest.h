/* A base as an archive holds it: the files of a checkpoint, cut into pieces, and a manifest. Pure; docs/operations/backup/backups.md has the
 * bytes.
 *
 *   CLUSTER/base/LSN-ID          the manifest, written last
 *   CLUSTER/pieces/SET/HASH      a piece, named by its XXH3-128
 *   CLUSTER/unfinished/SET       empty: a backup is filling that set, or was when it ended
 *
 * A set belongs to one backup and to those that resume it. Bases share no pieces otherwise, so removing one never has to
 * ask what a backup that runs beside it counts on.
 */
#ifndef DW_ARCHIVE_BASE_H
#define DW_ARCHIVE_BASE_H

#include "replication/protocol/checkpoint_manifest.h"

#define BASE_PIECE_BYTES (8u << 20)
#define BASE_MAX_PIECES (1u << 22)
#define BASE_MAX_BYTES (80u << 20) /* of a manifest */

struct base_set {
  uint64_t begun_ns; /* by the wall clock of who began it */
  uint64_t node_id;  /* whose checkpoint it is */
};
static inline bool base_set_eq(const struct base_set *a, const struct base_set *b) {
  return a->begun_ns == b->begun_ns && a->node_id == b->node_id;
}

struct base {
  struct hash128 cluster;
  struct base_set set;
  uint64_t time_ns;          /* of the log: no commit in it is later */
  uint64_t records;          /* in the checkpoint itself, and their hash: as `dabbawal checksum` says them */
  struct hash128 checksum;
  struct ckpt_manifest copy; /* its id, its boundary in the log, its files; owned */
  uint32_t pieces;
  struct hash128 *hashes; /* owned; of the pieces, file after file */
};
void base_free(struct base *); /* leaves it zeroed */

static inline uint64_t base_pieces_of(uint64_t file_bytes) {
  return file_bytes / BASE_PIECE_BYTES + (file_bytes % BASE_PIECE_BYTES != 0);
}
/* A walk over the pieces: begin with all zero, and call until it says false. Empty files have none. */
struct base_piece {
  uint32_t number, file;
  uint64_t offset;
  uint32_t bytes;
};
bool base_next_piece(const struct base *, struct base_piece *);

int base_encode(const struct base *, struct buf *out); /* appends */
/* DW_CORRUPT, DW_UNSUPPORTED (of a newer release), DW_NO_MEMORY. The result is the caller's with DW_OK. */
int base_decode(const void *, size_t n, struct base *);

struct base_name {
  char text[128];
};
struct base_name base_folder(const struct hash128 *cluster, const char *folder); /* "CLUSTER/folder/" */
struct base_name base_manifest_name(const struct base *);
struct base_name base_unfinished_name(const struct hash128 *cluster, const struct base_set *);
/* hash NULL: what the names of all pieces of the set begin with. */
struct base_name base_piece_name(const struct hash128 *cluster, const struct base_set *, const struct hash128 *hash);
/* Of the text behind "unfinished/" or "pieces/": what follows the set's name, or NULL if it begins with none. */
const char *base_set_parse(const char *text, struct base_set *);
/* Likewise of 32 lower-case hex digits. */
const char *base_hash_parse(const char *text, struct hash128 *);

#endif
