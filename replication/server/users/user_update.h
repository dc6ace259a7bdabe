/* Creates, changes and deletes users on the primary. Each change is one commit, which waits for followers as the
 * engine's settings require. The first one upgrades the cluster to format 2. Calls block, also for scrypt, and run
 * one at a time.
 *
 * A change must leave an enabled administrator who can log in. That administrator needs a password or `nopass`,
 * unless the caller authenticated with a certificate or through the admin socket. It must also remain an
 * administrator on a release that does not know command rules (user_fallback).
 *
 * Errors: DW_INVALID (nothing was changed; the message is for the client and contains no password), DW_STALE, and
 * those of engine_upgrade and dw_write. `lsn` is set if the commit is in doubt.
 */
#ifndef DW_USERS_USER_UPDATE_H
#define DW_USERS_USER_UPDATE_H

#include "replication/server/users/command_rules.h"
#include "wal/base/bytes.h"

#define CHANGE_WORDS_MAX 1024u

struct user_change {
  size_t count;
  const uint8_t **word; /* users_set: the name, then rules (acl_rules.h). users_delete: names */
  size_t *bytes;
  enum login_by by; /* how the caller authenticated */
  const struct acl_catalog *commands;

  dw_lsn lsn;
  size_t deleted;
  struct buf
      told; /* for the audit log: the resulting user, or the deleted names. The caller frees it, even after an error */
};
int users_set(struct users *, struct user_change *);
int users_delete(struct users *, struct user_change *);

#endif
