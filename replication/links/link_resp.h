/* How link messages travel over the Redis port. The puller sends each one as DW.LINK PULL <message>, and the source
 * answers with any number of bulk strings, one for each message. Pure. */
#ifndef DW_LINKS_LINK_RESP_H
#define DW_LINKS_LINK_RESP_H

#include "dabbawal_collections.h"
#include "wal/base/bytes.h"

int link_resp_command(struct buf *out, const dw_bytes arguments[3]);           /* appends. Errors: DW_NO_MEMORY */
int link_resp_array(struct buf *out, const dw_bytes *arguments, size_t count); /* the same with any number */

struct link_reply {
  char kind;     /* '+', '-' or '$' */
  dw_bytes text; /* points into the input */
  size_t size;   /* of the whole reply */
};
/* Parses the reply at the start of the bytes. Errors: DW_WOULD_BLOCK (it is incomplete), DW_CORRUPT. */
int link_resp_parse(const uint8_t *, size_t n, struct link_reply *);

/* Copies a remote's text for logs and terminals: it is cut to fit, and only printable ASCII is kept. */
void link_copy_printable(char *out, size_t cap, dw_bytes text);

#endif
