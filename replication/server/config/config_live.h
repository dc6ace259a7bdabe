/* The settings of a daemon that runs: reads the file again, takes changes, hands them to the parts that go by them, and
 * puts them into log and audit log. What holds is decided by config_merge.h.
 *
 *   running_create   running_begin   [changes, reloads]   running_end   running_free
 *
 * The first two and the last two are the main thread's; all else is for any thread. */
#ifndef DW_CMD_RUNNING_H
#define DW_CMD_RUNNING_H

#include "replication/server/config/config_merge.h"
#include "replication/util/audit.h"

struct running;
struct logger;

struct running_parts { /* all stay until running_end */
  /* Applies changed settings to the engine and the servers. If it returns an error, it has changed nothing. */
  int (*apply)(void *arg, const struct config *);
  void *arg;
  struct audit *audit;
  uint32_t most_clients; /* as struct config_merge's */
};

struct running_asker { /* who wants a change; "": not known */
  char user[128], address[DW_ADDRESS_BYTES];
};

#define RUNNING_SAID_BYTES 200

/* The command line, `start` and the logger stay until running_free. DW_NO_MEMORY. */
int running_create(enum daemon_kind, int argc, char **argv, const struct config *start, struct logger *, struct running **);
void running_begin(struct running *, const struct running_parts *); /* the parts go by `start` so far */
void running_end(struct running *); /* no part is touched any more. Also without running_begin */
void running_free(struct running *); /* NULL is fine */

/* These two wait for running_begin, which follows at once on the start of the front ends. DW_CLOSED after running_end.
 * The first is as merge_change, and waits for no disk. */
int running_change(struct running *, const struct config_change *, size_t count, const struct running_asker *);
/* Reads the file. `said` gets a sentence about what has changed. DW_INVALID: it has mistakes, or there is none;
 * DW_NO_MEMORY. Nothing has changed then. */
int running_reload(struct running *, const struct running_asker *, char said[RUNNING_SAID_BYTES]);
/* SIGHUP: running_reload if there is a file. Before running_begin it is put off until then, and DW_OK. */
int running_hang_up(struct running *);

enum daemon_kind running_now(struct running *, struct config *now); /* as merge_now */
char *running_json(struct running *);                               /* as config_json */

#endif
