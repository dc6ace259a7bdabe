/* See auth.h. Errors use the wording of Redis 7.0, because client libraries match it. */
#include "replication/server/resp/auth.h"

#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/acl_check.h"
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

void access_record(const struct conn *c, struct audit_event event) {
  event.via = "resp";
  event.address = c->peer;
  event.certificate = c->access.certificate;
  if (!event.user && c->access.login.user) event.user = login_name(&c->access.login);
  audit_record(c->s->opt.audit, &event);
}

static void record_log_in(const struct conn *c) {
  access_record(c, (struct audit_event){.kind = AUDIT_LOG_IN, .event = "log-in"});
}

/* The arguments are not recorded, because keys can be as sensitive as values. */
static void record_refusal(const struct conn *c, const char *name, const char *why) {
  access_record(c, (struct audit_event){.kind = AUDIT_REFUSAL, .event = "refused", .what = name, .why = why});
}

/* The arguments of a failed command are not recorded. They could be anything, as in CONFIG SET requirepass. */
void access_ran(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, uint64_t errors) {
  const struct subcommand *sub = subcommand_of(cmd, spec);
  if (!c->s->opt.audit || !((sub ? sub->rights : spec->rights) & RIGHT_ADMIN)) return;
  if (sub ? sub->rights & RECORDS_ITSELF : spec->rights & RECORDS_BEGIN && !cmd_is(cmd, 1, "BEGIN")) return;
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
  access_record(c, (struct audit_event){.event = event, .what = what, .why = failed ? "the command failed" : NULL});
}

/* ---- identity ---------------------------------------------------------------------------------------- */

static enum standing look_again(struct conn *c) {
  static const atomic_uint_fast64_t never;
  struct access *a = &c->access;
  struct users *users = c->s->opt.users;
  const bool anonymous = a->login.by == LOGIN_NONE || a->login.by == LOGIN_DEFAULT;
  const uint64_t before = users ? atomic_load_explicit(users_version(users), memory_order_acquire) : 0;
  if (anonymous && !a->ended && a->door == LOGIN_CERTIFICATE && a->certificate &&
      users_login_certificate(users, a->certificate, &a->login))
    record_log_in(c);
  const enum standing s = users_look(users, &a->login);
  a->ended |= s == STANDS_ENDED;
  if (a->ended) login_end(&a->login); /* the client must not silently continue as `default` */
  a->changed = true;
  a->version = !users ? &never : a->login.served ? users_version(users) : NULL;
  a->seen = before;
  atomic_store_explicit(&a->shown, a->login.id, memory_order_relaxed);
  return a->ended ? STANDS_ENDED : s;
}

static enum standing look(struct conn *c) {
  const struct access *a = &c->access;
  return a->version && atomic_load_explicit(a->version, memory_order_acquire) == a->seen ? STANDS_IN : look_again(c);
}

void access_reset(struct conn *c) {
  struct access *a = &c->access;
  login_end(&a->login);
  a->ended = false;
  if (a->door == LOGIN_LOCAL) users_login_local(c->s->opt.users, &a->login);
  if (a->door == LOGIN_NODE && access_has_users(c)) users_login_node(&a->login);
  if (a->login.user) record_log_in(c);
  (void)look_again(c);
}

/* If there is no memory for the certificate's name, the client has to log in with a password. */
static void arrives(struct conn *c, enum login_by door, const char *certificate) {
  c->access.door = door;
  free(c->access.certificate);
  c->access.certificate = certificate ? strdup(certificate) : NULL;
  access_reset(c);
}

void access_by_local_socket(struct conn *c) {
  arrives(c, LOGIN_LOCAL, NULL);
}
void access_by_certificate(struct conn *c, const char *name) {
  arrives(c, LOGIN_CERTIFICATE, name);
}
void access_by_node(struct conn *c, const char *name) {
  arrives(c, LOGIN_NODE, name);
}

bool access_granted(struct conn *c) {
  return look(c) == STANDS_IN;
}

uint32_t access_user_id(const struct conn *c) {
  return c->access.login.id;
}

bool access_has_users(struct conn *c) {
  struct user_table *t = c->s->opt.users ? users_table(c->s->opt.users) : NULL;
  const bool has = c->s->opt.users && !(t && t->open);
  table_release(t);
  return has;
}

void access_forget(struct conn *c) {
  login_end(&c->access.login);
  user_release(c->access.lent);
  free(c->access.certificate);
}

/* ---- permissions ------------------------------------------------------------------------------------- */

static const char *stranger_text(struct conn *c, enum standing s, const char *noauth) {
  c->quit |= s == STANDS_ENDED;
  return s == STANDS_UNKNOWN ? UNKNOWN
         : s == STANDS_ENDED ? "NOAUTH this connection's login was revoked because its user or password was removed or "
                               "disabled. Connect and log in again"
                             : noauth;
}

void access_refuse_stranger(struct conn *c, const char *noauth) {
  conn_error(c, "%s", stranger_text(c, look(c), noauth));
}

static void refuse(struct conn *c, const char *name, enum lack lack, const char *before) {
  record_refusal(c, name, lack_text(lack));
  if (lack == LACKS_RIGHT)
    conn_error(c, "%sNOPERM this user has no permissions to run the '%s' command", before, name);
  else
    conn_error(c, "%sNOPERM this user has no permissions to access one of the %s used as arguments", before,
               lack == LACKS_KEY ? "keys" : "channels");
}

void access_refuse_key(struct conn *c, const char *command) {
  refuse(c, command, LACKS_KEY, "");
}

static bool permits(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, const char *before) {
  const struct user_record *u = user_is(c->access.login.user);
  const enum lack lack = u ? permit_command(u, cmd, spec) : LACKS_NOTHING;
  char name[COMMAND_NAME_BYTES];
  if (lack == LACKS_NOTHING) return true;
  command_name(cmd, spec, name);
  const bool ends = strcmp(name, "exec") == 0; /* a refused EXEC ends the transaction too */
  if (ends) txn_leave(c);
  refuse(c, name, lack, ends ? EXEC_ABORTED " " : before);
  return false;
}

bool access_permits(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec) {
  if (c->current.prepared || c->access.proved) return true; /* it has already run, and only collects its reply */
  const enum standing s = look(c);
  if (spec->rights & ANYBODY) return true;
  if (s == STANDS_IN) return permits(c, cmd, spec, "");
  const bool ends = strcmp(spec->name, "exec") == 0;
  if (ends) txn_leave(c);
  record_refusal(c, spec->name,
                 s == STANDS_UNKNOWN ? "this node cannot read its user accounts" : "the client has not logged in");
  conn_error(c, "%s%s", ends ? EXEC_ABORTED " " : "", stranger_text(c, s, NOAUTH));
  return false;
}

void access_has_read(struct conn *c) {
  if (!c->access.login.user && look(c) != STANDS_IN && server_role(c->s) == DW_FOLLOWER) conn_drop(c);
}

bool access_permits_still(struct conn *c, const struct cmd *cmd) {
  return permits(c, cmd, resp_find(cmd->argv[0], cmd->argl[0]), EXEC_ABORTED " ");
}

bool access_has(const struct conn *c, unsigned rights) {
  const struct user_record *u = user_is(c->access.login.user);
  return !u || (rights & EVERY_KEY ? user_may_every_key(u, rights & RIGHTS_ALL) : user_has(u, rights));
}

bool access_listens(struct conn *c) {
  if (look(c) != STANDS_IN) return false;
  const struct user_record *u = user_is(c->access.login.user);
  for (enum topic_kind kind = TOPIC_CHANNEL; u && c->access.changed && kind <= TOPIC_PATTERN; kind++)
    for (const struct topic_name *t = NULL; (t = subscriber_next(c->pubsub.subscriber, kind, t));)
      if (!permit_listening(u, t->bytes, t->n, kind == TOPIC_PATTERN)) return false;
  c->access.changed = false;
  return true;
}

const struct user_record *access_lend(struct conn *c, unsigned rights) {
  if (access_has(c, rights | EVERY_KEY)) return NULL;
  user_release(c->access.lent);
  c->access.lent = user_hold(c->access.login.user);
  return user_is(c->access.lent);
}

void access_give(struct conn *c, struct job *j) {
  j->user = user_hold(c->access.login.user);
  j->asker = c;
}

/* ---- passwords --------------------------------------------------------------------------------------- */

struct proving {
  struct work w;
  struct proof *proof; /* NULL: the check was cancelled */
};

static void on_ready(void *proving) {
  work_is_done(proving);
}

static void proving_after(struct work *w) {
  struct proving *k = (struct proving *)w;
  struct access *a = &w->c->access;
  if (k->proof) a->verdict = users_proof_end(w->c->s->opt.users, k->proof, &a->login);
  if (k->proof && a->verdict == PROOF_RIGHT) a->ended = false;
  a->proved = true;
  a->version = NULL;
  a->proving = NULL;
  free(k);
}

void access_closes(struct conn *c) {
  struct proving *k = c->access.proving;
  if (!k) return;
  const bool silenced = users_proof_end(c->s->opt.users, k->proof, NULL) == PROOF_PENDING;
  k->proof = NULL;
  if (silenced) work_is_done(&k->w);
}

static enum proof_verdict prove(struct conn *c, const struct credentials *who) {
  struct proving *k = calloc(1, sizeof *k);
  if (!k) return PROOF_BUSY;
  k->w = (struct work){.l = c->l, .after = proving_after};
  const enum proof_verdict verdict = users_prove(c->s->opt.users, who, &c->access.login, on_ready, &k->w, &k->proof);
  if (verdict != PROOF_PENDING) {
    free(k);
    return verdict;
  }
  c->access.proving = k;
  work_await(c, &k->w);
  return PROOF_PENDING;
}

/* An unknown user name is not recorded, because it may be a password that was typed in the wrong place. */
static void refuse_log_in(struct conn *c, const struct credentials *who, enum proof_verdict verdict) {
  struct user_table *t = users_table(c->s->opt.users);
  const struct user_record *u = user_is(t ? table_find(t, who->name, who->name_n) : NULL);
  const char *why = verdict == PROOF_BUSY      ? "too many logins are waiting for a password check"
                    : verdict == PROOF_UNKNOWN ? "this node cannot read its user accounts"
                    : !u                       ? "there is no such user"
                    : u->flags & USER_ON       ? "wrong password"
                                               : "the user is disabled";
  access_record(c,
                (struct audit_event){
                    .kind = AUDIT_REFUSAL, .event = "log-in-refused", .user = u ? u->name : "(unknown)", .why = why});
  table_release(t);
  conn_error(c, "%s",
             verdict == PROOF_BUSY
                 ? "TRYAGAIN too many logins are waiting, so this password was not checked. Try again later"
             : verdict == PROOF_UNKNOWN ? UNKNOWN
                                        : WRONGPASS);
}

bool access_log_in(struct conn *c, const struct cmd *cmd, size_t name, size_t password, enum handled *h) {
  struct access *a = &c->access;
  const struct credentials who = {.name = name ? (const void *)cmd->argv[name] : USER_DEFAULT,
                                  .name_n = name ? cmd->argl[name] : strlen(USER_DEFAULT),
                                  .password = cmd->argv[password],
                                  .password_n = cmd->argl[password],
                                  .peer = c->peer};
  const enum proof_verdict verdict = a->proved ? a->verdict : prove(c, &who);
  a->proved = false;
  *h = verdict == PROOF_PENDING ? HANDLE_LATER : HANDLED;
  if (verdict == PROOF_RIGHT) {
    a->ended = false;
    (void)look_again(c);
    record_log_in(c);
  } else if (verdict != PROOF_PENDING) {
    refuse_log_in(c, &who, verdict);
  }
  return verdict == PROOF_RIGHT;
}
