/* Where an export goes: standard output, or a file that gets its name only when it is complete and on disk. */
#ifndef DW_CLI_EXPORT_EXPORT_OUTPUT_H
#define DW_CLI_EXPORT_EXPORT_OUTPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct export_output {
  uint64_t bytes;   /* written so far */
  bool broken;      /* a write has failed */
  const char *path; /* borrowed; NULL means standard output */
  /* The rest is private. */
  int fd;
  char *partial;
};

void export_output_init(struct export_output *, const char *path); /* call export_output_close at the end */
int export_output_open(struct export_output *);
/* Blocks until everything is written. Fails with DW_CLOSED if interrupt.h has seen a signal. */
int export_output_write(struct export_output *, const void *, size_t n);
/* Syncs the output if it is a file, and replaces any previous file at the path. */
int export_output_finish(struct export_output *);
void export_output_close(struct export_output *); /* deletes an unfinished file */

#endif
