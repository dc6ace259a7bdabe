/* A snapshot of all users that this node has applied. Tables and users are immutable and reference counted. All
 * functions are safe in any thread. */
#ifndef DW_USERS_USER_TABLE_H
#define DW_USERS_USER_TABLE_H

#include <stdatomic.h>

#include "replication/server/users/user_record.h"

#define USERS_MAX 1000u

struct user_table {
  atomic_uint refs;
  uint64_t version;         /* engine_users_changes just before the table was read */
  struct users_stamp stamp; /* stamp.changes is 0 if there has never been a user */
  bool open;                /* no login is required */
  bool partial;             /* some records need a newer release; those users cannot log in here */
  size_t count;
  struct user **at; /* sorted by name */
};

/* Returns a reference to the current table, or NULL and sets dw_last_error if the users cannot be read. */
struct user_table *users_table(struct users *);
void table_release(struct user_table *); /* accepts NULL */
/* Both return a pointer that is borrowed from the table, or NULL if there is no such user. */
struct user *table_find(const struct user_table *, const void *name, size_t n);
const char *table_name_of(const struct user_table *, uint32_t id); /* includes built-in users; the table may be NULL */

struct user *user_hold(struct user *); /* all three accept NULL */
void user_release(struct user *);
const struct user_record *user_is(const struct user *);

/* A login is up to date while its `seen` equals this counter. */
const atomic_uint_fast64_t *users_version(const struct users *);

#endif
