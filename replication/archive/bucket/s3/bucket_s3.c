/* An archive in an S3 store. It uses PutObject, GetObject, ListObjectsV2 and DeleteObject, and validates their
 * responses.
 *
 * Status 200 alone is not trusted, because a web server or proxy at the store's address may return it too. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/bucket/bucket_internal.h"
#include "replication/archive/bucket/s3/s3_reply.h"
#include "replication/archive/bucket/s3/s3_request.h"
#include "wal/base/status.h"

/* A versioned bucket returns empty pages where many objects were deleted. More than this many means that the store
 * is looping. */
#define EMPTY_PAGES_MAX 10000

static int accept_stored(const struct s3_request *r, const struct s3_http_answer *a) {
  (void)r;
  return a->has_etag ? DW_OK : dw_fail(DW_CORRUPT, "the response has no ETag; check that the endpoint is an S3 store");
}

static int s3_put(struct bucket *b, const char *name, const void *data, size_t n) {
  const struct s3_request r = {.method = "PUT", .object = name, .body = data, .body_bytes = n, .accept = accept_stored};
  int rc = s3_request((struct s3_store *)b, &r);
  return rc == DW_NOT_FOUND ? DW_IO : rc;
}

/* The response must be the requested range, and may be shorter only if the object ends there. */
static int accept_range(const struct s3_request *r, const struct s3_http_answer *a) {
  if (a->status == 416) return DW_OK; /* the range starts after the end of the object */
  if (a->status == 200) return accept_stored(r, a);
  if (a->status != 206) return dw_fail(DW_CORRUPT, "the response is neither the object nor a byte range of it");
  char expected[sizeof a->range];
  const uint64_t end = r->skip + r->into->len;
  size_t n = (size_t)snprintf(expected, sizeof expected, "bytes %" PRIu64 "-%" PRIu64 "/", r->skip, end - 1);
  if (r->into->len < r->keep) n = (size_t)snprintf(expected + n, sizeof expected - n, "%" PRIu64, end) + n + 1;
  if (r->into->len == 0 && r->skip == 0 && strstr(a->range, "/0"))
    return DW_OK; /* some stores answer this way for an empty object */
  return strncmp(a->range, expected, n) == 0
             ? DW_OK
             : dw_fail(DW_CORRUPT, "the response is not the requested range %s", r->range);
}

static int s3_get(struct bucket *b, const char *name, uint64_t offset, size_t n, struct buf *out) {
  char range[64];
  snprintf(range, sizeof range, "bytes=%" PRIu64 "-%" PRIu64, offset, offset + n - 1);
  const struct s3_request r = {
      .method = "GET", .object = name, .range = range, .into = out, .skip = offset, .keep = n, .accept = accept_range};
  return s3_request((struct s3_store *)b, &r);
}

static int accept_deleted(const struct s3_request *r, const struct s3_http_answer *a) {
  ((struct bucket *)r->arg)->keeps_versions |= a->delete_marker;
  return DW_OK;
}

static int s3_remove(struct bucket *b, const char *name) {
  const struct s3_request r = {.method = "DELETE", .object = name, .accept = accept_deleted, .arg = b};
  int rc = s3_request((struct s3_store *)b, &r);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* S3 needs no marker for detecting an unmounted disk, but with it a copy of the archive in a directory is a valid
 * archive. */
static int s3_begin(struct bucket *b) {
  struct buf mark = {0};
  int rc = s3_get(b, BUCKET_MARK, 0, 1, &mark);
  buf_free(&mark);
  return rc == DW_NOT_FOUND ? s3_put(b, BUCKET_MARK, BUCKET_MARK_TEXT, strlen(BUCKET_MARK_TEXT)) : rc;
}

/* ---- listing ---- */

struct listing {
  struct s3_store *store;
  char prefix[S3_KEY_MAX + 1];
  char after[S3_KEY_MAX + 1], last[S3_KEY_MAX + 1]; /* full keys: the requested start, and the last key received */
  struct s3_page page;
  bucket_visitor *visit;
  void *arg;
};

static int accept_page(const struct s3_request *r, const struct s3_http_answer *a) {
  struct listing *l = r->arg;
  (void)a;
  return s3_page_read(r->into->data, r->into->len, &l->page);
}

/* As in a directory, names that begin with a dot are hidden. So are the placeholders that consoles create for empty
 * folders. */
static bool is_hidden(const char *name, bool folder) {
  return !name[0] || name[0] == '.' || strstr(name, "/.") || (!folder && name[strlen(name) - 1] == '/');
}

static int visit_page(struct listing *l) {
  int rc = DW_OK;
  for (size_t i = 0; i < l->page.count && rc == DW_OK; i++) {
    struct bucket_entry entry = l->page.entries[i];
    const int order = strcmp(entry.name, l->last);
    if (order < 0 || strncmp(entry.name, l->prefix, strlen(l->prefix)) != 0)
      return dw_fail(DW_IO, "listing %s: the store returned keys out of order, or keys outside the requested prefix",
                     l->store->bucket.url);
    snprintf(l->last, sizeof l->last, "%s", entry.name);
    if (order == 0 || strcmp(entry.name, l->after) <= 0) continue;
    entry.name += strlen(l->store->prefix);
    if (!is_hidden(entry.name, entry.folder)) rc = l->visit(l->arg, &entry);
  }
  return rc;
}

static int s3_list(struct bucket *b, const char *prefix, const char *after, bool folders, bucket_visitor *visit,
                   void *arg) {
  struct listing l = {.store = (struct s3_store *)b, .visit = visit, .arg = arg};
  struct buf xml = {0};
  char *token = NULL, before[sizeof l.last];
  snprintf(l.prefix, sizeof l.prefix, "%s%s", l.store->prefix, prefix);
  if (after[0]) snprintf(l.after, sizeof l.after, "%s%s", l.store->prefix, after);
  int rc = DW_OK;
  for (unsigned idle = 0; rc == DW_OK;) {
    const struct s3_pair query[] = {{"list-type", "2"},
                                    {"encoding-type", "url"}, /* XML cannot hold every key that others may store */
                                    {"prefix", l.prefix},
                                    {"delimiter", folders ? "/" : NULL},
                                    {"start-after", after[0] && !token ? l.after : NULL},
                                    {"continuation-token", token},
                                    {0}};
    memcpy(before, l.last, sizeof before);
    rc = s3_request(
        l.store,
        &(struct s3_request){
            .method = "GET", .query = query, .into = &xml, .keep = S3_REPLY_MAX + 1, .accept = accept_page, .arg = &l});
    if (rc == DW_OK) rc = visit_page(&l);
    idle = strcmp(before, l.last) == 0 ? idle + 1 : 0;
    if (rc == DW_OK && l.page.next && (idle > EMPTY_PAGES_MAX || (token && strcmp(token, l.page.next) == 0)))
      rc = dw_fail(DW_IO, "listing %s: the store keeps returning pages without making progress", b->url);
    free(token);
    token = l.page.next, l.page.next = NULL;
    s3_page_free(&l.page);
    if (!token) break;
  }
  free(token);
  buf_free(&xml);
  return rc;
}

static void s3_close(struct bucket *b) {
  s3_http_close(((struct s3_store *)b)->http);
  explicit_bzero(b, sizeof(struct s3_store)); /* the cached credentials */
  free(b);
}

int bucket_s3_check(const char *place) {
  size_t n = strspn(place, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.");
  const char *prefix = place + n;
  if (n < 3 || n > S3_BUCKET_NAME_MAX || place[0] == '.' || (*prefix && *prefix != '/'))
    return dw_fail(
        DW_INVALID,
        "s3:// must be followed by a bucket name, as in s3://my-bucket/prefix. The endpoint and credentials are not "
        "part of the URL; set them in AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
  if (strstr(prefix, "//") || strstr(prefix, "/.") || strchr(prefix, '?'))
    return dw_fail(
        DW_INVALID,
        "the prefix in s3://BUCKET/PREFIX must not contain '?', or a part that is empty or begins with a dot");
  return DW_OK;
}

int bucket_s3_open(struct env *env, const char *place, struct bucket **out) {
  static const struct bucket_ops ops = {s3_begin, s3_put, s3_get, s3_list, s3_remove, s3_close};
  struct s3_store *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  const size_t n = strcspn(place, "/");
  s->bucket.ops = &ops;
  s->env = env;
  snprintf(s->name, sizeof s->name, "%.*s", (int)n, place);
  if (place[n]) snprintf(s->prefix, sizeof s->prefix, "%s/", place + n + 1);
  *out = &s->bucket;
  return DW_OK;
}
