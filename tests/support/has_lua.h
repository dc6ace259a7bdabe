/* For tests that run Lua scripts. The build says whether it has Lua, because a probe would turn a broken EVAL into a
 * skip. tests/CMakeLists.txt defines DW_HAS_LUA for the programs that include this file. */
#ifndef DW_TESTS_HAS_LUA_H
#define DW_TESTS_HAS_LUA_H

#include <stdbool.h>
#include <stdio.h>

/* Reports a skip if it returns false. */
static inline bool has_lua(void) {
  if (!DW_HAS_LUA) fprintf(stderr, "skipped: built without Lua\n");
  return DW_HAS_LUA;
}

#endif
