/* Parses the RESP2 replies of a remote cluster. It does no I/O. */
#ifndef DW_TWO_PHASE_REMOTE_REPLY_H
#define DW_TWO_PHASE_REMOTE_REPLY_H

#include <stdbool.h>

#include "dabbawal_collections.h"
#include "dabbawal_links.h"

#define REMOTE_REPLY_MAX_BYTES ((size_t)256 << 20)

/* Zero it before each reply. */
struct remote_reply {
  char kind;          /* '+', '-', ':', '$' or '*'; '_' for a null reply */
  size_t size;        /* of what is parsed so far */
  size_t text, bytes; /* the offset and size of the value. That of an array is its whole encoding */
  size_t missing;     /* elements that are announced and not parsed yet */
};
/* Continues with the reply at the start of the bytes. Errors: DW_WOULD_BLOCK (call it again with more), DW_CORRUPT. */
int remote_reply_parse(struct remote_reply *, const uint8_t *, size_t n);
/* Returns the result code of an error reply, and makes its text this thread's error message. */
int remote_reply_error(dw_bytes text);

/* Copies the start of a field's value, or "" if the reply to INFO lacks the field. */
void remote_reply_field(dw_bytes info, const char *name, char *out, size_t cap);
/* Lists the Redis ports of the primary and of the followers that a reply to INFO names. */
void remote_reply_nodes(dw_bytes info, char list[DW_LINK_REMOTES_BYTES]);

bool remote_list_has(const char *list, const char *address);
/* Appends those addresses of `more` that are valid and new, as far as a prepare accepts them. */
void remote_list_add(char list[DW_LINK_REMOTES_BYTES], const char *more);

#endif
