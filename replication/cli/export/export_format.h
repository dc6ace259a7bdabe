/* The output formats of `dabbawal export`. They append to a buffer and do no I/O. */
#ifndef DW_CLI_EXPORT_EXPORT_FORMAT_H
#define DW_CLI_EXPORT_EXPORT_FORMAT_H

#include "dabbawal_feed.h"
#include "replication/cli/load/load_value.h"

/* Zero-initialize the struct, set the first four fields, and do not move it. */
struct export_writer {
  const struct export_format *format;
  bool escape_formulas; /* CSV only */
  size_t shards;        /* if not 0, the changes join that many snapshots, and have no common position */
  struct buf libraries; /* RESP only: empty, or a payload of FUNCTION DUMP; export_writer_free frees it */

  struct buf out; /* whole lines or commands; the caller removes what it has written */
  uint64_t keys, records;
  uint64_t doubtful_pending; /* RESP only: pending entries that are lost if their stream entry has been deleted */
  uint64_t formulas;         /* CSV only: unescaped cells that a spreadsheet may run */
  bool begun, ended;

  /* The rest is private to the formats. */
  dw_change collection; /* the current one; its key is in `key` */
  struct buf key, scratch;
  bool in_collection, state_due;
  unsigned database;
  struct load_command command;
  struct load_value value;
  dw_stream_id first_id;
};

/* The functions return DW_OK or DW_NO_MEMORY. */
struct export_format {
  const char *name;
  int (*begin)(struct export_writer *, const dw_change *snapshot_begin);
  int (*record)(struct export_writer *, const dw_change *); /* see record_text.h; adds to `records` */
  int (*end_collection)(struct export_writer *);            /* may be NULL */
  int (*end)(struct export_writer *, const dw_change *snapshot_end);
  const char *failure; /* follows the last complete record of an export that has failed */
};
extern const struct export_format export_jsonl, export_csv, export_resp;

/* Handles the next change of a snapshot. */
int export_write(struct export_writer *, const dw_change *);
void export_writer_free(struct export_writer *);

#endif
