/* The router's HTTP server: /status, /metrics, /healthz and /readyz. It runs on its own thread, and shows the copy of
 * the state that the loop makes at each tick. */
#include <cjson/cJSON.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/router/router.h"
#include "replication/server/http/http_accept.h"
#include "replication/server/metrics/exposition.h"

#define FIELD(name) #name, offsetof(struct router_view, name)
static const struct {
  const char *name;
  size_t offset;
  bool counter;
  const char *help;
} numbers[] = {
    {FIELD(clients), false, "Open client connections."},
    {FIELD(memory_bytes), false, "Memory that the buffers of all clients use."},
    {FIELD(reads), true, "Read commands received."},
    {FIELD(weakened_reads), true, "Reads that a policy has weakened because the primary was overloaded."},
    {FIELD(writes), true, "Write commands and writing transactions received."},
    {FIELD(retries), true, "Attempts that ended without a final reply."},
    {FIELD(timeouts), true, "Requests that failed because --timeout had passed."},
    {FIELD(in_doubt), true, "Requests that were answered with INDOUBT."},
    {FIELD(primary_changes), true, "Changes of the primary or of its epoch."},
    {FIELD(memory_closes), true, "Connections closed because of a memory limit."},
};
#define NUMBERS (sizeof numbers / sizeof *numbers)

static uint64_t number_of(const struct router_view *v, size_t i) {
  return *(const uint64_t *)((const char *)v + numbers[i].offset);
}

static void add_number(cJSON *object, const char *name, uint64_t value) {
  char text[24]; /* an epoch does not fit into a double */
  snprintf(text, sizeof text, "%llu", (unsigned long long)value);
  cJSON_AddRawToObject(object, name, text);
}

static char *status_page(const struct router *r, const struct router_view *v) {
  static const char *const breakers[] = {"closed", "open", "recovering"};
  cJSON *root = cJSON_CreateObject();
  cJSON_AddItemToObject(root, "primary",
                        primary_is_up(v) ? cJSON_CreateString(v->nodes[v->primary].address) : cJSON_CreateNull());
  add_number(root, "epoch", v->mark.epoch);
  add_number(root, "acknowledged_lsn", v->mark.lsn);
  cJSON_AddBoolToObject(root, "primary_overloaded", primary_is_overloaded(v));
  cJSON_AddBoolToObject(root, "tokens", r->opt.tokens);
  for (size_t i = 0; i < NUMBERS; i++) add_number(root, numbers[i].name, number_of(v, i));
  cJSON *nodes = cJSON_AddArrayToObject(root, "nodes");
  for (size_t i = 0; nodes && i < v->node_count; i++) {
    const struct node_facts *n = &v->nodes[i];
    if (!n->address[0]) continue;
    cJSON *node = cJSON_CreateObject();
    cJSON_AddItemToArray(nodes, node);
    cJSON_AddStringToObject(node, "address", n->address);
    cJSON_AddStringToObject(node, "region", n->region);
    cJSON_AddStringToObject(node, "role", !n->up ? "down" : n->is_primary ? "primary" : "follower");
    cJSON_AddStringToObject(node, "breaker", breakers[breaker_state(&v->candidates[i], v->now_ms)]);
    add_number(node, "epoch", n->epoch);
    add_number(node, "applied_lsn", n->applied_lsn);
    add_number(node, "lag_ms", v->candidates[i].lag_ms);
    add_number(node, "latency_us", v->candidates[i].latency_us);
    add_number(node, "reads", n->reads);
    add_number(node, "failures", n->failures);
  }
  char *text = cJSON_Print(root);
  cJSON_Delete(root);
  return text;
}

static void node_metrics(struct exposition *x, const struct router_view *v) {
  static const char *const families[][3] = {
      {"router_node_up", "gauge", "1 if the node answers the router's probes."},
      {"router_node_breaker_open", "gauge", "1 if the node's circuit breaker is open."},
      {"router_node_latency_seconds", "gauge", "The moving average of the node's response time."},
      {"router_node_lag_seconds", "gauge", "How long the node has been behind a position of the primary."},
      {"router_node_reads_total", "counter", "Reads that the node has served."},
      {"router_node_failures_total", "counter", "Connections to the node that failed or timed out."}};
  for (size_t f = 0; f < sizeof families / sizeof *families; f++) {
    expose_family(x, families[f][0], families[f][1], families[f][2]);
    for (size_t i = 0; i < v->node_count; i++) {
      const struct node_facts *n = &v->nodes[i];
      const struct candidate *c = &v->candidates[i];
      const double values[] = {n->up,
                               breaker_state(c, v->now_ms) == BREAKER_OPEN,
                               (double)c->latency_us / 1e6,
                               (double)c->lag_ms / 1e3,
                               (double)n->reads,
                               (double)n->failures};
      char address[256];
      expose_label(address, sizeof address, n->address);
      if (address[0])
        expose_print(x, "dabbawal_%s{%s,address=\"%s\"} %.15g\n", families[f][0], x->base, address, values[f]);
    }
  }
}

static char *metrics_page(const struct router *r, const struct router_view *v) {
  struct buf out = {0};
  struct exposition x = {.out = &out};
  char text[80];
  expose_label(text, sizeof text, r->opt.region);
  snprintf(x.base, sizeof x.base, "region=\"%s\"", text);
  expose_gauge(&x, "router_has_primary", primary_is_up(v), "1 if the router can reach a primary.");
  expose_gauge(&x, "router_primary_overloaded", primary_is_overloaded(v), "1 while policies may weaken reads.");
  for (size_t i = 0; i < NUMBERS; i++) {
    snprintf(text, sizeof text, "router_%s%s", numbers[i].name, numbers[i].counter ? "_total" : "");
    (numbers[i].counter ? expose_counter : expose_gauge)(&x, text, number_of(v, i), numbers[i].help);
  }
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
  pthread_mutex_lock(&r->report_lock);
  const struct router_view v = r->report;
  pthread_mutex_unlock(&r->report_lock);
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
