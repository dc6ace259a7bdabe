/* DW.SLOTS, with which the target of a move copies and takes over slots (engine/shard/move/export.h). */
#ifndef DW_RESP_SHARDS_EXPORT_COMMANDS_H
#define DW_RESP_SHARDS_EXPORT_COMMANDS_H

struct conn;

void slot_export_close(struct conn *); /* when the connection is freed; accepts one without an export */

#endif
