/* The router's HTTP server: /status, /metrics, /healthz and /readyz. It runs on its own thread, and shows the copy of
 * the state that the loop makes at each tick. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/router/router.h"
#include "replication/server/http/http_accept.h"
#include "replication/server/metrics/exposition.h"

static const struct field_spec router_fields[] = {
    {FIELD(struct router_view, clients), METRIC_GAUGE, "router_clients", "Open client connections."},
    {FIELD(struct router_view, memory_bytes), METRIC_GAUGE, "router_memory_bytes",
     "Memory that the buffers of all clients use."},
    {FIELD(struct router_view, reads), METRIC_COUNTER, "router_reads_total", "Read commands received."},
    {FIELD(struct router_view, weakened_reads), METRIC_COUNTER, "router_weakened_reads_total",
     "Reads that a policy has weakened because the primary was overloaded."},
    {FIELD(struct router_view, session_reads), METRIC_COUNTER, "router_session_reads_total",
     "Reads at the default level that were sent to a follower without the primary's read point."},
    {FIELD(struct router_view, writes), METRIC_COUNTER, "router_writes_total",
     "Write commands and writing transactions received."},
    {FIELD(struct router_view, retries), METRIC_COUNTER, "router_retries_total",
     "Attempts that ended without a final reply."},
    {FIELD(struct router_view, timeouts), METRIC_COUNTER, "router_timeouts_total",
     "Requests that failed because --timeout had passed."},
    {FIELD(struct router_view, in_doubt), METRIC_COUNTER, "router_in_doubt_total",
     "Requests that were answered with INDOUBT."},
    {FIELD(struct router_view, primary_changes), METRIC_COUNTER, "router_primary_changes_total",
     "Changes of the primary or of its epoch."},
    {FIELD(struct router_view, memory_closes), METRIC_COUNTER, "router_memory_closes_total",
     "Connections closed because of a memory limit."},
    {FIELD(struct router_view, subscriber_closes), METRIC_COUNTER, "router_subscriber_closes_total",
     "Subscribers disconnected because they may have missed a message or keyspace event."},
    {0}};

/* A removed node keeps its slot for a while, because clients may still have links to it. */
static bool is_shown(const struct node_facts *n) {
  return n->address[0] && (n->up || !n->removed);
}

static char *status_page(const struct router *r, const struct router_view *v) {
  static const char *const breakers[] = {"closed", "open", "recovering"};
  cJSON *root = cJSON_CreateObject();
  json_text(root, "primary", primary_is_up(v) ? v->nodes[v->primary].address : NULL);
  json_u64(root, "epoch", v->mark.epoch);
  json_u64(root, "acknowledged_lsn", v->mark.lsn);
  json_bool(root, "primary_overloaded", primary_is_overloaded(v));
  json_bool(root, "strong_reads", read_point_is_strong(&v->point, v->now_ms));
  json_bool(root, "tokens", r->opt.tokens);
  json_fields(root, router_fields, v);
  cJSON *nodes = cJSON_AddArrayToObject(root, "nodes");
  for (size_t i = 0; nodes && i < v->node_count; i++) {
    const struct node_facts *n = &v->nodes[i];
    if (!is_shown(n)) continue;
    cJSON *node = json_append_object(nodes);
    json_text(node, "address", n->address);
    json_text(node, "region", n->region);
    json_text(node, "role", !n->up ? "down" : n->is_primary ? "primary" : "follower");
    json_text(node, "breaker", breakers[breaker_state(&v->candidates[i], v->now_ms)]);
    json_u64(node, "epoch", n->epoch);
    json_u64(node, "applied_lsn", n->applied_lsn);
    json_u64(node, "lag_ms", v->candidates[i].lag_ms);
    json_u64(node, "latency_us", v->candidates[i].latency_us);
    json_u64(node, "reads", n->reads);
    json_u64(node, "failures", n->failures);
  }
  char *text = cJSON_Print(root);
  cJSON_Delete(root);
  return text;
}

static void node_metrics(struct exposition *x, const struct router_view *v) {
  static const struct {
    const char *name;
    enum metric_kind kind;
    const char *help;
  } families[] = {
      {"router_node_up", METRIC_GAUGE, "1 if the node answers the router's probes."},
      {"router_node_breaker_open", METRIC_GAUGE, "1 if the node's circuit breaker is open."},
      {"router_node_latency_seconds", METRIC_GAUGE, "The moving average of the node's response time."},
      {"router_node_lag_seconds", METRIC_GAUGE, "How long the node has been behind a position of the primary."},
      {"router_node_reads_total", METRIC_COUNTER, "Reads that the node has served."},
      {"router_node_failures_total", METRIC_COUNTER, "Connections to the node that failed or timed out."}};
  for (size_t f = 0; f < sizeof families / sizeof *families; f++) {
    expose_family(x, families[f].name, families[f].kind, families[f].help);
    for (size_t i = 0; i < v->node_count; i++) {
      const struct node_facts *n = &v->nodes[i];
      const struct candidate *c = &v->candidates[i];
      const double values[] = {n->up,
                               breaker_state(c, v->now_ms) == BREAKER_OPEN,
                               (double)c->latency_us / 1e6,
                               (double)c->lag_ms / 1e3,
                               (double)n->reads,
                               (double)n->failures};
      if (is_shown(n))
        expose_print(x, "dabbawal_%s{%s,address=\"%s\"} %.15g\n", x->family, x->base, expose_label(n->address).text,
                     values[f]);
    }
  }
}

static char *metrics_page(const struct router *r, const struct router_view *v) {
  struct buf out = {0};
  struct exposition x = {.out = &out};
  snprintf(x.base, sizeof x.base, "region=\"%s\"", expose_label(r->opt.region).text);
  expose_gauge(&x, "router_has_primary", primary_is_up(v), "1 if the router can reach a primary.");
  expose_gauge(&x, "router_primary_overloaded", primary_is_overloaded(v), "1 while policies may weaken reads.");
  expose_gauge(&x, "router_strong_reads", read_point_is_strong(&v->point, v->now_ms),
               "1 while reads at the default level see the writes of all routers.");
  expose_fields(&x, router_fields, v);
  node_metrics(&x, v);
  if (x.no_memory || buf_append(&out, "", 1)) buf_free(&out);
  return (char *)out.data;
}

static enum MHD_Result on_request(void *arg, struct MHD_Connection *c, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state) {
  struct router *r = arg;
  (void)version, (void)upload;
  if (!*state || *upload_size) { /* the request is not complete yet */
    *state = r;
    *upload_size = 0;
    return MHD_YES;
  }
  pthread_mutex_lock(&r->shared_lock);
  const struct router_view v = r->report;
  pthread_mutex_unlock(&r->shared_lock);
  const char *type = "text/plain; charset=utf-8";
  unsigned status = MHD_HTTP_OK;
  char *body;
  if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0) {
    status = MHD_HTTP_METHOD_NOT_ALLOWED;
    body = strdup("method not allowed: use GET or HEAD\n");
  } else if (strcmp(url, "/status") == 0) {
    type = "application/json";
    body = status_page(r, &v);
  } else if (strcmp(url, "/metrics") == 0) {
    type = "text/plain; version=0.0.4; charset=utf-8";
    body = metrics_page(r, &v);
  } else if (strcmp(url, "/healthz") == 0 || strcmp(url, "/readyz") == 0) {
    if (url[1] == 'r' && !primary_is_up(&v)) status = MHD_HTTP_SERVICE_UNAVAILABLE;
    body = strdup(status == MHD_HTTP_OK ? "ok\n" : "the router cannot reach a primary\n");
  } else {
    status = MHD_HTTP_NOT_FOUND;
    body = strdup("not found: try /status /metrics /healthz /readyz\n");
  }
  struct MHD_Response *response =
      body ? MHD_create_response_from_buffer(strlen(body), body, MHD_RESPMEM_MUST_COPY) : NULL;
  free(body);
  if (!response) return MHD_NO;
  MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, type);
  MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
  const enum MHD_Result result = MHD_queue_response(c, status, response);
  MHD_destroy_response(response);
  return result;
}

int report_start(struct router *r, const char *address, struct http_acceptor **out, uint16_t *port) {
  const struct http_options options = {.listen = address,
                                       .tls = r->opt.client_tls,
                                       .tls_required = r->opt.client_tls,
                                       .log = logger_engine,
                                       .log_arg = r->log};
  return http_acceptor_open(&options, on_request, r, out, port);
}
