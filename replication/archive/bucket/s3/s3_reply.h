/* Parses the XML responses of S3 and STS: errors, listing pages and credentials. No I/O.
 *
 * s3_xml.h says which documents are accepted. Unknown elements are skipped. Time and memory are linear in the input,
 * except for
 * sorting a page. */
#ifndef DW_ARCHIVE_BUCKET_S3_S3_REPLY_H
#define DW_ARCHIVE_BUCKET_S3_S3_REPLY_H

#include "replication/archive/bucket/bucket.h"
#include "replication/archive/bucket/s3/aws_source.h"
#include "replication/archive/bucket/s3/s3_xml.h"

#define S3_KEY_MAX 1024
#define S3_PAGE_TOKEN_MAX 4096

/* The fields are printable and truncated to fit, or "" if the response lacks them. */
struct s3_error {
  char code[64], message[200], region[64];
};
bool s3_error_read(const void *xml, size_t n,
                   struct s3_error *); /* false, with empty fields, if it is not an S3 error */
void sts_error_read(const void *xml, size_t n, struct s3_error *); /* the fields are empty if it is not an STS error */
bool s3_error_is_transient(long http_status, const char *code);    /* the same request may succeed later */

struct s3_page {
  struct bucket_entry *entries; /* keys and common prefixes, sorted together; the page owns the names */
  size_t count;
  char *next; /* the continuation token, or NULL on the last page; other pages may be empty */
};
/* Parses a ListObjectsV2 response. After DW_CORRUPT or DW_NO_MEMORY there is nothing to free. */
int s3_page_read(const void *xml, size_t n, struct s3_page *);
void s3_page_free(struct s3_page *);

/* Parses an AssumeRoleWithWebIdentity response. *expires_s is a Unix time. May return DW_CORRUPT or DW_NO_MEMORY. */
int sts_credentials_read(const void *xml, size_t n, struct s3_keys *, int64_t *expires_s);

#endif
