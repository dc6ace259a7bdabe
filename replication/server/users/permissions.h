/* The permissions that a user has and that a command, route or message requires. The values are stored on disk
 * (user_record.h). */
#ifndef DW_USERS_PERMISSIONS_H
#define DW_USERS_PERMISSIONS_H

/* PERM_ADMIN includes PERM_MONITOR. No other permission includes another. */
enum permission {
  PERM_READ = 1,      /* read keys and subscribe to channels that match the user's patterns */
  PERM_WRITE = 2,     /* write such keys and publish to such channels */
  PERM_ADMIN = 4,     /* manage users, roles, settings and other clients' connections */
  PERM_MONITOR = 8,   /* view status, metrics and connected clients */
  PERM_REPLICATE = 16 /* follow with a client certificate; gives the whole WAL, regardless of patterns */
};
#define PERMS_ALL 31u
#define READ_AND_WRITE (PERM_READ | PERM_WRITE)

#endif
