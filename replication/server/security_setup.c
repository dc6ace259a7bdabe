/* See security_setup.h. */
#include "replication/server/security_setup.h"

#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"
#include "replication/server/audit/audit_anchors.h"
#include "replication/server/audit/audit_writer.h"
#include "replication/server/role_hook.h"
#include "replication/server/users/users.h"
#include "wal/base/status.h"

static int noted(struct security_setup *g, int rc) {
  if (rc) g->refused = true;
  return rc;
}

static int may_join(void *arg, const struct hash128 *cluster_id) {
  struct security_setup *g = arg;
  int rc = g->empty ? noted(g, protected_mode_may_join(&g->protected_mode, cluster_id)) : DW_OK;
  if (rc == DW_OK && g->refused) /* an embedded node is still running */
    rc = dw_fail(DW_INVALID, "protected mode has refused this node before; close it and open it again");
  if (rc) g->stop(g->arg);
  return rc;
}

static void warnings(void *arg, struct daemon_warnings *w) {
  struct security_setup *g = arg;
  protected_mode_warning(&g->protected_mode, g->protected_mode.clients && users_login_required(g->users), w->security,
                         sizeof w->security);
  audit_writer_problem(g->audit, w->audit, sizeof w->audit);
  if (g->role_hook) role_hook_get_status(g->role_hook, &w->role_hook);
}

int security_begin(struct security_setup *g, const char *const *own_files) {
  const struct config *c = g->config;
  struct node_file node = {0};
  g->host = (struct daemon_hooks){.protects = !c->insecure, .may_join = may_join, .warnings = warnings, .arg = g};
  g->host.preferred_region = c->failover.preferred_region;
  g->host.advertise = c->advertise;
  g->host.key_source = (struct key_source){.file = c->key_file, .command = c->key_command};
  if (c->key_file && c->key_command)
    return dw_fail(DW_INVALID, "give either --key-file or --key-command, but not both");
  const int rc = protected_mode_init(c, &g->protected_mode);
  if (rc) return rc;
  const int found = node_file_load_beside(env_posix(), c->data, own_files, &node);
  g->empty = found != DW_OK || hash128_zero(&node.cluster_id);
  if (found != DW_OK && found != DW_NOT_FOUND) return DW_OK; /* opening the engine will report the error */
  return noted(g, protected_mode_before_open(&g->protected_mode, &node.cluster_id,
                                             !c->coordinator && c->engine.role == DW_PRIMARY));
}

bool security_may_create_cluster(const struct security_setup *g) {
  return !g->empty || !protected_mode_exposed(&g->protected_mode);
}

int security_check_role(struct security_setup *g, bool begins) {
  return g->empty ? noted(g, protected_mode_before_open(&g->protected_mode, &(struct hash128){0}, begins)) : DW_OK;
}

/* Audits the options that need a restart to change; config_live.c audits the others. None of these values is secret. */
static void record_start(const struct security_setup *g, const char *warning) {
  const struct config *c = g->config;
  static const char *const modes[] = {[DW_ASYNC] = "async", [DW_SEMI_SYNC] = "semi-sync", [DW_SYNC] = "sync"};
  char what[1000];
  snprintf(what, sizeof what,
           "version=%s listen=%.200s resp=%.200s http=%.200s tls=%s insecure=%s mode=%s acks=%u audit-keep=%llu",
           dw_version(), c->listen ? c->listen : "-", c->resp ? c->resp : "-", c->http ? c->http : "-",
           !g->protected_mode.tls           ? "no"
           : g->protected_mode.tls_optional ? "optional"
                                            : "required",
           c->insecure ? "yes" : "no", modes[c->engine.mode ? c->engine.mode : DW_ASYNC], c->engine.acks,
           (unsigned long long)c->audit_keep_bytes);
  audit_record(g->audit, &(struct audit_event){.event = "started", .what = what, .why = warning});
}

int security_open(struct security_setup *g, dw_engine *e, struct users *users) {
  struct engine_identity id;
  struct daemon_warnings w;
  g->users = users;
  engine_identity(e, &id);
  const bool has_users = users_any(users);
  int rc = noted(g, protected_mode_after_open(&g->protected_mode, &id.cluster_id, has_users));
  if (rc == DW_OK) rc = audit_writer_open(g->audit, g->config->data, id.node_id, g->config->audit_keep_bytes);
  if (rc) return rc;
  warnings(g, &w);
  if (w.security[0]) logger_line(g->log, DW_LOG_WARN, "%s", w.security);
  if (!has_users && protected_mode_needs_login(&g->protected_mode) && cluster_id_is_protected(&id.cluster_id))
    logger_line(
        g->log, DW_LOG_WARN,
        "there are no users yet, so this node serves only clients that present the certificate named " USER_FIRST_ADMIN
        " or connect to its local Unix socket. To create users, see docs/operations/security/README.md");
  record_start(g, w.security);
  return anchorer_start(e, g->audit, users, &g->anchorer);
}

void security_stopping(struct security_setup *g, const char *why) {
  audit_record(g->audit, &(struct audit_event){.event = "stopping", .why = why});
}

void security_end(struct security_setup *g) {
  anchorer_stop(g->anchorer);
  g->anchorer = NULL;
}
