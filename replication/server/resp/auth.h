/* Who a connection is, and whether he may: the RESP server's side of replication/server/users/users.h. Refusals, log-ins and
 * administrative commands go on record here. The connection's own loop, unless something else is said. */
#ifndef DW_RESP_ACCESS_H
#define DW_RESP_ACCESS_H

#include "replication/server/resp/command.h"
#include "replication/server/users/user_table.h"
#include "replication/util/audit.h"

struct conn;
struct job;

/* Part of a connection; all zero at first. */
struct access {
  const atomic_uint_fast64_t *version; /* he is served as long as this is `seen`; NULL: it has to be looked at */
  uint64_t seen;
  struct login login;
  enum login_by door; /* what the transport has vouched for */
  char *certificate;  /* the name in it; NULL: none was shown */
  bool ended;         /* his log-in was taken away: the next refusal is the last word */
  bool changed;       /* since his subscriptions were looked at */
  struct proving *proving;
  enum proof_verdict verdict; /* of the command at hand, if... */
  bool proved;                /* ... its proof has ended */
  struct user *lent;          /* access_lend */
  atomic_uint shown;          /* his id, for other loops */
};

/* Before its first command: it has come by the local socket; it has shown a client's or a node's certificate, verified, with this name
 * (copied). RESET goes back to that. A certificate that names no user leaves the connection to log in by password. */
void access_by_local_socket(struct conn *);
void access_by_certificate(struct conn *, const char *name);
void access_by_node(struct conn *, const char *name);
void access_reset(struct conn *);
/* Is it served? Always where no log-in is required. Cheap. */
bool access_granted(struct conn *);
uint32_t access_user_id(const struct conn *); /* for its commits; USER_ID_NOBODY without a log-in */
void access_closes(struct conn *);            /* gives up a proof that is under way */
void access_forget(struct conn *);            /* nothing is done for it any more */

/* Nothing has to be checked: there are no users, and that has not changed. */
static inline bool access_is_free(const struct access *a) {
  return a->version && atomic_load_explicit(a->version, memory_order_acquire) == a->seen && !a->login.user;
}
/* May he run it? Its arity fits. False: it was answered. */
bool access_permits(struct conn *, const struct cmd *, const struct cmd_spec *);
/* Behind a command that has read. A follower may have applied the first users, and what was written behind them, since it was let
 * through without a log-in: then the connection is closed, with its reply unsent. */
void access_has_read(struct conn *);
/* EXEC: as access_permits, of a command that was queued. */
bool access_permits_still(struct conn *, const struct cmd *);
void access_refuse_key(struct conn *, const char *command); /* for a handler that has found a key that is not his */
/* Has he these rights (enum right, EVERY_KEY), as of the command at hand? */
bool access_has(const struct conn *, unsigned rights);
/* May he still hear all that he has subscribed to? */
bool access_listens(struct conn *);
/* For a worker that carries out the command at hand: whose patterns it has to go by. NULL: he has `rights` on every key. */
const struct user_record *access_lend(struct conn *, unsigned rights);
void access_give(struct conn *, struct job *); /* its scripts run with his rights */

/* Do users decide here? Else any password of `default` will do, as with a Redis that has none. */
bool access_has_users(struct conn *);
/* AUTH and HELLO, with name (0: `default`) and password at these arguments. False: the handler returns *h, having said no more. */
bool access_log_in(struct conn *, const struct cmd *, size_t name, size_t password, enum handled *h);
void access_refuse_stranger(struct conn *, const char *noauth); /* answers who is not granted */

/* Any thread, while the connection is held. Where `user` is NULL the event gets the name of the connection's: its own loop only. */
void access_record(const struct conn *, struct audit_event);
/* Behind a handler: an administrative command goes on record. errors: how many the loop had counted before. */
void access_ran(struct conn *, const struct cmd *, const struct cmd_spec *, uint64_t errors);

#endif
