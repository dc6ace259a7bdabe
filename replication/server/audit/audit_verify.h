/* All files of a directory's audit log, checked against one another and against anchors. */
#ifndef DW_CMD_AUDIT_CHECK_H
#define DW_CMD_AUDIT_CHECK_H

#include "replication/protocol/audit_anchor.h"
#include "replication/server/audit/audit_line.h"

struct audit_check {
  /* Taken before the files are read, since a running node adds to both. They are sorted here. */
  struct anchor *anchors;
  size_t anchor_count;
  uint64_t from; /* files before this one are not asked for */
  void (*found)(void *arg, const char *sentence); /* something is wrong */
  void *arg;

  /* What comes of it. */
  uint64_t findings, files, lines, torn;
  uint64_t first_file;        /* that had to be there */
  uint64_t agreed, too_old;   /* anchors, the same counted once: borne out; of files before the first */
  uint64_t unanchored;        /* lines behind the last of those that are borne out */
  uint8_t sha[AUDIT_SHA_BYTES]; /* of the last line */
};

/* DW_OK also with findings. DW_NOT_FOUND: there is neither a file nor an anchor. DW_IO, DW_NO_MEMORY. */
int audit_check_dir(const char *dir, struct audit_check *);

#endif
