/* See security_setup.h. */
#include "replication/server/security_setup.h"

#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"
#include "replication/server/audit/audit_anchors.h"
#include "replication/server/audit/audit_writer.h"
#include "replication/server/users/users.h"
#include "wal/base/status.h"

static int noted(struct guard *g, int rc) {
  if (rc) g->refused = true;
  return rc;
}

static int may_join(void *arg, const struct hash128 *cluster_id) {
  struct guard *g = arg;
  const int rc = g->empty ? noted(g, closed_may_join(&g->closed, cluster_id)) : DW_OK;
  if (rc) g->stop(g->arg);
  return rc;
}

static void warnings(void *arg, struct host_warnings *w) {
  struct guard *g = arg;
  closed_warning(&g->closed, g->closed.clients && users_login_required(g->users), w->security, sizeof w->security);
  audit_writer_problem(g->audit, w->audit, sizeof w->audit);
}

int guard_begin(struct guard *g, const char *const *own_files) {
  const struct config *c = g->config;
  struct node_file node = {0};
  g->host = (struct engine_host){.closes = !c->insecure, .may_join = may_join, .warnings = warnings, .arg = g};
  const int rc = closed_look(c, &g->closed);
  if (rc) return rc;
  const int found = node_file_load_beside(env_posix(), c->data, own_files, &node);
  g->empty = found != DW_OK || hash128_zero(&node.cluster_id);
  if (found != DW_OK && found != DW_NOT_FOUND) return DW_OK; /* opening the engine will report the error */
  return noted(g, closed_before_open(&g->closed, &node.cluster_id, !c->coordinator && c->engine.role == DW_PRIMARY));
}

bool guard_may_begin(const struct guard *g) {
  return !g->empty || !closed_unguarded(&g->closed);
}

int guard_role(struct guard *g, bool begins) {
  return g->empty ? noted(g, closed_before_open(&g->closed, &(struct hash128){0}, begins)) : DW_OK;
}

/* Audits the options that need a restart to change; config_live.c audits the others. None of these values is secret. */
static void record_start(const struct guard *g, const char *warning) {
  const struct config *c = g->config;
  static const char *const modes[] = {[DW_ASYNC] = "async", [DW_SEMI_SYNC] = "semi-sync", [DW_SYNC] = "sync"};
  char what[1000];
  snprintf(what, sizeof what,
           "version=%s listen=%.200s resp=%.200s http=%.200s tls=%s insecure=%s mode=%s acks=%u audit-keep=%llu",
           dw_version(), c->listen ? c->listen : "-", c->resp ? c->resp : "-", c->http ? c->http : "-",
           !g->closed.tls           ? "no"
           : g->closed.tls_optional ? "optional"
                                    : "required",
           c->insecure ? "yes" : "no", modes[c->engine.mode ? c->engine.mode : DW_ASYNC], c->engine.acks,
           (unsigned long long)c->audit_keep_bytes);
  audit_record(g->audit, &(struct audit_event){.event = "started", .what = what, .why = warning});
}

int guard_open(struct guard *g, dw_engine *e, struct users *users) {
  struct engine_identity id;
  struct host_warnings w;
  g->users = users;
  engine_identity(e, &id);
  const bool has_users = users_any(users);
  int rc = noted(g, closed_once_open(&g->closed, &id.cluster_id, has_users));
  if (rc == DW_OK) rc = audit_writer_open(g->audit, g->config->data, id.node_id, g->config->audit_keep_bytes);
  if (rc) return rc;
  warnings(g, &w);
  if (w.security[0]) logger_line(g->log, DW_LOG_WARN, "%s", w.security);
  if (!has_users && closed_needs_log_in(&g->closed) && cluster_id_closed(&id.cluster_id))
    logger_line(g->log, DW_LOG_WARN,
                "there are no users yet, so this node accepts only the client certificate named " USER_FIRST_ADMIN
                " and connections on its local socket. To create users, see docs/operations/security/README.md");
  record_start(g, w.security);
  return anchorer_start(e, g->audit, users, &g->anchorer);
}

void guard_stopping(struct guard *g, const char *why) {
  audit_record(g->audit, &(struct audit_event){.event = "stopping", .why = why});
}

void guard_end(struct guard *g) {
  anchorer_stop(g->anchorer);
  g->anchorer = NULL;
}
