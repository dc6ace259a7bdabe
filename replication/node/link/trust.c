/* See trust.h.
 *
 * A binding takes effect when the id is claimed, and a worker writes the file afterwards, so a full or hung disk
 * does not lock nodes out. A binding that is lost in a crash is made again at the next connection. */
#include "replication/node/link/trust.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/lifecycle/identity.h"
#include "replication/node/link/link_internal.h"
#include "replication/util/audit.h"

#define FILE_NAME "BOUND"
#define SECOND_NS 1000000000ull
#define WARN_NS (86400 * SECOND_NS)
#define REFUSAL_LINES 10u /* per second */

typedef unsigned long long ull;

/* ---- the file ------------------------------------------------------------------------------- */

static int find_dir(struct node *n) {
  char store[4096];
  const int rc = engine_store_dir(n->e, store, sizeof store);
  if (rc) return rc;
  const char *end = strrchr(store, '/');
  n->trust->dir = strndup(store, end ? (size_t)(end - store) : 0);
  return n->trust->dir ? DW_OK : dw_fail_nomem(sizeof store);
}

static int load_bound(struct node *n) {
  uint8_t *bytes = NULL;
  size_t size = 0;
  bool there = false;
  char *path = path_join(n->trust->dir, FILE_NAME);
  int rc = path ? n->env->ops->exists(n->env, path, &there) : DW_NO_MEMORY;
  if (!rc && there) rc = env_read_file(n->env, path, CERT_BINDINGS_FILE_BYTES, &bytes, &size);
  if (!rc && there && (rc = cert_bindings_decode(bytes, size, &n->trust->bound)))
    dw_fail_prefix(
        rc,
        "cannot read the file that binds node ids to certificates (delete it to bind them again as nodes connect): %s",
        path);
  free(bytes);
  free(path);
  return rc;
}

/* False: there is nothing to save. */
static bool save_prepare(struct trust *t) {
  pthread_mutex_lock(&t->mu);
  t->save.changes = t->bound.changes;
  t->save.bytes.len = 0;
  const bool due = t->save.changes != t->save.saved && cert_bindings_encode(&t->bound, &t->save.bytes) == DW_OK;
  pthread_mutex_unlock(&t->mu);
  return due;
}

static void save_run(void *node) { /* worker */
  struct node *n = node;
  struct trust *t = n->trust;
  t->save.rc = env_write_file_atomic(n->env, t->dir, FILE_NAME, t->save.bytes.data, t->save.bytes.len);
  if (t->save.rc) t->save.why = dw_error_keep();
}

static void save_done(void *node) {
  struct node *n = node;
  struct trust *t = n->trust;
  if (t->save.rc && !t->save.failed)
    engine_log(n->e, DW_LOG_WARN, "cannot save the file that binds node ids to certificates; will retry: %s",
               t->save.why.text);
  t->save.running = false;
  t->save.failed = t->save.rc != DW_OK;
  if (!t->save.failed) t->save.saved = t->save.changes;
}

static void save_soon(struct node *n) {
  struct trust *t = n->trust;
  if (!t->save.running && !n->stopping && save_prepare(t))
    t->save.running = transport_work(n->t, save_run, save_done, n) == DW_OK;
}

/* ---- logging and auditing ------------------------------------------------------------------ */

static const char *holder_of(const struct node_link *l) {
  return l->tls && !l->step.running && tls_peer(l->tls)->who.name[0] ? tls_peer(l->tls)->who.name : NULL;
}

static void record(struct node_link *l, struct audit_event event) {
  event.via = "node", event.address = l->address, event.certificate = holder_of(l);
  audit_record(l->n->trust->audit, &event);
}

/* Rate-limited, because refused peers keep retrying and there may be many of them. */
void trust_note(struct node_link *l, const char *why) {
  struct trust *t = l->n->trust;
  const uint64_t now = node_now(l->n);
  if (now - t->lines_ns >= SECOND_NS) t->lines_ns = now, t->lines = 0;
  if (t->lines >= REFUSAL_LINES || log_dedup_is_repeat(&t->told, hash64(why, strlen(why)) | 1, why, now)) return;
  t->lines++;
  engine_log(l->n->e, DW_LOG_WARN, "replication connection %s %s failed: %s", l->dialled ? "to" : "from", l->address,
             why);
}

void trust_refused(struct node_link *l, const char *why) {
  l->n->trust->refused += !l->dialled;
  record(l, (struct audit_event){.kind = AUDIT_REFUSAL, .event = "tls-refused", .why = why});
  trust_note(l, why);
}

void trust_audit(dw_engine *e, struct audit *audit) {
  struct node *n = engine_replication(e);
  if (n && n->trust) n->trust->audit = audit;
}

/* ---- authorization ------------------------------------------------------------------------- */

int trust_guest(struct node_link *l) {
  const struct cert_name *who = &tls_peer(l->tls)->who;
  const dw_options *opt = l->n->opt;
  if (who->kind == CERT_NODE || (opt->may_follow && who->name[0] && opt->may_follow(opt->may_follow_arg, who->name)))
    return DW_OK;
  return dw_fail(DW_INVALID,
                 "\"%s\" has a client certificate instead of a node certificate%s, and that user does not have the "
                 "replicate permission",
                 who->name, who->cluster[0] ? "" : " (--tls-nodes)");
}

static struct cert_binding bound_id_of(uint64_t node_id, const struct cert_name *who) {
  struct cert_binding id = {.node_id = node_id, .kind = who->kind};
  memcpy(id.name, who->name, sizeof id.name);
  return id;
}

/* Returns true if the id was that of a removed member, and no member has it now. */
static bool is_freed(const struct node *n, uint64_t node_id) {
  const struct member_record *r = n->membership.record;
  bool removed = false;
  for (uint32_t i = 0; r && i < r->count; i++) removed |= r->entry[i].node_id == node_id;
  return removed && node_id && !member_record_by_id(r, node_id) && node_id != n->members.self.node_id;
}

static int bind_id(struct node_link *l, uint64_t node_id) {
  struct node *n = l->n;
  struct trust *t = n->trust;
  struct tls_info facts;
  /* Otherwise the removed node would bind its id again when it connects and is told of its removal. */
  if (tls_peer(l->tls)->who.kind == CERT_NODE && is_freed(n, node_id)) return DW_OK;
  tls_context_info(t->tls, &facts);
  const struct cert_binding self = bound_id_of(n->members.self.node_id, &facts.own),
                            claim = bound_id_of(node_id, &tls_peer(l->tls)->who);
  pthread_mutex_lock(&t->mu);
  const uint64_t before = t->bound.changes;
  const int rc = cert_bindings_claim(&t->bound, &self, &claim);
  const bool news = t->bound.changes != before;
  pthread_mutex_unlock(&t->mu);
  if (!news) return rc;
  char what[160];
  snprintf(what, sizeof what, "node id %llu is bound to the certificate of \"%s\"", (ull)node_id, claim.name);
  engine_log(n->e, DW_LOG_INFO, "%s (connection with %s)", what, l->address);
  record(l, (struct audit_event){
                .kind = claim.kind == CERT_NODE ? AUDIT_ACTION : AUDIT_LOGIN, .event = "node-bound", .what = what});
  save_soon(n);
  return rc;
}

/* A node that has connected only without TLS has no binding yet, but a client must not take its id. */
static bool is_a_node(const struct node *n, uint64_t node_id) {
  if (peer_ids_has(&n->ids, node_id) || members_find(&n->members.list, node_id)) return true;
  if (member_record_by_id(n->membership.record, node_id)) return true;
  for (const struct peer *p = n->peers; p; p = p->next)
    if (p->conn && p->admitted && !p->guest && shipper_hello(p->ship)->node_id == node_id) return true;
  return false;
}

int trust_claim(void *link, enum msg_type type, uint64_t node_id) {
  struct node_link *l = link;
  const bool guest = link_is_guest(l);
  if (guest && type != MSG_HELLO && type != MSG_REFUSE)
    return dw_fail(DW_INVALID, "\"%s\" has a client certificate, which allows following but not sending %s",
                   holder_of(l), msg_name(type));
  if (l->node_id && l->node_id != node_id)
    return dw_fail(DW_CORRUPT, "protocol error: received %s from node %llu on the connection of node %llu",
                   msg_name(type), (ull)node_id, (ull)l->node_id);
  if (l->node_id) return DW_OK;
  if (guest && is_a_node(l->n, node_id))
    return dw_fail(DW_LOCKED,
                   "node id %llu belongs to a cluster node, so \"%s\" cannot use it with a client certificate",
                   (ull)node_id, holder_of(l));
  const int rc = bind_id(l, node_id);
  if (rc) return rc;
  l->node_id = node_id;
  if (guest)
    record(l, (struct audit_event){.kind = AUDIT_LOGIN, .event = "log-in", .user = holder_of(l), .what = "follow"});
  return DW_OK;
}

bool trust_forget(struct node *n, uint64_t node_id) {
  struct trust *t = n->trust;
  if (!t) return false;
  pthread_mutex_lock(&t->mu);
  const bool was = cert_bindings_forget(&t->bound, node_id);
  pthread_mutex_unlock(&t->mu);
  if (was)
    engine_log(
        n->e, DW_LOG_WARN,
        "node id %llu is no longer bound to a certificate; it will be bound to the next certificate that claims it",
        (ull)node_id);
  return was;
}

/* ---- periodic checks ----------------------------------------------------------------------- */

/* A follower can receive the removal of a member together with the addition of one that has the same id. So an id that
 * is in use is unbound too, if its removal is new here. The record lists removed nodes in the order of their removal.
 */
static void unbind_removed(struct node *n) {
  struct trust *t = n->trust;
  const struct member_record *r = n->membership.record;
  const struct hash128 handled = t->last_removed;
  bool is_new = t->started && hash128_zero(&handled);
  t->membership_changes = n->membership.changes;
  for (uint32_t i = 0; r && i < r->count; i++) {
    const struct member_entry *m = &r->entry[i];
    if (m->state != DW_MEMBER_REMOVED || !m->node_id) continue;
    if (is_new || is_freed(n, m->node_id)) (void)trust_forget(n, m->node_id);
    is_new |= hash128_eq(&m->incarnation, &handled);
    t->last_removed = m->incarnation;
  }
}

/* Certificates may have been revoked, permissions removed, or a guest's id claimed by a node. */
static void review_links(struct trust *t) {
  for (struct node_link *l = t->links; l; l = l->next) {
    if (!l->conn || l->ended || l->phase != LINK_ENCRYPTED) continue;
    int rc = tls_recheck(l->tls);
    if (!rc) rc = trust_guest(l);
    if (!rc && l->node_id) rc = bind_id(l, l->node_id);
    if (rc) link_refuse(l, rc, false);
  }
}

static void warn_of_expiry(struct node *n, uint64_t now_ns) {
  struct trust *t = n->trust;
  struct tls_info facts;
  tls_context_info(t->tls, &facts);
  if (facts.days_left > CERT_WARN_DAYS) t->warned_ns = 0;
  if (facts.days_left > CERT_WARN_DAYS || (t->warned_ns && now_ns - t->warned_ns < WARN_NS)) return;
  t->warned_ns = now_ns;
  if (facts.days_left < 0)
    engine_log(n->e, DW_LOG_ERROR,
               "this node's TLS certificate has expired; new connections will fail until it is renewed");
  else
    engine_log(n->e, DW_LOG_WARN, "this node's TLS certificate expires in %lld days; renew it",
               (long long)facts.days_left);
}

uint64_t trust_pump(struct node *n, uint64_t now_ns, bool tick) {
  struct trust *t = n->trust;
  if (!t) return UINT64_MAX;
  if (t->membership_changes != n->membership.changes) unbind_removed(n);
  t->started = true;
  if (now_ns >= t->review_ns || t->reviewed_trust != tls_context_trust(t->tls)) {
    t->review_ns = now_ns + SECOND_NS;
    t->reviewed_trust = tls_context_trust(t->tls);
    review_links(t);
    warn_of_expiry(n, now_ns);
    save_soon(n);
  }
  const uint64_t next = link_handshake_pump(n, now_ns);
  link_sweep(t);
  if (!tick) return next;
  uint32_t plain = 0;
  for (const struct node_link *l = t->links; l; l = l->next) plain += l->up && l->phase == LINK_PLAIN;
  t->plain_links = plain;
  if (!t->save.failed) save_soon(n);
  return next;
}

void trust_own_region(struct node *n, char out[DW_REGION_BYTES]) {
  struct tls_info facts = {0};
  if (n->trust) tls_context_info(n->trust->tls, &facts);
  snprintf(out, DW_REGION_BYTES, "%s", facts.own.region);
}

void trust_status(struct node *n, dw_status *s) {
  struct trust *t = n->trust;
  struct tls_info facts;
  if (!t) return;
  tls_context_info(t->tls, &facts);
  s->tls = t->required ? DW_TLS_REQUIRED : DW_TLS_OPTIONAL;
  s->tls_plain_links = t->plain_links;
  s->tls_days_left = facts.days_left;
  s->tls_refused = t->refused;
  memcpy(s->tls_name, facts.own.name, sizeof facts.own.name);
  memcpy(s->tls_problem, facts.problem, sizeof facts.problem);
}

/* ---- lifecycle ------------------------------------------------------------------------------ */

static void files_changed(void *node, bool trouble, const char *line) { /* Runs on the TLS context's thread. */
  const struct node *n = node;
  engine_log(n->e, trouble ? DW_LOG_ERROR : DW_LOG_INFO, "%s", line);
}

static void log_tls_mode(struct node *n) {
  struct tls_info facts;
  tls_context_info(n->trust->tls, &facts);
  engine_log(n->e, n->trust->required ? DW_LOG_INFO : DW_LOG_WARN,
             "this node's certificate is \"%s\"; TLS between nodes is %s", facts.own.name,
             n->trust->required ? "required"
                                : "optional, so nodes that connect without TLS are accepted without authentication");
  if (facts.problem[0]) engine_log(n->e, DW_LOG_ERROR, "%s", facts.problem);
  if (n->opt->listen && facts.own.kind != CERT_NODE)
    engine_log(n->e, DW_LOG_WARN,
               "the certificate of \"%s\" is not a node certificate, so other nodes will refuse it%s", facts.own.name,
               facts.own.cluster[0] ? "" : "; list all nodes in --tls-nodes");
}

int trust_create(struct node *n) {
  if (!tls_is_enabled(n->opt)) return DW_OK;
  struct trust *t = n->trust = calloc(1, sizeof *t);
  if (!t) return dw_fail_nomem(sizeof *t);
  pthread_mutex_init(&t->mu, NULL);
  t->required = n->opt->tls != DW_TLS_OPTIONAL;
  int rc = find_dir(n);
  if (!rc) rc = load_bound(n);
  if (!rc) rc = tls_context_of(n->opt, files_changed, n, &t->tls);
  if (!rc) log_tls_mode(n);
  return rc;
}

void trust_destroy(struct node *n) {
  struct trust *t = n->trust;
  if (!t) return;
  if (save_prepare(t)) save_run(n), save_done(n);
  link_sweep(t);
  tls_context_close(t->tls);
  cert_bindings_free(&t->bound);
  buf_free(&t->plain), buf_free(&t->save.bytes);
  pthread_mutex_destroy(&t->mu);
  free(t->dir);
  free(t);
  n->trust = NULL;
}
