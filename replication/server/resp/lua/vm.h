/* A Lua interpreter for clients' scripts. It knows nothing of keys or connections: commands go out through `call`, and come back as
 * replies. It keeps what it has compiled, and nothing else that a later script could see. One thread at a time.
 *
 *   vm.c       compiling and running            limits.c   time, memory and stack
 *   sandbox.c  what a script can reach          pattern.c  string.find and its kin, in steps that are counted
 *   redis_api.c    the table `redis`                convert.c  replies to Lua's values, and back
 *   vm_stub.c     in place of all these, in a build without Lua
 */
#ifndef DW_RESP_LUA_VM_H
#define DW_RESP_LUA_VM_H

#include <stdatomic.h>

#include "dabbawal.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"

#define SHA_DIGITS 40u

struct vm;

struct vm_task {
  char sha[SHA_DIGITS + 1]; /* of the script */
  const uint8_t *body;      /* compiled, unless the interpreter knows `sha` */
  size_t body_n;
  bool compiles_only;
  struct cmd keys, args;
  enum resp_proto proto;
  struct buf *reply; /* appended to */

  uint32_t timeout_ms;
  uint64_t *began_ns; /* from when that counts; set if 0. Scripts that share it share the time */
  size_t memory;      /* bytes that it may take */
  size_t outside;     /* of them, what `call` has taken: it adds to this */
  atomic_bool killed; /* any thread sets it */

  /* Appends one reply of about `room` bytes at most. Whatever it returns but DW_OK ends the script, and no pcall sees it. */
  int (*call)(struct vm_task *, const struct cmd *, enum resp_proto, size_t room, struct buf *reply);
  bool (*permits)(struct vm_task *, const struct cmd *); /* would its user be allowed to? NULL: he may do everything */
  void (*log)(struct vm_task *, dw_log_level, const char *line);

  bool compiled; /* afterwards: it is a valid script */
};

void vm_sha(const void *, size_t n, char sha[SHA_DIGITS + 1]);

/* DW_OK: the reply is there, which may be the script's error; of a valid one that is only compiled there is none. Else it was stopped,
 * and what it has done is to be dropped: DW_INVALID (a limit, or killed), DW_NO_MEMORY, or what `call` has returned.
 * *vm is made if it is NULL, and is NULL afterwards if it can't serve again. */
int vm_run(struct vm **, struct vm_task *);
int vm_may_go_on(const struct vm_task *); /* for a `call` that takes long: DW_OK, or what it is to return */
void vm_free(struct vm *); /* NULL is fine */

#endif
