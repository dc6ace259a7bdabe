/* Changes of users, at the primary. Each is one commit, which waits for followers as the engine's settings ask; the first takes the
 * cluster to format 2. They block, for scrypt too, and one at a time runs.
 *
 * None may leave the cluster without an administrator who is switched on and can log in: one with a password or `nopass`, or, if who
 * makes the change has himself come by a certificate or the local socket, any. That administrator must also remain one on a release that
 * does not know command rules (user_fallback).
 *
 * Errors: DW_INVALID (nothing was done; the message is for the client, and has no password), DW_STALE, and those of engine_upgrade
 * and dw_write, with `lsn` where it is in doubt. */
#ifndef DW_USERS_CHANGE_H
#define DW_USERS_CHANGE_H

#include "replication/server/users/command_rules.h"
#include "wal/base/bytes.h"

#define CHANGE_WORDS_MAX 1024u

struct user_change {
  size_t count;
  const uint8_t **word; /* users_set: the name, then rules (acl_rules.h). users_delete: names */
  size_t *bytes;
  enum login_by by; /* of who makes it */
  const struct acl_catalog *commands;

  dw_lsn lsn;
  size_t deleted;
  struct buf told; /* for the record: the user as he is now, or the names of those deleted. The caller frees it, also after an error */
};
int users_set(struct users *, struct user_change *);
int users_delete(struct users *, struct user_change *);

#endif
