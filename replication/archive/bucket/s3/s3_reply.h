/* What S3 and STS answer in XML: an error, a page of a listing, or credentials. No I/O.
 *
 * s3_xml.h says which documents are accepted. Unknown elements are skipped. Time and memory grow with the length of the
 * input, except for sorting a page.
 */
#ifndef DW_ARCHIVE_S3_REPLY_H
#define DW_ARCHIVE_S3_REPLY_H

#include "replication/archive/bucket/bucket.h"
#include "replication/archive/bucket/s3/aws_source.h"
#include "replication/archive/bucket/s3/s3_xml.h"

#define S3_KEY_MAX 1024
#define S3_PAGE_TOKEN_MAX 4096

/* Printable, cut to fit; "" where the reply has none. */
struct s3_error {
  char code[64], message[200], region[64];
};
bool s3_error_read(const void *xml, size_t n, struct s3_error *); /* false: it is none, and all is "" */
void sts_error_read(const void *xml, size_t n, struct s3_error *); /* all is "" if it is not an error of STS */
bool s3_error_is_transient(long http_status, const char *code);    /* the same request may succeed later */

struct s3_page {
  struct bucket_entry *entries; /* keys and common prefixes together, sorted; the names are the page's */
  size_t count;
  char *next; /* the continuation token; NULL: this is the last page. Another may be empty */
};
/* Of ListObjectsV2. DW_CORRUPT, DW_NO_MEMORY: there is nothing to free then. */
int s3_page_read(const void *xml, size_t n, struct s3_page *);
void s3_page_free(struct s3_page *);

/* Of AssumeRoleWithWebIdentity. *expires_s is a Unix time. DW_CORRUPT, DW_NO_MEMORY. */
int sts_credentials_read(const void *xml, size_t n, struct s3_keys *, int64_t *expires_s);

#endif
