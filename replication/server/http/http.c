/* See http.h. Everything is bounded: connections, memory for a request, seconds that a client may dawdle. Pages
 * are made whole in memory and given to libmicrohttpd, which serves them from its one thread; bad requests it answers
 * by itself. */
#include "replication/server/http/http.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/store/store.h"
#include "replication/failover/status.h"
#include "replication/server/http/http_accept.h"
#include "replication/server/http/status_page.h"
#include "replication/server/process/recent_events.h"
#include "replication/server/status/findings/findings.h"
#include "replication/server/status/latency_json.h"
#include "replication/server/status/status_json.h"
#include "replication/util/text.h"
#include "wal/base/status.h"
#include "wal/base/thread_pool.h"

struct http_server {
  struct http_options opt;
  struct http_acceptor *acceptor;
  uint16_t port;
  atomic_uint_fast64_t requests;
};

struct page {
  unsigned status;
  const char *type;
  const char *policy; /* Content-Security-Policy; NULL: none */
  struct buf body;
};

static int page_text(struct page *p, unsigned status, const char *text) {
  p->status = status;
  int rc = buf_append(&p->body, text, strlen(text));
  return rc ? rc : buf_append(&p->body, "\n", 1);
}

/* What a probe has to say; error texts in it may come from other nodes. */
static int page_why(struct page *p, bool good, const char *why) {
  char clean[512];
  text_clean(clean, sizeof clean, why);
  return page_text(p, good ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, clean);
}

/* ---- pages ------------------------------------------------------------------------------------- */

static int page_metrics(const struct http_server *h, struct node_view *v, struct page *p) {
  (void)h;
  metrics_process(v);
  p->type = "text/plain; version=0.0.4; charset=utf-8";
  return metrics_render(v, &p->body);
}

static int page_health(const struct http_server *h, struct node_view *v, struct page *p) {
  (void)h;
  char why[512];
  struct health health;
  status_health(&v->status, &v->epochs, &health);
  bool good = node_healthy(&health, why, sizeof why);
  return page_why(p, good, why);
}

static int page_ready(const struct http_server *h, struct node_view *v, struct page *p) {
  char why[512];
  struct health health;
  status_health(&v->status, &v->epochs, &health);
  bool good = node_ready(&v->status, &health, node_staleness_bound(v, h->opt.max_staleness_ms), why, sizeof why);
  return page_why(p, good, why);
}

static int page_status(const struct http_server *h, struct node_view *v, struct page *p) {
  (void)h;
  char *json = status_json(&v->status, &v->uncounted, &v->epochs, NULL);
  if (json && v->has_failover) json = failover_json_join(json, &v->failover, NULL);
  if (json && v->has_resp) json = client_json_join(json, &v->resp, NULL);
  if (json) json = latency_json_join(json, &v->meters, v->has_resp ? &v->resp : NULL, NULL);
  if (json) json = drill_json_join(json, &v->drill, NULL);
  if (json) json = findings_json_join(json, NULL);
  if (!json) return DW_NO_MEMORY;
  p->type = "application/json";
  int rc = page_text(p, MHD_HTTP_OK, json);
  free(json);
  return rc;
}

static int page_events(const struct http_server *h, struct node_view *v, struct page *p) {
  (void)v;
  char *json = events_json(h->opt.events, h->opt.cluster_name);
  if (!json) return DW_NO_MEMORY;
  p->type = "application/json";
  int rc = page_text(p, MHD_HTTP_OK, json);
  free(json);
  return rc;
}

/* What load balancers ask: one line, the same for both. */
static int page_role(struct page *p, const struct node_view *v, bool good, const char *not_because) {
  char why[512];
  const dw_status *s = &v->status;
  snprintf(why, sizeof why, "%srole=%s%s epoch=%llu primary=%s%s%.200s", good ? "" : "no: ", status_role(s->role),
           s->fenced ? " fenced" : "", (unsigned long long)(s->fenced ? s->promised_epoch : s->epoch),
           s->primary_client[0] ? s->primary_client : "unknown", *not_because ? " " : "", not_because);
  return page_why(p, good, why);
}

static int page_primary(const struct http_server *h, struct node_view *v, struct page *p) {
  (void)h;
  char why[HEALTH_WHY_BYTES + 16] = "";
  const dw_status *s = &v->status;
  struct health health;
  status_health(s, &v->epochs, &health);
  const bool good = health_leads(s, &health), failed = s->failed && !good;
  if (s->role == DW_PRIMARY && !s->fenced) /* else it is said already, and nothing about writes */
    snprintf(why, sizeof why, "%s%s", failed ? "failed: " : "",
             s->stopping && !failed ? "stopping" : health_first(&health, HEALTH_SERIOUS));
  return page_role(p, v, good, why);
}

static int page_replica(const struct http_server *h, struct node_view *v, struct page *p) {
  char why[512] = "";
  struct health health;
  status_health(&v->status, &v->epochs, &health);
  if (v->status.apply_delay_ms)
    return page_role(p, v, false,
                     "this is a delayed follower (--apply-delay), so its data is intentionally out of date");
  const uint64_t bound = node_staleness_bound(v, h->opt.max_staleness_ms);
  bool good = v->status.role == DW_FOLLOWER && node_ready(&v->status, &health, bound, why, sizeof why);
  return page_role(p, v, good, good || v->status.role == DW_PRIMARY ? "" : why);
}

static int page_index(const struct http_server *h, struct node_view *v, struct page *p) {
  char text[1024];
  (void)h;
  p->type = "text/html; charset=utf-8";
  snprintf(text, sizeof text,
           "<!DOCTYPE html><html lang=en><title>dabbawal %s</title><h1>dabbawal %s, %s</h1><ul>"
           "<li><a href=/status>/status</a> node status as JSON<li><a href=/metrics>/metrics</a> Prometheus metrics"
           "<li><a href=/events>/events</a> recent log messages"
           "<li><a href=/healthz>/healthz</a> liveness check<li><a href=/readyz>/readyz</a> readiness check for reads"
           "<li><a href=/primary>/primary</a> succeeds on the writable primary"
           "<li><a href=/replica>/replica</a> succeeds on a follower that is ready for reads</ul></html>",
           dw_version(), dw_version(), status_role(v->status.role));
  return page_text(p, MHD_HTTP_OK, text);
}

static const struct {
  const char *path;
  int (*make)(const struct http_server *, struct node_view *, struct page *);
  bool options; /* answers OPTIONS as GET: what HAProxy's httpchk sends unless told otherwise */
  enum { FOR_USERS, FOR_USERS_UNLESS_OPEN, FOR_ALL } audience; /* FOR_ALL: the health checks */
} pages[] = {{"/metrics", page_metrics, false, FOR_USERS_UNLESS_OPEN},
             {"/healthz", page_health, false, FOR_ALL},
             {"/readyz", page_ready, false, FOR_ALL},
             {"/status", page_status, false, FOR_USERS},
             {"/events", page_events, false, FOR_USERS},
             {"/primary", page_primary, true, FOR_ALL},
             {"/replica", page_replica, true, FOR_ALL},
             {"/", page_index, false, FOR_USERS}};

static size_t find_page(const char *url) {
  size_t i = 0;
  while (i < sizeof pages / sizeof *pages && strcmp(pages[i].path, url) != 0) i++;
  return i;
}

static bool allowed(const char *method, const char *url) {
  if (strcmp(method, MHD_HTTP_METHOD_GET) == 0 || strcmp(method, MHD_HTTP_METHOD_HEAD) == 0) return true;
  size_t i = find_page(url);
  return strcmp(method, MHD_HTTP_METHOD_OPTIONS) == 0 && i < sizeof pages / sizeof *pages && pages[i].options;
}

static bool needs_login(const struct http_server *h, size_t i) {
  if (pages[i].audience == FOR_USERS_UNLESS_OPEN && h->opt.open_metrics) return false;
  struct login nobody = {0}; /* he may be `default` */
  const bool free_for_all = users_allow(h->opt.users, &nobody, PERM_MONITOR);
  login_end(&nobody);
  return !free_for_all;
}

/* Some HTTP libraries ask for text/html by themselves, Java's among them; browsers name XHTML as well. */
static bool from_browser(struct MHD_Connection *c) {
  const char *accept = MHD_lookup_connection_value(c, MHD_HEADER_KIND, MHD_HTTP_HEADER_ACCEPT);
  return accept && strstr(accept, "text/html") && strstr(accept, "application/xhtml+xml");
}

static int page_browser(struct page *p) {
  p->type = "text/html; charset=utf-8";
  p->policy = page_policy;
  return buf_append(&p->body, page_html, strlen(page_html));
}

static int page_of_node(struct http_server *h, size_t i, struct page *p) {
  struct node_view *v = calloc(1, sizeof *v);
  if (v) v->for_health_check = pages[i].audience == FOR_ALL;
  int rc = v ? h->opt.collect(h->opt.arg, v) : DW_NO_MEMORY;
  if (v) v->http_requests = atomic_load(&h->requests);
  if (rc == DW_OK) rc = pages[i].make(h, v, p);
  free(v);
  return rc;
}

static void page_unavailable(struct page *p) {
  p->body.len = 0;
  p->type = "text/plain; charset=utf-8";
  page_text(p, MHD_HTTP_INTERNAL_SERVER_ERROR, "the node's status is temporarily unavailable; try again");
}

static void make_page(struct http_server *h, size_t i, bool for_browser, struct page *p) {
  *p = (struct page){.status = MHD_HTTP_OK, .type = "text/plain; charset=utf-8"};
  if (i == sizeof pages / sizeof *pages)
    page_text(p, MHD_HTTP_NOT_FOUND, "not found: try / /status /metrics /healthz /readyz /primary /replica /events");
  else if (for_browser ? page_browser(p) : page_of_node(h, i, p))
    page_unavailable(p);
}

/* A request for a page that is not a health check. Both the users and the status may have to be read from the disk. */
struct page_job {
  struct http_job job;
  struct http_server *h;
  size_t index;
  bool for_browser;
  enum { PAGE_NEW, PAGE_UNCHECKED, PAGE_NEEDS_LOGIN, PAGE_ALLOWED, PAGE_MADE } state;
  struct page page; /* its body is in job.output */
};

static void run_page_job(struct http_job *job) {
  struct page_job *j = (struct page_job *)job;
  if (j->state == PAGE_UNCHECKED && needs_login(j->h, j->index)) {
    j->state = PAGE_NEEDS_LOGIN;
    return;
  }
  make_page(j->h, j->index, j->for_browser, &j->page);
  job->output = j->page.body;
  j->state = PAGE_MADE;
}

/* Returns false if there is no page yet; the handler is then called again. */
static bool page_from_job(struct http_server *h, struct MHD_Connection *c, const char *url, struct page *p) {
  struct page_job *j = (struct page_job *)http_acceptor_job(c, sizeof *j);
  if (!j) {
    page_unavailable(p);
    return true;
  }
  switch (j->state) {
  case PAGE_NEW:
    atomic_fetch_add(&h->requests, 1);
    j->job.run = run_page_job;
    j->h = h;
    j->index = find_page(url);
    j->for_browser = strcmp(url, "/") == 0 && from_browser(c);
    j->state = PAGE_UNCHECKED;
    /* After this return, libmicrohttpd stops reading. If the connection were suspended now, it would read again when it
     * resumes, and drop a client that has shut down its sending side. */
    return false;
  case PAGE_UNCHECKED: break;
  case PAGE_NEEDS_LOGIN: {
    const char *why = "";
    const enum http_verdict verdict = http_acceptor_login(c, url, &why);
    if (verdict == HTTP_PENDING) return false;
    if (verdict == HTTP_ALLOWED) {
      j->state = PAGE_ALLOWED;
      break;
    }
    page_text(p,
              verdict == HTTP_UNKNOWN     ? MHD_HTTP_UNAUTHORIZED
              : verdict == HTTP_FORBIDDEN ? MHD_HTTP_FORBIDDEN
                                          : MHD_HTTP_SERVICE_UNAVAILABLE,
              why);
    return true;
  }
  default:
    *p = j->page;
    j->job.output = (struct buf){0};
    return true;
  }
  http_acceptor_run_job(c);
  return false;
}

/* ---- libmicrohttpd ------------------------------------------------------------------------------ */

static enum MHD_Result answer(struct MHD_Connection *c, struct page *p, const char *allow) {
  /* The response takes the body over and frees it. */
  struct MHD_Response *r = MHD_create_response_from_buffer(
      p->body.len, p->body.data, p->body.data ? MHD_RESPMEM_MUST_FREE : MHD_RESPMEM_PERSISTENT);
  if (!r) {
    buf_free(&p->body);
    return MHD_NO;
  }
  MHD_add_response_header(r, MHD_HTTP_HEADER_CONTENT_TYPE, p->type);
  MHD_add_response_header(r, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
  MHD_add_response_header(r, "X-Content-Type-Options", "nosniff");
  if (p->policy) MHD_add_response_header(r, "Content-Security-Policy", p->policy);
  if (allow) MHD_add_response_header(r, MHD_HTTP_HEADER_ALLOW, allow);
  if (p->status == MHD_HTTP_UNAUTHORIZED)
    MHD_add_response_header(r, MHD_HTTP_HEADER_WWW_AUTHENTICATE, "Basic realm=\"dabbawal\", charset=\"UTF-8\"");
  enum MHD_Result rc = MHD_queue_response(c, p->status, r);
  MHD_destroy_response(r);
  return rc;
}

static enum MHD_Result on_request(void *arg, struct MHD_Connection *c, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state) {
  struct http_server *h = arg;
  struct page p = {.type = "text/plain; charset=utf-8"};
  (void)version, (void)upload;
  if (!allowed(method, url)) {
    if (*state) return MHD_NO;
    *state = h;
    atomic_fetch_add(&h->requests, 1);
    page_text(&p, MHD_HTTP_METHOD_NOT_ALLOWED, "method not allowed: use GET or HEAD");
    return answer(c, &p, "GET, HEAD");
  }
  if (!*state) { /* headers only so far */
    *state = h;
    return MHD_YES;
  }
  if (*upload_size) { /* a body that nobody wants */
    *upload_size = 0;
    return MHD_YES;
  }
  const size_t i = find_page(url);
  if (i == sizeof pages / sizeof *pages || pages[i].audience == FOR_ALL) {
    atomic_fetch_add(&h->requests, 1);
    make_page(h, i, false, &p);
  } else if (!page_from_job(h, c, url, &p)) {
    return MHD_YES;
  }
  return answer(c, &p, NULL);
}

int http_server_start(const struct http_options *opt, struct http_server **out) {
  struct http_server *h = calloc(1, sizeof *h);
  if (!h) return dw_fail_nomem(sizeof *h);
  h->opt = *opt;
  h->opt.listen = NULL; /* borrowed */
  int rc = thread_pool_acquire(store_thread_uncounted);
  if (rc == DW_OK && (rc = http_acceptor_open(opt, on_request, h, &h->acceptor, &h->port))) thread_pool_release();
  if (rc)
    free(h);
  else
    *out = h;
  return rc;
}

uint16_t http_server_port(const struct http_server *h) {
  return h->port;
}

uint64_t http_server_requests(const struct http_server *h) {
  return atomic_load(&h->requests);
}

void http_server_tune(struct http_server *h, uint64_t max_staleness_ms, bool open_metrics) {
  h->opt.max_staleness_ms = max_staleness_ms;
  h->opt.open_metrics = open_metrics;
}

void http_server_stop(struct http_server *h) {
  if (!h) return;
  http_acceptor_close(h->acceptor);
  thread_pool_release();
  free(h);
}
