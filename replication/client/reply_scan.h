/* The parser of RESP replies. It works in place, continues where it stopped, and allocates nothing. The functions are
 * pure and set no error message, because only the caller knows what kind of server it expected. */
#ifndef DW_CLIENT_REPLY_SCAN_H
#define DW_CLIENT_REPLY_SCAN_H

#include "dabbawal_collections.h"

/* Each dialect includes the types of those before it. */
enum reply_dialect {
  REPLY_STRINGS = 1, /* '+', '-' and '$' */
  REPLY_RESP2,
  /* RESP3, and the two types that a node sends only after DW.ROUTED: "@lsn" before the reply to a write, and "!" in
   * place of "-" for a refusal that another attempt may overcome. */
  REPLY_ROUTED
};

/* What a caller accepts. Anything else is DW_CORRUPT, often before it has arrived completely. */
struct reply_limits {
  enum reply_dialect dialect;
  size_t line_bytes;    /* including CRLF */
  uint64_t length;      /* that a string or an aggregate announces; below 2^60 */
  uint64_t reply_bytes; /* of a whole reply; only reply_scan checks it */
};

/* The line with which each value begins. */
struct reply_header {
  char kind;       /* the type byte, or '_' for any null */
  size_t size;     /* including CRLF */
  uint64_t body;   /* bytes of a string that follow, including CRLF */
  uint64_t values; /* of an aggregate, which follow */
};
/* Errors: DW_WOULD_BLOCK (the line is incomplete), DW_CORRUPT. */
int reply_header_parse(const struct reply_limits *, const uint8_t *data, size_t n, struct reply_header *);

struct reply_scan { /* starts zeroed, and is ready for the next reply after DW_OK */
  size_t at;        /* bytes of the current reply that have been scanned */
  uint64_t pending; /* values that the current reply still lacks */
};

struct scanned_reply {
  char kind;
  size_t size;   /* of the whole reply */
  dw_bytes text; /* points into the input. The text of an aggregate is its whole encoding */
};
/* Scans the reply with which `data` begins, and changes a "!" inside an aggregate to "-". Errors: DW_WOULD_BLOCK (call
 * it again with the same bytes and more), DW_CORRUPT. */
int reply_scan(struct reply_scan *, const struct reply_limits *, uint8_t *data, size_t n, struct scanned_reply *);

/* Copies a server's text for logs and terminals: it is cut to fit, and only printable ASCII is kept. */
void reply_copy_printable(char *out, size_t cap, dw_bytes text);

#endif
