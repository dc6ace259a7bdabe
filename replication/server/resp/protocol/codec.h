/* RESP2 and RESP3: taking commands apart and writing replies. No sockets here.
 *
 * A command comes as a multibulk array (`*2\r\n$3\r\nGET\r\n$1\r\nk\r\n`) or inline (`GET k\r\n`, quotes allowed). The parser
 * works in place on the connection's buffer, keeps its place over fragments, and never allocates by what a length
 * announces, only by what has arrived.
 */
#ifndef DW_RESP_CODEC_H
#define DW_RESP_CODEC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "wal/base/bytes.h"

#define RESP_MAX_ARGS 1048576u
#define RESP_MAX_BULK (64u << 20)
#define RESP_MAX_INLINE 65536u
#define RESP_MAX_COMMAND (160u << 20) /* all of one command */

struct resp_arg {
  size_t off, n; /* into the command's bytes; see resp_arg_at */
};

struct resp_parser {
  struct resp_arg *args; /* of the last complete command */
  size_t argc, cap;
  uint8_t *unquoted; /* inline commands only: their arguments, without quotes */
  bool is_inline;
  /* progress in an incomplete multibulk command */
  size_t pos;
  int64_t expect;     /* arguments still to come; -1: the header is still to come */
  int64_t bulk;       /* bytes of the argument being read; -1: its header is still to come */
  char error[112];
  bool skippable; /* after RESP_ERROR: a well-formed array of arguments, but more than is taken; resp_skip_begin */
};

enum resp_result { RESP_MORE, RESP_COMMAND, RESP_ERROR };

void resp_parser_init(struct resp_parser *);
void resp_parser_free(struct resp_parser *);
/* Looks for one command at the beginning of data. RESP_COMMAND: args are set and *used bytes belong to it (argc 0: an empty
 * line, skip it). RESP_MORE: call again with the same bytes and more behind them. RESP_ERROR: *error gets a text that lives
 * as long as the parser; the connection can't go on, unless the parser says that the command is skippable. */
enum resp_result resp_parse(struct resp_parser *, const uint8_t *data, size_t n, size_t *used, const char **error);
/* The bytes of argument i; `data` as given to resp_parse. */
const uint8_t *resp_arg_at(const struct resp_parser *, const uint8_t *data, size_t i, size_t *n);
/* The first argument of a multibulk command that is not complete; NULL if it has not been read yet. */
const uint8_t *resp_partial_name(const struct resp_parser *, const uint8_t *data, size_t *n);

/* Replies, appended to out. DW_OK or DW_NO_MEMORY. Who does not look must ask resp_lost before anything of out is sent: a
 * reply that is missing, or lacks a part, would make a client take the next one for it. */
int resp_simple(struct buf *out, const char *text);
/* "-" text: the first word is the error's name. Line breaks in it become blanks. */
int resp_error(struct buf *out, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
int resp_int(struct buf *out, long long v);
int resp_bulk(struct buf *out, const void *p, size_t n);
int resp_bulk_str(struct buf *out, const char *s);
int resp_array(struct buf *out, size_t n);              /* n replies follow */
int resp_raw(struct buf *out, const void *p, size_t n); /* bytes of replies */

/* What a connection speaks: RESP2, unless it has asked for RESP3 (HELLO 3). Commands look the same in both. */
enum resp_proto { RESP2 = 2, RESP3 = 3 };

/* Replies that RESP3 has types of its own for, and how RESP2 says them: as Redis does. A command's handler passes its
 * connection's `proto`. */
int resp_nil(struct buf *out, enum resp_proto);       /* no value: a null bulk string */
int resp_nil_array(struct buf *out, enum resp_proto); /* no value where an array would be */
int resp_map(struct buf *out, enum resp_proto, size_t pairs); /* 2 * pairs replies follow, name before value: a flat array */
int resp_set(struct buf *out, enum resp_proto, size_t n);     /* n different replies follow: an array */
int resp_push(struct buf *out, enum resp_proto, size_t n);    /* n replies follow that answer no command: an array */
int resp_bool(struct buf *out, enum resp_proto, bool v);      /* 1 or 0 */
int resp_double(struct buf *out, enum resp_proto, double v);  /* a bulk string */
int resp_text(struct buf *out, enum resp_proto, const void *p, size_t n); /* for people to read, "verbatim": a bulk string */
/* Rewrites finished replies for a client that speaks `to`. Towards RESP3 only nils change, because RESP2 does not say what was a map
 * or a set. DW_OK, DW_NO_MEMORY, or DW_CORRUPT if the bytes are not replies; after an error `reply` is unchanged. */
int resp_convert(struct buf *reply, enum resp_proto to);
/* Has any of these failed in this thread since it last asked? */
bool resp_lost(void);

#endif
