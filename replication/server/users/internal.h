/* What the files of this folder share.
 *
 *   user_record.c  a user's bytes, and what he may    acl_rules.c   ACL SETUSER's rules        login_throttle.c  whose password is tried when
 *   user_table.c   all users, read from the store     users.c   log-ins                    password_check.c  the threads that try passwords
 *   user_update.c  commits that change users          scrypt.c  all that OpenSSL does      command_rules.c  denied commands
 */
#ifndef DW_USERS_INSIDE_H
#define DW_USERS_INSIDE_H

#include <pthread.h>

#include "replication/server/users/acl_rules.h"
#include "replication/server/users/login_throttle.h"
#include "replication/server/users/user_table.h"

struct user {
  atomic_uint refs; /* 0: built in, and never freed */
  /* users.mu: the secret (login_throttle.h) that was proven to give each of his hashes; all 0: none was yet */
  uint8_t proven[PASSWORDS_MAX][SECRET_DIGEST_BYTES];
  struct user_record is; /* never changes */
};

struct users {
  dw_engine *e;
  struct users_options opt;
  const atomic_uint_fast64_t *changes; /* the engine's */
  pthread_mutex_t change_mu;           /* held for all of a change; taken before mu */
  pthread_mutex_t mu;
  struct user_table *table; /* mu; NULL: not read yet */
  uint64_t complained;      /* mu; the version that could not be read */
  struct provers *provers;  /* mu */
};

/* user_table.c */
struct user_table *table_now(struct users *); /* users_table with mu held, and borrowed for so long */

/* users.c */
void login_set(struct login *, enum login_by, struct user *, const uint8_t hash[PASSWORD_HASH_BYTES]); /* hash may be NULL */

/* password_check.c */
void provers_free(struct users *);

/* scrypt.c. Those that return a code: DW_OK, DW_NO_MEMORY, DW_IO. */
extern const struct password_tools scrypt_tools;
#define DIGEST_KEY_BYTES 32u
int keyed_digest(const uint8_t key[DIGEST_KEY_BYTES], const void *data, size_t n, uint8_t out[SECRET_DIGEST_BYTES]);
int secret_random(void *, size_t n);
bool secrets_equal(const void *, const void *, size_t n);

#endif
