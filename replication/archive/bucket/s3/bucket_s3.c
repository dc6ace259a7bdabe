/* An archive in an S3 store: PutObject, GetObject, ListObjectsV2 and DeleteObject, and what each has to answer.
 *
 * A 200 alone is not believed: a web server or a proxy that stands where the store should be says that, too.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/bucket/bucket_internal.h"
#include "replication/archive/bucket/s3/s3_reply.h"
#include "replication/archive/bucket/s3/s3_request.h"
#include "wal/base/status.h"

/* A bucket with versions has pages that hold nothing where much was deleted; a store that goes round in circles has
 * more. */
#define EMPTY_PAGES_MAX 10000

static int accept_stored(const struct s3_request *r, const struct s3_http_answer *a) {
  (void)r;
  return a->has_etag ? DW_OK : dw_fail(DW_CORRUPT, "there is no ETag in it: is that an S3 store?");
}

static int s3_put(struct bucket *b, const char *name, const void *data, size_t n) {
  const struct s3_request r = {.method = "PUT", .object = name, .body = data, .body_bytes = n, .accept = accept_stored};
  int rc = s3_request((struct s3_store *)b, &r);
  return rc == DW_NOT_FOUND ? DW_IO : rc;
}

/* A part has to be the one asked for, and to end early only with the object. */
static int accept_range(const struct s3_request *r, const struct s3_http_answer *a) {
  if (a->status == 416) return DW_OK; /* it begins behind the object's end */
  if (a->status == 200) return accept_stored(r, a);
  if (a->status != 206) return dw_fail(DW_CORRUPT, "that is neither the object nor a part of it");
  char expected[sizeof a->range];
  const uint64_t end = r->skip + r->into->len;
  size_t n = (size_t)snprintf(expected, sizeof expected, "bytes %" PRIu64 "-%" PRIu64 "/", r->skip, end - 1);
  if (r->into->len < r->keep) n = (size_t)snprintf(expected + n, sizeof expected - n, "%" PRIu64, end) + n + 1;
  if (r->into->len == 0 && r->skip == 0 && strstr(a->range, "/0"))
    return DW_OK; /* of an empty object, by some stores */
  return strncmp(a->range, expected, n) == 0 ? DW_OK : dw_fail(DW_CORRUPT, "it is another part than %s", r->range);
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

/* The mark is of no use in S3. It is there so that a copy of the archive in a folder is one. */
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
  char after[S3_KEY_MAX + 1], last[S3_KEY_MAX + 1]; /* whole keys: what was asked for; the last that a page had */
  struct s3_page page;
  bucket_visitor *visit;
  void *arg;
};

static int accept_page(const struct s3_request *r, const struct s3_http_answer *a) {
  struct listing *l = r->arg;
  (void)a;
  return s3_page_read(r->into->data, r->into->len, &l->page);
}

/* As in a folder, what begins with a dot is not listed; nor are the objects by which consoles show empty folders. */
static bool is_hidden(const char *name, bool folder) {
  return !name[0] || name[0] == '.' || strstr(name, "/.") || (!folder && name[strlen(name) - 1] == '/');
}

static int visit_page(struct listing *l) {
  int rc = DW_OK;
  for (size_t i = 0; i < l->page.count && rc == DW_OK; i++) {
    struct bucket_entry entry = l->page.entries[i];
    const int order = strcmp(entry.name, l->last);
    if (order < 0 || strncmp(entry.name, l->prefix, strlen(l->prefix)) != 0)
      return dw_fail(DW_IO, "listing %s: the store gives keys out of order, or others than were asked for",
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
      rc = dw_fail(DW_IO, "listing %s: the store's pages do not come to an end", b->url);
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
    return dw_fail(DW_INVALID,
                   "s3:// is followed by a bucket's name, as in s3://my-bucket/prefix; endpoint and keys are not "
                   "part of the URL, but are in AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
  if (strstr(prefix, "//") || strstr(prefix, "/.") || strchr(prefix, '?'))
    return dw_fail(DW_INVALID,
                   "the prefix in s3://BUCKET/PREFIX has no '?', and no part that is empty or begins with a dot");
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
