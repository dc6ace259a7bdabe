/* See await.h. */
#include "tests/support/await.h"

#include <stdio.h>
#include <stdlib.h>

#define AWAIT_LIMIT_S 60

bool keep_waiting(double began_s) {
  if (mono_s() < began_s + AWAIT_LIMIT_S) return true;
  if (getenv("DW_PRINT_STACKS") && system("exec $DW_PRINT_STACKS $PPID") != 0)
    fputs("no stacks are available\n", stderr);
  return false;
}
