/* The key prefixes of a link, in the form that its setting and its messages share: (length:u8 bytes)*. A link without a
 * filter has one empty prefix. Pure. */
#ifndef DW_LINKS_LINK_PREFIXES_H
#define DW_LINKS_LINK_PREFIXES_H

#include <stdbool.h>

#include "dabbawal_links.h"

#define LINK_PREFIXES_BYTES (DW_MAX_LINK_PREFIXES * (DW_MAX_PREFIX_BYTES + 1u))

struct link_prefixes {
  size_t count;
  dw_bytes at[DW_MAX_LINK_PREFIXES]; /* in byte order; none begins with another */
};

/* Sorts the prefixes, drops those that another one includes, and sets *n to the bytes written. Errors: DW_INVALID. */
int link_prefixes_encode(const dw_bytes *, size_t count, uint8_t out[LINK_PREFIXES_BYTES], size_t *n);
/* Accepts only what link_prefixes_encode writes. The result points into the bytes. */
bool link_prefixes_decode(dw_bytes, struct link_prefixes *);
bool link_prefixes_match(const struct link_prefixes *, const void *key, size_t n);

#endif
