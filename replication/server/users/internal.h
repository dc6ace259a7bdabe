/* Internal declarations of this directory.
 *
 *   user_record.c  encoding and permission checks     acl_rules.c       ACL SETUSER rules
 *   user_table.c   all users, read from the store     command_rules.c   denied and granted commands
 *   user_update.c  commits that change users          login_throttle.c  scheduling of password checks
 *   users.c        logins                             password_check.c  the threads that check passwords
 *   scrypt.c       all OpenSSL calls
 */
#ifndef DW_USERS_INTERNAL_H
#define DW_USERS_INTERNAL_H

#include <pthread.h>

#include "replication/server/users/acl_rules.h"
#include "replication/server/users/login_throttle.h"
#include "replication/server/users/user_table.h"

struct user {
  atomic_uint refs; /* 0 for a built-in user, which is never freed */
  /* users.mu: for each hash, the digest (login_throttle.h) of the password that matched it; all zero if none has yet */
  uint8_t proven[PASSWORDS_MAX][SECRET_DIGEST_BYTES];
  struct user_record is; /* never changes */
};

struct users {
  dw_engine *e;
  struct users_options opt;
  const atomic_uint_fast64_t *changes; /* the engine's counter of user changes */
  pthread_mutex_t change_mu;           /* held during a whole change; taken before mu */
  pthread_mutex_t mu;
  struct user_table *table;                  /* mu; NULL: not read yet */
  uint64_t complained;                       /* mu; the last version whose read error was logged */
  struct password_workers *password_workers; /* mu */
};

/* user_table.c */
struct user_table *
table_now(struct users *); /* like users_table, but needs mu and borrows the table while mu is held */

/* users.c */
void login_set(struct login *, enum login_by, struct user *,
               const uint8_t hash[PASSWORD_HASH_BYTES]); /* hash may be NULL */

/* password_check.c */
void password_workers_free(struct users *);

/* scrypt.c. The functions that return a code return DW_OK, DW_NO_MEMORY or DW_IO. */
extern const struct password_tools scrypt_tools;
#define DIGEST_KEY_BYTES 32u
int keyed_digest(const uint8_t key[DIGEST_KEY_BYTES], const void *data, size_t n, uint8_t out[SECRET_DIGEST_BYTES]);
int secret_random(void *, size_t n);
bool secrets_equal(const void *, const void *, size_t n);

#endif
