/* Users and their rights, for all front ends of a node: RESP, HTTP, the local socket, followers with a client's certificate.
 *
 * They stand in the replicated store (user_record.h). This is a copy in memory, which whoever asks first reads anew once the engine has
 * applied a change: so a change holds for the next command of every connection, on each node from the moment that it is applied there.
 *
 *   the node                                          who is served
 *   has users                                         who has logged in, as far as his rights go; the local socket; and as
 *                                                     USER_DEFAULT everybody else, if that one is on and takes any password
 *   has none                                          everybody, with all rights; unless it is `closed`, then as in the next line
 *   can't tell (no data yet; its store fails)         the local socket, and the certificate named USER_FIRST_ADMIN
 *
 * All functions are for any thread, and none waits for a password's proof but users_prove_now. A `struct login` belongs to one
 * thread at a time. Wherever a `struct users *` is NULL there are no users and everybody is served.
 */
#ifndef DW_USERS_H
#define DW_USERS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dabbawal.h"
#include "replication/server/users/permissions.h"

#define USER_NAME_BYTES 65u     /* with the 0 at its end */
#define USER_PASSWORD_MAX 1024u /* bytes */
#define USER_FIRST_ADMIN "admin"
#define USER_DEFAULT "default"
#define PASSWORD_HASH_BYTES 32u

/* Ids, as commits carry them. None is ever used again. */
#define USER_ID_NOBODY 0u      /* no log-in: a cluster without users, a call in the process */
#define USER_ID_LOCAL 1u       /* "(local socket)" */
#define USER_ID_FIRST_ADMIN 2u /* "(admin certificate)", where there were no users to look it up in */
#define USER_ID_NODE 3u        /* "(node certificate)": it has no right */
#define USER_ID_FIRST 16u      /* of those who are stored */

struct users;
struct user;

struct users_options {
  bool closed;  /* having no users does not open the node */
  bool exposed; /* other machines reach it: it is `closed` if its cluster is (engine/core/daemon_hooks.h) */
  bool guarded; /* it has certificates: as a new follower it does not take its empty store for a cluster without users */
};
/* The engine must outlive every call but users_close. DW_OK or DW_NO_MEMORY. */
int users_open(dw_engine *, const struct users_options *, struct users **);
void users_close(struct users *); /* once no front end runs any more. NULL is fine */

bool users_login_required(struct users *);
bool users_any(struct users *); /* does the store hold users? */

/* ---- who somebody is ------------------------------------------------------------------------------- */

enum login_by { LOGIN_NONE, LOGIN_PASSWORD, LOGIN_CERTIFICATE, LOGIN_LOCAL, LOGIN_NODE, LOGIN_DEFAULT };

/* All zero: nobody. Its fields are users.c's to write. */
struct login {
  enum login_by by;
  uint32_t id;
  struct user *user; /* held */
  bool served;       /* as of the users' version... */
  uint64_t seen;     /* ... that this is */
  uint8_t hash[PASSWORD_HASH_BYTES]; /* of the password that he came with: the log-in ends with it */
};
void login_end(struct login *); /* it is nobody again */
const char *login_name(const struct login *); /* until it changes. Of nobody: "" */

/* Whoever can open the local socket can read the directory: he has all rights, always. */
void users_login_local(struct users *, struct login *);
void users_login_node(struct login *); /* with a node's certificate */
/* name: of a client's certificate that has been verified, never of a node's. False: there is no such user, or he is switched off; the
 * log-in is as it was. */
bool users_login_certificate(struct users *, const char *name, struct login *);

enum standing {
  STANDS_IN,     /* he is served: as login.user, or, if that is NULL, with all rights */
  STANDS_OUT,    /* he has to log in */
  STANDS_ENDED,  /* likewise, from now on: his user is deleted or switched off, or his password taken away */
  STANDS_UNKNOWN /* this node can't read its users */
};
enum standing users_look(struct users *, struct login *); /* brings the log-in up to date */
/* Is he served, after users_look, and has all of these (enum right; may be 0)? Patterns are not looked at. */
bool users_allow(struct users *, struct login *, unsigned rights);
/* For a follower that shows a client's certificate. Node certificates need no user. */
bool users_may_replicate(struct users *, const char *name);

/* ---- passwords ------------------------------------------------------------------------------------- */

enum proof_verdict {
  PROOF_RIGHT,
  PROOF_WRONG,   /* or no such user, or switched off: nobody is told which, also not by the time that it takes */
  PROOF_BUSY,    /* too many wait, or no memory: nothing was tried */
  PROOF_UNKNOWN, /* this node can't read its users */
  PROOF_PENDING
};
struct credentials { /* borrowed for the call */
  const void *name, *password;
  size_t name_n, password_n;
  const char *peer; /* "host:port": failures slow down the host that they come from */
};
struct proof;

/* PROOF_RIGHT sets *login; else it stays. PROOF_PENDING: *proof is set, and `ready` is called once, from another thread, with a lock
 * held: it must do no more than wake somebody, who then calls users_proof_end. */
enum proof_verdict users_prove(struct users *, const struct credentials *, struct login *, void (*ready)(void *arg), void *arg,
                               struct proof **proof);
/* Frees the proof, and returns its verdict as users_prove does. It may be called before `ready`, to give up: then it returns
 * PROOF_PENDING, and `ready` is not called any more. login may be NULL. */
enum proof_verdict users_proof_end(struct users *, struct proof *, struct login *);
/* Both, for a thread that may wait: 20 s at most, then PROOF_BUSY. */
enum proof_verdict users_prove_now(struct users *, const struct credentials *, struct login *);

/* ---- names, years later ---------------------------------------------------------------------------- */

/* Of any id above, deleted users' too. The engine may be one of dw_open_read_only. DW_OK, DW_NOT_FOUND, or the store's error. */
int users_name_of(dw_engine *, uint32_t id, char name[USER_NAME_BYTES]);

#endif
