/* See string_command.h. */
#include "replication/server/resp/notify/string_command.h"

enum string_command string_command_of(const struct cmd *cmd) {
  static const struct {
    const char *name;
    enum string_command command;
  } all[] = {{"append", STRING_APPEND},
             {"setrange", STRING_SETRANGE},
             {"setbit", STRING_SETBIT},
             {"bitfield", STRING_SETBIT},
             {"incrbyfloat", STRING_INCRBYFLOAT},
             {"pfadd", STRING_PFADD},
             {"pfmerge", STRING_PFADD},
             {"expire", STRING_EXPIRY},
             {"pexpire", STRING_EXPIRY},
             {"expireat", STRING_EXPIRY},
             {"pexpireat", STRING_EXPIRY},
             {"persist", STRING_EXPIRY},
             {"getex", STRING_EXPIRY},
             {"rename", STRING_RENAME},
             {"renamenx", STRING_RENAME},
             {"move", STRING_MOVE},
             {"copy", STRING_COPY},
             {"restore", STRING_RESTORE}};
  for (size_t i = 0; i < sizeof all / sizeof *all; i++)
    if (cmd_is(cmd, 0, all[i].name)) return all[i].command;
  return STRING_SET;
}

enum string_command string_command_of_commit(const struct wal_commit *c) {
  struct wal_ext ext;
  for (size_t at = 0; c->ext_bytes && commit_next_ext(c, &at, &ext) == DW_OK;)
    if (ext.type == EXT_STRING_COMMAND && ext.n && ext.val[0] < STRING_COMMANDS) return ext.val[0];
  return STRING_SET;
}
