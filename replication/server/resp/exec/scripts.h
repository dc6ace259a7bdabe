/* A server's Lua state: the caches of scripts and libraries, the idle interpreters and the list of running scripts. Any
 * thread may call these functions. */
#ifndef DW_RESP_EXEC_SCRIPTS_H
#define DW_RESP_EXEC_SCRIPTS_H

#include <sys/queue.h>

#include "replication/server/resp/exec/script_cache.h"

#define WRITE_FLAG_IN_RO_COMMAND "Can not execute a script with write flag using *_ro command."

struct library_set;
struct resp_server;
struct scripts;

int scripts_create(struct resp_server *, struct scripts **);
void scripts_free(struct scripts *); /* no script may be running; accepts NULL */

/* A script that was stopped only to run again still counts as running, so that scripts_kill reaches it. */
struct script_pause {
  bool active, is_function;
  uint64_t kills; /* the calls of scripts_kill before its first run */
};
void scripts_end_pause(struct scripts *, struct script_pause *); /* if it will not run again after all */

struct script_run {
  struct vm_task task; /* the caller sets keys, args, proto, reply, began_ns, call and compiles_only */
  const uint8_t *text; /* the script, or its SHA-1. For a library, the caller sets task.sha and task.body instead */
  size_t n;
  bool by_sha;
  bool read_only;                  /* also set if the script's shebang line has the no-writes flag */
  uint32_t longest_ms;             /* if not 0, it lowers the time limit */
  struct script_pause *pause;      /* may be NULL; starts zeroed */
  struct key_command *key_command; /* the context that task.call runs commands in */
  const struct cmd *cmd;           /* the FCALL, for FUNCTION STATS; NULL for other runs */

  /* Private to scripts.c */
  uint64_t started_ns; /* only with `cmd` */
  struct scripts *all;
  LIST_ENTRY(script_run) running;
};
/* Runs a script, with the results of vm_run. A text that compiles is added to the cache. */
int scripts_run(struct scripts *, struct script_run *);

bool scripts_know(struct scripts *, const uint8_t *sha, size_t n);
/* Appends a cached script's text as a bulk string. Returns DW_OK, DW_NOT_FOUND or DW_NO_MEMORY. */
int scripts_show(struct scripts *, const uint8_t *sha, size_t n, struct buf *reply);
void scripts_forget(struct scripts *);
bool scripts_kill(struct scripts *, bool functions); /* stops all running scripts or functions; false: there are none */
/* Appends the function call that has been running longest, or nil. resp_lost reports a lack of memory. */
void scripts_describe_function(struct scripts *, struct buf *reply, enum resp_proto, bool with_arguments);

/* The set of libraries that was used last, which need not be the stored one. */
struct library_set *scripts_cached_libraries(struct scripts *);       /* returns a reference, or NULL */
void scripts_cache_libraries(struct scripts *, struct library_set *); /* takes its own reference */

/* Counts a reply against --client-memory, because a short command can have a long reply that waits for its commit
 * along with thousands of others. Sets *held to the amount counted for `bytes`. The owner of *held starts with 0 and
 * must finally pass 0 bytes. Returns DW_NO_MEMORY if the budget has no space. */
int scripts_reserve_reply(struct scripts *, size_t *held, size_t bytes);

#endif
