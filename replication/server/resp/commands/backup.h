/* DW.BACKUP. */
#ifndef DW_RESP_COMMANDS_BACKUP_H
#define DW_RESP_COMMANDS_BACKUP_H

struct conn;

void backup_forget(struct conn *); /* releases the connection's checkpoint; call when the connection is freed */

#endif
