/* Cleanup of the per-connection state of DW.BACKUP. */
#ifndef DW_RESP_ADMIN_BACKUP_COMMANDS_H
#define DW_RESP_ADMIN_BACKUP_COMMANDS_H

struct conn;

void backup_release_checkpoint(
    struct conn *); /* Releases the connection's checkpoint, if any. Call before freeing the connection. */

#endif
