/* What an S3 store answers in XML: an error, or a page of a listing. Pure.
 *
 * A document is taken if and only if it has at most S3_REPLY_MAX bytes, none of them zero, one root of the expected name,
 * elements that nest at most 16 deep and are closed by their own names, and no DOCTYPE. So one that was cut off is never
 * taken for a shorter one. Elements that are not known here are passed over. Time and memory grow with the input's
 * length, but for sorting a page.
 */
#ifndef DW_ARCHIVE_S3_REPLY_H
#define DW_ARCHIVE_S3_REPLY_H

#include "replication/archive/bucket.h"

#define S3_REPLY_MAX ((size_t)8 << 20) /* a thousand keys of 1,024 bytes, each written as an entity */
#define S3_KEY_MAX 1024
#define S3_PAGE_TOKEN_MAX 4096

/* Printable, cut to fit; "" where the reply has none. */
struct s3_error {
  char code[64], message[200], region[64];
};
bool s3_error_read(const void *xml, size_t n, struct s3_error *); /* false: it is none, and all is "" */

struct s3_page {
  struct bucket_entry *entries; /* keys and common prefixes together, sorted; the names are the page's */
  size_t count;
  char *next; /* the continuation token; NULL: this is the last page. Another may be empty */
};
/* Of ListObjectsV2. DW_CORRUPT, DW_NO_MEMORY: there is nothing to free then. */
int s3_page_read(const void *xml, size_t n, struct s3_page *);
void s3_page_free(struct s3_page *);

#endif
