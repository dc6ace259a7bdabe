/* Authentication and authorization of a connection: the RESP server's side of replication/server/users/users.h. This
 * module also writes refusals, logins and administrative commands to the audit log.
 *
 * Call these functions on the connection's event loop, unless a comment says otherwise. */
#ifndef DW_RESP_AUTH_H
#define DW_RESP_AUTH_H

#include "replication/server/resp/command.h"
#include "replication/server/users/user_table.h"
#include "replication/util/audit.h"
#include "wal/base/status.h"

struct conn;
struct job;

/* A connection's authentication state. It starts zeroed. */
struct access {
  const atomic_uint_fast64_t *version; /* the login is valid while *version equals `seen`; NULL: check it again */
  uint64_t seen;
  struct login login;
  enum login_by transport_login; /* the kind of identity that the transport has proved */
  char *certificate;             /* the name in the client's certificate; NULL: it presented none */
  char region[DW_REGION_BYTES];  /* in that certificate, or ""; any thread may read it */
  bool ended;                    /* the login was revoked, so the connection closes after the next refusal */
  bool changed;                  /* the user may have changed since the subscriptions were checked */
  struct password_work *password_work;
  enum auth_result verdict; /* the result of the current command's password check */
  bool password_checked;    /* that check has finished, so `verdict` is valid */
  struct user *worker_user; /* the reference that auth_user_for_worker holds */
  atomic_uint shown;        /* the user's id, for other loops to read */
};

/* Call one of the first three before the first command, if the client connected through the admin socket or
 * presented a verified client or node certificate. The name is copied. auth_reset returns to that identity, for
 * RESET. If a certificate does not name a user, the client has to log in with a password. */
void auth_by_admin_socket(struct conn *);
void auth_by_certificate(struct conn *, const char *name);
void auth_by_node(struct conn *, const char *name);
void auth_reset(struct conn *);
/* True if the client may run commands, which is always the case if no login is required. This call is cheap. */
bool auth_granted(struct conn *);
uint32_t auth_user_id(const struct conn *);     /* recorded with its commits; USER_ID_NOBODY without a login */
void auth_cancel_password_check(struct conn *); /* cancels a password check that is in progress */
void auth_free(struct conn *);                  /* frees the state; no work for the connection may be in progress */

/* True if commands need no permission check, because there are still no users. */
static inline bool auth_is_unrestricted(const struct access *a) {
  return a->version && atomic_load_explicit(a->version, memory_order_acquire) == a->seen && !a->login.user;
}
/* True if the client may run the command, whose arity must be valid. Otherwise the error has been sent. */
bool auth_permits(struct conn *, const struct cmd *, const struct cmd_spec *);
/* Call after a command that has read data. Since a follower admitted the command without a login, it may have
 * applied the creation of the first users and writes that came after it. In that case this function closes the
 * connection without sending the reply. */
void auth_recheck_after_read(struct conn *);
/* Like auth_permits, for a queued command when EXEC runs. */
bool auth_permits_queued(struct conn *, const struct cmd *);
void auth_refuse_key(struct conn *,
                     const char *command); /* sends NOPERM for a key that a handler found to be forbidden */
/* True if the user had these permissions (PERM_*, EVERY_KEY) when the current command was checked. */
bool auth_has_permissions(const struct conn *, unsigned rights);
/* True if the client may run the command of this name without arguments. Sends and records nothing. */
bool auth_may_run(struct conn *, const char *name);
/* True if the user, as of the last check of the login, may read the key with at least one command. */
bool auth_may_read_key(const struct conn *, const uint8_t *key, size_t n);
bool auth_may_write(const struct conn *); /* likewise: the user may run at least one command that writes */
/* True if the user is still allowed all of the connection's subscriptions. */
bool auth_permits_subscriptions(struct conn *);
/* Returns the user whose key patterns a worker must apply to the current command, or NULL if the user has these
 * permissions on every key. The record is valid until the next call. */
const struct user_record *auth_user_for_worker(struct conn *, unsigned rights);
void auth_attach_user(struct conn *, struct job *); /* makes the job's scripts run with the user's permissions */

/* True if user accounts are in effect. Otherwise `default` accepts any password, as in a Redis without one. */
bool auth_has_users(struct conn *);
/* Logs in, for AUTH and HELLO. `name` and `password` are argument indexes; a `name` of 0 means the user `default`.
 * If the result is false, the handler must return *h without a reply of its own. */
bool auth_log_in(struct conn *, const struct cmd *, size_t name, size_t password, enum handled *h);
void auth_refuse_unauthenticated(struct conn *,
                                 const char *noauth); /* sends the error for a client that has not logged in */

/* Writes an event about this connection to the audit log. Any thread may call this while a reference to the
 * connection is held. If the event's `user` is NULL, the connection's user is filled in, which is safe only on the
 * connection's loop. */
void auth_audit(const struct conn *, struct audit_event);
/* Records that a command was refused, without its arguments, because keys can be as sensitive as values. */
void auth_audit_refusal(const struct conn *, const char *name, const char *why);
/* Records an administrative change with its outcome. `why` is read only if `rc` is an error. */
void auth_audit_change(const struct conn *, const char *event, const char *what, int rc, const struct dw_message *why);
/* Call after a handler has run. Records the command in the audit log if it is administrative. `errors` is the loop's
 * error count before the handler ran. */
void auth_audit_command(struct conn *, const struct cmd *, const struct cmd_spec *, uint64_t errors);

#endif
