/* See bucket.h. This file has what all store types share: URLs, names, and argument checks. */
#include "replication/archive/bucket/bucket.h"

#include <stdio.h>
#include <string.h>

#include "replication/archive/bucket/bucket_internal.h"
#include "replication/archive/bucket/write_once.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

#define FILE_SCHEME "file://"
#define S3_SCHEME "s3://"

static bool begins(const char *text, const char *start) {
  return strncmp(text, start, strlen(start)) == 0;
}

/* Whether this is a valid name or the start of one. */
static bool prefix_valid(const char *prefix) {
  size_t n = strspn(prefix, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.=/");
  if (prefix[n] || n > BUCKET_NAME_MAX) return false;
  return prefix[0] != '/' && prefix[0] != '.' && !strstr(prefix, "//") && !strstr(prefix, "/.");
}

bool bucket_name_valid(const char *name) {
  return name[0] && prefix_valid(name) && name[strlen(name) - 1] != '/';
}

/* The messages do not repeat the URL, because it may contain a password. */
int bucket_check_url(const char *url) {
  size_t n = strlen(url);
  if (n > BUCKET_URL_MAX) return dw_fail(DW_INVALID, "the archive URL must be at most %d bytes long", BUCKET_URL_MAX);
  if (!text_is_utf8(url, n)) return dw_fail(DW_INVALID, "the archive URL must be UTF-8 without control characters");
  if (begins(url, S3_SCHEME)) return bucket_s3_check(url + strlen(S3_SCHEME));
  if (!begins(url, FILE_SCHEME))
    return dw_fail(DW_INVALID, "the archive URL must have the form file:///DIR or s3://BUCKET/PREFIX");
  const char *path = url + strlen(FILE_SCHEME);
  if (path[0] != '/' || !path[strspn(path, "/")])
    return dw_fail(DW_INVALID,
                   "file:// must be followed by the absolute path of a directory, as in file:///mnt/archive");
  return DW_OK;
}

int bucket_open(struct env *env, const char *url, struct bucket **out) {
  char plain[BUCKET_URL_MAX + 1];
  int rc = bucket_check_url(url);
  if (rc) return rc;
  size_t n = (size_t)snprintf(plain, sizeof plain, "%s", url);
  while (plain[n - 1] == '/') plain[--n] = 0;
  const char *place = strchr(plain, '/') + 2;
  rc = begins(url, S3_SCHEME) ? bucket_s3_open(env, place, out) : bucket_file_open(env, place, out);
  if (rc == DW_OK) memcpy((*out)->url, plain, n + 1);
  return rc;
}

void bucket_close(struct bucket *b) {
  if (b) b->ops->close(b);
}

void bucket_cancel(struct bucket *b) {
  atomic_store(&b->cancelled, true);
}

int bucket_check_cancelled(const struct bucket *b) {
  return atomic_load(&b->cancelled) ? dw_fail(DW_CLOSED, "the operation on the archive %s was cancelled", b->url)
                                    : DW_OK;
}

static int refuse_name(const struct bucket *b, const char *name) {
  char shown[128];
  text_clean(shown, sizeof shown, name);
  return dw_fail(DW_INVALID, "%s: \"%s\" is not a valid name for an archive object", b->url, shown);
}

static int admit(const struct bucket *b, const char *name) {
  return bucket_name_valid(name) ? bucket_check_cancelled(b) : refuse_name(b, name);
}

int bucket_begin(struct bucket *b) {
  int rc = bucket_check_cancelled(b);
  return rc || !b->ops->begin ? rc : b->ops->begin(b);
}

int bucket_put(struct bucket *b, const char *name, const void *data, size_t n) {
  int rc = admit(b, name);
  if (rc == DW_OK && b->may_put) rc = b->may_put(b->may_put_arg, b->url);
  if (rc) return rc;
  if (n > BUCKET_OBJECT_MAX)
    return dw_fail(DW_INVALID, "%s/%s: an object can have at most %zu bytes, but this one has %zu", b->url, name,
                   BUCKET_OBJECT_MAX, n);
  rc = b->ops->put(b, name, n ? data : "", n);
  return rc == DW_LOCKED ? write_once_accept_same(b, name, data, n) : rc;
}

int bucket_get_range(struct bucket *b, const char *name, uint64_t offset, size_t n, struct buf *out) {
  out->len = 0;
  int rc = admit(b, name);
  if (rc) return rc;
  if (n == 0 || n > BUCKET_OBJECT_MAX + 1 || offset > INT64_MAX - n)
    return dw_fail(DW_INVALID, "%s/%s: %zu bytes at offset %llu is not a valid byte range", b->url, name, n,
                   (unsigned long long)offset);
  rc = b->ops->get(b, name, offset, n, out);
  if (rc) out->len = 0;
  return rc;
}

int bucket_get(struct bucket *b, const char *name, size_t max, struct buf *out) {
  if (max > BUCKET_OBJECT_MAX) max = BUCKET_OBJECT_MAX;
  int rc = bucket_get_range(b, name, 0, max + 1, out);
  if (rc || out->len <= max) return rc;
  out->len = 0;
  return dw_fail(DW_CORRUPT, "%s/%s is larger than the expected maximum of %zu bytes", b->url, name, max);
}

struct listing {
  const struct bucket *bucket;
  bucket_visitor *visit;
  void *arg;
};

static int visit_all_but_the_mark(void *arg, const struct bucket_entry *entry) {
  const struct listing *l = arg;
  int rc = bucket_check_cancelled(l->bucket);
  return rc || strcmp(entry->name, BUCKET_MARK) == 0 ? rc : l->visit(l->arg, entry);
}

static int list(struct bucket *b, const char *prefix, const char *after, bool folders, bucket_visitor *visit,
                void *arg) {
  struct listing l = {b, visit, arg};
  int rc = prefix_valid(prefix) ? bucket_check_cancelled(b) : refuse_name(b, prefix);
  if (rc == DW_OK) rc = b->ops->list(b, prefix, after, folders, visit_all_but_the_mark, &l);
  return rc == BUCKET_STOP ? DW_OK : rc;
}

int bucket_list(struct bucket *b, const char *prefix, const char *after, bucket_visitor *visit, void *arg) {
  return list(b, prefix, after ? after : "", false, visit, arg);
}

int bucket_list_folders(struct bucket *b, const char *prefix, bucket_visitor *visit, void *arg) {
  return list(b, prefix, "", true, visit, arg);
}

static int see_any(void *has_any, const struct bucket_entry *) {
  *(bool *)has_any = true;
  return BUCKET_STOP;
}

int bucket_has_any(struct bucket *b, const char *prefix, bool *has_any) {
  *has_any = false;
  return bucket_list(b, prefix, NULL, see_any, has_any);
}

int bucket_delete(struct bucket *b, const char *name) {
  int rc = admit(b, name);
  return rc ? rc : b->ops->remove(b, name);
}
