/* See auth.h. Errors use the wording of Redis 7.0, because client libraries match it. */
#include "replication/server/resp/access/auth.h"

#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/pubsub/channels.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"

#define NOAUTH "NOAUTH Authentication required."
#define UNKNOWN                                                                                                        \
  "LOADING this node cannot read its user accounts yet. Try again later, or use the admin socket or the `admin` "      \
  "certificate"

/* ---- audit log --------------------------------------------------------------------------------------- */

void auth_audit(const struct conn *c, struct audit_event event) {
  event.via = "resp";
  event.address = c->peer;
  event.certificate = c->access.certificate;
  if (!event.user && c->access.login.user) event.user = login_name(&c->access.login);
  audit_record(c->s->opt.audit, &event);
}

void auth_audit_change(const struct conn *c, const char *event, const char *what, int rc,
                       const struct dw_message *why) {
  char text[600];
  if (rc) snprintf(text, sizeof text, "%s: %.500s", why->in_doubt ? "in doubt" : "refused", why->text);
  auth_audit(c, (struct audit_event){.event = event, .what = what, .why = rc ? text : NULL});
}

static void record_log_in(const struct conn *c) {
  auth_audit(c, (struct audit_event){.kind = AUDIT_LOGIN, .event = "log-in"});
}

void auth_audit_refusal(const struct conn *c, const char *name, const char *why) {
  auth_audit(c, (struct audit_event){.kind = AUDIT_REFUSAL, .event = "refused", .what = name, .why = why});
}

/* The arguments of a failed command are not recorded. They could be anything, as in CONFIG SET requirepass. */
void auth_audit_command(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, uint64_t errors) {
  const struct subcommand *sub = subcommand_of(cmd, spec);
  if (!c->s->opt.audit || !((sub ? sub->rights : spec->rights) & PERM_ADMIN)) return;
  if ((sub ? sub->rights : spec->rights) & RECORDS_ITSELF) return;
  if (!sub && spec->rights & RECORDS_BEGIN && !cmd_is(cmd, 1, "BEGIN")) return;
  const bool failed = atomic_load_explicit(&c->l->counts.errors, memory_order_relaxed) != errors;
  char what[400];
  command_name(cmd, spec, what);
  const char *event = strcmp(what, "config|set") == 0 && !failed ? "setting" : "command";
  size_t n = strlen(what);
  for (size_t i = sub ? 2 : 1; !failed && !(spec->flags & CMD_SECRET) && i < cmd->argc && n < sizeof what; i++) {
    /* DW.FOLLOW is recorded before its address is checked, and that may be user:password@host. */
    const uint8_t *at = memrchr(cmd->argv[i], '@', cmd->argl[i]), *from = at ? at : cmd->argv[i];
    const size_t len = cmd->argl[i] - (size_t)(from - cmd->argv[i]);
    n += (size_t)snprintf(what + n, sizeof what - n, " %s%.*s", at ? "..." : "", (int)(len < 128 ? len : 128),
                          (const char *)from);
  }
  auth_audit(c, (struct audit_event){.event = event, .what = what, .why = failed ? "the command failed" : NULL});
}

/* ---- identity ---------------------------------------------------------------------------------------- */

static enum access_state refresh_login(struct conn *c) {
  static const atomic_uint_fast64_t never;
  struct access *a = &c->access;
  struct users *users = c->s->opt.users;
  const bool anonymous = a->login.by == LOGIN_NONE || a->login.by == LOGIN_DEFAULT;
  const uint64_t before = users ? atomic_load_explicit(users_version(users), memory_order_acquire) : 0;
  if (anonymous && !a->ended && a->transport_login == LOGIN_CERTIFICATE && a->certificate &&
      users_login_certificate(users, a->certificate, &a->login))
    record_log_in(c);
  const enum access_state s = users_refresh_login(users, &a->login);
  a->ended |= s == ACCESS_REVOKED;
  if (a->ended) login_end(&a->login); /* the client must not silently continue as `default` */
  a->changed = true;
  a->version = !users ? &never : a->login.served ? users_version(users) : NULL;
  a->seen = before;
  atomic_store_explicit(&a->shown, a->login.id, memory_order_relaxed);
  return a->ended ? ACCESS_REVOKED : s;
}

static enum access_state login_state(struct conn *c) {
  const struct access *a = &c->access;
  return a->version && atomic_load_explicit(a->version, memory_order_acquire) == a->seen ? ACCESS_GRANTED
                                                                                         : refresh_login(c);
}

void auth_reset(struct conn *c) {
  struct access *a = &c->access;
  login_end(&a->login);
  a->ended = false;
  if (a->transport_login == LOGIN_LOCAL) users_login_local(&a->login);
  if (a->transport_login == LOGIN_NODE && auth_has_users(c)) users_login_node(&a->login);
  if (a->login.user) record_log_in(c);
  (void)refresh_login(c);
}

/* If there is no memory for the certificate's name, the client has to log in with a password. */
static void set_transport_login(struct conn *c, enum login_by transport_login, const char *certificate) {
  c->access.transport_login = transport_login;
  free(c->access.certificate);
  c->access.certificate = certificate ? strdup(certificate) : NULL;
  auth_reset(c);
}

void auth_by_admin_socket(struct conn *c) {
  set_transport_login(c, LOGIN_LOCAL, NULL);
}
void auth_by_certificate(struct conn *c, const char *name) {
  set_transport_login(c, LOGIN_CERTIFICATE, name);
}
void auth_by_node(struct conn *c, const char *name) {
  set_transport_login(c, LOGIN_NODE, name);
}

bool auth_granted(struct conn *c) {
  return login_state(c) == ACCESS_GRANTED;
}

uint32_t auth_user_id(const struct conn *c) {
  return c->access.login.id;
}

bool auth_has_users(struct conn *c) {
  struct user_table *t = c->s->opt.users ? users_table(c->s->opt.users) : NULL;
  const bool has = c->s->opt.users && !(t && t->open);
  table_release(t);
  return has;
}

void auth_free(struct conn *c) {
  login_end(&c->access.login);
  user_release(c->access.worker_user);
  free(c->access.certificate);
}

/* ---- permissions ------------------------------------------------------------------------------------- */

static const char *unauthenticated_error(struct conn *c, enum access_state s, const char *noauth) {
  c->quit |= s == ACCESS_REVOKED;
  return s == ACCESS_UNKNOWN ? UNKNOWN
         : s == ACCESS_REVOKED
             ? "NOAUTH this connection's login was revoked because its user or password was removed or "
               "disabled. Connect and log in again"
             : noauth;
}

void auth_refuse_unauthenticated(struct conn *c, const char *noauth) {
  conn_error(c, "%s", unauthenticated_error(c, login_state(c), noauth));
}

static void refuse(struct conn *c, const char *name, enum denial denial, const char *before) {
  auth_audit_refusal(c, name, denial_text(denial));
  if (denial == ACL_DENIED_COMMAND)
    conn_error(c, "%sNOPERM this user has no permissions to run the '%s' command", before, name);
  else
    conn_error(c, "%sNOPERM this user has no permissions to access one of the %s used as arguments", before,
               denial == ACL_DENIED_KEY ? "keys" : "channels");
}

void auth_refuse_key(struct conn *c, const char *command) {
  refuse(c, command, ACL_DENIED_KEY, "");
}

static bool permits(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, const char *before) {
  const struct user_record *u = user_is(c->access.login.user);
  const enum denial denial = u ? acl_check_command(u, cmd, spec) : ACL_ALLOWED;
  char name[COMMAND_NAME_BYTES];
  if (denial == ACL_ALLOWED) return true;
  command_name(cmd, spec, name);
  const bool ends = strcmp(name, "exec") == 0; /* a refused EXEC ends the transaction too */
  if (ends) txn_leave(c);
  refuse(c, name, denial, ends ? EXEC_ABORTED " " : before);
  return false;
}

bool auth_permits(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec) {
  if (c->current.large_command || c->access.password_checked)
    return true; /* it has already run, and only collects its reply */
  const enum access_state s = login_state(c);
  if (spec->rights & ANYBODY) return true;
  /* The wrapped command is checked too, so a router's client gets the error for the command that it has sent. */
  if (s == ACCESS_GRANTED && c->routed && cmd_is(cmd, 0, "dw.once") && !auth_has_permissions(c, PERM_WRITE))
    return true;
  if (s == ACCESS_GRANTED) return permits(c, cmd, spec, "");
  const bool ends = strcmp(spec->name, "exec") == 0;
  if (ends) txn_leave(c);
  auth_audit_refusal(c, spec->name,
                     s == ACCESS_UNKNOWN ? "this node cannot read its user accounts" : "the client has not logged in");
  conn_error(c, "%s%s", ends ? EXEC_ABORTED " " : "", unauthenticated_error(c, s, NOAUTH));
  return false;
}

void auth_recheck_after_read(struct conn *c) {
  if (!c->access.login.user && login_state(c) != ACCESS_GRANTED && server_role(c->s) == DW_FOLLOWER) conn_drop(c);
}

bool auth_permits_queued(struct conn *c, const struct cmd *cmd) {
  return permits(c, cmd, resp_find(cmd->argv[0], cmd->argl[0]), EXEC_ABORTED " ");
}

bool auth_has_permissions(const struct conn *c, unsigned rights) {
  const struct user_record *u = user_is(c->access.login.user);
  return !u || (rights & EVERY_KEY ? user_may_every_key(u, rights & PERMS_ALL) : user_has(u, rights));
}

bool auth_may_run(struct conn *c, const char *name) {
  const struct cmd cmd = {1, (const uint8_t *[]){(const uint8_t *)name}, (size_t[]){strlen(name)}};
  if (!auth_granted(c)) return false;
  const struct user_record *u = user_is(c->access.login.user);
  return !u || acl_check_command(u, &cmd, resp_find(cmd.argv[0], cmd.argl[0])) == ACL_ALLOWED;
}

bool auth_may_read_key(const struct conn *c, const uint8_t *key, size_t n) {
  const struct user_record *u = user_is(c->access.login.user);
  return !u || (acl_has_or_is_granted(u, PERM_READ) && patterns_allow_key(u, PERM_READ, key, n));
}

bool auth_may_write(const struct conn *c) {
  const struct user_record *u = user_is(c->access.login.user);
  return !u || acl_has_or_is_granted(u, PERM_WRITE);
}

bool auth_permits_subscriptions(struct conn *c) {
  static const char *const commands[] = {
      [TOPIC_CHANNEL] = "subscribe", [TOPIC_PATTERN] = "psubscribe", [TOPIC_SHARDED] = "ssubscribe"};
  if (login_state(c) != ACCESS_GRANTED) return false;
  const struct user_record *u = user_is(c->access.login.user);
  for (enum topic_kind kind = TOPIC_CHANNEL; u && c->access.changed && kind < TOPIC_KINDS; kind++)
    for (const struct topic_name *t = NULL; (t = subscriber_next(c->pubsub.subscriber, kind, t));)
      if (!acl_may_subscribe(u, commands[kind], t->bytes, t->n)) return false;
  c->access.changed = false;
  return true;
}

const struct user_record *auth_user_for_worker(struct conn *c, unsigned rights) {
  if (auth_has_permissions(c, rights | EVERY_KEY)) return NULL;
  user_release(c->access.worker_user);
  c->access.worker_user = user_hold(c->access.login.user);
  return user_is(c->access.worker_user);
}

void auth_attach_user(struct conn *c, struct job *j) {
  j->user = user_hold(c->access.login.user);
  j->audit_conn = c;
}

/* ---- passwords --------------------------------------------------------------------------------------- */

struct password_work {
  struct work w;
  struct proof *proof; /* NULL: the check was cancelled */
};

static void on_ready(void *password_work) {
  work_is_done(password_work);
}

static void password_work_after(struct work *w) {
  struct password_work *k = (struct password_work *)w;
  struct access *a = &w->c->access;
  if (k->proof) a->verdict = users_check_password_end(w->c->s->opt.users, k->proof, &a->login);
  if (k->proof && a->verdict == AUTH_OK) a->ended = false;
  a->password_checked = true;
  a->version = NULL;
  a->password_work = NULL;
  free(k);
}

void auth_cancel_password_check(struct conn *c) {
  struct password_work *k = c->access.password_work;
  if (!k) return;
  const bool silenced = users_check_password_end(c->s->opt.users, k->proof, NULL) == AUTH_PENDING;
  k->proof = NULL;
  if (silenced) work_is_done(&k->w);
}

static enum auth_result start_password_check(struct conn *c, const struct credentials *who) {
  struct password_work *k = calloc(1, sizeof *k);
  if (!k) return AUTH_BUSY;
  k->w = (struct work){.l = c->l, .after = password_work_after};
  const enum auth_result verdict =
      users_check_password(c->s->opt.users, who, &c->access.login, on_ready, &k->w, &k->proof);
  if (verdict != AUTH_PENDING) {
    free(k);
    return verdict;
  }
  c->access.password_work = k;
  work_await(c, &k->w);
  return AUTH_PENDING;
}

/* An unknown user name is not recorded, because it may be a password that was typed in the wrong place. */
static void refuse_log_in(struct conn *c, const struct credentials *who, enum auth_result verdict) {
  struct user_table *t = users_table(c->s->opt.users);
  const struct user_record *u = user_is(t ? table_find(t, who->name, who->name_n) : NULL);
  const char *why = verdict == AUTH_BUSY      ? "too many logins are waiting for a password check"
                    : verdict == AUTH_UNKNOWN ? "this node cannot read its user accounts"
                    : !u                      ? "there is no such user"
                    : u->flags & USER_ON      ? "wrong password"
                                              : "the user is disabled";
  auth_audit(c, (struct audit_event){
                    .kind = AUDIT_REFUSAL, .event = "log-in-refused", .user = u ? u->name : "(unknown)", .why = why});
  table_release(t);
  conn_error(c, "%s",
             verdict == AUTH_BUSY
                 ? "TRYAGAIN too many logins are waiting, so this password was not checked. Try again later"
             : verdict == AUTH_UNKNOWN ? UNKNOWN
                                       : WRONGPASS);
}

bool auth_log_in(struct conn *c, const struct cmd *cmd, size_t name, size_t password, enum handled *h) {
  struct access *a = &c->access;
  const struct credentials who = {.name = name ? (const void *)cmd->argv[name] : USER_DEFAULT,
                                  .name_n = name ? cmd->argl[name] : strlen(USER_DEFAULT),
                                  .password = cmd->argv[password],
                                  .password_n = cmd->argl[password],
                                  .peer = c->peer};
  const enum auth_result verdict = a->password_checked ? a->verdict : start_password_check(c, &who);
  a->password_checked = false;
  *h = verdict == AUTH_PENDING ? HANDLE_LATER : HANDLED;
  if (verdict == AUTH_OK) {
    a->ended = false;
    (void)refresh_login(c);
    record_log_in(c);
  } else if (verdict != AUTH_PENDING) {
    refuse_log_in(c, &who, verdict);
  }
  return verdict == AUTH_OK;
}
