/* MULTI and EXEC. */
#ifndef DW_RESP_COMMANDS_TXN_H
#define DW_RESP_COMMANDS_TXN_H

struct conn;

void txn_leave(struct conn *); /* ends the open transaction */

#endif
