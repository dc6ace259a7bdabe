/* What a user may do, and what a command, a route or a message asks for. The numbers are stored (user_record.h). */
#ifndef DW_USERS_RIGHTS_H
#define DW_USERS_RIGHTS_H

/* An administrator may monitor, too; no other includes another. */
enum right {
  RIGHT_READ = 1,      /* keys that match the user's patterns; listening to channels that do */
  RIGHT_WRITE = 2,     /* likewise changing keys, and publishing */
  RIGHT_ADMIN = 4,     /* users, roles, settings, other people's connections */
  RIGHT_MONITOR = 8,   /* status, metrics, who is connected */
  RIGHT_REPLICATE = 16 /* following with a client's certificate: the whole log, whatever the patterns say */
};
#define RIGHTS_ALL 31u
#define READ_AND_WRITE (RIGHT_READ | RIGHT_WRITE)

#endif
