/* See s3_reply.h. */
#include "replication/archive/bucket/s3/s3_reply.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "replication/archive/bucket/s3/aws_json.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

/* ---- errors ---- */

static int error_element(void *arg, const char *path, const char *text) {
  struct s3_error *e = arg;
  if (strcmp(path, "Code") == 0) text_clean(e->code, sizeof e->code, text);
  if (strcmp(path, "Message") == 0) text_clean(e->message, sizeof e->message, text);
  if (strcmp(path, "Region") == 0) text_clean(e->region, sizeof e->region, text);
  return DW_OK;
}

bool s3_error_read(const void *xml, size_t n, struct s3_error *e) {
  *e = (struct s3_error){0};
  if (s3_xml_read(xml, n, "Error", error_element, e) == DW_OK) return true;
  *e = (struct s3_error){0};
  return false;
}

static int sts_error_element(void *arg, const char *path, const char *text) {
  return strncmp(path, "Error/", 6) == 0 ? error_element(arg, path + 6, text) : DW_OK;
}

void sts_error_read(const void *xml, size_t n, struct s3_error *e) {
  *e = (struct s3_error){0};
  if (s3_xml_read(xml, n, "ErrorResponse", sts_error_element, e) != DW_OK) *e = (struct s3_error){0};
}

bool s3_error_is_transient(long status, const char *code) {
  static const char *const codes[] = {
      "RequestTimeout", "RequestTimeoutException", "InternalError", "ServiceUnavailable", "OperationAborted",
      "ConditionalRequestConflict", "IncompleteBody", "BadDigest", "XAmzContentSHA256Mismatch", "TemporaryRedirect",
      "KMS.KMSInternalException",
      /* STS also calls a valid token invalid while it cannot get the identity provider's keys. */
      "IDPCommunicationError", "InvalidIdentityToken",
      /* Throttling, as the AWS SDKs recognize it. The other such codes contain "Throttl". */
      "SlowDown", "TooManyRequestsException", "ProvisionedThroughputExceededException",
      "TransactionInProgressException", "RequestLimitExceeded", "BandwidthLimitExceeded", "LimitExceededException",
      "PriorRequestNotComplete"};
  for (size_t i = 0; i < sizeof codes / sizeof *codes; i++)
    if (strcmp(code, codes[i]) == 0) return true;
  return status < 300 || status == 408 || status == 429 || (status >= 500 && status != 501) || strstr(code, "Throttl");
}

/* ---- pages ---- */

struct page_reader {
  struct buf entries;
  char *name, *next;
  uint64_t bytes;
  bool has_bytes, says_whether_cut, cut, url_encoded, cold;
};

static int keep_text(char **kept, const char *text, size_t max) {
  if (strlen(text) > max) return s3_xml_malformed("an object key or a token in it is too long");
  free(*kept);
  return (*kept = strdup(text)) ? DW_OK : dw_fail_nomem(strlen(text));
}

static int end_entry(struct page_reader *r, bool folder) {
  if (!r->name || !r->name[0] || (!folder && !r->has_bytes))
    return s3_xml_malformed("an entry of the bucket listing lacks its key or its size");
  const struct bucket_entry entry = {r->name, folder ? 0 : r->bytes, folder, r->cold};
  int rc = buf_append(&r->entries, &entry, sizeof entry);
  if (rc == DW_OK) r->name = NULL, r->has_bytes = r->cold = false;
  return rc;
}

static int page_element(void *arg, const char *path, const char *text) {
  struct page_reader *r = arg;
  if (strcmp(path, "Contents/Key") == 0 || strcmp(path, "CommonPrefixes/Prefix") == 0)
    return keep_text(&r->name, text, (size_t)3 * S3_KEY_MAX); /* it may be URL-encoded */
  if (strcmp(path, "EncodingType") == 0) r->url_encoded = strcmp(text, "url") == 0;
  if (strcmp(path, "NextContinuationToken") == 0) return keep_text(&r->next, text, S3_PAGE_TOKEN_MAX);
  if (strcmp(path, "Contents") == 0) return end_entry(r, false);
  if (strcmp(path, "CommonPrefixes") == 0) return end_entry(r, true);
  if (strcmp(path, "Contents/StorageClass") == 0)
    r->cold = strcmp(text, "GLACIER") == 0 || strcmp(text, "DEEP_ARCHIVE") == 0;
  if (strcmp(path, "Contents/Size") == 0) {
    size_t digits = strspn(text, "0123456789");
    if (digits == 0 || digits > 18 || text[digits]) return s3_xml_malformed("an object size is not a number");
    r->bytes = strtoull(text, NULL, 10), r->has_bytes = true;
  } else if (strcmp(path, "IsTruncated") == 0) {
    r->cut = strcmp(text, "true") == 0;
    r->says_whether_cut = r->cut || strcmp(text, "false") == 0;
  }
  return DW_OK;
}

static void url_decode(char *name) {
  char *to = name;
  for (const char *at = name; *at; at++) {
    if (*at == '%' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2])) {
      const long byte = strtol((const char[]){at[1], at[2], 0}, NULL, 16);
      *to++ = (char)(byte ? byte : 1); /* a C string holds no zero, and 1 is nearest in the order of keys */
      at += 2;
    } else {
      *to++ = (char)(*at == '+' ? ' ' : *at);
    }
  }
  *to = 0;
}

/* Runs after the parser, because EncodingType may follow the keys. */
static int decode_names(const struct s3_page *page, bool url_encoded) {
  for (size_t i = 0; i < page->count; i++) {
    if (url_encoded) url_decode((char *)page->entries[i].name);
    if (strlen(page->entries[i].name) > S3_KEY_MAX)
      return s3_xml_malformed("an object key in the bucket listing is too long");
  }
  return DW_OK;
}

static int by_name(const void *a, const void *b) {
  return strcmp(((const struct bucket_entry *)a)->name, ((const struct bucket_entry *)b)->name);
}

int s3_page_read(const void *xml, size_t n, struct s3_page *page) {
  struct page_reader r = {0};
  int rc = s3_xml_read(xml, n, "ListBucketResult", page_element, &r);
  if (rc == DW_OK && !r.says_whether_cut) rc = s3_xml_malformed("the listing has no valid IsTruncated element");
  if (rc == DW_OK && r.cut && (!r.next || !r.next[0]))
    rc = dw_fail(DW_CORRUPT,
                 "the listing is truncated but has no continuation token; the store must support ListObjectsV2");
  free(r.name);
  if (!r.cut) free(r.next), r.next = NULL;
  *page = (struct s3_page){(struct bucket_entry *)r.entries.data, r.entries.len / sizeof *page->entries, r.next};
  if (rc == DW_OK) rc = decode_names(page, r.url_encoded);
  if (rc)
    s3_page_free(page);
  else if (page->count)
    qsort(page->entries, page->count, sizeof *page->entries, by_name);
  return rc;
}

void s3_page_free(struct s3_page *page) {
  for (size_t i = 0; i < page->count; i++) free((char *)page->entries[i].name);
  free(page->entries);
  free(page->next);
  *page = (struct s3_page){0};
}

/* ---- credentials from STS ---- */

enum { STS_ID, STS_SECRET, STS_TOKEN, STS_EXPIRATION, STS_FIELDS };

static int credentials_element(void *arg, const char *path, const char *text) {
  static const char parent[] = "AssumeRoleWithWebIdentityResult/Credentials/";
  static const char *const names[STS_FIELDS] = {"AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"};
  char **fields = arg;
  if (strncmp(path, parent, strlen(parent)) != 0) return DW_OK;
  for (size_t i = 0; i < STS_FIELDS; i++)
    if (strcmp(path + strlen(parent), names[i]) == 0) return keep_text(&fields[i], text, AWS_TOKEN_BYTES);
  return DW_OK;
}

int sts_credentials_read(const void *xml, size_t n, struct s3_keys *keys, int64_t *expires_s) {
  char *fields[STS_FIELDS] = {0};
  int rc = s3_xml_read(xml, n, "AssumeRoleWithWebIdentityResponse", credentials_element, (void *)fields);
  if (rc == DW_OK)
    rc = aws_temporary_keys(fields[STS_ID], fields[STS_SECRET], fields[STS_TOKEN], fields[STS_EXPIRATION], keys,
                            expires_s);
  for (size_t i = 0; i < STS_FIELDS; i++) {
    if (fields[i]) explicit_bzero(fields[i], strlen(fields[i]));
    free(fields[i]);
  }
  return rc;
}
