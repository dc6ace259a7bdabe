/* See s3_http.h. It uses the multi interface even for one transfer, because the easy interface allows a cancellation
 * check only once a second. */
#include "replication/archive/bucket/s3/s3_http.h"

#include "wal/base/status.h"

#if __has_include(<curl/curl.h>)
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "replication/archive/bucket/s3/s3_next_hop.h"
#include "replication/net/curl_library.h"
#include "wal/base/thread.h"

#define TEXT_MAX 65536u
#define CONNECT_S 10L
#define STALL_S 30L /* a transfer fails after this long below STALL_BYTES per second */
#define STALL_BYTES 1024L
#define LOCAL_TIMEOUT_S 5L
#define LOOK_MS 50

struct s3_http {
  CURLM *multi;
  CURL *easy;
  struct buf text;
  char why[CURL_ERROR_SIZE];

  /* the current request */
  const struct s3_http_request *request;
  struct s3_http_answer *answer;
  uint64_t skipped;
  size_t kept;
  bool enough; /* we aborted the transfer because we have enough bytes */
  int rc;
};

/* If the line is that header, copies its value, truncated to fit. */
static bool header_value(const char *line, size_t n, const char *name, char *value, size_t cap) {
  size_t at = strlen(name);
  if (n < at || strncasecmp(line, name, at) != 0) return false;
  while (at < n && (line[at] == ' ' || line[at] == '\t')) at++;
  while (n > at && (unsigned char)line[n - 1] <= ' ') n--;
  snprintf(value, cap, "%.*s", (int)(n - at), line + at);
  return true;
}

static size_t on_header(char *line, size_t one, size_t n, void *arg) {
  struct s3_http_answer *a = ((struct s3_http *)arg)->answer;
  char value[64];
  (void)one;
  if (header_value(line, n, "HTTP/", value, sizeof value))
    *a = (struct s3_http_answer){0}; /* discard the headers of a 100 or of a proxy's response */
  if (header_value(line, n, "etag:", value, sizeof value)) a->has_etag = true;
  if (header_value(line, n, "x-amz-delete-marker:", value, sizeof value)) a->delete_marker = !strcasecmp(value, "true");
  if (header_value(line, n, "date:", value, sizeof value)) {
    time_t date = curl.curl_getdate(value, NULL);
    a->date_s = date > 0 && date <= UINT32_MAX ? date : 0;
  }
  header_value(line, n, "x-amz-bucket-region:", a->region, sizeof a->region);
  header_value(line, n, "x-amz-server-side-encryption:", a->encryption, sizeof a->encryption);
  header_value(line, n, "content-range:", a->range, sizeof a->range);
  return n;
}

static size_t on_body(char *bytes, size_t one, size_t n, void *arg) {
  struct s3_http *h = arg;
  const struct s3_http_request *r = h->request;
  long status = 0;
  (void)one;
  curl.curl_easy_getinfo(h->easy, CURLINFO_RESPONSE_CODE, &status);
  const bool wanted = r->into && (status == 200 || status == 206);
  const uint64_t to_skip = wanted && status == 200 ? r->skip - h->skipped : 0;
  const size_t skip = to_skip < n ? (size_t)to_skip : n, room = (wanted ? r->keep : TEXT_MAX) - h->kept;
  const size_t take = n - skip < room ? n - skip : room;
  h->rc = buf_append(wanted ? r->into : &h->text, bytes + skip, take);
  h->skipped += skip, h->kept += take;
  h->enough = skip + take < n;
  return h->rc || h->enough ? 0 : n;
}

static int header_list(const struct buf *headers, struct curl_slist **list) {
  for (size_t at = 0; at < headers->len;) {
    const char *line = (const char *)headers->data + at;
    struct curl_slist *longer = curl.curl_slist_append(*list, line);
    if (!longer) return dw_fail_nomem(strlen(line));
    *list = longer;
    at += strlen(line) + 1;
  }
  return DW_OK;
}

static int set_up(struct s3_http *h, const struct s3_http_request *r, struct curl_slist *headers) {
  CURL *e = h->easy;
  curl.curl_easy_reset(e);
  bool failed = curl.curl_easy_setopt(e, CURLOPT_URL, r->url) ||
                curl.curl_easy_setopt(e, CURLOPT_CUSTOMREQUEST, r->method) ||
                curl.curl_easy_setopt(e, CURLOPT_USERAGENT, "dabbawal");
  if (r->ca_bundle[0]) { /* trust only this bundle */
    failed = failed || curl.curl_easy_setopt(e, CURLOPT_CAINFO, r->ca_bundle);
    curl.curl_easy_setopt(e, CURLOPT_CAPATH, NULL);
  }
  if (r->local) {
    failed = failed || curl.curl_easy_setopt(e, CURLOPT_PROXY, "");
    curl.curl_easy_setopt(e, CURLOPT_TIMEOUT, LOCAL_TIMEOUT_S);
  }
  if (r->body) {
    curl.curl_easy_setopt(e, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)r->body_bytes);
    curl.curl_easy_setopt(e, CURLOPT_POSTFIELDS, r->body);
  }
  curl.curl_easy_setopt(e, CURLOPT_HTTPHEADER, headers);
  curl.curl_easy_setopt(e, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
  curl.curl_easy_setopt(e, CURLOPT_PATH_AS_IS, 1L);
  curl.curl_easy_setopt(e, CURLOPT_NOSIGNAL, 1L);
#if CURL_AT_LEAST_VERSION(7, 87, 0)
  curl.curl_easy_setopt(e, CURLOPT_QUICK_EXIT, 1L); /* do not wait for a lookup of its own that hangs */
#endif
  curl.curl_easy_setopt(e, CURLOPT_OPENSOCKETFUNCTION, open_curl_socket);
  curl.curl_easy_setopt(e, CURLOPT_BUFFERSIZE, 262144L);
  curl.curl_easy_setopt(e, CURLOPT_CONNECTTIMEOUT, CONNECT_S);
  curl.curl_easy_setopt(e, CURLOPT_LOW_SPEED_TIME, STALL_S);
  curl.curl_easy_setopt(e, CURLOPT_LOW_SPEED_LIMIT, STALL_BYTES);
  curl.curl_easy_setopt(e, CURLOPT_ERRORBUFFER, h->why);
  curl.curl_easy_setopt(e, CURLOPT_HEADERFUNCTION, on_header);
  curl.curl_easy_setopt(e, CURLOPT_HEADERDATA, h);
  curl.curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_body);
  curl.curl_easy_setopt(e, CURLOPT_WRITEDATA, h);
  return failed ? dw_fail(DW_NO_MEMORY, "libcurl rejected the options of the request") : DW_OK;
}

/* If a proxy's name has no answer, libcurl may still find that it does not need the proxy. */
static int resolve(struct s3_http *h, const struct bucket *owner, struct curl_slist **resolved) {
  char address[ADDRESS_BYTES];
  struct dns_answer found;
  const enum s3_next_hop hop = s3_next_hop(h->request->url, !h->request->local, address);
  if (hop == S3_HOP_NONE) return DW_OK;
  const unsigned timeout_ms = (h->request->local ? LOCAL_TIMEOUT_S : CONNECT_S) * 1000;
  const int rc = dns_wait(address, DNS_FRESH, timeout_ms, &owner->cancelled, &found);
  if (rc == DW_CLOSED) return bucket_check_cancelled(owner);
  if (rc && hop == S3_HOP_PROXY) return DW_OK;
  if (rc) return dw_fail_prefix(rc == DW_INVALID ? DW_IO : rc, "cannot resolve the host name");
  *resolved = resolved_for_curl(address, &found);
  curl.curl_easy_setopt(h->easy, CURLOPT_RESOLVE, *resolved);
  return DW_OK;
}

static int transfer(struct s3_http *h, const struct bucket *owner, CURLcode *result) {
  CURLMcode code = curl.curl_multi_add_handle(h->multi, h->easy);
  int rc = DW_OK, running = 1, left;
  while (!code && running && (rc = bucket_check_cancelled(owner)) == DW_OK) {
    sigset_t before;
    signals_block(&before); /* libcurl starts a thread to resolve names */
    code = curl.curl_multi_perform(h->multi, &running);
    signals_restore(&before);
    if (!code && running) code = curl.curl_multi_poll(h->multi, NULL, 0, LOOK_MS, NULL);
  }
  const CURLMsg *done = curl.curl_multi_info_read(h->multi, &left);
  if (done)
    *result = done->data.result;
  else if (rc == DW_OK)
    rc = dw_fail(DW_IO, "libcurl failed with error code %d", (int)code);
  curl.curl_multi_remove_handle(h->multi, h->easy);
  return rc;
}

static int create(struct s3_http **out) {
  int rc = curl_library_load("s3://");
  if (rc) return rc;
  struct s3_http *h = calloc(1, sizeof *h);
  if (h && (h->multi = curl.curl_multi_init()) && (h->easy = curl.curl_easy_init())) {
    *out = h;
    return DW_OK;
  }
  s3_http_close(h);
  return dw_fail_nomem(sizeof *h);
}

int s3_http_exchange(struct s3_http **http, const struct bucket *owner, const struct s3_http_request *r,
                     struct s3_http_answer *a) {
  struct curl_slist *headers = NULL, *resolved = NULL;
  CURLcode result = CURLE_OK;
  *a = (struct s3_http_answer){0};
  int rc = *http ? DW_OK : create(http);
  struct s3_http *h = *http;
  if (!h) return rc;
  h->request = r, h->answer = a;
  h->text.len = h->kept = h->skipped = 0;
  h->enough = false, h->rc = DW_OK, h->why[0] = 0;
  rc = header_list(r->headers, &headers);
  if (rc == DW_OK) rc = set_up(h, r, headers);
  if (rc == DW_OK) rc = resolve(h, owner, &resolved);
  if (rc == DW_OK) rc = transfer(h, owner, &result);
  curl.curl_slist_free_all(headers);
  curl.curl_slist_free_all(resolved);
  if (rc || h->rc) return rc ? rc : h->rc;
  if (result && !h->enough) {
    a->lasting =
        result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE || result == CURLE_URL_MALFORMAT;
    return dw_fail(result == CURLE_OPERATION_TIMEDOUT ? DW_TIMEOUT : DW_IO, "%s",
                   h->why[0] ? h->why : curl.curl_easy_strerror(result));
  }
  curl.curl_easy_getinfo(h->easy, CURLINFO_RESPONSE_CODE, &a->status);
  a->text = h->text;
  return DW_OK;
}

void s3_http_close(struct s3_http *h) {
  if (!h) return;
  if (h->easy) curl.curl_easy_cleanup(h->easy);
  if (h->multi) curl.curl_multi_cleanup(h->multi);
  buf_free(&h->text);
  free(h);
}

#else /* the library can be built without libcurl's headers */

int s3_http_exchange(struct s3_http **http, const struct bucket *owner, const struct s3_http_request *r,
                     struct s3_http_answer *a) {
  (void)http, (void)owner, (void)r;
  *a = (struct s3_http_answer){0};
  return dw_fail(DW_UNSUPPORTED, "s3:// is unavailable, because dabbawal was built without libcurl's headers (Debian's "
                                 "package libcurl4-openssl-dev)");
}

void s3_http_close(struct s3_http *h) {
  (void)h;
}

#endif
