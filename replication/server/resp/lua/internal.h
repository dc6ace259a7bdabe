/* Declarations shared by the files of the Lua interpreter. Any Lua call may longjmp, so never hold a lock or
 * unmanaged memory across one. */
#ifndef DW_RESP_LUA_INTERNAL_H
#define DW_RESP_LUA_INTERNAL_H

#include <lauxlib.h>
#include <lua.h>
#include <setjmp.h>
#include <sys/queue.h>

#include "replication/server/resp/lua/vm.h"

/* Fixed slots at the bottom of the main Lua thread's stack. */
enum { AT_GLOBALS = 1, AT_LOAD_GLOBALS, AT_COMPILED, AT_LIBRARIES, AT_HANDLER };

struct vm {
  lua_State *L;
  LIST_HEAD(, vm_block) blocks; /* all memory allocated by Lua and cjson */
  size_t used;
  bool tainted;      /* a script changed a setting, so the interpreter must not be reused */
  uint64_t seed;     /* advances with each run; scripts cannot influence it */
  struct buf answer; /* the reply of the current command */

  /* State of the current run. */
  struct vm_task *task;
  jmp_buf stop;
  int rc;      /* why the script was stopped */
  size_t most; /* limit for `used` */
  uintptr_t stack_floor;
  unsigned short random[3];
  enum resp_proto sees; /* the protocol chosen with redis.setresp */
  unsigned logged;      /* lines logged so far */
  int callbacks;        /* while a library loads: the registry's reference to its table of functions; otherwise 0 */
};

/* ---- limits.c ---- */

struct vm *vm_running(void); /* the interpreter running on this thread */
void limits_begin(struct vm *);
lua_State *limits_new_state(struct vm *);
void limits_free_all(struct vm *);
void limits_check(void);                     /* stops the script if it was killed, or is out of time or stack */
size_t limits_require_memory(size_t needed); /* returns the free memory; stops the script if it is below `needed` */
_Noreturn void limits_stop(int rc);          /* stops the script; vm_run returns rc */

/* ---- strings.c ---- */

void strings_check_layout(lua_State *); /* stops the script if Lua's internal structures are not as expected */

/* ---- sandbox.c ---- */

void sandbox_open(lua_State *);                /* pushes the real globals, and those of a library that is loading */
void sandbox_use_globals(lua_State *, int at); /* makes scripts see the table in this slot of the stack */
int sandbox_load(lua_State *, const char *text, size_t n,
                 const char *name); /* like luaL_loadbuffer, but rejects bytecode */

/* ---- pattern.c, msgpack.c, struct.c, redis_api.c ---- */

union float_bits {
  float f32;
  uint32_t u32;
  double f64;
  uint64_t u64;
};

extern const luaL_Reg pattern_functions[], msgpack_functions[], struct_functions[];
void redis_open(lua_State *);                   /* pushes the `redis` table */
void redis_open_for_loading(lua_State *);       /* pushes the one that a library sees while it loads */
int redis_raise(lua_State *, const char *text); /* raises an error with the code ERR */

/* ---- register.c ---- */

int register_function(lua_State *);
/* Runs the task's library and pushes a table of its functions by name. If that fails, writes an error reply and returns
 * false. */
bool register_library(lua_State *);

/* ---- convert.c ---- */

void convert_to_lua(lua_State *, const struct buf *reply); /* pushes one reply, which must be valid RESP */
void convert_to_reply(lua_State *);                        /* pops a value and appends it to the task's reply */
void convert_line(char kind, const char *text);            /* appends a status or error line to the task's reply */
void convert_wrap(lua_State *, const char *field);         /* replaces the top value with {field = value} */
/* If the table on top of the stack has this field with this type, pushes it and returns true. Ignores metatables. */
bool convert_field(lua_State *, const char *field, int type);

#endif
