/* The subcommands of DW.SHARD that read and pass on the records of erasures. Each is the `run` of an admin_command. */
#ifndef DW_RESP_SHARDS_ERASURE_RECORDS_H
#define DW_RESP_SHARDS_ERASURE_RECORDS_H

#include "replication/server/resp/admin/runner.h"

int erasure_records_list_parts(struct admin_call *);
int erasure_records_list_archived(struct admin_call *);
int erasure_records_export(struct admin_call *);
int erasure_records_adopt(struct admin_call *);

#endif
