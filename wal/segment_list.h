/* The segment files in a WAL directory, as their names describe them. */
#ifndef DW_WAL_SEGMENT_LIST_H
#define DW_WAL_SEGMENT_LIST_H

#include "wal/base/env.h"
#include "wal/format.h"

struct listed_segment {
  dw_lsn first_lsn;
  uint64_t seq;
};

/* It starts zeroed. The caller frees `at`, even after an error. */
struct segment_list {
  struct listed_segment *at;
  size_t count, cap;
  int rc; /* DW_NO_MEMORY if a segment could not be added */
};

/* Lists the directory's segments, oldest first. */
int segment_list_read(struct env *, const char *dir, struct segment_list *);

/* The two steps of segment_list_read, for a caller that also looks at other files. The first is a callback for the
 * environment's `list`. */
int segment_list_add(void *list, const char *name, bool is_dir);
void segment_list_sort(struct segment_list *);

/* Returns the index at which the log begins: from there on, no segment is missing. A crash during a trim can leave
 * older ones. */
size_t segment_list_log_start(const struct segment_list *);

#endif
