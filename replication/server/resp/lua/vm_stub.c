/* vm.h in a build without Lua. */
#include "replication/server/resp/lua/vm.h"

void vm_sha(const void *text, size_t n, char sha[SHA_DIGITS + 1]) {
  (void)text, (void)n;
  memset(sha, 0, SHA_DIGITS + 1);
}

int vm_run(struct vm **vm, struct vm_task *task) {
  (void)vm;
  return resp_error(task->reply, "ERR this server was built without Lua and cannot run scripts");
}

int vm_check_interrupt(const struct vm_task *task) {
  (void)task;
  return DW_OK;
}

void vm_free(struct vm *vm) {
  (void)vm;
}
