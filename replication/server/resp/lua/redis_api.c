/* The Lua table `redis`. Its errors are tables with an `err` field. They use Redis's exact wording, because clients
 * match on it. */
#include <math.h>
#include <stdio.h>

#include "replication/server/resp/lua/internal.h"
#include "replication/util/text.h"

#define FEW_WORDS 16u
#define LOG_LINES 100u /* limit per run */

static int push_error(lua_State *L, const char *text) {
  lua_pushfstring(L, "ERR %s", text);
  convert_wrap(L, "err");
  return 1;
}

int redis_raise(lua_State *L, const char *text) {
  push_error(L, text);
  return lua_error(L);
}

/* ---- commands -------------------------------------------------------------------------------------- */

/* Converts a number argument to a string at full precision; Lua's own conversion keeps only 14 digits. */
static void number_to_word(lua_State *L, int at) {
  char text[32];
  const lua_Number x = lua_tonumber(L, at);
  if (x != 0 && fabs(x) < 1e17 && x == (lua_Number)(long long)x) /* fast path with the same result */
    snprintf(text, sizeof text, "%lld", (long long)x);
  else
    snprintf(text, sizeof text, "%.17g", x);
  lua_pushstring(L, text);
  lua_replace(L, at);
}

/* Fills `cmd`, whose arrays hold FEW_WORDS entries, from the Lua arguments. If they are invalid, pushes an error and
 * returns false. */
static bool take_words(lua_State *L, struct cmd *cmd) {
  cmd->argc = (size_t)lua_gettop(L);
  if (!cmd->argc) {
    push_error(L, "Please specify at least one argument for this redis lib call");
    return false;
  }
  if (cmd->argc > FEW_WORDS) {
    cmd->argv = lua_newuserdata(L, cmd->argc * sizeof *cmd->argv);
    cmd->argl = lua_newuserdata(L, cmd->argc * sizeof *cmd->argl);
  }
  for (size_t i = 0; i < cmd->argc; i++) {
    const int at = (int)i + 1;
    if (lua_type(L, at) == LUA_TNUMBER) number_to_word(L, at);
    cmd->argv[i] = (const uint8_t *)lua_tolstring(L, at, &cmd->argl[i]);
    if (!cmd->argv[i]) return !push_error(L, "Lua redis lib command arguments must be strings or integers");
  }
  return true;
}

/* Runs the command and pushes its reply. Returns false if the reply is an error. */
static bool command(lua_State *L) {
  struct vm *vm = vm_running();
  const uint8_t *argv[FEW_WORDS];
  size_t argl[FEW_WORDS];
  struct cmd cmd = {0, argv, argl};
  if (!take_words(L, &cmd)) return false;
  vm->answer.len = 0;
  const int rc = vm->task->call(vm->task, &cmd, vm->sees, limits_require_memory(cmd_bytes(&cmd)), &vm->answer);
  limits_require_memory(0);
  if (rc) limits_stop(rc);
  lua_settop(L, 0); /* the arguments may have filled the stack */
  convert_to_lua(L, &vm->answer);
  return vm->answer.data[0] != '-';
}

static int call(lua_State *L) {
  return command(L) ? 1 : lua_error(L);
}

static int protected_call(lua_State *L) {
  command(L);
  return 1;
}

static int acl_check_cmd(lua_State *L) {
  struct vm_task *task = vm_running()->task;
  const uint8_t *argv[FEW_WORDS] = {0};
  size_t argl[FEW_WORDS] = {0};
  struct cmd cmd = {0, argv, argl};
  if (!take_words(L, &cmd)) return lua_error(L);
  if (!resp_find(cmd.argv[0], cmd.argl[0])) return redis_raise(L, "Invalid command passed to server.acl_check_cmd()");
  lua_pushboolean(L, !task->permits || task->permits(task, &cmd));
  return 1;
}

/* ---- the rest -------------------------------------------------------------------------------------- */

static bool one_string(lua_State *L) {
  return lua_gettop(L) == 1 && lua_type(L, 1) == LUA_TSTRING;
}

static int status_reply(lua_State *L) {
  if (!one_string(L)) return push_error(L, "wrong number or type of arguments");
  convert_wrap(L, "ok");
  return 1;
}

/* If the text has several words, the first is the error code. Otherwise ERR is prepended. */
static int error_reply(lua_State *L) {
  if (!one_string(L)) return push_error(L, "wrong number or type of arguments");
  const char *text = lua_tostring(L, 1);
  text += *text == '-';
  if (!strchr(text, ' ')) return push_error(L, text);
  lua_pushstring(L, text);
  convert_wrap(L, "err");
  return 1;
}

static int sha1hex(lua_State *L) {
  char sha[SHA_DIGITS + 1];
  size_t n;
  if (lua_gettop(L) != 1) return redis_raise(L, "wrong number of arguments");
  const char *text = lua_tolstring(L, 1, &n);
  vm_sha(text ? text : "", n, sha);
  lua_pushstring(L, sha);
  return 1;
}

static int setresp(lua_State *L) {
  if (lua_gettop(L) != 1) return redis_raise(L, "redis.setresp() requires one argument.");
  const lua_Number version = lua_tonumber(L, 1);
  if (version != 2 && version != 3) return redis_raise(L, "RESP version must be 2 or 3.");
  vm_running()->sees = version == 2 ? RESP2 : RESP3;
  return 0;
}

static int log_line(lua_State *L) {
  static const dw_log_level levels[] = {DW_LOG_DEBUG, DW_LOG_DEBUG, DW_LOG_INFO, DW_LOG_WARN};
  struct vm *vm = vm_running();
  char line[300] = "";
  if (lua_gettop(L) < 2) return redis_raise(L, "redis.log() requires two arguments or more.");
  if (!lua_isnumber(L, 1)) return redis_raise(L, "First argument must be a number (log level).");
  const lua_Integer level = lua_tointeger(L, 1);
  if (level < 0 || level > 3) return redis_raise(L, "Invalid debug level.");
  if (vm->logged > LOG_LINES) return 0;
  size_t n = 0;
  for (int i = 2; i <= lua_gettop(L) && n < sizeof line; i++)
    if (lua_isstring(L, i)) n += (size_t)snprintf(line + n, sizeof line - n, "%s%s", n ? " " : "", lua_tostring(L, i));
  text_printable(line);
  vm->task->log(vm->task, levels[level],
                vm->logged++ < LOG_LINES ? line : "the script logged too many lines; the rest are dropped");
  return 0;
}

enum { REPL_NONE, REPL_AOF, REPL_REPLICA, REPL_ALL };

static int set_repl(lua_State *L) {
  return lua_tointeger(L, 1) == REPL_ALL
             ? 0
             : redis_raise(L, "redis.set_repl accepts only redis.REPL_ALL, because every write is replicated");
}

static int yes(lua_State *L) {
  lua_pushboolean(L, true);
  return 1;
}

static int nothing(lua_State *L) {
  (void)L;
  return 0;
}

struct constant {
  const char *name;
  int value;
};

static void set_constants(lua_State *L, const struct constant *c) {
  for (; c->name; c++) {
    lua_pushinteger(L, c->value);
    lua_setfield(L, -2, c->name);
  }
}

/* Pushes a table with the functions, and with all that both `redis` tables have. */
static void open_table(lua_State *L, const luaL_Reg *functions) {
  static const struct constant constants[] = {
      {"LOG_DEBUG", 0}, {"LOG_VERBOSE", 1}, {"LOG_NOTICE", 2}, {"LOG_WARNING", 3}, {"REDIS_VERSION_NUM", 0x070000},
      {NULL, 0}};
  lua_newtable(L);
  luaL_register(L, NULL, functions);
  set_constants(L, constants);
  lua_pushcfunction(L, log_line);
  lua_setfield(L, -2, "log");
  lua_pushliteral(L, "7.0.0");
  lua_setfield(L, -2, "REDIS_VERSION");
  lua_pushliteral(L, "dabbawal");
  lua_setfield(L, -2, "SERVER_NAME");
}

void redis_open(lua_State *L) {
  static const luaL_Reg functions[] = {{"call", call},
                                       {"pcall", protected_call},
                                       {"status_reply", status_reply},
                                       {"error_reply", error_reply},
                                       {"sha1hex", sha1hex},
                                       {"setresp", setresp},
                                       {"set_repl", set_repl},
                                       {"replicate_commands", yes},
                                       {"acl_check_cmd", acl_check_cmd},
                                       {"breakpoint", nothing},
                                       {"debug", nothing},
                                       {NULL, NULL}};
  static const struct constant constants[] = {{"REPL_NONE", REPL_NONE},     {"REPL_AOF", REPL_AOF},
                                              {"REPL_SLAVE", REPL_REPLICA}, {"REPL_REPLICA", REPL_REPLICA},
                                              {"REPL_ALL", REPL_ALL},       {NULL, 0}};
  open_table(L, functions);
  set_constants(L, constants);
}

void redis_open_for_loading(lua_State *L) {
  open_table(L, (const luaL_Reg[]){{"register_function", register_function}, {NULL, NULL}});
}
