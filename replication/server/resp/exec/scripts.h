/* What a server has for scripts: the texts that it knows, interpreters that are idle, and who runs now. Any thread. */
#ifndef DW_RESP_SCRIPTS_H
#define DW_RESP_SCRIPTS_H

#include <sys/queue.h>

#include "replication/server/resp/exec/script_cache.h"

struct resp_server;
struct scripts;

int scripts_create(struct resp_server *, struct scripts **);
void scripts_free(struct scripts *); /* nothing runs; NULL is fine */

struct script_run {
  struct vm_task task; /* the caller's are: keys, args, proto, reply, began_ns, call, compiles_only */
  const uint8_t *text; /* the script, or its SHA-1 */
  size_t n;
  bool by_sha;
  bool read_only; /* also set if the script's first line says so */
  struct edit *edit; /* for `call` */

  /* scripts.c's */
  struct scripts *all;
  LIST_ENTRY(script_run) running;
};
/* As vm_run. A text that compiles is known from then on. */
int scripts_run(struct scripts *, struct script_run *);

bool scripts_know(struct scripts *, const uint8_t *sha, size_t n);
void scripts_forget(struct scripts *);
bool scripts_kill(struct scripts *); /* false: none runs */

/* A short command can have a long answer, which waits for its commit beside thousands of others: it counts towards --client-memory.
 * *held becomes `bytes`; its owner begins and ends with 0. DW_NO_MEMORY: there is no room. */
int scripts_hold(struct scripts *, size_t *held, size_t bytes);

#endif
