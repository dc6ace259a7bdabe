/* What the files of the interpreter share. Any call of Lua's may end in a longjmp: nobody holds memory or a lock across one. */
#ifndef DW_RESP_LUA_INSIDE_H
#define DW_RESP_LUA_INSIDE_H

#include <lauxlib.h>
#include <lua.h>
#include <setjmp.h>
#include <sys/queue.h>

#include "replication/server/resp/lua/vm.h"

/* What stays at the bottom of the main thread's stack. */
enum { AT_GLOBALS = 1, AT_COMPILED, AT_HANDLER };

struct vm {
  lua_State *L;
  LIST_HEAD(, vm_block) blocks; /* all memory of Lua and cjson */
  size_t used;
  bool spoiled;  /* a script has changed a setting, which the next one must not find */
  uint64_t seed; /* goes on from run to run, whatever scripts do */
  struct buf answer; /* of the command at hand */

  /* of one run */
  struct vm_task *task;
  jmp_buf stop;
  int rc; /* why it was stopped */
  size_t most; /* of `used` */
  uintptr_t stack_floor;
  unsigned short random[3];
  enum resp_proto sees; /* redis.setresp */
  unsigned logged;      /* lines */
};

/* ---- limits.c ---- */

struct vm *vm_running(void); /* in this thread */
void bounds_begin(struct vm *);
lua_State *bounds_new_state(struct vm *);
void bounds_free_all(struct vm *);
void bounds_check(void);             /* stops the script if it is killed, or out of time or stack */
size_t bounds_room(size_t needed);   /* the memory that is left; stops the script if that is less */
_Noreturn void bounds_stop(int rc);  /* vm_run returns rc */

/* ---- strings.c ---- */

void strings_check_layout(lua_State *); /* stops the script if Lua's internal structures are not as expected */

/* ---- sandbox.c ---- */

void sandbox_open(lua_State *); /* pushes the table behind the globals */
int sandbox_load(lua_State *, const char *text, size_t n, const char *name); /* as luaL_loadbuffer, of source text only */

/* ---- pattern.c, redis_api.c ---- */

extern const luaL_Reg pattern_functions[];
void redis_open(lua_State *); /* pushes the table */

/* ---- convert.c ---- */

void convert_to_lua(lua_State *, const struct buf *reply); /* pushes one reply of our own making */
void convert_to_reply(lua_State *);                        /* pops a value into the task's reply */
void convert_line(char kind, const char *text);            /* a status or an error into it */
void convert_wrap(lua_State *, const char *field);         /* the value on top becomes {field = value} */
/* Pushes that field of the table on top if it has this type; asks no metatable. */
bool convert_field(lua_State *, const char *field, int type);

#endif
