/* The permissions that a user has and that a command, route or message requires. The values are stored on disk
 * (user_record.h). */
#ifndef DW_USERS_PERMISSIONS_H
#define DW_USERS_PERMISSIONS_H

/* PERM_ADMIN includes PERM_MONITOR. No other permission includes another. */
enum permission {
  PERM_READ = 1,       /* read keys and subscribe to channels that match the user's patterns */
  PERM_WRITE = 2,      /* write such keys and publish to such channels */
  PERM_ADMIN = 4,      /* manage users, roles, settings and other clients' connections */
  PERM_MONITOR = 8,    /* view status, metrics and connected clients */
  PERM_REPLICATE = 16, /* follow with a client certificate; gives the whole WAL, regardless of patterns */
  PERM_LINK = 32       /* pull changes for another cluster, within the user's read patterns */
};
#define PERMS_ALL 63u
/* What "all" grants. The others copy data to other nodes or clusters, so they must be granted by name. */
#define PERMS_OF_COMMANDS (READ_AND_WRITE | PERM_ADMIN | PERM_MONITOR)
#define READ_AND_WRITE (PERM_READ | PERM_WRITE)

#endif
