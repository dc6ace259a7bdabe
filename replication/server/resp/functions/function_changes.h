/* FUNCTION LOAD, DELETE, FLUSH and RESTORE. */
#ifndef DW_RESP_FUNCTIONS_FUNCTION_CHANGES_H
#define DW_RESP_FUNCTIONS_FUNCTION_CHANGES_H

#include "replication/server/resp/command.h"

/* The key_command_fn of all four. It requires log order. */
int function_change(struct key_command *, const struct cmd *);

#endif
