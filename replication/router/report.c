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

/* A copy of the state of each cluster's router. */
struct report {
  struct router_view sum; /* the counters of all, and the rest of the first */
  bool is_sharded;
  size_t count;
  struct router_view views[];
};

static void add_counters(struct router_view *sum, const struct router_view *v) {
  sum->weakened_reads += v->weakened_reads;
  sum->session_reads += v->session_reads;
  sum->retries += v->retries;
  sum->timeouts += v->timeouts;
  sum->in_doubt += v->in_doubt;
  sum->primary_changes += v->primary_changes;
  sum->subscriber_closes += v->subscriber_closes;
}

/* Leaves out removed shards. The caller frees the result, which is NULL if there is no memory. */
static struct report *take_report(struct router *first) {
  size_t count = 0;
  pthread_mutex_lock(first->shared_lock);
  for (const struct router *r = first; r; r = r->next) count++;
  struct report *all = malloc(sizeof *all + count * sizeof *all->views);
  if (all) *all = (struct report){.sum = first->report};
  for (const struct router *r = first; all && r; r = r->next) {
    if (r != first) add_counters(&all->sum, &r->report);
    if (!r->report.is_removed) all->views[all->count++] = r->report;
    all->is_sharded |= r->report.shard[0];
  }
  pthread_mutex_unlock(first->shared_lock);
  return all;
}

static bool has_strong_reads(const struct router_view *v) {
  return read_point_is_strong(&v->point, v->now_ms);
}

static size_t count_clusters(const struct report *all, bool (*fits)(const struct router_view *)) {
  size_t count = 0;
  for (size_t i = 0; i < all->count; i++) count += fits(&all->views[i]);
  return count;
}

static uint64_t unserved_slots(const struct report *all) {
  uint64_t served = 0;
  for (size_t i = 0; i < all->count; i++) served += all->views[i].slots;
  return SLOT_COUNT - least(served, SLOT_COUNT);
}

/* A removed node keeps its slot for a while, because clients may still have links to it. */
static bool is_shown(const struct node_facts *n) {
  return n->address[0] && (n->up || !n->removed);
}

static void cluster_status(cJSON *root, const struct router_view *v) {
  json_text(root, "primary", primary_is_up(v) ? v->nodes[v->primary].address : NULL);
  json_u64(root, "epoch", v->mark.epoch);
  json_u64(root, "acknowledged_lsn", v->mark.lsn);
  json_bool(root, "primary_overloaded", primary_is_overloaded(v));
  json_bool(root, "strong_reads", has_strong_reads(v));
}

static void node_status(cJSON *nodes, const struct router_view *v) {
  static const char *const breakers[] = {"closed", "open", "recovering"};
  for (size_t i = 0; nodes && i < v->node_count; i++) {
    const struct node_facts *n = &v->nodes[i];
    if (!is_shown(n)) continue;
    cJSON *node = json_append_object(nodes);
    json_text(node, "address", n->address);
    if (v->shard[0]) json_text(node, "shard", v->shard);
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
}

static void shard_status(cJSON *root, const struct report *all) {
  json_u64(root, "redirects", all->sum.redirects);
  json_u64(root, "unserved_slots", unserved_slots(all));
  cJSON *shards = cJSON_AddArrayToObject(root, "shards");
  for (const struct router_view *v = all->views; shards && v < all->views + all->count; v++) {
    cJSON *shard = json_append_object(shards);
    json_text(shard, "name", v->shard);
    json_u64(shard, "slots", v->slots);
    cluster_status(shard, v);
  }
}

static char *status_page(const struct router *r, const struct report *all) {
  cJSON *root = cJSON_CreateObject();
  cluster_status(root, all->count ? all->views : &all->sum);
  json_bool(root, "tokens", r->opt.tokens);
  json_fields(root, router_fields, &all->sum);
  if (all->is_sharded) shard_status(root, all);
  cJSON *nodes = cJSON_AddArrayToObject(root, "nodes");
  for (size_t i = 0; i < all->count; i++) node_status(nodes, &all->views[i]);
  char *text = cJSON_Print(root);
  cJSON_Delete(root);
  return text;
}

static void node_samples(struct exposition *x, const struct router_view *v, size_t family) {
  char shard[sizeof(struct label) + 16] = "";
  if (v->shard[0]) snprintf(shard, sizeof shard, ",shard=\"%s\"", expose_label(v->shard).text);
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
      expose_print(x, "dabbawal_%s{%s,address=\"%s\"%s} %.15g\n", x->family, x->base, expose_label(n->address).text,
                   shard, values[family]);
  }
}

static void node_metrics(struct exposition *x, const struct report *all) {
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
    for (size_t i = 0; i < all->count; i++) node_samples(x, &all->views[i], f);
  }
}

static void shard_metrics(struct exposition *x, const struct report *all) {
  const struct router_view *end = all->views + all->count;
  expose_counter(x, "router_redirects_total", all->sum.redirects,
                 "Requests that a shard has answered with MOVED or CLUSTERDOWN.");
  expose_gauge(x, "router_unserved_slots", unserved_slots(all), "Slots for which the router knows no shard.");
  expose_family(x, "router_shard_slots", METRIC_GAUGE, "Slots that the router sends to the shard.");
  for (const struct router_view *v = all->views; v < end; v++)
    expose_sample(x, v->slots, ",shard=\"%s\"", expose_label(v->shard).text);
  expose_family(x, "router_shard_has_primary", METRIC_GAUGE, "1 if the router can reach the shard's primary.");
  for (const struct router_view *v = all->views; v < end; v++)
    expose_sample(x, primary_is_up(v), ",shard=\"%s\"", expose_label(v->shard).text);
}

static char *metrics_page(const struct router *r, const struct report *all) {
  struct buf out = {0};
  struct exposition x = {.out = &out};
  snprintf(x.base, sizeof x.base, "region=\"%s\"", expose_label(r->opt.region).text);
  expose_gauge(&x, "router_has_primary", count_clusters(all, primary_is_up) == all->count,
               "1 if the router can reach the primary, or that of each shard.");
  expose_gauge(&x, "router_primary_overloaded", count_clusters(all, primary_is_overloaded) > 0,
               "1 while policies may weaken reads.");
  expose_gauge(&x, "router_strong_reads", count_clusters(all, has_strong_reads) == all->count,
               "1 while reads at the default level see the writes of all routers.");
  expose_fields(&x, router_fields, &all->sum);
  if (all->is_sharded) shard_metrics(&x, all);
  node_metrics(&x, all);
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
  struct report *all = take_report(r);
  if (!all) return MHD_NO;
  const char *type = "text/plain; charset=utf-8";
  unsigned status = MHD_HTTP_OK;
  char *body;
  if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0) {
    status = MHD_HTTP_METHOD_NOT_ALLOWED;
    body = strdup("method not allowed: use GET or HEAD\n");
  } else if (strcmp(url, "/status") == 0) {
    type = "application/json";
    body = status_page(r, all);
  } else if (strcmp(url, "/metrics") == 0) {
    type = "text/plain; version=0.0.4; charset=utf-8";
    body = metrics_page(r, all);
  } else if (strcmp(url, "/healthz") == 0 || strcmp(url, "/readyz") == 0) {
    if (url[1] == 'r' && !count_clusters(all, primary_is_up)) status = MHD_HTTP_SERVICE_UNAVAILABLE;
    body = strdup(status == MHD_HTTP_OK ? "ok\n" : "the router cannot reach a primary\n");
  } else {
    status = MHD_HTTP_NOT_FOUND;
    body = strdup("not found: try /status /metrics /healthz /readyz\n");
  }
  free(all);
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
