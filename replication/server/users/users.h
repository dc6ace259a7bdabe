/* Users and their permissions, for every front end of a node: RESP, HTTP, the admin socket, and followers with a
 * client certificate.
 *
 * Users are kept in the replicated store (user_record.h). This module caches them, and the first call after the
 * engine has applied a change reloads the cache. So a change takes effect on each node as soon as it is applied
 * there, with the next command of every connection.
 *
 *   the node                     serves
 *   has users                    logged-in clients, within their permissions; the admin socket; and all other clients
 *                                as USER_DEFAULT, if that user is enabled and has `nopass`
 *   has no users                 every client, with all permissions; in protected mode, only those of the next row
 *   cannot read its users (no    the admin socket, and the certificate named USER_FIRST_ADMIN
 *   data yet, or a store error)
 *
 * All functions are safe in any thread, and none waits for a password check. A `struct login` belongs to one thread at
 * a time. A NULL `struct users *` means that there are no users and every client is served.
 */
#ifndef DW_USERS_USERS_H
#define DW_USERS_USERS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dabbawal.h"
#include "replication/server/users/permissions.h"

#define USER_NAME_BYTES 65u     /* including the terminator */
#define USER_PASSWORD_MAX 1024u /* bytes */
#define USER_FIRST_ADMIN "admin"
#define USER_DEFAULT "default"
#define PASSWORD_HASH_BYTES 32u

/* User ids, as recorded in commits. An id is never reused. */
#define USER_ID_NOBODY 0u      /* no login: a cluster without users, or an in-process call */
#define USER_ID_LOCAL 1u       /* "(local socket)" */
#define USER_ID_FIRST_ADMIN 2u /* "(admin certificate)", used while there are no users */
#define USER_ID_NODE 3u        /* "(node certificate)"; has no permissions */
#define USER_ID_FIRST 16u      /* the first id of a stored user */

struct users;
struct user;

struct users_options {
  bool closed; /* protected mode: require a login even if there are no users */
  bool
      exposed; /* reachable from other machines; implies `closed` in a protected cluster (engine/core/daemon_hooks.h) */
  bool guarded; /* has certificates: a new follower does not treat its empty store as a cluster without users */
  const atomic_bool *refused; /* may be NULL; implies `closed` once protected mode has forbidden the node to join */
};
/* The engine must outlive every call except users_close. Returns DW_OK or DW_NO_MEMORY. */
int users_open(dw_engine *, const struct users_options *, struct users **);
void users_close(struct users *); /* call after all front ends have stopped; accepts NULL */

bool users_login_required(struct users *);
bool users_any(struct users *); /* true if the store contains users */

/* ---- logins ---------------------------------------------------------------------------------------- */

enum login_by { LOGIN_NONE, LOGIN_PASSWORD, LOGIN_CERTIFICATE, LOGIN_LOCAL, LOGIN_NODE, LOGIN_DEFAULT };

/* All zero means not logged in. Only users.c writes the fields. */
struct login {
  enum login_by by;
  uint32_t id;
  struct user *user;                 /* a reference */
  bool served;                       /* the client may be served, as of version `seen` */
  uint64_t seen;                     /* the users_version of the last check */
  uint8_t hash[PASSWORD_HASH_BYTES]; /* hash of the password used; removing that password ends the login */
};
void login_end(struct login *);               /* logs out */
const char *login_name(const struct login *); /* valid until the login changes; "" if not logged in */

/* Logs in a client of the admin socket. It always has all permissions, because it can read the data directory
 * anyway. */
void users_login_local(struct login *);
void users_login_node(struct login *); /* for a peer with a node certificate */
/* Logs in the user named in a verified client certificate; never pass a node's name. Returns false and leaves the
 * login unchanged if the user does not exist or is disabled. */
bool users_login_certificate(struct users *, const char *name, struct login *);

enum access_state {
  ACCESS_GRANTED,     /* served as login.user, or with all permissions if that is NULL */
  ACCESS_NEEDS_LOGIN, /* the client must log in */
  ACCESS_REVOKED,     /* the same, because its user was just deleted or disabled, or its password removed */
  ACCESS_UNKNOWN      /* this node cannot read its users */
};
enum access_state users_refresh_login(struct users *, struct login *); /* applies changes of users to the login */
/* Refreshes the login, and returns true if it is served and has all these permissions (enum permission; may be 0).
 * Ignores patterns. */
bool users_allow(struct users *, struct login *, unsigned rights);
/* Returns true if a follower with this client certificate may replicate. Node certificates need no user. */
bool users_may_replicate(struct users *, const char *name);

/* ---- passwords ------------------------------------------------------------------------------------- */

enum auth_result {
  AUTH_OK,
  AUTH_WRONG,   /* also for an unknown or disabled user; neither the reply nor its timing reveals which */
  AUTH_BUSY,    /* not checked: too many checks are waiting, or out of memory */
  AUTH_UNKNOWN, /* this node cannot read its users */
  AUTH_PENDING
};
struct credentials { /* borrowed for the call */
  const void *name, *password;
  size_t name_n, password_n;
  const char *peer; /* "host:port"; failures throttle this host */
};
struct proof;

/* Checks a password without blocking. Only AUTH_OK changes *login. With AUTH_PENDING, *proof is set and `ready` is
 * called once, from another thread and with a lock held. `ready` must only wake a thread, which then calls
 * users_check_password_end. */
enum auth_result users_check_password(struct users *, const struct credentials *, struct login *,
                                      void (*ready)(void *arg), void *arg, struct proof **proof);
/* Frees the check and returns its result, like users_check_password. Calling it before `ready` cancels the check: it
 * returns AUTH_PENDING, and `ready` is never called. `login` may be NULL. */
enum auth_result users_check_password_end(struct users *, struct proof *, struct login *);

/* ---- names of user ids ----------------------------------------------------------------------------- */

/* Looks up the name for an id, including built-in and deleted users. The engine may come from dw_open_read_only.
 * Returns DW_OK, DW_NOT_FOUND or the store's error. */
int users_name_of(dw_engine *, uint32_t id, char name[USER_NAME_BYTES]);

#endif
