/* A Lua interpreter for client scripts. It knows nothing about keys or connections: it sends commands through `call`
 * and receives RESP replies. It caches compiled scripts, and loaded libraries, and keeps no other state that a later
 * script could see. Only one thread at a time may use an interpreter.
 *
 *   vm.c         compiling and running         limits.c   time, memory and stack limits
 *   sandbox.c    what a script can access      pattern.c  interruptible pattern matching
 *   redis_api.c  the `redis` table             convert.c  replies to Lua values and back
 *   strings.c    hashing of long strings       register.c loading a library of functions
 *   vm_stub.c    replaces all of these in a build without Lua */
#ifndef DW_RESP_LUA_VM_H
#define DW_RESP_LUA_VM_H

#include <stdatomic.h>

#include "dabbawal.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"

#define SHA_DIGITS 40u

struct vm;

enum vm_kind {
  VM_SCRIPT,
  VM_LOAD_LIBRARY, /* runs a library's code; it has no reply if that succeeds */
  VM_CALL_FUNCTION /* `sha` and `body` are those of the function's library */
};

struct vm_task {
  enum vm_kind kind;
  char sha[SHA_DIGITS + 1]; /* of the script */
  const uint8_t *body;      /* the source; compiled only if `sha` is not cached */
  size_t body_n;
  bool compiles_only;
  struct buf *record;   /* VM_LOAD_LIBRARY appends each function with function_append (functions/library.h) */
  const char *function; /* the name for VM_CALL_FUNCTION, as it was registered */
  size_t function_n;
  struct cmd keys, args;
  enum resp_proto proto;
  struct buf *reply; /* the script's reply is appended here */

  uint32_t timeout_ms;
  uint64_t *began_ns; /* start of the timeout; set if 0. Scripts that share it share one time budget */
  size_t memory;      /* memory limit in bytes */
  size_t outside;     /* bytes of that limit used outside Lua; `call` adds to it */
  atomic_bool killed; /* any thread may set it */

  /* Runs a command and appends one reply of at most about `room` bytes. Any result other than DW_OK stops the
   * script, and pcall cannot catch it. */
  int (*call)(struct vm_task *, const struct cmd *, enum resp_proto, size_t room, struct buf *reply);
  int (*step)(const struct vm_task *); /* is called very often, and stops the script with an error; may be NULL */
  bool (*permits)(struct vm_task *, const struct cmd *); /* ACL check; NULL allows everything */
  void (*log)(struct vm_task *, dw_log_level, const char *line);

  bool compiled; /* output: the script has compiled, or the library has loaded */
};

void vm_sha(const void *, size_t n, char sha[SHA_DIGITS + 1]);

/* Compiles and runs a script. On DW_OK the reply, which may be the script's error, has been appended; a valid script
 * with compiles_only produces no reply. Any other result means that the script was stopped and the caller must
 * discard its writes: DW_INVALID (a limit was exceeded, or it was killed), DW_NO_MEMORY, or the error from `call`.
 * Creates *vm if it is NULL. Frees it and sets it to NULL if it cannot be reused. */
int vm_run(struct vm **, struct vm_task *);
int vm_check_interrupt(const struct vm_task *); /* for a slow `call`: DW_OK, or the error that it must return */
void vm_free(struct vm *);                      /* accepts NULL */

#endif
