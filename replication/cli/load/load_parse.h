/* The formats of `dabbawal load`, parsed as a stream in bounded memory. No files, no sockets.
 *
 * LOAD_ANY becomes the format that load_detect.c finds. */
#ifndef DW_LOAD_PARSE_H
#define DW_LOAD_PARSE_H

#include <stdbool.h>

#include "replication/cli/load/load_value.h"
#include "replication/cli/load/records/records.h"
#include "replication/server/rdb/file_reader.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/resp/protocol/discard.h"
#include "replication/server/text/line_reader.h"
#include "wal/base/bytes.h"

enum load_format { LOAD_DEB822, LOAD_TSV, LOAD_RESP, LOAD_ANY, LOAD_CSV, LOAD_JSONL, LOAD_FORMATS };
extern const char *const load_format_names[LOAD_FORMATS]; /* as for --format; NULL for LOAD_ANY */

#define TSV_START_LINES 8u

/* What a parser finds. A non-zero return stops it with that code. */
struct load_sink {
  /* A string that begins in this line. The sink adds the key prefix and the TTL of the options. */
  int (*record)(void *arg, uint64_t line, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen);
  /* One whole command. In the resp format, `line` counts commands. */
  int (*command)(void *arg, uint64_t line, const uint8_t *bytes, size_t n);
  /* A malformed record: skipped. (In a resp stream nothing can follow: load_parser_feed fails.) */
  int (*malformed)(void *arg, uint64_t line, const char *why);
  /* Something about a record that is taken all the same, once in an input. */
  void (*odd)(void *arg, uint64_t line, const char *what);
  /* resp: data that cannot be stored, and is skipped. kind: "module value", for example. */
  void (*unsupported)(void *arg, const char *kind, const char *what);
  /* resp; may be NULL. Follows each command of the input that does not leave a transaction open. `offset` is the number
   * of bytes of the input up to there. */
  int (*boundary)(void *arg, uint64_t offset);
  void *arg;
};

struct load_parser {
  enum load_format format;
  struct load_sink sink;
  /* The caller may set these two after load_parser_init. */
  struct load_options options;
  enum load_format suggested; /* by the file name: LOAD_CSV or LOAD_JSONL, otherwise LOAD_DEB822 */
  uint64_t covered;           /* how many records are loaded if the command that is passed to the sink succeeds */
  struct lines lines;
  bool foreign; /* text that is not UTF-8 was pointed out */
  /* deb822 */
  struct buf paragraph, field[3]; /* Package, Version, Architecture */
  uint64_t paragraph_line;
  bool inside, bad; /* bad: this paragraph has been reported */
  struct buf key;
  /* tsv */
  struct buf value;
  bool told_quotes, told_tabs;
  struct tsv_start {
    struct tsv_line {
      uint64_t number;
      struct buf text;
    } lines[TSV_START_LINES]; /* the first lines, until it is known whether they are titles and a header */
    size_t count;
    bool decided;
    struct slice header; /* the one of those lines that was skipped as the header, or empty */
  } start;
  struct buf pending; /* resp; csv and any: what has come so far */
  struct resp_parser resp;
  struct resp_skip skip; /* the rest of a command that is too large */
  uint64_t offset, commands;
  uint64_t multi;        /* the command that began the open transaction; 0: none */
  unsigned database;     /* as of the command at hand */
  unsigned before;       /* and as of the last MULTI */
  bool aof;              /* it is Redis's append-only file: seen by its beginning, or set by the caller */
  bool keeps_deadlines;  /* set by the caller if the node does not expire keys during the load */
  bool postponed;        /* a deadline was: load_ttl.h */
  bool postponed_field;  /* likewise, of a hash field */
  struct buf keys;       /* the keys of the command that is being passed to the sink (load_command.h) */
  struct buf multi_keys; /* the keys of the open transaction */
  struct buf arguments;  /* memory for a struct cmd */
  bool told_idempotency;
  bool in_export; /* between the first and the last command of an export */
  struct load_command command;
  struct load_value dump_value;
  struct rdb_file rdb;
  struct load_records records; /* csv and jsonl */
};

void load_parser_init(struct load_parser *, enum load_format, const struct load_sink *);
void load_parser_free(struct load_parser *);
/* DW_OK, DW_CORRUPT, DW_UNSUPPORTED (a resp stream that can't go on: the message names the byte), DW_NO_MEMORY, or the
 * sink's. */
int load_parser_feed(struct load_parser *, const uint8_t *, size_t);
int load_parser_finish(struct load_parser *); /* the input has ended */
/* Detection looks ahead. If the input pauses while load_parser_looks_ahead is true, call load_parser_pause, which
 * goes on with what has arrived if that is enough. */
bool load_parser_looks_ahead(const struct load_parser *);
int load_parser_pause(struct load_parser *);

/* load_deb822.c, load_tsv.c: one line, without its end. */
int load_deb822_line(struct load_parser *, const uint8_t *, size_t);
int load_deb822_end(struct load_parser *);
int load_tsv_line(struct load_parser *, const uint8_t *, size_t);
int load_tsv_release(struct load_parser *); /* passes on the lines that wait for a next line */
void load_resp_init(struct load_parser *);
/* load_resp.c. A file has ended; unless it is the last one nothing may be cut off. */
int load_resp_end(struct load_parser *, bool last);
int load_resp_feed(struct load_parser *, const uint8_t *, size_t);
/* load_resp.c, for load_rewrite.c. Returns the expiry time to send in place of `ms` (load_ttl.h). */
uint64_t load_postpone(struct load_parser *, uint64_t ms);
uint64_t load_postpone_field(struct load_parser *, uint64_t ms); /* the same for a hash field; 0 stays 0 */
/* Reports unsupported data as "<key> <verb> a <kind>". The key may be NULL. */
void load_refuse(struct load_parser *, const struct slice *key, const char *verb, const char *kind);
/* Warns that the key is loaded without `what`. */
void load_omit(struct load_parser *, struct slice key, const char *what);
/* Sends the command that ends a transaction, with all of the transaction's keys as its own. */
int load_send_exec(struct load_parser *, const uint8_t *, size_t);
/* load_rewrite.c. Returns the function that sends a command of an append-only file, or NULL if it needs no change. */
typedef int (*load_rewrite_fn)(struct load_parser *, const struct cmd *);
load_rewrite_fn load_find_rewrite(const struct cmd *);
/* load_detect.c: the format of the input in `pending`. LOAD_ANY: more is needed. */
enum load_format load_guess(const struct load_parser *, bool end);

#endif
