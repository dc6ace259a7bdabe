/* All users at one point, as this node has applied them. Tables and users never change, and live while somebody holds them. Any thread. */
#ifndef DW_USERS_TABLE_H
#define DW_USERS_TABLE_H

#include <stdatomic.h>

#include "replication/server/users/user_record.h"

#define USERS_MAX 1000u

struct user_table {
  atomic_uint refs;
  uint64_t version;         /* of engine_users_changes, before it was read */
  struct users_stamp stamp; /* changes 0: there has never been a user */
  bool open;                /* everybody is served */
  bool partial;             /* the store has more, which a newer release has written: those can't log in here */
  size_t count;
  struct user **at; /* by name */
};

/* Held. NULL: this node can't tell, and dw_last_error says why. */
struct user_table *users_table(struct users *);
void table_release(struct user_table *); /* NULL is fine */
/* Both borrow from the table. NULL: there is none. */
struct user *table_find(const struct user_table *, const void *name, size_t n);
const char *table_name_of(const struct user_table *, uint32_t id); /* built-in ones' too; the table may be NULL */

struct user *user_hold(struct user *); /* NULL is fine in all three */
void user_release(struct user *);
const struct user_record *user_is(const struct user *);

/* As long as this is a log-in's `seen`, the log-in is up to date. */
const atomic_uint_fast64_t *users_version(const struct users *);

#endif
