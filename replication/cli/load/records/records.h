/* The CSV and JSON Lines formats of `dabbawal load`. Nothing in this folder does I/O.
 *
 *   load_csv.c, load_jsonl.c --+-- an ordinary row --> load_row.c ----> one string or hash
 *                              +-- an export's row --> load_export.c -> any type, through load_value.h
 *
 * A bad row of an ordinary file is reported to the sink and skipped. A problem with the whole file, and any problem in
 * an export, stops the load with DW_CORRUPT. */
#ifndef DW_CLI_LOAD_RECORDS_RECORDS_H
#define DW_CLI_LOAD_RECORDS_RECORDS_H

#include "replication/cli/load/load_value.h"
#include "replication/cli/load/records/csv_layout.h"
#include "replication/cli/load/records/json_items.h"
#include "replication/cli/load/records/key_set.h"

struct load_parser;

/* The columns of a CSV export. The members of a JSON Lines export are mapped to them. */
enum export_column {
  EXPORT_DB,
  EXPORT_KEY,
  EXPORT_TYPE,
  EXPORT_EXPIRES,
  EXPORT_ID,
  EXPORT_FIELD,
  EXPORT_VALUE,
  EXPORT_GROUP,
  EXPORT_CONSUMER,
  EXPORT_ENCODING,
  EXPORT_COLUMNS
};

struct load_records {
  uint64_t line; /* of the latest record */
  struct load_command command;
  struct key_set seen;
  struct buf pairs; /* the slices of a hash's fields and values */
  bool has_utf8, told_encoding, told_full, told_spaces, told_null, told_total;
  bool is_export;
  struct {
    struct csv_rows *rows; /* NULL while the sample is collected */
    struct csv_layout layout;
    bool begun;
    size_t keys[KEY_COLUMNS_MAX], key_count, value; /* column indexes */
    struct buf names, name_text;                    /* a slice for each column, and their bytes */
  } csv;
  struct {
    struct json_items line, list, wrapper;
    struct buf converted;
    bool begun, pairs; /* pairs: each line has just "key" and "value" */
  } json;
  struct {
    bool open, ended; /* between the first and the last line of an export; after the last line */
    uint64_t count;   /* records of this export */
    uint64_t unsent;  /* records that no command has covered yet */
    bool has_key;
    uint8_t type;
    uint64_t deadline_ms;
    struct load_value value;
    struct stream_entry entry; /* not sent yet; its strings are in `strings` */
    struct buf strings, group, consumer, decoded[EXPORT_COLUMNS];
    bool has_consumer;
  } export;
};

/* load_csv.c */
int load_csv_feed(struct load_parser *, struct slice);
int load_csv_pause(struct load_parser *); /* stops waiting for a larger sample, if the sample has a table */
int load_csv_end(struct load_parser *);

/* load_jsonl.c */
int load_jsonl_line(struct load_parser *, struct slice);
/* Sets *bytes to an item's text, or to the decoded bytes of {"base64":"..."}, which are kept in `memory`. */
int load_json_bytes(struct load_parser *, const struct json_item *, struct buf *memory, struct slice *bytes);

/* load_row.c. The functions with a format string refer to the line in records.line. */
void load_records_init(struct load_parser *);
void load_records_free(struct load_records *);
int load_stop(struct load_parser *, const char *format, ...) __attribute__((format(printf, 2, 3)));
int load_skip(struct load_parser *, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Warns unless *told is set, and sets it. `told` may be NULL. */
void load_warn(struct load_parser *, bool *told, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Takes the enum cell_encoding flags of a row. Returns NULL, or why the row cannot be loaded. */
const char *load_check_encoding(struct load_parser *, unsigned encodings);
int load_base64(struct load_parser *, struct slice text, struct buf *out);
/* Finds a name that occurs twice. `stride` is the distance between the names in bytes. Sets *duplicate or clears it. */
int load_find_duplicate(const struct slice *names, size_t count, size_t stride, const struct slice **duplicate);
int load_add_field(struct load_parser *, struct slice field, struct slice value);
/* Stores the value, or with --hash the added fields, under the key parts joined by colons. */
int load_row(struct load_parser *, const struct slice *key_parts, size_t count, struct slice value);

/* load_export.c */
bool load_export_is_header(const struct csv_row *);
bool load_export_is_record(const struct json_items *); /* has only an export's members, and more than a key and value */
int load_export_begin(struct load_parser *, bool has_marker);
int load_export_csv(struct load_parser *, const struct csv_row *);
int load_export_json(struct load_parser *, const struct json_items *);
int load_export_end(struct load_parser *);
/* After an error in the input, deletes a collection that may be incomplete. Returns `rc` or a later error. */
int load_export_abandon(struct load_parser *, int rc);

#endif
