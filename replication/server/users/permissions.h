/* The permissions that a user has and that a command, route or message requires. The values are stored on disk
 * (user_record.h). */
#ifndef DW_USERS_RIGHTS_H
#define DW_USERS_RIGHTS_H

/* PERM_ADMIN includes PERM_MONITOR. No other permission includes another. */
enum right {
  RIGHT_READ = 1,      /* read keys and subscribe to channels that match the user's patterns */
  RIGHT_WRITE = 2,     /* write such keys and publish to such channels */
  RIGHT_ADMIN = 4,     /* manage users, roles, settings and other clients' connections */
  RIGHT_MONITOR = 8,   /* view status, metrics and connected clients */
  RIGHT_REPLICATE = 16 /* follow with a client certificate; gives the whole WAL, regardless of patterns */
};
#define RIGHTS_ALL 31u
#define READ_AND_WRITE (RIGHT_READ | RIGHT_WRITE)

#endif
