/* Verifies all files of a directory's audit log against each other and against anchors (audit_anchors.h). */
#ifndef DW_AUDIT_AUDIT_VERIFY_H
#define DW_AUDIT_AUDIT_VERIFY_H

#include "replication/protocol/audit_anchor.h"
#include "replication/server/audit/audit_line.h"

struct audit_check {
  /* Fetch the anchors before the call, because a running node adds to both them and the files. The call sorts them. */
  struct anchor *anchors;
  size_t anchor_count;
  uint64_t from;                                  /* files before this number are not required */
  void (*found)(void *arg, const char *sentence); /* called for each problem */
  void *arg;

  /* Results. */
  uint64_t findings, files, lines, torn;
  uint64_t first_file;          /* the first file that had to exist */
  uint64_t agreed, too_old;     /* distinct anchors that matched; that refer to files before first_file */
  uint64_t unanchored;          /* lines after the last matching anchor */
  uint8_t sha[AUDIT_SHA_BYTES]; /* of the last line */
};

/* Returns DW_OK even if it found problems, DW_NOT_FOUND if there are neither files nor anchors, DW_IO or
 * DW_NO_MEMORY. */
int audit_check_dir(const char *dir, struct audit_check *);

#endif
